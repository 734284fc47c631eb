package ledgers

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/engine"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
	grainhost "github.com/martinelli-go/martinelli/grains/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// silo is one incarnation. It connects the engines as the packages hosts and requests of cluster/silo/internal do.
type silo struct {
	*node
	run       view.Run
	standing  atomic.Pointer[view.Standing]
	grains    *grainhost.Host
	leaders   *link.Leader
	replicas  []atomic.Pointer[replica] // by the number of the ledger; nil where it has none
	variables *variables
	cuts      txnhost.Cuts

	joined  atomic.Bool
	leaving atomic.Bool
}

func (c *cluster) startSilo(m *machine, incarnation uint64) *silo {
	run := view.Run{ID: m.id, Incarnation: incarnation}
	s := &silo{node: c.startNode(run.String(), string(m.id), true), run: run, replicas: make([]atomic.Pointer[replica], len(c.groups))}
	s.standing.Store(view.Always(run, s.views.Current()))
	s.variables = newVariables(c.w)
	s.replicas[0].Store(newReplica(s, c.groups[0]))
	s.openEngines()

	s.actor.Handle(link.ServiceCalls, s.serveCall)
	s.actor.Handle(link.ServicePropose, s.serveLeader)
	s.actor.Handle(link.ServiceStatus, s.serveStatus)
	s.actor.Handle(link.ServiceChanges, func(ctx context.Context, _ actor.Peer, payload []byte) ([]byte, error) {
		return s.grains.Router.ServeChanges(ctx, payload)
	})
	s.actor.Handle(link.ServicePlans, func(_ context.Context, from actor.Peer, payload []byte) ([]byte, error) {
		return s.grains.ServePlan(from.Addr, payload)
	})
	s.actor.HandleNotifyAtOnce(link.ServiceBlocks, s.serveNotice)

	m.silo.Store(s)
	s.replicas[0].Load().start()
	s.placeReplicas(s.views.Current())
	go s.followMembership(s.applyView)

	return s
}

func (s *silo) openEngines() {
	w := s.c.w
	began := time.Now()
	logger := w.Logger(s.name)
	e := &engine.Engine{Variables: s.variables, Kinds: w.kinds, MaxMessage: maxMessage}

	s.leaders = &link.Leader{
		Peers: s.peers.With(link.ServicePropose), Self: s.run.ID, Local: s.lead, Ledgers: s.c.layout,
		Hint: func() (link.LeaderAt, bool) { return s.leaderOf(0) }, HintOf: s.leaderOf,
	}
	s.grains = grainhost.New(grainhost.Config{
		Self: s.run.ID, Addr: s.addr, Views: s.views, Standing: s.standing.Load, Now: func() time.Duration { return time.Since(began) },
		Kinds: w.kinds, Format: s.format, Engine: e, Prepare: e.Prepare, Limit: maxMessage, MemoryLimit: -1, Logger: logger,
		Router:      &link.Router{Peers: s.peers.With(link.ServiceCalls), Refresh: s.awaitView, Leased: s.runs, Barred: s.barred},
		Schedulable: func(wire.Schedule) error { return nil },
	})
	s.coordinator = txnhost.New(txnhost.Config{
		Addr: s.addr, Silo: true, Tell: s.tell, Ask: s.askStatus, Views: s.views, Format: s.format, Logger: logger,
		Replica: s.replicas[0].Load().ledger, Leader: s.leaders, Kinds: w.kinds, Settle: w.settleTime(),
	})

	s.grains.Blocks = s.coordinator
	s.grains.CommitPosition = txnhost.Positions{Blocks: s.coordinator}.OfCommits
	e.Route = s.grains.Call
	e.Blocks = s.coordinator
	s.entryPoint.Open(e)
}

// barred ends the calls of a silo that has ended.
func (s *silo) barred() error {
	if !s.runs() {
		return wire.ErrNoLease
	}

	return nil
}

// serve joins the cluster, and returns when the silo has ended. A silo that learns of its removal ends.
func (s *silo) serve() {
	_, isInitialMember := s.views.Current().Has(s.run)
	if !isInitialMember && s.awaitConnection() {
		member := s.c.member(s.run)
		s.awaitView(s.life, s.c.membership.apply(view.Join{Member: member}, view.Ready{Run: s.run}))
	}
	s.joined.Store(true)

	s.progress.Await(s.life, func() bool {
		_, alive := s.views.Current().Has(s.run)
		return !alive && !s.leaving.Load()
	})
	s.kill()

	go func() { _ = s.grains.Stop(s.life) }() // It can only say that the context has ended.
}

// leave gives the silo's slots away, and shuts it down gracefully within a timeout.
func (s *silo) leave(timeout time.Duration) {
	ctx, cancel := context.WithTimeout(s.life, timeout)
	defer cancel()
	defer s.kill()

	if !s.c.changed.Await(ctx, s.isConnected) {
		return
	}

	s.c.membership.apply(view.Leave{Run: s.run})
	s.progress.Await(ctx, func() bool {
		held, _ := s.views.Current().Held(s.run)
		return held == 0
	})

	s.entryPoint.Close()
	s.c.w.Note("* %s has stopped its grains: %v", s.name, s.grains.Stop(ctx))
	s.coordinator.Stop()
	backoff.Sleep(ctx, s.c.w.latency())
}

func (s *silo) applyView(table *view.Table) {
	s.standing.Store(view.Always(s.run, table))
	s.views.Set(table)
	s.placeReplicas(table)

	if _, moving := table.Held(s.run); moving > 0 {
		time.AfterFunc(model.UpTo(250*time.Millisecond), func() {
			if s.awaitConnection() {
				s.c.membership.apply(releaseOf(table, s.run))
			}
		})
	}
}

// placeReplicas opens and closes the replicas of ledgers 1 and up, as a view places them. It models ledgers.Keeper.
func (s *silo) placeReplicas(table *view.Table) {
	for i, placed := range s.leaders.Placed(table) {
		holder := &s.replicas[i+1]
		wanted := slices.Contains(placed, s.run.ID)

		switch r := holder.Load(); {
		case wanted && r == nil:
			r = newReplica(s, s.c.groups[i+1])
			holder.Store(r)
			r.start()
		case !wanted && r != nil:
			holder.Store(nil)
			r.close()
		}
	}

	s.c.changed.Raise()
}

func (s *silo) serveCall(ctx context.Context, from actor.Peer, payload []byte) ([]byte, error) {
	if from.Silo {
		return s.grains.Serve(ctx, payload)
	}

	return s.grains.ServeClient(ctx, grainhost.Client{Addr: from.Addr}, payload)
}

func (s *silo) serveNotice(from actor.Peer, payload []byte) {
	notice, err := link.DecodeNotice(payload)

	switch {
	case err != nil:
		s.c.w.Fail("silos", "%s cannot decode a notice: %v", s.name, err)
	case from.Silo || s.grains.Coordinates(from.Addr, notice.Attempt):
		s.told(from.Addr, notice)
	case notice.Kind == link.NoticeAborted: // The client's call may still be on its way here.
		s.grains.Over(from.Addr, notice.Attempt)
	}
}

func (s *silo) tell(addr string, notice link.Notice) {
	if addr == s.addr {
		s.told(addr, notice)
	} else {
		s.notify(addr, notice)
	}
}

func (s *silo) told(from string, notice link.Notice) {
	if notice.Kind == link.NoticeWound {
		s.coordinator.Wounded(from, notice.Attempt)
		return
	}

	if notice.Kind == link.NoticeAborted {
		s.grains.Over(from, notice.Attempt)
	}
	s.grains.Tell(notice)
}
