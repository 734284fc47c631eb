package world

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/app"
	"github.com/martinelli-go/martinelli/txn"
)

// writeOnce is a workload in which each operation writes keys of its own, and nobody reads them until the faults have ended.
// Other workloads keep using a few keys. There, the next write or a read at a higher level repairs the replicas before a
// checker sees that a write was lost.
type writeOnce struct {
	*world
	families []setFamily
	writes   list[*singleWrite]
}

type setFamily = variable.Family[string, *variable.SetHandle[int64]]

// singleWrite is an operation that puts its id into some states and variables: into all of them, or into none.
type singleWrite struct {
	*operation
	level   variable.Level // Writes that pass through the ledger have Majority.
	targets []writeTarget
}

// writeTarget is a state or a variable that holds ids.
type writeTarget struct {
	name string
	read func(ctx context.Context, c grains.Caller) ([]int64, error)
}

func startWriteOnce(w *world) workload {
	l := &writeOnce{world: w, families: []setFamily{app.Notes}}
	if w.plan.On("replica-counts") {
		l.families = append(l.families, app.TagsOnOne, app.TagsOnTwo, app.TagsEverywhere)
	}

	w.repeat(2, 300*time.Millisecond, l.writeVariable)
	w.repeat(1, 200*time.Millisecond, func() { w.work.Go(l.writeInTransaction) })
	w.repeat(1, 500*time.Millisecond, l.writeState)

	return workload{check: l.check, checkRestored: l.checkRestored}
}

// start records a write before it runs, and returns it with its key.
func (l *writeOnce) start(o *operation, level variable.Level) (*singleWrite, string) {
	write := &singleWrite{operation: o, level: level}
	l.writes.add(write)
	return write, fmt.Sprint("once-", o.id)
}

func (s *singleWrite) addTarget(name string, read func(ctx context.Context, c grains.Caller) ([]int64, error)) {
	s.targets = append(s.targets, writeTarget{name, read})
}

// addSet makes a set a target of the write.
func (l *writeOnce) addSet(write *singleWrite, family setFamily, key string) *collection {
	set := l.newSet(family, key)
	write.addTarget(set.name, func(ctx context.Context, c grains.Caller) ([]int64, error) { return set.read(ctx, c) })
	return set
}

func (l *writeOnce) writeVariable() {
	family := pick(l.families...)
	level := pick(variable.One, variable.One, variable.Majority, variable.All)
	write, key := l.start(l.begin("add-once to %s with level %v", family.Name, level), level)
	set := l.addSet(write, family, key)
	if level == variable.One {
		set.elements.add(&element{added: write.operation})
		l.survivorChecks.add(set.noteSurvivors)
	}

	l.do(write.operation, func(ctx context.Context, c grains.Caller) error {
		return set.add(variable.WithLevel(ctx, level), c, write.id)
	})
}

// writeInTransaction writes several sets, which have different replicas, and up to two states, which may be in different ledgers.
func (l *writeOnce) writeInTransaction() {
	write, prefix := l.start(l.begin("commit-once"), variable.Majority)

	var sets []*collection
	for i := range pick(1, 3, 6) {
		sets = append(sets, l.addSet(write, pick(l.families...), fmt.Sprint(prefix, "-", i)))
	}

	var accounts []string
	for i := range pick(0, 1, 2) {
		key := fmt.Sprint(prefix, "-", i)
		accounts = append(accounts, key)
		write.addTarget("the account "+key, func(ctx context.Context, c grains.Caller) ([]int64, error) {
			book, err := app.GetAccount(c, key).Read(ctx)
			return book.IDs, err
		})
	}

	l.do(write.operation, func(ctx context.Context, c grains.Caller) error {
		return txn.Atomic(ctx, c, func(ctx context.Context) error {
			for _, key := range accounts {
				if _, err := app.GetAccount(c, key).Append(ctx, write.id, 0); err != nil {
					return err
				}
			}
			for _, set := range sets {
				if err := set.add(ctx, c, write.id); err != nil {
					return err
				}
			}

			// A set needs a replica when it is written. The replicas may leave or change before the commit.
			backoff.Sleep(ctx, upTo(pick(0, time.Second, 2*time.Second)))
			return nil
		})
	})
}

func (l *writeOnce) writeState() {
	write, key := l.start(l.begin("save-once"), variable.Majority)
	write.addTarget("the diary "+key, func(ctx context.Context, c grains.Caller) ([]int64, error) {
		return app.GetDiary(c, key).Saved(ctx)
	})

	l.do(write.operation, func(ctx context.Context, c grains.Caller) error { return app.GetDiary(c, key).Save(ctx, write.id) })
}

// check waits until each write is right at all places. It reads at the level One, which repairs nothing.
func (l *writeOnce) check() {
	pending := l.writes.all()
	l.eventually("write-once", func(ctx context.Context) (err error) {
		var callers []grains.Caller
		for _, at := range l.main.places() {
			callers = append(callers, at.Caller)
		}

		pending, err = l.compareAll(ctx, pending, callers, never)
		return err
	})
}

func (l *writeOnce) checkRestored(ctx context.Context, c grains.Caller, readAt int64) error {
	_, err := l.compareAll(ctx, l.writes.all(), []grains.Caller{c}, readAt)
	return err
}

// onceReaders is how many writes are checked at a time. More could exceed the smallest silo.Config.Calls.
const onceReaders = 8

// compareAll returns the writes that are wrong or unreadable, and an error about the first of them.
func (l *writeOnce) compareAll(ctx context.Context, writes []*singleWrite, callers []grains.Caller, readAt int64) (wrong []*singleWrite, _ error) {
	errs := make([]error, len(writes))
	var readers sync.WaitGroup
	for first := range onceReaders {
		readers.Go(func() {
			for i := first; i < len(writes); i += onceReaders {
				errs[i] = l.compare(ctx, writes[i], callers, readAt)
			}
		})
	}
	readers.Wait()

	var firstErr error
	for i, err := range errs {
		if err == nil {
			continue
		}
		if firstErr == nil {
			firstErr = err
		}
		wrong = append(wrong, writes[i])
	}

	if firstErr != nil {
		return wrong, fmt.Errorf("%d writes are wrong or unreadable; the first: %w", len(wrong), firstErr)
	}
	return nil, nil
}

// compare checks that all targets of a write show the same to all callers, and that this fits what its caller was told.
func (l *writeOnce) compare(ctx context.Context, write *singleWrite, callers []grains.Caller, readAt int64) error {
	if write.level == variable.One && l.mayBeLost(write.operation) {
		readAt = 0 // No write was acknowledged before that.
	}

	var effects []int
	for _, target := range write.targets {
		for _, c := range callers {
			ids, err := target.read(ctx, c)
			if err != nil {
				return fmt.Errorf("read %s: %w", target.name, err)
			}
			if occurrences(ids, write.id) < len(ids) {
				return fmt.Errorf("%s has ids that nobody has written to it: %v", target.name, ids)
			}
			if err := write.tookEffect(len(ids), readAt); err != nil {
				return fmt.Errorf("%s has %w", target.name, err)
			}

			effects = append(effects, len(ids))
		}
	}

	if slices.Min(effects) != slices.Max(effects) {
		return fmt.Errorf("%v shows only in some of its targets, or at some places: %v", write.operation, effects)
	}
	return nil
}
