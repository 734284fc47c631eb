package operations

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains/dataflow/record"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file erases variables. Processes keep records of their own, in variables of the kind record.Name, which may contain the
// key or elements of an erased variable. So both the deletion and the purge, which rewrites the silo's files, wait for the
// processes to drop those records.

// An erasure waits up to recordDeletionTimeout for the processes of a key to delete their records, and checks them every
// recordPollInterval.
const recordDeletionTimeout, recordPollInterval = 5 * time.Second, 20 * time.Millisecond

// deleteVariable deletes a variable, and waits until the processes of its key have deleted their records.
func (e *erasure) deleteVariable(ctx context.Context, id wire.ID, onlyCheck bool) error {
	if err := e.Hosts.CheckDeletion(id); err != nil {
		return permanentError{err}
	}
	if onlyCheck {
		return nil
	}

	// The read is only needed to count what was deleted. An empty variable has the hash 0.
	_ = e.Hosts.Variables.Read(ctx, id, func(o wire.Object) { // it is deleted even if no replica is up
		if o.Hash() != 0 {
			e.Deleted++
		}
	})

	if err := e.Hosts.DeleteVariable(ctx, id); err != nil {
		return err
	}

	remaining, _ := e.Hosts.Flows.RecordsOf(id)
	if len(e.awaitRecordsDeleted(ctx, remaining)) > 0 {
		return errors.New("it is deleted, but a process still has a record of its key. Look at siloctl status, and erase again")
	}

	return nil
}

// awaitRecordsDeleted waits until the processes have deleted the given records, and returns those that remain after
// recordDeletionTimeout.
func (e *erasure) awaitRecordsDeleted(ctx context.Context, records []wire.ID) []wire.ID {
	for start := time.Now(); ; {
		records = slices.DeleteFunc(records, e.Hosts.Variables.IsDeleted)
		if len(records) == 0 || time.Since(start) > recordDeletionTimeout || !backoff.Sleep(ctx, recordPollInterval) {
			return records
		}
	}
}

// purgeVariables replaces the files of this silo's variables. The processes of an erased key have stored states under that key
// too. So purgeVariables adds their ids to e.grains, which the purge of the ledgers uses next.
func (e *erasure) purgeVariables(ctx context.Context) error {
	var all []wire.ID
	for _, id := range e.grains {
		if e.Hosts.Kinds[id.Kind()].Variable() != nil || e.Ledgers.Ledger.IsDeleted(id) { // this build may not declare the variable
			records, owners := e.Hosts.Flows.RecordsOf(id)
			all = append(append(all, id), records...)
			e.grains = append(e.grains, owners...)
		}
	}

	if len(all) > 0 {
		e.awaitWriters(ctx, all)
	}

	// The keys of these families are not known, so all their deleted variables are purged.
	families := slices.Concat(e.families, e.Ledgers.Ledger.Region().Dropped)
	return e.Hosts.Variables.Purge(ctx, all, record.Name, families...) // there is no way to tell which records once named the variables
}

// awaitWriters waits until no record on this silo contains elements of the erased variables. Any process may have assigned to
// them, even a process of another key. It reports the processes that still keep elements after recordDeletionTimeout.
func (e *erasure) awaitWriters(ctx context.Context, erased []wire.ID) {
	var remaining []wire.ID
	e.Hosts.Variables.Names(record.Name, func(id wire.ID) { remaining = append(remaining, id) })

	isClean := func(id wire.ID) bool {
		var named []wire.ID
		err := e.Hosts.Variables.ReadCopy(id, func(o wire.Object) { named, _ = record.Variables(o.State()) }) // a dataflow.Move's record names none
		return err == nil && !slices.ContainsFunc(named, func(v wire.ID) bool { return slices.Contains(erased, v) })
	}

	remaining = slices.DeleteFunc(remaining, isClean)
	for start := time.Now(); len(remaining) > 0 && time.Since(start) < recordDeletionTimeout && backoff.Sleep(ctx, recordPollInterval); {
		remaining = slices.DeleteFunc(remaining, isClean)
	}

	for _, id := range remaining {
		process, _, _ := record.Split(id.Key())
		text := fmt.Sprintf("process %s still has a record of what it assigned to one of the variables: look at siloctl status, and erase again", process)
		if !slices.Contains(e.Remains, text) {
			e.Remains = append(e.Remains, text)
		}
	}
}
