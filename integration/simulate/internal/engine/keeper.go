package engine

import (
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// These are the entries that silos add to the ledger by themselves. The model is the Keeper of package
// cluster/silo/internal/ledgers.

// leader returns the process that stands for the leader of the ledger, or nil. It may lag in both logs, like any other.
func (w *world) leader() *process {
	for _, p := range w.serving() {
		if !p.machine.cutOff.Load() && !p.hasEnded() {
			return p
		}
	}

	return nil
}

// logMarks logs the marks that the views of this process call for. The leader does so at once, the others after a second.
func (p *process) logMarks() {
	isDue := func() bool { return p.host.WantedMark() > p.w.ledger.leader.MarkedView() }

	for p.progress.Await(p.life, isDue) {
		if p.w.leader() != p {
			backoff.Sleep(p.life, time.Second)
		}

		if p.reachLogs(p.life) == nil && isDue() {
			pos, mark := p.w.ledger.propose(commit.MarkView{Number: p.host.WantedMark()})
			p.w.Note("* entry %d marks view %d", pos, mark)
		}
	}
}

// confirmDeltas periodically lets the ledger drop the deltas that are durable here, until the silo has left.
func (p *process) confirmDeltas() {
	for backoff.Sleep(p.life, time.Second/2+model.UpTo(time.Second)) && !p.hasEnded() {
		if p.w.leader() == p {
			p.releaseDeparted()
		}

		if p.ledger.Owes(p.ledger.LoggedUpTo(string(p.ID))) {
			p.confirm()
		}
	}
}

// confirm makes one confirmation, and reports whether the ledger has it.
func (p *process) confirm() bool {
	pos := p.applied.Load()
	if p.host.Durable(p.life) != nil || p.reachLogs(p.life) != nil {
		return false
	}

	p.w.ledger.propose(commit.Logged{Silo: string(p.ID), Pos: pos})
	p.w.Note("%v confirms the ledger up to %d", p.Run, pos)
	p.w.checkCommits()

	return true
}

// departedSilence is for how long the leader must not have heard from a store before it releases that.
const departedSilence = time.Second

// releaseDeparted confirms all deltas for the stores that have handed over, are not keepers, and are silent.
func (p *process) releaseDeparted() {
	pos := p.applied.Load()
	mark := p.ledger.MarkedView()
	table := p.views.Current()
	if table.Number < mark {
		return
	}

	for _, m := range table.Members {
		store := string(m.ID)
		departed := !m.Keeps() && p.knowsHandover(m) && p.w.machine(m.ID).silence() > departedSilence
		owed := slices.Contains(p.w.ledger.leader.Silos(), store) && p.ledger.Owes(p.ledger.LoggedUpTo(store))

		if departed && owed {
			p.w.ledger.propose(commit.Logged{Silo: store, Pos: pos})
			p.w.Note("* %s is released from the outbox up to %d", store, pos)
			p.w.Count("a departed store is released from the outbox")
		}
	}
}
