package reminder

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file lets the deletion of a topic's events (cluster/silo/internal/streams) wait for the events that transactions have
// published and that are still stored as durable calls. It only reads a replica, and needs no Service. The owner of such a call is
// the grain that stores it. A durable call is stored as a wire.Reminder with Post set.

// AwaitCalls waits until the replica l no longer has the durable calls to receiver that grains of the given kinds currently
// store. It collects all those calls before it waits, so later calls do not prolong the wait.
func AwaitCalls(ctx context.Context, l *commit.Ledger, kinds iter.Seq[string], receiver wire.ID) error {
	owners := map[wire.ID][]uint64{receiver: nil} // findOwners cannot find the calls that a grain stores for itself
	for kind := range kinds {
		if err := findOwners(ctx, l, kind, receiver.Kind(), owners); err != nil {
			return err
		}
	}

	for owner := range owners {
		_, value, err := l.Load(remindersOf(owner))
		err = cmp.Or(err, ctx.Err())
		if err != nil {
			return fmt.Errorf("reading the calls of %d grains: %w", len(owners), err)
		}

		calls, _ := wire.ReminderCodec.Decode(value) // calls that cannot be decoded are never delivered
		for _, r := range calls {
			if r.Post && (&entry{Reminder: r, grain: owner}).receiver() == receiver {
				owners[owner] = append(owners[owner], r.ID)
			}
		}
	}

	for owner, calls := range owners {
		if err := awaitCallsOf(ctx, l, owner, calls); err != nil {
			return err
		}
	}

	return nil
}

// findOwners adds to owners each grain of kind that stores calls to grains of receiverKind. A query whose Lists field is empty
// returns the names of all indexes (indexes.go). The name of an index of calls contains the receiver's kind, which
// templateEntryOf extracts.
func findOwners(ctx context.Context, l *commit.Ledger, kind, receiverKind string, owners map[wire.ID][]uint64) error {
	q := commit.ListQuery{Kind: kind, State: wire.ReminderState, Size: 1024}
	page, err := l.List(q)
	for _, index := range page.Lengths {
		if templateEntryOf(kind, index.List).To.Kind() == receiverKind {
			q.Lists = append(q.Lists, index.List)
		}
	}

	for more := len(q.Lists) > 0; more && err == nil && ctx.Err() == nil; more = page.More {
		page, err = l.List(q)
		for _, s := range page.States {
			owners[wire.NewID(kind, s.Key)] = nil
			q.After(s)
		}
	}

	return cmp.Or(err, ctx.Err())
}

// awaitCallsOf polls the record of owner until it has none of the calls with these IDs.
func awaitCallsOf(ctx context.Context, l *commit.Ledger, owner wire.ID, calls []uint64) error {
	for attempt := 0; len(calls) > 0; attempt++ {
		_, value, err := l.Load(remindersOf(owner))
		if err != nil {
			return err
		}

		for len(calls) > 0 && !hasReminder(value, calls[0]) {
			calls = calls[1:]
		}

		if len(calls) > 0 && !backoff.Sleep(ctx, backoff.Doubled(time.Millisecond, attempt, minBackoff)) {
			return fmt.Errorf("a grain of the kind %s still keeps %d calls. Check that a silo hosts it: %w", owner.Kind(), len(calls), ctx.Err())
		}
	}

	return nil
}
