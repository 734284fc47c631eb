package regions

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/linked"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
	"github.com/martinelli-go/martinelli/txn"
)

// diary is a set that one region deletes, while others write it.
type diary struct {
	key string

	// world.mu guards these.
	entries   []*write
	deletedIn *linked.Cluster // which has acknowledged the deletion, or nil
}

// useDiary writes a new diary at several silos. Before or after any of those writes, it deletes the diary at another.
func (w *world) useDiary(first *linked.Process) {
	d := &diary{key: fmt.Sprint("diary-", w.Tick())}
	w.mu.Lock()
	w.diaryList = append(w.diaryList, d)
	w.mu.Unlock()

	serving := append(w.serving(), first)
	longestPause := model.Pick(10*time.Millisecond, 200*time.Millisecond, 2*time.Second)

	for _, operation := range []func(*linked.Process, *diary){w.writeDiary, w.writeDiary, w.deleteDiary} {
		w.load.Go(func() {
			w.Hold(model.UpTo(longestPause))
			operation(model.Pick(serving...), d)
		})
	}
}

// writeDiary adds to a diary in a transaction, whose note must survive the deletion.
func (w *world) writeDiary(p *linked.Process, d *diary) {
	wr := &write{}
	w.register(p, wr, 1)

	w.mu.Lock()
	d.entries = append(d.entries, wr)
	isDeleted := d.deletedIn == p.Cluster
	w.mu.Unlock()

	written := w.perform(p, "write a diary", wr, func(ctx context.Context) error {
		return txn.Atomic(ctx, p, func(ctx context.Context) error {
			err := w.diaries.At(p, d.key).Add(ctx, wr.id)
			if err != nil {
				return err
			}

			return w.addNotes(ctx, p, wr)
		})
	})

	if written && isDeleted {
		w.Fail("deletion", "%v has committed to %s after its region had deleted that", wr, d.key)
	}
}

func (w *world) deleteDiary(p *linked.Process, d *diary) {
	err := w.do(p, "delete a diary", d.key, func(ctx context.Context) error { return w.diaries.Delete(ctx, p, d.key) })
	if err != nil {
		return
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	d.deletedIn = p.Cluster
}

// checkFinalDiary checks a diary at one silo. It is deleted if any remaining region has deleted it, and otherwise has the
// entries that have survived.
func (w *world) checkFinalDiary(ctx context.Context, p *linked.Process, d *diary, survivors []*write) error {
	hasDeleted := func(c *linked.Cluster) bool {
		return c == d.deletedIn || c.Ledger().IsDeleted(wire.NewID(w.diaries.Name, d.key))
	}
	isDeleted := slices.ContainsFunc(w.current(), hasDeleted)

	var want []int64
	for _, wr := range d.entries {
		if !isDeleted && slices.Contains(survivors, wr) {
			want = append(want, wr.id)
		}
	}
	slices.Sort(want)

	elements, err := w.diaries.At(p, d.key).All(ctx)
	if err != nil {
		return err
	}
	if got := slices.Sorted(elements); !slices.Equal(got, want) {
		return fmt.Errorf("%s is %v instead of %v; it is deleted: %v", d.key, got, want, isDeleted)
	}
	if !isDeleted {
		return nil
	}

	// A write that succeeds must not be repeated until it fails.
	err = w.diaries.At(p, d.key).Add(ctx, 0)
	if err == nil {
		w.Fail("deletion", "%v can write %s, which is deleted", p.Run, d.key)
	}
	if errors.Is(err, variable.ErrDeleted) {
		return nil
	}

	return err
}
