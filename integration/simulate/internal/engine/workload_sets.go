package engine

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/plan"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Each set is written once, so no later write repairs a loss.

func addition() []byte {
	return crdt.AppendSetOp(nil, crdt.SetOp[string]{Add: []string{element}}, text)
}

func hasElement(o wire.Object) bool { return bytes.Contains(o.State(), []byte(element)) }

var levelNames = map[wire.Level]string{wire.One: "One", wire.Majority: "Majority", wire.All: "All"}

// write is the acknowledged addition to a set that nobody else writes. It is immutable.
type write struct {
	id    wire.ID
	level wire.Level // of a plain write
	pos   uint64     // of a transaction in the ledger; 0 for a plain write
	mark  uint64     // the last one before the transaction
	token string     // of the session in which a plain write was made, or ""
}

func (wr *write) String() string {
	if wr.pos > 0 {
		return fmt.Sprintf("the commit of %v in entry %d, after the mark %d", wr.id, wr.pos, wr.mark)
	}

	return fmt.Sprintf("the write of %v at the level %s", wr.id, levelNames[wr.level])
}

// newKey returns a set that nobody has written. Most have few replicas, so that a single mistake loses them.
func (w *world) newKey() wire.ID {
	return wire.NewID(model.Pick(onOne, onOne, onOne, onTwo, onTwo, onThree, onAll), fmt.Sprint(w.Tick()))
}

// writes returns the acknowledged writes.
func (w *world) writes() []*write {
	w.mu.Lock()
	defer w.mu.Unlock()

	return slices.Clip(w.acknowledged)
}

func (w *world) acknowledge(wr *write) {
	w.mu.Lock()
	defer w.mu.Unlock()

	w.acknowledged = append(w.acknowledged, wr)
}

// writeSet adds to a new set, at any level.
func (p *process) writeSet() {
	p.write(&write{id: p.w.newKey(), level: model.Pick(wire.One, wire.Majority, wire.All, wire.All)})
}

// write makes a plain write, and reports whether it was acknowledged.
func (p *process) write(wr *write) bool {
	what := fmt.Sprint("write at ", levelNames[wr.level])
	err := p.do(what, wr.id, wr.level, func(ctx context.Context) error { return p.host.Mutate(ctx, wr.id, addition()) })
	if err == nil {
		p.w.acknowledge(wr)
	}

	return err == nil
}

// writeInSession adds to a new set at the level One, and keeps the token of its session.
func (p *process) writeInSession() {
	wr := &write{id: p.w.newKey(), level: wire.One}
	session := new(variable.Session)

	err := p.do("write in a session", wr.id, wire.One, func(ctx context.Context) error {
		return p.host.Mutate(variable.WithSession(ctx, session), wr.id, addition())
	})
	if err == nil {
		wr.token = session.Token()
		p.w.acknowledge(wr)
	}
}

// commitSets commits a transaction that adds to some sets. An addition observes nothing, so no replica has to prepare it.
func (p *process) commitSets() {
	ctx, cancel := context.WithTimeout(p.life, requestTimeout)
	defer cancel()
	if p.reachLogs(ctx) != nil {
		return
	}

	decision := commit.Decision{Attempt: commit.Attempt{ID: commit.ID{Client: transactionClient, Seq: uint64(p.w.Tick())}, N: 1}}
	for range model.Pick(1, 2, 3) {
		decision.Ops = append(decision.Ops, commit.Operation{Variable: p.w.newKey(), Op: addition()})
	}

	pos, mark := p.w.ledger.propose(decision)
	p.w.Count("commit" + plan.OutcomeSeparator + "succeeded")

	var ids []wire.ID
	for _, op := range decision.Ops {
		ids = append(ids, op.Variable)
		p.w.acknowledge(&write{id: op.Variable, pos: pos, mark: mark})
	}
	p.w.Note("entry %d commits %v", pos, ids)
}

// readSet reads any acknowledged write.
func (p *process) readSet() {
	if all := p.w.writes(); len(all) > 0 {
		p.read(model.Pick(all...))
	}
}

// These reads have the level One, and may be refused although a replica serves.
const validatedRead, sessionRead = "validated read", "read in a session"

// readInSession reads a write with the token of its session.
func (p *process) readInSession(wr *write) {
	session, err := variable.ResumeSession(wr.token)
	if err != nil {
		p.w.Fail("sessions", "the token of %v is invalid: %v", wr, err)
	}

	var shown bool
	err = p.do(sessionRead, wr.id, wire.One, func(ctx context.Context) error {
		return p.host.Read(variable.WithSession(ctx, session), wr.id, func(o wire.Object) { shown = hasElement(o) })
	})

	if err == nil && !shown {
		p.w.Fail("sessions", "a %s at %v in view %d lacks %v; %s", sessionRead, p.Run, p.viewNumber(), wr, p.w.whereIs(wr))
	}
}

// read reads a write in a way that must show it: a commit by a validated read, and a plain write with its token, or at a level
// that overlaps its own.
func (p *process) read(wr *write) {
	if wr.token != "" {
		p.readInSession(wr)
		return
	}

	level := map[wire.Level]wire.Level{wire.One: wire.All, wire.Majority: wire.Majority, wire.All: wire.One}[wr.level]
	what := fmt.Sprint("read at ", levelNames[level])
	if wr.pos > 0 {
		level = wire.One
		what = validatedRead
	}

	var shown bool
	var at uint64
	err := p.do(what, wr.id, level, func(ctx context.Context) (err error) {
		ctx = wire.WithConsistency(ctx, func(c *wire.Consistency) { c.Validated = wr.pos > 0 })
		at, err = p.host.ReadAt(ctx, wr.id, wr.pos, func(o wire.Object) { shown = hasElement(o) })
		return err
	})

	// The ledger refuses a transaction whose validated read is from before the commit.
	if err == nil && !shown && at >= wr.pos {
		p.w.checkEmptyRead(p, wr, level, what)
	}
}

// probeReplicas reads where a wrong answer is most likely, until ctx ends: at a silo that takes itself for a replica of a set, and
// lacks its write. Such a silo must refuse, or fetch the write first. A read speeds up the repair, so not all plans probe.
func (w *world) probeReplicas(ctx context.Context, load *sync.WaitGroup) {
	type probe struct {
		process *process
		write   *write
	}
	probed := map[probe]uint64{} // the view in which it was last made
	lastViews := map[*process]uint64{}

	for backoff.Sleep(ctx, model.UpTo(w.millis("probe-ms"))) {
		for _, p := range w.serving() {
			v := p.views.Current()
			if v.Number == lastViews[p] && !model.OneIn(10) {
				continue
			}
			lastViews[p] = v.Number

			for _, wr := range w.writes() {
				suspect := probed[probe{p, wr}] != v.Number && v.IsReplica(wr.id, w.kindOf(wr.id).Replicas, p.ID) && !p.machine.holds(wr)
				if suspect && model.OneIn(2) {
					probed[probe{p, wr}] = v.Number
					load.Go(func() { p.read(wr) })
				}
			}
		}
	}
}
