package ledgers

import (
	"bytes"
	"context"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
	"github.com/martinelli-go/martinelli/txn/commit"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// replica applies the log of a group to a real ledger. It models Replica and FSM of package cluster/silo/internal/ledgers.
type replica struct {
	silo   *silo
	group  *group
	ledger *commit.Ledger
	order  txnhost.Order[*proposal]

	life  context.Context
	close context.CancelFunc

	term     atomic.Pointer[term] // the last in which it has led
	progress model.Signal
}

// newReplica returns a replica that has the seed of its group.
func newReplica(s *silo, g *group) *replica {
	r := &replica{silo: s, group: g, ledger: s.c.w.restoreLedger(g.number, g.seed)}
	r.life, r.close = context.WithCancel(s.life)
	r.publish()

	return r
}

func (r *replica) start() {
	go r.follow()

	if r.silo.c.layout.Count > 0 {
		go r.silo.coordinator.Tend(r.life, r.group.number, r.ledger, r.leads)
	}
}

// believedTerm returns the term in which the replica believes that it leads, or nil.
func (r *replica) believedTerm() *term {
	if t := r.term.Load(); t != nil && t.believed.Err() == nil && r.silo.runs() {
		return t
	}

	return nil
}

func (r *replica) leads() bool { return r.believedTerm() != nil }

// Queue implements txnhost.Log.
func (r *replica) Queue(proposals []*proposal) {
	r.silo.c.logs.Lock()
	defer r.silo.c.logs.Unlock()

	t := r.believedTerm()
	for _, p := range proposals {
		if t == nil {
			p.answer(link.Outcome{Status: link.LeaderElsewhere})
			continue
		}

		p.term = t
		p.stopWatching = context.AfterFunc(t.believed, func() { p.answer(link.Outcome{Status: link.LeaderInDoubt, Detail: "the lead is lost"}) })
		t.uncommitted = append(t.uncommitted, p)
		t.queued.Raise()
		r.group.offerStep(p)
	}
}

// follow applies the log until the replica is closed. A new replica often begins with a snapshot.
func (r *replica) follow() {
	c := r.silo.c
	lag := c.drawLag("ledger-lag-ms")
	if r.group.End() > 0 && !model.OneIn(3) {
		r.restore()
	}

	for {
		pos := r.ledger.Pos() + 1
		e, committed, ok := r.group.Await(r.life, pos-r.group.base)
		if !ok {
			return
		}

		// A leader hardly lags in its own entries. A deposed one hears of no others.
		if t := r.believedTerm(); t != e.term {
			c.delay(committed, lag)
		} else if model.OneIn(30) {
			c.delay(committed, lag/4)
		}
		if t := r.believedTerm(); t != nil && t.deposed.Err() != nil && t != e.term {
			<-t.believed.Done()
		}
		if !r.silo.awaitConnection() {
			return
		}

		if c.w.plan.On("snapshots") && !r.leads() && model.OneIn(snapshotOneIn) {
			r.restore()
		} else {
			r.apply(pos, e)
		}
	}
}

// snapshotOneIn says how often a follower gets a snapshot in place of an entry.
const snapshotOneIn = 20

func (r *replica) apply(pos uint64, e *entry) {
	result := r.ledger.Apply(pos, e.bytes)
	if !bytes.Equal(result, e.result) || r.ledger.Hash() != e.hash {
		results, _ := commit.DecodeResults(result)
		r.silo.c.w.Fail("replicas", "%s applies entry %d of ledger %d differently: %+v, halted: %v",
			r.silo.name, pos, r.group.number, results, r.ledger.Halted())
	}
	r.publish()

	if e.term.leader == r {
		e.stopWatching()
		e.answer(link.Outcome{Status: link.LeaderOK, Result: result})
	}
}

// restore replaces the ledger by a snapshot of the leader, or of the reference if no leader is ahead.
func (r *replica) restore() {
	w := r.silo.c.w
	source := r.group.reference
	if t := r.group.term.Load(); t != nil && t.leader.ledger.Pos() > r.ledger.Pos() {
		source = t.leader.ledger
	}

	// The reference must not be ahead of the log.
	r.silo.c.logs.Lock()
	snapshot := w.snapshotOf(source)
	r.silo.c.logs.Unlock()

	w.restoreInto(r.ledger, snapshot)
	r.publish()

	w.Note("%s restores ledger %d at %d", r.silo.name, r.group.number, r.ledger.Pos())
	if prepares, decisions := r.ledger.Pending(); prepares+decisions > 0 {
		w.Count("a replica restores a snapshot with unfinished commits")
	}
}

// publish follows each change of the ledger.
func (r *replica) publish() {
	if r.group.number == 0 {
		r.silo.variables.drain(r.ledger)
	}
	r.progress.Raise()
}

// confirmLead models Group.ReadIndex and Group.WaitApplied. It reports false if the replica does not lead, or ctx ends first.
func (r *replica) confirmLead(ctx context.Context) bool {
	t := r.believedTerm()
	if t == nil {
		return false
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(t.believed, cancel)()

	pos := r.group.position()
	time.Sleep(r.silo.c.w.latency())
	if !r.silo.c.changed.Await(ctx, r.silo.isConnected) {
		return false
	}
	if t.deposed.Err() != nil {
		<-ctx.Done()
		return false
	}

	return r.progress.Await(ctx, func() bool { return r.ledger.Pos() >= pos })
}
