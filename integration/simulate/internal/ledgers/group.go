package ledgers

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// group models the consensus.Group of one ledger. Its log is a list, so it needs no majority: any connected replica may be
// elected, however far it lags. A deposed leader may believe for a while that it leads. Its last entries may or may not commit.
type group struct {
	model.Log[*entry]
	c      *cluster
	number int
	seed   []byte // the snapshot with which the log begins
	base   uint64 // the position of the seed

	term atomic.Pointer[term] // nil during an election

	// Guarded by cluster.logs.
	reference *commit.Ledger // applies each entry at its commit
}

// entry is a committed entry, with what the reference has made of it.
type entry struct {
	*proposal
	result []byte
	hash   uint64
}

// term is the time in which one replica leads.
type term struct {
	leader *replica
	queued model.Signal

	deposed context.Context // ends when the leader can commit nothing more
	depose  context.CancelFunc

	believed context.Context // ends when the leader knows that it has lost the lead
	stepDown context.CancelFunc

	uncommitted []*proposal // guarded by cluster.logs
}

// proposal is an entry on its way into a log.
type proposal struct {
	bytes []byte
	from  string // the address of the proposer

	term         *term       // in which it was appended
	stopWatching func() bool // for the end of that term

	once    sync.Once
	done    chan struct{}
	outcome link.Outcome
}

// answer gives the proposal its outcome, unless it has one.
func (p *proposal) answer(outcome link.Outcome) {
	p.once.Do(func() {
		p.outcome = outcome
		close(p.done)
	})
}

func newGroup(c *cluster, number int, seed *commit.Ledger) *group {
	g := &group{c: c, number: number, seed: c.w.snapshotOf(seed), base: seed.Pos()}
	g.reference = c.w.restoreLedger(number, g.seed)

	return g
}

// position returns that of the last committed entry.
func (g *group) position() uint64 { return g.base + g.End() }

// replicas returns those that are open at silos that run.
func (g *group) replicas() (all []*replica) {
	for _, s := range g.c.silos() {
		if r := s.replicas[g.number].Load(); r != nil {
			all = append(all, r)
		}
	}

	return all
}

// govern elects one leader after another, until the cluster ends.
func (g *group) govern() {
	var inherited []*proposal

	for {
		t := g.elect(inherited)
		if t == nil {
			return
		}

		g.replicate(t)
		inherited = g.endTerm(t)
		g.c.w.hold(model.UpTo(model.Pick(time.Millisecond, 300*time.Millisecond, 2*time.Second, 6*time.Second)))
	}
}

// elect waits for a candidate, and has it commit the entries of the previous term that it has. It returns nil if the cluster ends.
func (g *group) elect(inherited []*proposal) *term {
	var candidates []*replica
	found := g.c.changed.Await(g.c.life, func() bool {
		candidates = slices.DeleteFunc(g.replicas(), func(r *replica) bool { return !r.silo.isConnected() })
		return len(candidates) > 0
	})
	if !found {
		return nil
	}

	t := &term{leader: model.Pick(candidates...)}
	t.believed, t.stepDown = context.WithCancel(t.leader.life)
	t.deposed, t.depose = context.WithCancel(t.believed)
	g.c.w.Note("* %s leads ledger %d, and inherits %d entries", t.leader.silo.name, g.number, len(inherited))

	g.c.logs.Lock()
	defer g.c.logs.Unlock()

	g.commit(inherited)
	if earlier := t.leader.term.Swap(t); earlier != nil {
		earlier.stepDown()
	}
	g.term.Store(t)

	return t
}

// replicate commits the entries of a term, until its leader is deposed.
func (g *group) replicate(t *term) {
	var batch int
	hasEntries := func() bool {
		g.c.logs.Lock()
		defer g.c.logs.Unlock()

		batch = len(t.uncommitted)
		return batch > 0
	}

	for t.queued.Await(t.deposed, hasEntries) {
		if !backoff.Sleep(t.deposed, g.c.w.latency()) || !g.c.changed.Await(t.deposed, t.leader.silo.isConnected) {
			return
		}

		g.c.logs.Lock()
		g.commit(t.uncommitted[:batch])
		t.uncommitted = t.uncommitted[batch:]
		g.c.logs.Unlock()
	}
}

// endTerm returns those uncommitted entries of a term that have reached the next leader.
func (g *group) endTerm(t *term) []*proposal {
	g.c.logs.Lock()
	defer g.c.logs.Unlock()

	g.term.Store(nil)
	g.c.w.Note("* %s has lost ledger %d, with %d uncommitted entries", t.leader.silo.name, g.number, len(t.uncommitted))
	go func() {
		g.c.w.hold(model.UpTo(model.Pick(0, 2*time.Second)))
		t.stepDown()
	}()

	return t.uncommitted[:rand.IntN(len(t.uncommitted)+1)]
}

// commit adds entries to the log, unless the cluster has ended. cluster.logs is held.
func (g *group) commit(proposals []*proposal) {
	if g.c.life.Err() != nil {
		return
	}

	for _, p := range proposals {
		e := &entry{proposal: p, result: g.reference.Apply(g.position()+1, p.bytes)}
		e.hash = g.reference.Hash()
		g.reference.Drain(func(commit.Delta) {})

		g.checkEntry(e)
		g.Add(e)
		g.offerStep(p)
	}
}

// offerStep lets a fault strike now, if one waits and the entry concerns a commit.
func (g *group) offerStep(p *proposal) {
	commands, err := commit.DecodeEntry(p.bytes)
	if err != nil || stepOf(commands[0]) == 0 {
		return
	}

	select {
	case g.c.w.steps <- step{group: g, from: p.from}:
	default:
	}
}

// step is an entry of a commit that a leader has just appended or committed.
type step struct {
	group *group
	from  string // the address of the proposer
}

// stepOf returns the step of a commit that a command is, as the setting late-step numbers them, or 0.
func stepOf(command commit.Command) int {
	switch command.(type) {
	case commit.Prepare:
		return 1
	case commit.Decision, commit.Conclude:
		return 2
	case commit.Finish:
		return 3
	case commit.Abort:
		return 4
	}

	return 0
}
