package variable

import (
	"context"
	"fmt"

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
	return deleteKey(ctx, p, f.Name, f.keys.Text(k), f.keys.problem)
}

// deleteKey returns problem, if the family's declaration has one.
func deleteKey(ctx context.Context, p Place, family, key string, problem error) error {
	if problem != nil {
		return problem
	}
	return wire.DeleteVariable(ctx, wire.Of(p), wire.NewID(family, key))
}

// DeletePrefix is [Family.Delete] for each written variable whose key's text begins with prefix, also if it is empty now.
// End the prefix with a separator: "board1" also has the cards of "board12". The empty prefix is refused.
//
// DeletePrefix asks every silo for these keys, and fails with grains.ErrNotExecuted while one is down. It then deletes them one
// by one, and can be repeated after any error. Keys that nobody has written stay usable, so first take the right to write away.
func (f Family[K, H]) DeletePrefix(ctx context.Context, p Place, prefix string) error {
	return deletePrefix(ctx, p, f.Name, prefix, f.keys.problem)
}

func deletePrefix(ctx context.Context, p Place, family, prefix string, problem error) error {
	if problem != nil {
		return problem
	}
	if prefix == "" {
		return fmt.Errorf("the empty prefix would delete all variables of %s. Pass the beginning of some keys: %w", family, wire.ErrUnsupported)
	}
	keys, err := wire.KeysToDelete(ctx, wire.Of(p), wire.NewID(family, prefix))
	for i := 0; err == nil && i < len(keys); i++ {
		err = wire.DeleteVariable(ctx, wire.Of(p), wire.NewID(family, keys[i]))
	}
	return err
}
