package variable

import (
	"context"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// ErrDeleted is the error of writing, watching or awaiting a variable that was deleted. On a device, reads have it too.
var ErrDeleted = wire.ErrDeleted

// Delete deletes the variable of a key for good: it reads as empty, and writes fail with [ErrDeleted]. Each silo keeps only a
// hash of its name. Delete requires a majority of the silos, and can be repeated after any error.
//
// p is a silo, a grain, or the caller of an action. Clients, devices and the turns of processes get grains.ErrDenied. Delete is
// refused inside an atomic block, and while a silo has a release that cannot delete.
func (f Family[K, H]) Delete(ctx context.Context, p Place, k K) error {
	if f.problem != nil {
		return f.problem
	}
	return wire.DeleteVariable(ctx, wire.Of(p), wire.NewID(f.Name, f.keys.Text(k)))
}
