package engine

import (
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// These are the invariants, with the names of their checkers:
//
//  1. commits: each commit is on a store that is not retired, or in the outbox for one that will keep it.
//  2. handovers: a recorded handover leaves no acknowledged write on that store alone.
//  3. level-one: unless a silo has crashed, was cut off or has stopped without a handover, a read at One shows each write at All.
//  4. levels: reads at Majority and All, and validated reads, are right or fail.
//  5. availability: the level One succeeds on any side that has a serving replica.
//  6. rights: takes from a bounded counter never exceed the additions.
//
// The checker recovery adds that in the end each replica has each acknowledged write. The checker errors adds that each
// error reports whether its operation may have had an effect, and the checker sessions that a read shows the write of its token.

// holds reports whether the latest process of a machine has a write. Hosts keep their copies, also after Close.
func (m *machine) holds(wr *write) (held bool) {
	if p := m.process.Load(); p != nil {
		_ = p.host.ReadCopy(wr.id, func(o wire.Object) { held = hasElement(o) }) // an error means that it is not in memory
	}

	return held
}

// mayBeLost reports whether a write may have gone with the lost disk: that had it, or the ledger relied on it to keep the delta.
func (w *world) mayBeLost(wr *write) bool {
	lost := w.lostMachine()
	if lost == nil {
		return false
	}
	if lost.holds(wr) {
		return true
	}
	if wr.pos == 0 {
		return false
	}

	line := w.membership.All()[wr.mark-1].Replicas(wr.id, wire.Everywhere)
	first := slices.IndexFunc(line, func(m view.Member) bool { return m.State == view.Active })

	return first < 0 || line[first].ID == lost.id
}

// countingStores returns the machines on whose disks the cluster may rely.
func (w *world) countingStores() []*machine {
	return slices.DeleteFunc(slices.Clone(w.allMachines()), (*machine).hasHandedOver)
}

// isStored reports whether one of some stores has a write, or the lost disk may have had it.
func (w *world) isStored(wr *write, stores []*machine) bool {
	return slices.ContainsFunc(stores, func(m *machine) bool { return m.holds(wr) }) || w.mayBeLost(wr)
}

// checkCommits checks the first invariant for the commits that all stores which count have confirmed. The outbox has the others,
// and each of those is checked here or by checkRecovery once it has left the outbox.
func (w *world) checkCommits() {
	stores := w.countingStores()
	registered := w.ledger.leader.Silos()

	// A store confirms a delta only after it has applied it, so this must be read before the copies.
	confirmed := w.ledger.End()
	for _, m := range stores {
		if slices.Contains(registered, string(m.id)) {
			confirmed = min(confirmed, w.ledger.leader.LoggedUpTo(string(m.id)))
		}
	}

	for _, wr := range w.writes() {
		if wr.pos > 0 && wr.pos <= confirmed && !w.isStored(wr, stores) {
			w.Fail("commits", "no store that counts has or awaits %v; %s", wr, w.whereIs(wr))
		}
	}
}

// checkHandover checks the second invariant, when a process has recorded its handover.
func (w *world) checkHandover(departed *process) {
	stores := w.countingStores()

	for _, wr := range w.writes() {
		if wr.pos == 0 && !w.isStored(wr, stores) {
			w.Fail("handovers", "after the handover of %v, no store that counts has %v; %s", departed.Run, wr, w.whereIs(wr))
		}
	}
}

// whereIs describes the copies and the replicas of a write.
func (w *world) whereIs(wr *write) string {
	var holders []view.SiloID
	for _, m := range w.allMachines() {
		if m.holds(wr) {
			holders = append(holders, m.id)
		}
	}

	line := w.membership.newest().Replicas(wr.id, wire.Everywhere)

	return fmt.Sprintf("it is on %v, and the order of its keepers is [%s]", holders, describe(line))
}

// checkEmptyRead judges a read that lacks a write, although it began after the acknowledgement.
func (w *world) checkEmptyRead(p *process, wr *write, level wire.Level, what string) {
	checker := "levels"
	if level == wire.One && wr.pos == 0 {
		checker = "level-one"
	}

	// Levels wait for a lost store until an administrator gives its writes up.
	lost := w.lostMachine()
	givenUp := lost != nil && lost.removedIn.Load() > 0 && w.mayBeLost(wr)
	if givenUp || checker == "level-one" && w.disturbed.Load() {
		w.Count("an empty read is excused")
		return
	}

	w.Fail(checker, "a %s at %v in view %d lacks %v; %s", what, p.Run, p.viewNumber(), wr, w.whereIs(wr))
}

// situation is the state of the cluster when an operation begins.
type situation struct {
	time       time.Time
	partitions int64
	reachable  []*process // that serve, and are not leaving
}

func (w *world) situationOf(p *process) situation {
	reachable := slices.DeleteFunc(w.staying(), func(other *process) bool { return !reaches(p, other) })

	return situation{time: time.Now(), partitions: w.partitions.Load(), reachable: reachable}
}

// checkRefusal fails if an operation at One was refused, although a replica that has nothing to fetch was within reach
// throughout. That is an initial member which has been a replica in every view.
func (w *world) checkRefusal(p *process, id wire.ID, before situation, refusal error) {
	if w.partitions.Load() != before.partitions {
		return
	}

	for _, other := range before.reachable {
		lacks := func(v *view.Table) bool { return !v.IsReplica(id, w.kindOf(id).Replicas, other.ID) }
		stays := other.runs() && !other.leaving.Load() && !other.leaseLost.Load()
		if stays && other.isInitialMember() && !slices.ContainsFunc(w.membership.All(), lacks) {
			w.Fail("availability", "%v has refused %v at the level One, although the replica %v serves: %v", p.Run, id, other.Run, refusal)
		}
	}
}

// checkTaken checks the last invariant after a take. taken is the sum of all that were acknowledged.
func (w *world) checkTaken(taken int64) {
	if added := w.stock.added.Load(); taken > added {
		w.Fail("rights", "%d were taken from a bounded counter to which at most %d were added", taken, added)
	}
}
