package ledgers

import (
	"context"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/engine"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// superviseClient runs one client after another, each at a new address, until the cluster ends.
func (c *cluster) superviseClient() {
	for number := 1; c.life.Err() == nil; number++ {
		client := c.startClient(fmt.Sprint("c", number))
		c.client.Store(client)

		<-client.life.Done()
		client.kill()
		c.w.hold(model.UpTo(time.Second))
	}
}

// startClient models cluster.Connect.
func (c *cluster) startClient(name string) *node {
	n := c.startNode(name, name, false)
	n.coordinator = txnhost.New(txnhost.Config{
		Addr: n.addr, Views: n.views, Format: n.format, Ask: n.askStatus, Logger: c.w.Logger(name), Settle: c.w.settleTime(),
		Leader: &link.Leader{Peers: n.peers.With(link.ServicePropose), Ledgers: c.layout},
		Tell: func(addr string, notice link.Notice) {
			if addr != n.addr {
				n.notify(addr, notice)
			}
		},
	})

	router := &link.Router{Peers: n.peers.With(link.ServiceCalls), Refresh: n.awaitView, Barred: n.entryPoint.Barred}
	route := func(ctx context.Context, to wire.ID, call wire.Invocation, root wire.BlockID, retry bool) error {
		if ctx.Err() != nil {
			return wire.Ended(ctx, to, call.Method().Info().Name)
		}

		how := link.Calling{Root: root, Retry: retry, Answered: n.coordinator.Answered(root.Client), In: link.BranchOf(wire.BlockOf(ctx))}
		if err := how.In.Begin(); err != nil {
			return link.Finished(to, call)
		}

		return how.In.End(router.Call(ctx, "", to, call, how))
	}
	n.entryPoint.Open(&engine.Engine{Route: route, Variables: n.followVariables(), Blocks: n.coordinator, Kinds: c.w.kinds, MaxMessage: maxMessage})

	n.actor.Handle(link.ServiceStatus, n.serveStatus)
	n.actor.HandleNotifyAtOnce(link.ServiceBlocks, func(from actor.Peer, payload []byte) {
		if notice, err := link.DecodeNotice(payload); err == nil && notice.Kind == link.NoticeWound {
			n.coordinator.Wounded(from.Addr, notice.Attempt)
		}
	})
	go n.followMembership(n.views.Set)

	return n
}

// closeClient models Client.Close. It lets the ledgers forget the client, if that has all its answers.
func closeClient(n *node) {
	ctx, cancel := context.WithTimeout(n.life, time.Second)
	defer cancel()

	n.entryPoint.Close()
	n.c.w.Note("* %s closes: %v", n.name, n.coordinator.End(ctx))
	n.kill()
}

// followVariables returns the variables as a client reads them: at a replica that lags behind ledger 0.
func (n *node) followVariables() *variables {
	zero := n.c.groups[0]
	ledger := n.c.w.restoreLedger(0, zero.seed)
	lag := n.c.drawLag("ledger-lag-ms")

	v := newVariables(n.c.w)
	v.drain(ledger)

	go func() {
		for {
			pos := ledger.Pos() + 1
			e, committed, ok := zero.Await(n.life, pos-zero.base)
			if !ok {
				return
			}

			n.c.delay(committed, lag)
			ledger.Apply(pos, e.bytes)
			v.drain(ledger)
		}
	}()

	return v
}
