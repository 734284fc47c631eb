package linked

import (
	"bytes"
	"context"
	"time"

	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
)

// A process applies each of the two logs on a goroutine of its own, with a lag of its own.

// DrawLags gives the process new lags in both logs. They last until the faults end.
func (p *Process) DrawLags() {
	draw := func(setting string) time.Duration {
		longest := p.n.Millis(setting)
		return model.UpTo(model.Pick(0, longest/10, longest))
	}

	viewLag := draw("view-lag-ms")
	ledgerLag := draw("ledger-lag-ms")
	p.viewLag.Store(int64(viewLag))
	p.ledgerLag.Store(int64(ledgerLag))
	p.n.Note("* %v lags by %v in the membership, and by %v in the ledger", p.Run, viewLag, ledgerLag)
}

// receive waits until an entry reaches this process. It returns false if the process ends first.
func (p *Process) receive(due time.Time) bool {
	if wait := time.Until(due); wait > 0 && p.n.Faulty.Err() == nil {
		timer := time.NewTimer(wait)
		defer timer.Stop()

		select {
		case <-timer.C:
		case <-p.n.Faulty.Done():
		case <-p.life.Done():
		}
	}

	return p.n.healed.Await(p.life, p.reachesCluster)
}

// followMembership applies the views.
func (p *Process) followMembership() {
	for index := uint64(1); ; index++ {
		v, committed, ok := p.Cluster.membership.views.Await(p.life, index)
		if !ok || !p.receive(committed.Add(time.Duration(p.viewLag.Load()))) {
			return
		}

		p.Views.Set(v)
		p.progress.Raise()
	}
}

// followLedger applies the entries of the ledger, and compares the results with those of the cluster's reference.
func (p *Process) followLedger() {
	c := p.Cluster
	if c.ledger.seed != nil {
		p.restore(c.ledger.seed)
	}

	for {
		pos := p.Ledger.Pos() + 1
		e, committed, ok := c.ledger.entries.Await(p.life, pos-c.ledger.first)
		if !ok || !p.receive(committed.Add(p.lagAt(pos))) || !c.awaitRelease(p.life, pos) {
			return
		}

		if p.skipsEntries(pos) {
			p.restore(c.snapshot())
			continue
		}

		result := p.Apply(pos, e.bytes)
		if !bytes.Equal(result, e.result) || p.Ledger.Hash() != e.hash {
			p.n.Fail("replicas", "%v differs from the other replicas of its ledger after entry %d", p.Run, pos)
		}
		p.progress.Raise()
	}
}

// lagAt returns how late the process applies an entry. A leader lags less in its own term.
func (p *Process) lagAt(pos uint64) time.Duration {
	lag := time.Duration(p.ledgerLag.Load())
	if term := p.term.Load(); term != nil && pos > term.after {
		return lag / 20
	}

	return lag
}

// awaitRelease waits while a backup holds the ledger before a position. It returns false if ctx ends first.
func (c *Cluster) awaitRelease(ctx context.Context, pos uint64) bool {
	return c.changed.Await(ctx, func() bool {
		heldAt := c.ledger.heldAt.Load()
		return heldAt == 0 || pos <= heldAt
	})
}

// skipsEntries reports whether this process gets a snapshot in place of the entry at pos. That happens often at its start, and in
// some plans when it has fallen behind.
func (p *Process) skipsEntries(pos uint64) bool {
	l := &p.Cluster.ledger
	if l.end() == pos || l.heldAt.Load() != 0 || p.term.Load() != nil {
		return false
	}
	if pos == l.first+1 && !p.joined.Load() {
		return model.OneIn(2)
	}

	return p.n.Plan.On("snapshots") && p.joined.Load() && model.OneIn(16)
}

func (p *Process) restore(snapshot []byte) {
	err := p.Restore(bytes.NewReader(snapshot))
	if err != nil {
		p.n.Fail("silos", "%v cannot restore a snapshot: %v", p.Run, err)
	}

	p.n.Note("%v restores the ledger at %d", p.Run, p.Ledger.Pos())
	p.n.Count("a silo restores a snapshot of the ledger")
	p.progress.Raise()
}
