package reminder

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// AwaitCalls waits until a replica has lost the durable calls to a grain that grains of some kinds keep now.
func AwaitCalls(ctx context.Context, l *commit.Ledger, kinds iter.Seq[string], to wire.ID) error {
	for kind := range kinds {
		q := commit.ListQuery{Kind: kind, State: wire.ReminderState}
		all, err := l.List(q)
		if err != nil {
			return err
		}
		for _, of := range all.Lengths {
			if of.List == awake || strings.HasSuffix(of.List, " "+to.Kind()) {
				q.Lists, q.Size = append(q.Lists, of.List), 1024
			}
		}
		for more := len(q.Lists) > 0; more; {
			page, err := l.List(q)
			for i := 0; i < len(page.States) && err == nil; i++ {
				err = awaitCallsOf(ctx, l, wire.NewID(kind, page.States[i].Key), to)
				q.After(page.States[i])
			}
			if more = page.More; err != nil {
				return err
			}
		}
	}
	return awaitCallsOf(ctx, l, to, to)
}

func awaitCallsOf(ctx context.Context, l *commit.Ledger, keeper, to wire.ID) error {
	_, value, err := l.Load(remindersOf(keeper))
	calls, _ := wire.ReminderCodec.Decode(value) // nobody makes calls that cannot be read
	calls = slices.DeleteFunc(calls, func(r wire.Reminder) bool { return !r.Post || (&entry{Reminder: r, grain: keeper}).to() != to })
	for try := 0; err == nil && len(calls) > 0; try++ {
		if !backoff.Sleep(ctx, backoff.Doubled(time.Millisecond, try, soonest)) {
			return fmt.Errorf("a grain of the kind %s still keeps %d: %w", keeper.Kind(), len(calls), ctx.Err())
		}
		_, value, err = l.Load(remindersOf(keeper))
		for len(calls) > 0 && !has(value, calls[0].ID) {
			calls = calls[1:]
		}
	}
	if err != nil {
		return err
	}
	return ctx.Err()
}
