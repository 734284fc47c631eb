package host

import (
	"slices"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// A silo that restores a snapshot of the membership log skips views, and does not know who was a replica of a variable in them.
// That affects catching up (newcomer.go) in two ways:
//
//   - The silo itself may have been a replica in a skipped view, without ever fetching the variable. So each answer to a new
//     replica says since which view the silo has skipped none. If that view is later than the start of the asker's change, the
//     asker takes the data, but otherwise treats the silo as if it were down.
//   - Another silo may have joined, accepted writes and left again within the skipped views. It has handed the writes to any
//     silo that was up. So the silo that skipped the views fetches all its variables from all silos that are up.

// noteSkippedViews records whether a silo that has answered may have skipped the last view before the change. Call it before
// anything counts as fetched from that silo. Earlier releases send 0 as consecutiveFrom.
func (kc *keeperChange) noteSkippedViews(silo view.SiloID, consecutiveFrom uint64) {
	if consecutiveFrom <= kc.from.Number {
		return
	}

	faults.Probe("variables/earlier-replica-skipped-views")

	kc.mu.Lock()
	defer kc.mu.Unlock()

	if kc.unaware == nil {
		kc.unaware = map[view.SiloID]bool{}
	}
	kc.unaware[silo] = true
}

// isUnaware reports whether a silo may not know that it was a replica before the change, by this attempt or an earlier one.
func (kc *keeperChange) isUnaware(silo view.SiloID) bool {
	kc.mu.Lock()
	unaware := kc.unaware[silo]
	kc.mu.Unlock()

	return unaware || kc.earlier != nil && kc.earlier.isUnaware(silo)
}

// mayHideKeepers reports whether self is a keeper in the view after, and another silo may have been one only in the views
// that self has skipped since before.
func mayHideKeepers(before, after *view.Table, self view.SiloID) bool {
	own, _ := after.Member(self)
	if after.Number <= before.Number+1 || !own.Keeps() {
		return false
	}

	return slices.ContainsFunc(after.Members, func(m view.Member) bool {
		earlier, _ := before.Member(m.ID)

		return !m.Keeps() && !earlier.Keeps() && m.Since > before.Number
	})
}
