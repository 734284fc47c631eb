package engine

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/crdt"
	variablehost "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// process is one incarnation of a silo.
type process struct {
	view.Run
	w       *world
	machine *machine
	host    *variablehost.Host
	views   *view.Holder
	ledger  *commit.Ledger
	network *network

	life   context.Context // ends with the process; nobody hears what its goroutines do afterwards
	end    context.CancelFunc
	orders chan order    // one: a process leaves only once
	done   chan struct{} // closed when the membership has ended it, and its machine knows whether it returns

	viewLag, ledgerLag atomic.Int64
	applied            atomic.Uint64 // the host has got the ledger up to here
	progress           model.Signal  // it has applied an entry of either log

	joined    atomic.Bool // its own view has shown it active
	leaving   atomic.Bool // it was told to leave, or knows that it was removed
	leaseLost atomic.Bool // the membership has ended it during a partition
}

// open starts a process, which begins to replay the logs.
func (m *machine) open(incarnation uint64) *process {
	w := m.w
	p := &process{
		Run: view.Run{ID: m.id, Incarnation: incarnation}, w: w, machine: m, views: &view.Holder{}, ledger: commit.NewLedger(w.ledger.config),
		orders: make(chan order, 1), done: make(chan struct{}),
	}
	p.life, p.end = context.WithCancel(context.Background())
	p.network = newNetwork(p)
	w.Note("* %v starts", p.Run)

	var err error
	p.host, err = variablehost.Open(p.life, variablehost.Config{
		Self: m.id, Incarnation: incarnation, Actor: m.actor, ActorOf: func(id view.SiloID) crdt.Actor { return w.machine(id).actor },
		Views: p.views, Kinds: w.kinds, Requests: p.network, Replicas: p.network, FS: m.files(),
		CatchUp: p.catchUp, LedgerKeeps: p.ledger.Keeps, Retired: p.isRetired, Heir: w.heirOf, Stores: p.ledger.Silos,
		Leased: func() bool { return !p.leaseLost.Load() }, OnTrial: incarnation > 1,
		Logger: w.Logger(p.Run.String()), Fatal: func(err error) { w.Fail("silos", "%v has failed: %v", p.Run, err) },
	})
	if err != nil {
		w.Fail("silos", "%v cannot open its store: %v", p.Run, err)
	}
	p.host.SetLeaderPosition(p.leaderPosition)
	m.process.Store(p)
	m.noteConnection()

	go p.followMembership()
	go p.followLedger()

	return p
}

func (p *process) runs() bool { return p.life.Err() == nil }

// isInitialMember reports whether the process is in the first view.
func (p *process) isInitialMember() bool {
	_, inFirstView := p.w.membership.All()[0].Has(p.Run)

	return inFirstView
}

// run joins, serves, and returns when the process has left or crashed. It returns the order to leave, if there was one.
func (p *process) run() (o order) {
	if !p.join() {
		return o
	}

	go p.logMarks()
	go p.confirmDeltas()

	whileMember, cancel := p.until(p.life, p.hasEnded)
	defer cancel()

	select {
	case o = <-p.orders:
		p.leave(o)
	case <-whileMember.Done():
		p.leaving.Store(true)
		p.handOverAfterRemoval()
	}

	return o
}

// hasEnded reports whether the view of a process that has joined shows it as dead.
func (p *process) hasEnded() bool {
	_, alive := p.views.Current().Has(p.Run)

	return !alive
}

// until returns a context that ends when a condition on the logs of this process holds.
func (p *process) until(ctx context.Context, holds func() bool) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		defer cancel()
		p.progress.Await(ctx, holds)
	}()

	return ctx, cancel
}

// close ends the process, and closes its store.
func (p *process) close() {
	crashed := !p.runs()
	p.end()
	p.machine.noteConnection()

	// The checkers can read a closed host's variables only if they are in memory.
	for _, wr := range p.w.writes() {
		p.machine.holds(wr)
	}

	if err := p.host.Close(); err != nil && !crashed {
		p.w.Fail("silos", "%v cannot close its store: %v", p.Run, err)
	}
	p.w.Note("* %v has ended", p.Run)
}

// crash ends the process at once, as a power cut does.
func (p *process) crash() {
	p.w.disturbed.Store(true)
	p.end()
	p.machine.cutPower()
}

// join catches up with both logs, registers with the ledger, and becomes active. It returns false after a crash.
func (p *process) join() bool {
	ms := p.w.membership
	if _, err := p.catchUp(p.life); err != nil || !p.awaitView(p.life, ms.End()) {
		return false
	}
	if !p.host.IsTrusted() {
		p.host.Trust()
	}

	if !p.isInitialMember() {
		registered := slices.Contains(p.ledger.Silos(), string(p.ID)) || p.confirm()
		if !registered || p.reachLogs(p.life) != nil {
			return false
		}

		p.drawLags()
		joining := ms.change(p.ID, func(m *view.Member) bool {
			votes := m.Voter
			*m = p.machine.member(p.Incarnation)
			m.Voter = votes
			return true
		})
		if !p.awaitView(p.life, joining) || !p.advance(p.life, view.Active) {
			return false
		}
	}

	p.joined.Store(true)

	return true
}

// advance has the membership log a later state of this process, and waits for that view. It returns false if ctx ends first.
func (p *process) advance(ctx context.Context, state view.State) bool {
	return p.reachLogs(ctx) == nil && p.awaitView(ctx, p.w.membership.advance(p.Run, state))
}

func (p *process) awaitView(ctx context.Context, number uint64) bool {
	return p.progress.Await(ctx, func() bool { return p.viewNumber() >= number })
}

func (p *process) viewNumber() uint64 {
	if v := p.views.Current(); v != nil {
		return v.Number
	}

	return 0
}

// reachLogs waits until a message of this process arrives at the leaders of the logs.
func (p *process) reachLogs(ctx context.Context) error {
	backoff.Sleep(ctx, model.UpTo(p.network.latency))
	if !p.awaitConnection(ctx) || !p.runs() {
		return errors.New("the leader is out of reach")
	}

	return nil
}

func (p *process) awaitConnection(ctx context.Context) bool {
	return p.w.healed.Await(ctx, func() bool { return !p.machine.cutOff.Load() })
}

// leaderPosition asks the leader for the end of the ledger.
func (p *process) leaderPosition(ctx context.Context) (uint64, error) {
	if err := p.reachLogs(ctx); err != nil {
		return 0, err
	}

	return p.w.ledger.End(), nil
}

// catchUp implements host.Config.CatchUp.
func (p *process) catchUp(ctx context.Context) (uint64, error) {
	pos, err := p.leaderPosition(ctx)
	if err == nil && !p.progress.Await(ctx, func() bool { return p.applied.Load() >= pos }) {
		err = context.Cause(ctx)
	}

	return pos, err
}

// isRetired implements host.Config.Retired, by what this process has applied of the logs.
func (p *process) isRetired(member view.Member) bool {
	m := p.w.machine(member.ID)
	if removedIn := m.removedIn.Load(); removedIn > 0 && p.viewNumber() >= removedIn {
		return true
	}

	return p.knowsHandover(member)
}

// knowsHandover reports whether a member is dead, and this process has applied the record of its handover.
func (p *process) knowsHandover(member view.Member) bool {
	pos := p.w.machine(member.ID).handedOverAt(member.Run)

	return !member.Alive() && pos > 0 && p.applied.Load() >= pos
}
