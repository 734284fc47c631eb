package host

import (
	"context"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file refuses the calls of wire.IfActive. If the grain is not in the table, Host.tryCall refuses the call before it stores
// anything. Otherwise the call waits for its turn, and activation.perform refuses it if the grain has no instance by then.

// notActive returns the result of a call with wire.IfActive whose grain is not active. Its callOutcome is the constant ran,
// because the caller must not look for another silo.
func notActive(target wire.ID, r *request) error {
	return &wire.CallError{To: target, Method: r.name, Cause: wire.ErrNotActive}
}

// refuseIfAbsent refuses a call if its grain is not in the table. The error is nil if the call may continue. A retry may always
// continue, because it is answered from the ledger if the first call has committed.
func (h *Host) refuseIfAbsent(ctx context.Context, target wire.ID, kind *wire.GrainKind, r *request) (callOutcome, error) {
	if r.retry || h.table.find(target) != nil {
		return notRun, nil
	}

	if kind.ChoosesSlot() {
		placed, refused := h.isPlaced(ctx, target)
		if refused != nil {
			return notRun, refused
		}
		if !placed {
			return ran, notActive(target, r)
		}
	}

	// Only the silo that may activate the grain knows that it is not active on another silo.
	if _, refused := h.ownership.grantFor(target); refused != nil {
		return notRun, refused
	}

	return ran, notActive(target, r)
}

// laggingDirectory is a Directory that may not know the latest slot choices.
type laggingDirectory interface {
	// CatchUp returns when Find knows all choices that were recorded before.
	CatchUp(ctx context.Context) error
}

// isPlaced reports whether a slot was chosen for a grain, which precedes its first activation. The error is a *view.Refusal.
func (h *Host) isPlaced(ctx context.Context, id wire.ID) (bool, error) {
	_, known := h.Directory.Find(id)
	directory, lags := h.Directory.(laggingDirectory)
	if known || !lags {
		return known, nil
	}

	if _, err := h.ownership.grantFor(id); err != nil && !isGrantLost(err) { // no lease
		return false, err
	}

	ctx, cancel := context.WithTimeout(ctx, recordSlotTimeout)
	defer cancel()

	if directory.CatchUp(ctx) != nil {
		return false, &view.Refusal{
			Reason: view.Unplaced, // the grain's slot is not known
			Silo:   view.Run{ID: h.Self},
			Kind:   id.Kind(),
			Slot:   view.Slot(id),
			View:   h.ownership.newestMembership().Number,
		}
	}
	_, known = h.Directory.Find(id)

	return known, nil
}
