package variable

import (
	"context"
	"fmt"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// ErrDeleted is the error of writing, watching or awaiting a variable that was deleted. On a device, reads return it too.
var ErrDeleted = wire.ErrDeleted

// Delete deletes the variable of a key permanently: it reads as empty, and writes fail with [ErrDeleted]. Each silo keeps only a
// hash of its name. Delete requires a majority of the silos, and can be retried after any error.
//
// p is a silo, a grain, or the caller that an invariant or a trigger passes to its action, the function that it runs. Clients,
// devices and the turns of processes get grains.ErrDenied. Delete is refused inside a transaction, and while a silo runs a
// release that cannot delete.
//
// After the deletion:
//
//   - A read shows the empty value, also to a rule. A replica that is behind the ledger serves the old value until it has caught
//     up, at any level. Writes that it accepts meanwhile are deleted too.
//   - Watch and Await fail with ErrDeleted, as writes do. Writes of processes and of moves (dataflow.Move) are skipped, and those
//     of actions fail.
//   - A device drops its copy at the next contact, and its reads then fail with ErrDeleted. Its pending changes are refused with
//     that error, and so are their groups.
//   - A view loses the variable's elements.
//   - A dataflow.ForEach over the family removes the elements that it has assigned to sets for the key, and ends.
//   - An invariant, a trigger or a move over the family ends for the key, even if an action has not succeeded yet. An action that
//     is in progress may read the empty value. The new variable of a move stays: delete it too.
//   - An invariant that used the variable as its threshold finishes handling a threshold crossing that is already recorded, and
//     detects no further crossings.
//   - A process that assigns to it deletes it from its record of the elements that it has assigned, and continues.
//
// The silos and backups keep the hash permanently, and one more hash for each process over the family, or two for a move. A hash
// takes about 300 bytes of memory on every silo. Old files contain the name and the value until they are replaced, or until
// siloctl erase.
//
// Each deletion delays the transactions of ledger 0 while the silos search its recent changes and finish their current writes of
// variables. So spread many deletions over time. A variable without keys cannot be deleted.
func (f Family[K, H]) Delete(ctx context.Context, p Place, k K) error {
	return deleteKey(ctx, p, f.Name, f.keys.Text(k), f.keys.declarationErr)
}

// deleteKey implements [Family.Delete]. declarationErr is the error in the family's declaration, if any.
func deleteKey(ctx context.Context, p Place, family, key string, declarationErr error) error {
	if declarationErr != nil {
		return declarationErr
	}
	return wire.DeleteVariable(ctx, wire.Of(p), wire.NewID(family, key))
}

// DeletePrefix calls [Family.Delete] for each variable that has been written and whose key's text begins with prefix, even if the
// variable is empty now. End the prefix with a separator: "board1" also matches the cards of "board12". The empty prefix is
// refused.
//
// DeletePrefix asks every silo for these keys, and fails with grains.ErrNotExecuted while one is down. It then deletes them one
// by one, and can be retried after any error. Keys that nobody has written stay usable, so revoke the permission to write first.
//
// Its cost grows with the number of matching keys, and not with the size of the family. The text of a struct key has commas
// between its fields, as in "board1,card7", and a backslash before each comma or backslash within a field.
func (f Family[K, H]) DeletePrefix(ctx context.Context, p Place, prefix string) error {
	return deletePrefix(ctx, p, f.Name, prefix, f.keys.declarationErr)
}

func deletePrefix(ctx context.Context, p Place, family, prefix string, declarationErr error) error {
	if declarationErr != nil {
		return declarationErr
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
