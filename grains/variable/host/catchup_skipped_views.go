package host

import (
	"slices"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// A silo that restores a snapshot of the membership log skips views, and does not know who was a replica of a variable in them.
// That affects catching up (catchup_new_replica.go) in two ways:
//
//   - The silo itself may have been a replica in a skipped view, without ever fetching the variable. Each reply to a new replica
//     therefore states since which view the replying silo has seen every view (placement.consecutiveFrom). If that view is later
//     than the start of the requester's change, the requester accepts the data, but otherwise treats the silo as if it were down.
//   - Another silo may have joined, accepted writes and left again within the skipped views. It may have handed those writes to
//     any silo that was up. The silo that skipped the views therefore fetches all its variables from all silos that are up.

// noteSkippedViews records whether a silo that has answered may have skipped the last view before the change. Call it before
// anything counts as fetched from that silo. Earlier releases send 0 as consecutiveFrom.
func (pc *placementChange) noteSkippedViews(silo view.SiloID, consecutiveFrom uint64) {
	if consecutiveFrom <= pc.from.Number {
		return
	}

	faults.Probe("variables/earlier-replica-skipped-views")

	pc.mu.Lock()
	defer pc.mu.Unlock()

	if pc.skippedViews == nil {
		pc.skippedViews = map[view.SiloID]bool{}
	}
	pc.skippedViews[silo] = true
}

// hasSkippedViews reports whether a silo may not know that it was a replica before the change, as recorded in this attempt or an
// earlier one.
func (pc *placementChange) hasSkippedViews(silo view.SiloID) bool {
	pc.mu.Lock()
	skipped := pc.skippedViews[silo]
	pc.mu.Unlock()

	return skipped || pc.earlier != nil && pc.earlier.hasSkippedViews(silo)
}

// mayHaveUnknownStorageSilos reports whether the views that self has skipped between before and after may have had a storage silo (a
// member for which Keeps is true: see doc.go) that neither of those two views has. It returns false unless self is a storage silo in after.
func mayHaveUnknownStorageSilos(before, after *view.Table, self view.SiloID) bool {
	own, _ := after.Member(self)
	if after.Number <= before.Number+1 || !own.Keeps() {
		return false
	}

	return slices.ContainsFunc(after.Members, func(m view.Member) bool {
		earlier, _ := before.Member(m.ID)

		return !m.Keeps() && !earlier.Keeps() && m.Since > before.Number
	})
}
