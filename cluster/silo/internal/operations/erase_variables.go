package operations

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// An erasure waits for the processes of a key for retireTime, and looks at them after each retirePause.
const retireTime, retirePause = 5 * time.Second, 20 * time.Millisecond

// deleteVariable deletes a variable, and waits until the processes of its key have deleted their records.
func (e *erasing) deleteVariable(ctx context.Context, id wire.ID, onlyCheck bool) error {
	if err := e.Hosts.CheckDeletion(id); err != nil {
		return refusal{err}
	}
	if onlyCheck {
		return nil
	}
	_ = e.Hosts.Variables.Read(ctx, id, func(o wire.Object) { // it is deleted even if no replica is up
		if o.Hash() != 0 {
			e.Deleted++
		}
	})
	if err := e.Hosts.DeleteVariable(ctx, id); err != nil {
		return err
	}
	left, _ := e.Hosts.Flows.RecordsOf(id)
	for began := time.Now(); ; {
		if left = slices.DeleteFunc(left, e.Hosts.Variables.IsDeleted); len(left) == 0 {
			return nil
		}
		if time.Since(began) > retireTime || !backoff.Sleep(ctx, retirePause) {
			return errors.New("it is deleted, but a process still has a record of its key. Look at siloctl status, and erase again")
		}
	}
}

// purgeVariables replaces the files of this silo's variables. It adds the processes of their keys to the grains.
func (e *erasing) purgeVariables(ctx context.Context) error {
	var all []wire.ID
	for _, id := range e.grains {
		if e.Hosts.Kinds[id.Kind()].Variable() != nil || e.Shelf.Ledger.IsDeleted(id) { // this build may lack it
			records, owners := e.Hosts.Flows.RecordsOf(id)
			all, e.grains = append(append(all, id), records...), append(e.grains, owners...)
		}
	}
	return e.Hosts.Variables.Purge(ctx, all)
}
