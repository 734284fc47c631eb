package engine

import (
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	variablehost "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A process applies each of the two logs on a goroutine of its own, with a lag of its own. The model is the FSM of package
// cluster/silo/internal/ledgers.

// drawLags gives the process new lags in both logs. Most silos hardly lag.
func (p *process) drawLags() {
	draw := func(setting string) int64 {
		return int64(model.UpTo(model.Pick(0, p.w.millis(setting)/10, p.w.millis(setting))))
	}

	p.viewLag.Store(draw("view-lag-ms"))
	p.ledgerLag.Store(draw("ledger-lag-ms"))
	p.w.Note("* %v lags by %v in the membership, and by %v in the ledger", p.Run, time.Duration(p.viewLag.Load()), time.Duration(p.ledgerLag.Load()))
}

// receive waits until an entry that was committed at some time reaches this process. It returns false if the process ends first.
func (p *process) receive(committed time.Time, lag *atomic.Int64) bool {
	if wait := time.Until(committed.Add(time.Duration(lag.Load()))); wait > 0 {
		backoff.Sleep(p.w.faulty, wait)
	}

	return p.awaitConnection(p.life)
}

// skipsEntries reports whether this process gets a snapshot of a log in place of the entry at next. That happens often at the
// start of a process that is not an initial member. In some plans it also happens to a process that has fallen behind.
func (p *process) skipsEntries(next, end uint64) bool {
	if next == 1 {
		return !p.isInitialMember() && model.OneIn(2)
	}

	return p.w.plan.On("snapshots") && p.joined.Load() && end > next && model.OneIn(8)
}

// followMembership applies the views.
func (p *process) followMembership() {
	ms := p.w.membership

	for number := uint64(1); ; number++ {
		if end := ms.End(); p.skipsEntries(number, end) {
			number = model.Pick(end, number+rand.Uint64N(end-number+1))
			p.w.Note("%v restores the membership at %d", p.Run, number)
			p.w.Count("a silo restores a snapshot of the membership")
		}

		v, committed, ok := ms.Await(p.life, number)
		if !ok || !p.receive(committed, &p.viewLag) {
			return
		}

		if p.joined.Load() {
			p.w.Note("%v applies view %d", p.Run, number)
		}
		p.views.Set(v)
		p.progress.Raise()
	}
}

// followLedger applies the entries of the ledger.
func (p *process) followLedger() {
	for {
		pos := p.ledger.Pos() + 1
		entry, committed, ok := p.w.ledger.Await(p.life, pos)
		if !ok || !p.receive(committed, &p.ledgerLag) {
			return
		}

		if p.skipsEntries(pos, p.w.ledger.End()) {
			p.restoreLedger()
			continue
		}

		p.ledger.Apply(pos, entry)
		p.drain(p.host.ApplyAt)
	}
}

// restoreLedger replaces the ledger of this process by a snapshot of the leader. That has only the deltas of the outbox.
func (p *process) restoreLedger() {
	if err := p.ledger.Restore(p.w.ledger.snapshot()); err != nil {
		p.w.Fail("ledger", "%v cannot restore a snapshot: %v", p.Run, err)
	}

	p.w.Note("%v restores the ledger at %d", p.Run, p.ledger.Pos())
	p.w.Count("a silo restores a snapshot of the ledger")
	p.drain(func(pos uint64, deltas []variablehost.Delta) error { return p.host.ApplyOwed(1, pos, deltas) })
}

// drain gives the host the new deltas and the mark of this process's ledger.
func (p *process) drain(apply func(pos uint64, deltas []variablehost.Delta) error) {
	var deltas []variablehost.Delta
	p.ledger.Drain(func(d commit.Delta) {
		if d.Pos > p.applied.Load() {
			deltas = append(deltas, variablehost.Delta{Variable: d.Variable, Bytes: d.Bytes})
		}
	})

	pos := p.ledger.Pos()
	if len(deltas) > 0 {
		if err := apply(pos, deltas); err != nil && p.runs() {
			p.w.Fail("silos", "%v cannot apply entry %d: %v", p.Run, pos, err)
		}
	}

	p.host.Applied(pos)
	p.host.ApplyMark(p.ledger.MarkedView())
	p.applied.Store(pos)
	p.progress.Raise()
}
