package world

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/app"
	"github.com/martinelli-go/martinelli/txn"
)

// startRegions writes global variables in all regions, while one region after another is cut off.
func startRegions(w *world) workload {
	const key = "all"
	comments := w.newSet(app.Comments, key)
	w.repeat(3, 600*time.Millisecond, func() {
		// A reply names a comment that was read in its region.
		s := pick(w.sites...)
		var seen []int64
		var parent int64
		if w.doAt(s.anyPlace(), w.begin("read-comments"), func(ctx context.Context, c grains.Caller) (err error) {
			seen, err = w.readComments(ctx, c, comments)
			return err
		}) && len(seen) > 0 {
			parent = pick(seen[max(0, len(seen)-3):]...)
		}
		o := comments.beginAdd(fmt.Sprint("in reply to ", parent), variable.Majority).added
		w.doAt(s.anyPlace(), o, func(ctx context.Context, c grains.Caller) error {
			return txn.Atomic(ctx, c, func(ctx context.Context) error {
				return cmp.Or(comments.add(ctx, c, o.id), app.Replies.On(c).Set(ctx, o.id, parent), app.CommentCount.On(c).Add(ctx, 1))
			})
		})
	})
	b := &board{w: w, family: app.GlobalCards, key: key}
	w.repeat(2, 500*time.Millisecond, func() { b.editAt(pick(w.sites...)) })
	w.repeat(1, 6*time.Second, func() {
		s := pick(w.sites...)
		w.note("* the region %s is cut off", s.name)
		w.regionLinks.isolate(s)
		w.hold(upTo(w.stretched(5 * time.Second)))
		w.note("* the region %s is connected", s.name)
		w.regionLinks.isolate(nil)
	})
	hasOwnWrites := func(ctx context.Context, c grains.Caller, s *site, readAt int64) error {
		got, err := w.readComments(ctx, c, comments)
		if err != nil {
			return err
		}
		return comments.compare(got, func(_ *element, write *operation) bool {
			return write.succeededBefore(readAt) && strings.HasPrefix(write.answer.Load().place, s.name)
		})
	}
	restored := func(ctx context.Context, c grains.Caller, readAt int64) error {
		return cmp.Or(hasOwnWrites(ctx, c, w.main, readAt), b.check(ctx, c, madeAt(w.main.name, w.durableBefore(readAt))))
	}
	return workload{checkRestored: restored, check: func() {
		comments.awaitConvergence("regions", w.sites...)
		b.awaitConvergence(w.sites...)
		for _, s := range w.sites {
			w.eventually("regions", func(ctx context.Context) error { return hasOwnWrites(ctx, s.client, s, never) })
		}
	}}
}

// readComments checks that txn.ReadAtomic shows each transaction whole, and no reply without its comment.
func (w *world) readComments(ctx context.Context, c grains.Caller, comments *collection) ([]int64, error) {
	var count int64
	var parents map[int64]int64
	ids, err := txn.ReadAtomic(ctx, c, func(ctx context.Context) ([]int64, error) {
		replies, err := app.Replies.On(c).All(ctx)
		if err != nil {
			return nil, err
		}
		parents = maps.Collect(replies)
		if count, err = app.CommentCount.On(c).Value(ctx); err != nil {
			return nil, err
		}
		return comments.read(ctx, c)
	})
	if err != nil {
		return nil, err
	}
	if replies := slices.Sorted(maps.Keys(parents)); int(count) != len(ids) || !slices.Equal(replies, ids) {
		w.fail("causality", "one read shows the count %d, the %d comments %v and the replies %v", count, len(ids), ids, replies)
	}
	for id, parent := range parents {
		if parent != 0 && !slices.Contains(ids, parent) {
			w.fail("causality", "a read shows the reply %d without its comment %d", id, parent)
		}
	}
	return ids, nil
}
