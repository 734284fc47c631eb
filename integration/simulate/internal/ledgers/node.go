package ledgers

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/engine"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
	"github.com/martinelli-go/martinelli/txn/commit"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// maxMessage is the default of silo.Config.MaxMessage.
const maxMessage = 1 << 20

// node is the process of a silo or a client.
type node struct {
	c           *cluster
	name        string
	addr        string
	actor       *actor.Node
	peers       link.Peers
	views       *view.Holder
	coordinator *txnhost.Coordinator
	entryPoint  engine.Door
	caller      grains.Caller

	upgraded time.Time // when it begins to use format 8

	life   context.Context // ends when the process is gone, and its address is free
	end    context.CancelFunc
	ending sync.Once
	killed atomic.Bool // nobody hears what its goroutines still say

	cutOff   atomic.Bool  // it reaches no log
	progress model.Signal // it has applied a view
}

// startNode starts a node that serves nothing yet.
func (c *cluster) startNode(name, addr string, isSilo bool) *node {
	n := &node{c: c, name: name, addr: addr, views: &view.Holder{}}
	n.life, n.end = context.WithCancel(c.life)
	n.upgraded = c.started.Add(model.UpTo(time.Duration(c.w.plan.Value("upgrade-ms")) * time.Millisecond))
	n.entryPoint.Node = name
	n.caller = wire.NewCaller(&n.entryPoint)
	n.views.Set(c.membership.newest())
	c.w.Note("* %s starts", name)

	var err error
	n.actor, err = actor.Start(actor.Config{Network: c.network, Addr: addr, Silo: isSilo, Logger: c.w.Logger(name)})
	if err != nil {
		c.w.Fail("silos", "%s cannot start: %v", name, err)
	}
	n.peers = link.Peers{Node: n.actor, Views: n.views}

	return n
}

func (n *node) runs() bool { return !n.killed.Load() && n.c.life.Err() == nil }

// isConnected reports whether the node reaches the logs now.
func (n *node) isConnected() bool { return n.runs() && !n.cutOff.Load() }

// awaitConnection returns false if the node ends first.
func (n *node) awaitConnection() bool { return n.c.changed.Await(n.life, n.isConnected) }

// kill ends the process at once. Nothing that it does afterwards has an effect.
func (n *node) kill() {
	n.ending.Do(func() {
		n.c.w.Note("* %s ends", n.name)
		n.killed.Store(true)
		n.c.network.Kill(n.addr)
		n.end()
		n.entryPoint.Close()
		n.c.changed.Raise()

		go n.coordinator.Stop()
	})
}

// followMembership calls apply with each later view, with a lag, until the node ends.
func (n *node) followMembership(apply func(*view.Table)) {
	lag := n.c.drawLag("view-lag-ms")

	for {
		table, committed, ok := n.c.membership.Await(n.life, n.views.Current().Number+1)
		if !ok {
			return
		}

		n.c.delay(committed, lag)
		if !n.awaitConnection() {
			return
		}

		apply(table)
		n.progress.Raise()
	}
}

// awaitView returns when the node has a view with at least that number, or ctx ends.
func (n *node) awaitView(ctx context.Context, number uint64) {
	n.progress.Await(ctx, func() bool { return n.views.Current().Number >= number })
}

// format is 7 until the node hears that a rolling upgrade has ended.
func (n *node) format() int {
	if time.Now().Before(n.upgraded) {
		return commit.TallyFormat
	}

	return n.views.Current().Format()
}

// notify sends a notice to another node. One that misses it asks for the status of the attempt.
func (n *node) notify(addr string, notice link.Notice) {
	_ = n.actor.Notify(addr, link.ServiceBlocks, notice.Append(nil))
}

func (n *node) askStatus(ctx context.Context, addr string, a commit.Attempt) (link.Notice, error) {
	return link.AskStatus(ctx, n.actor, addr, a)
}

func (n *node) serveStatus(_ context.Context, _ actor.Peer, payload []byte) ([]byte, error) {
	notice, err := link.DecodeNotice(payload)
	if err != nil {
		return nil, err
	}

	return n.coordinator.Status(notice.Attempt).Append(nil), nil
}
