package linked

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/silo/partial"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Process is one incarnation of a silo.
type Process struct {
	*partial.Silo
	Cluster *Cluster

	n       *Network
	machine *machine
	life    context.Context // nobody hears what the goroutines of the process do after it has ended
	end     context.CancelFunc

	longestLatency     time.Duration // of a message within the cluster
	viewLag, ledgerLag atomic.Int64
	progress           model.Signal // it has applied an entry of either log, lost its term, or ended

	term     atomic.Pointer[term] // nil unless it believes that it leads
	joined   atomic.Bool
	isolated atomic.Bool // it reaches other regions, but nothing of its own cluster

	capturing sync.Mutex // keeps the store open for a backup
}

// open starts a process, which begins to replay the logs.
func (m *machine) open(incarnation uint64) *Process {
	c := m.c
	n := c.n
	run := view.Run{ID: m.id, Incarnation: incarnation}
	n.Note("* %v starts", run)

	p := &Process{Cluster: c, n: n, machine: m, longestLatency: n.micros("latency-us") / model.Pick[time.Duration](1, 10)}
	p.life, p.end = context.WithCancel(c.life)
	context.AfterFunc(p.life, p.progress.Raise)

	var err error
	p.Silo, err = partial.Open(partial.Config{
		Run: run, Cluster: c.ID, Founders: c.initialStores, Kinds: n.kinds, Region: c.Region.settings(p),
		Views: &view.Holder{}, Log: replica{p}, Transport: newTransport(p), FS: m.disk.Load(), Retired: p.isRetired,
		Now:        func() time.Time { return time.Now().Add(c.Region.skew) },
		FrameBytes: n.Plan.Value("frame-bytes"), Page: n.Plan.Value("page"), Logger: n.Logger(run.String()),
		Fatal: func(err error) {
			if p.Runs() {
				n.Fail("silos", "%v has failed: %v", run, err)
			}
		},
	})
	if err != nil {
		n.Fail("silos", "%v cannot open its store: %v", run, err)
	}

	m.process.Store(p)
	p.Life.Go(p.followMembership)
	p.Life.Go(p.followLedger)

	return p
}

// Runs reports whether the process has not ended.
func (p *Process) Runs() bool { return p.life.Err() == nil }

// Context ends with the process.
func (p *Process) Context() context.Context { return p.life }

// close closes the store of a process that has ended.
func (p *Process) close() {
	p.capturing.Lock()
	defer p.capturing.Unlock()

	_ = p.Silo.Close() // The disk has been copied or lost, so an error changes nothing.
}

// await waits until a condition on the progress of this process holds. It returns false if ctx or the process ends first.
func (p *Process) await(ctx context.Context, holds func() bool) bool {
	return p.progress.Await(ctx, func() bool { return holds() || !p.Runs() }) && p.Runs()
}

func (p *Process) awaitView(number uint64) bool {
	return p.await(p.life, func() bool { return p.viewNumber() >= number })
}

func (p *Process) viewNumber() uint64 {
	if v := p.Views.Current(); v != nil {
		return v.Number
	}

	return 0
}

func (p *Process) latency() time.Duration { return model.UpTo(p.longestLatency) }

func (p *Process) reachesCluster() bool { return p.Runs() && !p.isolated.Load() }

// isRetired implements partial.Config.Retired.
func (p *Process) isRetired(member view.Member) bool {
	removedIn := p.Cluster.machine(member.ID).removedIn.Load()

	return removedIn > 0 && p.viewNumber() >= removedIn
}

// join replays both logs, registers with the ledger, and becomes active. It stands for the start in cluster/silo/run_serve.go,
// and returns false after a crash.
func (p *Process) join() bool {
	c := p.Cluster
	if p.Log.WaitApplied(p.life, c.ledger.end()) != nil || !p.awaitView(c.newestView().Number) || !p.loadBackup() {
		return false
	}
	if !p.Variables.IsTrusted() {
		p.Variables.Trust()
	}

	for !slices.Contains(p.Ledger.Silos(), string(p.ID)) && !p.confirm() {
		if !backoff.Sleep(p.life, 100*time.Millisecond) {
			return false
		}
	}

	if _, isMember := c.newestView().Has(p.Run); isMember {
		return p.Runs()
	}

	p.DrawLags()
	joining := c.changeMember(p.ID, func(m *view.Member) bool {
		votes := m.Voter
		*m = p.machine.member(p.Incarnation)
		m.Voter = votes
		return true
	})

	return p.awaitView(joining) && p.awaitView(c.advance(p.Run, view.Active))
}

// serve returns when the process has ended.
func (p *Process) serve() {
	p.Serve()
	p.joined.Store(true)
	p.Cluster.changed.Raise()

	go p.logMarks()
	go p.confirmDeltas()
	if p.n.Started != nil {
		p.n.Started(p)
	}

	<-p.life.Done()
}

// logMarks logs the marks that the views of this process call for. It stands for ledgers.Keeper.
func (p *Process) logMarks() {
	isDue := func() bool { return p.Variables.WantedMark() > p.Ledger.MarkedView() }

	for p.await(p.life, isDue) {
		if !p.Log.IsLeader() {
			backoff.Sleep(p.life, time.Second)
		}
		if !isDue() {
			continue
		}

		pos, err := p.Propose(p.life, commit.MarkView{Number: p.Variables.WantedMark()})
		if err == nil {
			p.await(p.life, func() bool { return p.Applied() >= pos })
		}
	}
}

// confirmDeltas periodically lets the ledger drop the deltas that are durable here. It stands for ledgers.Keeper.
func (p *Process) confirmDeltas() {
	for backoff.Sleep(p.life, time.Second+model.UpTo(2*time.Second)) {
		if p.Ledger.Owes(p.Ledger.LoggedUpTo(string(p.ID))) {
			p.confirm()
		}
	}
}

// confirm makes one confirmation, and reports whether the ledger has it.
func (p *Process) confirm() bool {
	pos := p.Applied()
	if p.Variables.Durable(p.life) != nil {
		return false
	}

	_, err := p.Propose(p.life, commit.Logged{Silo: string(p.ID), Pos: pos})

	return err == nil
}

// Isolate cuts a process off from its cluster for a time, unless it is alone. Other regions still reach it.
func (p *Process) Isolate(d time.Duration) {
	c := p.Cluster
	if len(c.running()) < 2 || p.isolated.Swap(true) {
		return
	}
	defer c.beginFault()()

	p.n.Note("* %v is isolated", p.Run)
	c.depose(p)
	p.n.Hold(d)

	p.n.Note("* %v reaches its cluster again", p.Run)
	p.isolated.Store(false)
	p.n.healed.Raise()
}
