package commit

import (
	"slices"

	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
)

// grains/host keeps a Versions for each transactional state of an activation. Locks are released when an attempt is
// submitted, before its outcome is known, so the current version may be tentative, and built on other tentative ones. The
// host calls Loaded after a load, Submitted for each attempt that has written, and Finished with each outcome.

// Versions tracks the current version of one state at one activation. A successor reads the version that its predecessor
// would make, and fails if the predecessor fails. The zero Versions knows nothing. It is not safe for concurrent use. The
// host keeps one value beside it: that of Current.
type Versions struct {
	known   bool
	wary    uint8     // set to the tuning WaryVersions by a failure, and counted down by each new version: see Unsettled
	current Attempt   // zero if it is not known, or the state is absent
	decided Attempt   // the last that is known to be committed
	open    []Attempt // submitted and undecided, each built upon the one before; the last has made current
}

// Current is the version that a read names, which may be tentative. Where it is not known, the state
// must be loaded from the ledger first, by a read that is current, and Loaded called.
func (v *Versions) Current() (version Attempt, known bool) { return v.current, v.known }

// Tentative says whether the current version still waits for its outcome. If it fails, so does each attempt that has read
// it.
func (v *Versions) Tentative() bool { return len(v.open) > 0 }

// Undecided says whether the outcome of a is unknown, and the current version is a's or is built upon a's.
func (v *Versions) Undecided(a Attempt) bool { return slices.Contains(v.open, a) }

// Unsettled says that a block should wait for the outcomes of undecided versions before it reads or loads the state. There
// are three cases. A version has failed lately (wary), so the next may fail too, with all that read it. The current version
// is unknown, and a load would miss what is about to commit. Or it is a tentative deletion: the zero version does not tell
// the leader which decision must come first. Safety does not depend on that wait.
func (v *Versions) Unsettled() bool { return len(v.open) > 0 && (v.current.IsZero() || v.wary > 0) }

// Trust ends the wait that Unsettled asks for, when the outcomes have not come in time. If the current version is unknown or
// a tentative deletion, the state must then be loaded again.
func (v *Versions) Trust() {
	v.wary = 0
	if v.current.IsZero() {
		v.Unknown()
	}
}

// Has says whether a version is the current one, an undecided one, or the last that is known to be committed. If an attempt
// has failed on a stale read of any other version, that says nothing about the current one.
func (v *Versions) Has(version Attempt) bool {
	return v.known && version == v.current || version == v.decided || v.Undecided(version)
}

// Loaded installs what the ledger had. It returns true where the host shall keep the value that came
// with it; false where something newer was known already, and the value is dropped.
func (v *Versions) Loaded(version Attempt) (keep bool) {
	if v.known {
		return false
	}

	v.known = true
	v.current = version
	v.decided = version
	v.open = v.open[:0]

	return true
}

// Submitted makes a's version the current one, and the host replaces its value by a's. The host calls it when a is
// submitted, or has released the lock early. From here on a must not change the state, or one version would stand for two
// values. After false the host keeps no value: the current version is no longer known, because a has read something stale,
// and will fail.
func (v *Versions) Submitted(a Attempt) (keep bool) {
	if !v.known {
		return false
	}

	v.current = a
	v.wary = max(v.wary, 1) - 1
	v.open = append(v.open, a)

	return true
}

// Deleted follows Submitted if that attempt deletes the state.
func (v *Versions) Deleted() { v.current = Attempt{} }

// Finished tells the outcome of an attempt that read or wrote this state. Stale says that the ledger
// named this state among those that had changed. It returns false where the host's value is to be
// dropped, because it is or builds upon a version that will never be: the state must be loaded again.
func (v *Versions) Finished(a Attempt, committed, stale bool) (keep bool) {
	switch at := slices.Index(v.open, a); {
	case committed && at >= 0: // and so are those that it was built upon
		v.decided, v.open = a, append(v.open[:0], v.open[at+1:]...)
	case !committed && at >= 0: // and so do those that were built upon it
		v.open = v.open[:at]
		fallthrough
	case !committed && stale && v.known: // the ledger has a version that this activation does not know
		v.known, v.current, v.wary = false, Attempt{}, tuning.Get().WaryVersions
	}

	return v.known
}

// Unknown forgets everything, as when a load or a fence has shown that another activation was at work.
func (v *Versions) Unknown() {
	v.known = false
	v.current = Attempt{}
	v.open = v.open[:0]
}
