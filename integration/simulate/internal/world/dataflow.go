package world

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/query"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/app"
)

// This file checks what follows variables: watches, live queries, views and processes.

// watchSet follows a set through all faults, with a cursor. It returns the check against the final value.
func (w *world) watchSet(c *collection, set *variable.SetHandle[int64]) (check func(final []int64)) {
	var shown atomic.Pointer[[]int64]
	shown.Store(new([]int64))

	go func() {
		present, everShown := map[int64]bool{}, map[int64]bool{}
		for cursor := new(variable.Cursor); backoff.Sleep(w.alive, 300*time.Millisecond); {
			for change, err := range set.Watch(w.alive, cursor) {
				if err != nil {
					break
				}

				for _, id := range change.Removed {
					delete(present, id)
				}

				for _, id := range change.Added {
					if everShown[id] {
						w.fail("watches", "a watch of %s shows the addition of %d twice", c.name, id)
					}
					present[id], everShown[id] = true, true
				}

				ids := slices.Sorted(maps.Keys(present))
				w.verify("watches", c.compare(ids, func(_ *element, write *operation) bool { return everShown[write.id] && !w.mayBeLost(write) }))
				shown.Store(&ids)
			}
		}
	}()

	return func(final []int64) {
		w.eventually("watches", func(context.Context) error {
			return c.compareWatch(*shown.Load(), final)
		})
	}
}

// compareWatch checks that a watch has reached the final value. Both are sorted.
func (c *collection) compareWatch(got, final []int64) error {
	unsettled := c.unsettled()
	if !slices.Equal(withoutIDs(got, unsettled), withoutIDs(final, unsettled)) {
		return fmt.Errorf("a watch of %s shows %v, and a read %v", c.name, got, final)
	}

	return nil
}

// compareNewest checks that a live query of the newest rows has reached the final value. Its page has the given size, and shows
// the rows got of a total number. Both lists are sorted.
func (c *collection) compareNewest(got []int64, size, total int, final []int64) error {
	unsettled := c.unsettled()
	settled := withoutIDs(final, unsettled)

	want := settled
	if len(got) == size { // A full page has no room for older rows.
		oldest, _ := slices.BinarySearch(settled, got[0])
		want = settled[oldest:]
	}

	hasRightRows := len(got) == min(size, total) && slices.Equal(withoutIDs(got, unsettled), want)
	hasRightTotal := total >= len(settled) && total <= len(settled)+len(unsettled)
	if !hasRightRows || !hasRightTotal {
		return fmt.Errorf("the live query shows %v of %d rows, and a read %v of %d", got, total, final[max(0, len(final)-size):], len(final))
	}

	return nil
}

func withoutIDs(ids, unwanted []int64) []int64 {
	return slices.DeleteFunc(slices.Clone(ids), func(id int64) bool { return slices.Contains(unwanted, id) })
}

// watchQuery follows the newest rows of a map. It returns the check against the final value.
//
// Three such queries share the client's copy of the map: one is prompt, one is slow, and one starts again every few seconds.
func (w *world) watchQuery(c *collection, key string) (check func(final []int64)) {
	const forever = time.Duration(math.MaxInt64)
	checks := []func([]int64){
		w.watchNewest(c, key, 5, 0, forever),
		w.watchNewest(c, key, 1, 2*time.Second, forever),
		w.watchNewest(c, key, 3, 0, 3*time.Second),
	}

	return func(final []int64) {
		for _, check := range checks {
			check(final)
		}
	}
}

// watchNewest is one query of watchQuery. It pauses after each page, and starts again at the first page that comes after restart.
func (w *world) watchNewest(c *collection, key string, size int, pause, restart time.Duration) (check func(final []int64)) {
	newest := query.Where(app.RowValue.Gt(0)).OrderBy(app.RowValue.Desc()).Size(size)
	var shown atomic.Pointer[query.Page[flow.Entry[int64, int64]]]
	go func() {
		for backoff.Sleep(w.alive, 300*time.Millisecond) {
			began := time.Now()
			for page, err := range query.At(w.main.client, app.Rows, key).Watch(w.alive, newest) {
				if err != nil {
					break
				}

				shown.Store(&page)
				if !backoff.Sleep(w.alive, pause) || time.Since(began) > restart {
					break
				}
			}
		}
	}()

	return func(final []int64) {
		w.eventually("queries", func(context.Context) error {
			page := shown.Load()
			if page == nil {
				return errors.New("the live query has yielded no page")
			}

			var got []int64
			for _, row := range slices.Backward(page.Items) {
				got = append(got, row.Value)
			}

			return c.compareNewest(got, size, page.Total, final)
		})
	}
}

// keepReading reads views during the faults, so that their operators and copies live through them.
func (w *world) keepReading(views ...flow.Node[app.Size]) {
	if !w.plan.On("views") {
		return
	}

	w.repeat(1, time.Second, func() {
		w.do(w.begin("read-view"), func(ctx context.Context, c grains.Caller) error {
			_, err := dataflow.On(c, pick(views...)).Len(ctx)
			return err
		})
	})
}

func (w *world) checkView(view flow.Node[app.Size], source books) {
	if !w.plan.On("views") {
		return
	}

	w.everywhere("views", func(ctx context.Context, c grains.Caller) error {
		all, err := dataflow.On(c, view).All(ctx)
		if err != nil {
			return err
		}
		return expectSizes(dataflow.On(c, view).ID().String(), slices.Collect(all), source)
	})
}

// expectSizes checks that there is one row for each key of the source that has elements. It ignores the keys of other workloads.
func expectSizes(name string, rows []app.Size, source books) error {
	for key, ids := range source {
		got := slices.DeleteFunc(slices.Clone(rows), func(row app.Size) bool { return row.Key != key })
		if len(got) != min(1, len(ids)) || len(got) == 1 && int(got[0].Value) != len(ids) {
			return fmt.Errorf("%s has the rows %v for %s, which has %d elements", name, got, key, len(ids))
		}
	}

	return nil
}

func (w *world) checkProcesses(tags books) {
	if !w.hasProcesses() {
		return
	}
	w.everywhere("processes", func(ctx context.Context, c grains.Caller) error {
		for key, ids := range tags {
			if size, _, err := app.TagSizes.At(c, key).Value(ctx); err != nil || int(size) != len(ids) {
				return cmp.Or(err, fmt.Errorf("the process has written %d for %s, which has %d elements", size, key, len(ids)))
			}

			// A write that was only on a crashed silo may stay beside the last one. No process runs for a key that was never written.
			sizes, err := app.TagSizeValues.At(c, key).Values(ctx)
			isUnwritten := len(ids) == 0 && len(sizes) == 0
			if err != nil || !isUnwritten && !slices.Contains(sizes, int64(len(ids))) {
				return cmp.Or(err, fmt.Errorf("the process has left the values %v for %s, which has %d elements", sizes, key, len(ids)))
			}

			if i := slices.IndexFunc(ids, func(id int64) bool { return app.Triggered.Times(id) == 0 }); i >= 0 {
				return fmt.Errorf("the trigger has not seen the element %d of %s", ids[i], key)
			}
		}
		all, err := app.BoundCounts.On(c).All(ctx)
		if err != nil {
			return err
		}
		return expectSizes("the bound variable", slices.Collect(all), tags)
	})
}
