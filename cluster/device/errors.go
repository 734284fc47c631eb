package device

import (
	"errors"
	"fmt"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// ErrNotHeld means that the device has no copy of a variable or a view that it may show.
var ErrNotHeld = errors.New("this device has no copy of it")

// ErrDropped means that no silo declares a variable any more. Its text is used as the reason of refusals, so it must not change.
var ErrDropped = errors.New("the silos no longer declare this variable: upgrade the application")

// ErrTooMany means that the pending changes have reached their size limit.
var ErrTooMany = errors.New("too many changes wait for the silos")

// ErrUndismissed means that the refused changes have reached their size limit.
var ErrUndismissed = errors.New("too many refused changes wait for the application")

// ErrDismissed means that a refused change is no longer kept.
var ErrDismissed = errors.New("the refused change was dismissed, or has been made again")

// ErrPartOfGroup means that a refused change cannot be redone, because the rest of its group is not among the refusals.
var ErrPartOfGroup = errors.New("the device no longer has all changes of the group. Look at the variables, make the group again, and dismiss the refusal")

// ErrOtherCluster means that a refused change cannot be redone, because it would remove the wrong elements.
var ErrOtherCluster = errors.New("the change removes or replaces what another cluster has named. Look at the variable, " +
	"make the change again, and dismiss the refusal")

// ErrLost means that a cluster has lost a change that cannot be resubmitted. Its text is used as the reason of refusals, so it
// must not change.
var ErrLost = errors.New("the silos have gone back to a time before it, and it could do harm as it is. Look at the variable, and make it again")

// NeedsSilo is the error for a change that cannot be kept pending on the device, because it requires a silo.
type NeedsSilo struct {
	Reason string
	// Stale means that the change depends on pending changes of a device. It must be made again after they have reached the
	// silos.
	Stale bool
}

func (e *NeedsSilo) Error() string { return "the change requires the silos, because " + e.Reason }

// Mismatch is the error for a silo that belongs to another cluster, or knows the device as another principal, than the silos that
// the store has connected to before. Nothing is exchanged with such a silo.
type Mismatch struct {
	// What is "cluster" or "principal".
	What string
	// Stored is the cluster or principal that the store belongs to, and Found is the one that the silo has named.
	Stored, Found string
	// Earlier means that the silo has an earlier state of the store's cluster. The cluster was restored from a backup, or was
	// started from an old copy of its directories and has the same id.
	Earlier bool
}

func (e *Mismatch) Error() string {
	if e.Earlier {
		return fmt.Sprintf("cluster %q has been rolled back, and may lack changes that this device has seen: call HandBack or StartOver", e.Stored)
	}
	return fmt.Sprintf("the database of this device belongs to %s %q, and the silo names %q: use a database for each %[1]s, or call StartOver",
		e.What, e.Stored, e.Found)
}

// Lasting reports whether only HandBack or StartOver is likely to resolve the mismatch. If so, the device tries to connect less
// often.
func (e *Mismatch) Lasting() bool { return e.Earlier }

// errNoKind is a wire.ErrNoSuchKind that is not the silos' fault.
type errNoKind struct{}

func (errNoKind) Error() string {
	return "this node does not know the kind: add the Shared() of its package to edge.Config.Grains"
}
func (errNoKind) Unwrap() error { return wire.ErrNoSuchKind }

func wrapReason(reason string, sentinel error) error { return fmt.Errorf("%s: %w", reason, sentinel) }
