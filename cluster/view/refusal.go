package view

import (
	"errors"
	"fmt"
)

// ErrNotServed matches every *Refusal. The call has not been executed here and will not be, so it may be retried.
var ErrNotServed = errors.New("not served here")

// Reason is the reason why a silo does not serve a grain.
type Reason uint8

const (
	// NoLease: the silo's lease has expired, because the silo is cut off or the log has no leader. Try another silo.
	NoLease Reason = iota + 1
	// Behind: the silo knows of a newer view than it has applied. Try again in a moment.
	Behind
	// Elsewhere: another silo holds the slot. Try that one.
	Elsewhere
	// Moving: the slot is being handed over, and its next holder will serve it in a moment. Try again.
	Moving
	// Nowhere: no silo that could hold the slot is active. Try again, or start a silo that hosts the kind.
	Nowhere
	// Starting: the silo has not had a lease yet, and will get one when a majority of the silos is running. This does not imply
	// that it is cut off. Try again.
	Starting
	// Unplaced: the grain's first call chooses its slot, and the ledger has not recorded one yet. Try again.
	Unplaced
)

func (r Reason) String() string {
	switch r {
	case NoLease:
		return "no lease"
	case Behind:
		return "behind"
	case Elsewhere:
		return "elsewhere"
	case Moving:
		return "moving"
	case Nowhere:
		return "nowhere"
	case Starting:
		return "starting"
	case Unplaced:
		return "unplaced"
	}

	return fmt.Sprintf("Reason(%d)", uint8(r))
}

// Refusal is a silo's refusal to serve a grain. If it occurs before a turn, nothing was executed. If it occurs when a turn
// resumes or replies, the turn may have had effects.
type Refusal struct {
	Reason Reason
	Silo   Run // the silo that refuses
	Kind   string
	Slot   int
	View   uint64 // the number of that silo's view
	Holder Member // the slot's holder in that view; zero if there is none
}

func (r *Refusal) Error() string {
	prefix := fmt.Sprintf("slot %d of %s is not served by silo %s, at version %d of the membership", r.Slot, r.Kind, r.Silo.ID, r.View)
	switch r.Reason {
	case NoLease:
		return prefix + ": its lease has run out because it reaches no leader of the membership log: try another silo"
	case Behind:
		return prefix + ": it has heard of a newer membership and waits for it: try again"
	case Elsewhere:
		return fmt.Sprintf("%s: silo %s at %s holds it: try there", prefix, r.Holder.ID, r.Holder.Addr)
	case Moving:
		return prefix + ": it is moving to another silo: try again"
	case Starting:
		return prefix + ": it has just been started and waits for a majority of the silos: try again"
	case Unplaced:
		return prefix + ": the ledger has not recorded the placement of the grain yet: try again"
	}

	return prefix + ": no silo that is active can: try again, or start one that hosts the kind"
}

// Is makes errors.Is(err, ErrNotServed) return true.
func (r *Refusal) Is(target error) bool { return target == ErrNotServed }
