package commit

import (
	"slices"

	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
)

// grains/host keeps a Versions for each transactional state of an activation. Locks are released when an attempt is
// submitted, before its outcome is known, so the current version may be tentative, and built on other tentative ones. The
// host calls Loaded after a load, Submitted for each attempt that has written, and Finished with each outcome.

// Versions tracks the current version of one state at one activation. An attempt reads the version that the previous attempt at
// this activation would commit, and fails if that attempt fails. In the zero Versions, the current version is unknown. It is not
// safe for concurrent use. The host keeps one value alongside it, the value of the Current version.
type Versions struct {
	known           bool
	versionsToAwait uint8     // set to the tuning parameter WaryVersions by a failure, and decremented by each new version: see Unsettled
	current         Attempt   // zero if it is unknown, or the state is absent
	lastCommitted   Attempt   // the last version that is known to be committed
	undecided       []Attempt // submitted attempts without an outcome, each built upon the previous one; the last wrote current
}

// Current returns the version that a read must name, which may be tentative. If it is not known, the host must first load the
// state from the ledger with an up-to-date read, and call Loaded.
func (v *Versions) Current() (version Attempt, known bool) { return v.current, v.known }

// Tentative reports whether the current version still waits for its outcome. If it fails, so does each attempt that has read
// it.
func (v *Versions) Tentative() bool { return len(v.undecided) > 0 }

// Undecided reports whether the outcome of a is unknown, and the current version is a's or is built upon a's.
func (v *Versions) Undecided(a Attempt) bool { return slices.Contains(v.undecided, a) }

// Unsettled reports whether a transaction should wait for the outcomes of undecided versions before it reads or loads the state.
// There are three cases. First, a version has failed recently (see versionsToAwait), so the next may fail too, together with all
// attempts that read it. Second, the current version is unknown, and a load would miss a write that is about to commit. Third,
// the current version is a tentative deletion, and the zero version does not tell the leader which decision must come first.
// Safety does not depend on this wait.
func (v *Versions) Unsettled() bool {
	return len(v.undecided) > 0 && (v.current.IsZero() || v.versionsToAwait > 0)
}

// Trust ends the wait that Unsettled asks for, when the outcomes have not arrived in time. If the current version is unknown or a
// tentative deletion, the state must then be reloaded.
func (v *Versions) Trust() {
	v.versionsToAwait = 0
	if v.current.IsZero() {
		v.Unknown()
	}
}

// Has reports whether a version is the current one, an undecided one, or the last that is known to be committed. If an attempt
// has failed on a stale read of any other version, that says nothing about the current one.
func (v *Versions) Has(version Attempt) bool {
	return v.known && version == v.current || version == v.lastCommitted || v.Undecided(version)
}

// Loaded installs the version that was loaded from the ledger. It returns true if the host must keep the loaded value. It returns
// false if a newer version is already known, in which case the host drops the value.
func (v *Versions) Loaded(version Attempt) (keep bool) {
	if v.known {
		return false
	}

	v.known = true
	v.current = version
	v.lastCommitted = version
	v.undecided = v.undecided[:0]

	return true
}

// Submitted makes a's version the current one, and the host replaces its value with a's. The host calls it when a is submitted,
// or has released the lock early. From then on, a must not change the state, or one version would stand for two values. If
// Submitted returns false, the host keeps no value: the current version is no longer known, because a has read a stale version
// and will fail.
func (v *Versions) Submitted(a Attempt) (keep bool) {
	if !v.known {
		return false
	}

	v.current = a
	v.versionsToAwait = max(v.versionsToAwait, 1) - 1
	v.undecided = append(v.undecided, a)

	return true
}

// Deleted is called after Submitted if the submitted attempt deletes the state.
func (v *Versions) Deleted() { v.current = Attempt{} }

// Finished records the outcome of an attempt that read or wrote this state. stale is true if the ledger listed this state among
// those that had changed. Finished returns false if the host must drop its value, because the value is, or builds upon, a version
// that will never commit. The state must then be reloaded.
func (v *Versions) Finished(a Attempt, committed, stale bool) (keep bool) {
	switch index := slices.Index(v.undecided, a); {
	case committed && index >= 0: // the versions that it was built upon have committed too
		v.lastCommitted, v.undecided = a, append(v.undecided[:0], v.undecided[index+1:]...)
	case !committed && index >= 0: // the versions that were built upon it fail too
		v.undecided = v.undecided[:index]
		fallthrough
	case !committed && stale && v.known: // the ledger has a version that this activation does not know
		v.known, v.current, v.versionsToAwait = false, Attempt{}, tuning.Get().WaryVersions
	}

	return v.known
}

// Unknown makes the current version unknown, for example when the host has learned that another activation has changed the state.
func (v *Versions) Unknown() {
	v.known = false
	v.current = Attempt{}
	v.undecided = v.undecided[:0]
}
