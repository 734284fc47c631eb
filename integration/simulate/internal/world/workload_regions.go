package world

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/app"
	"github.com/martinelli-go/martinelli/txn"
)

// startRegions uses global variables in all regions, while one region after another is cut off.
func startRegions(w *world) workload {
	w.repeat(1, 6*time.Second, func() {
		s := pick(w.regions...)
		w.note("* the region %s is cut off", s.name)
		w.regionLinks.isolate(s)
		w.hold(upTo(w.stretched(5 * time.Second)))
		w.note("* the region %s is connected", s.name)
		w.regionLinks.isolate(nil)
	})

	var parts []workload
	if w.plan.On("region-builds") { // Its check comes first, because it ends with a deployment that lets paused links resume.
		parts = append(parts, startBuilds(w))
	}
	if !w.hasConflict() {
		parts = append(parts, startComments(w), startPins(w))
	}
	if w.plan.On("forms") {
		parts = append(parts, startForms(w))
	}
	if w.plan.On("revocation") {
		parts = append(parts, startRevocation(w))
	}
	if w.plan.On("logins") {
		parts = append(parts, startLogins(w))
	}

	return combined(parts...)
}

// startComments writes comments that reply to each other, and edits a board.
func startComments(w *world) workload {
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
	if w.late != nil {
		w.work.Go(func() { w.startLateRegion(comments) })
	}

	hasOwnWrites := func(ctx context.Context, c grains.Caller, s *site, readAt int64) error {
		got, err := w.readComments(ctx, c, comments)
		if err != nil {
			return err
		}
		return comments.compare(got, s.acknowledgedBefore(readAt))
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

// startPins writes sets of which each region has one replica. The main site may lose that with a disk, and must fetch it again.
// It makes no writes itself, because those could be lost before another region has them.
func startPins(w *world) workload {
	var sets []*collection
	for _, key := range w.keys() {
		sets = append(sets, w.newSet(app.Pins, key))
	}

	w.repeat(1, 600*time.Millisecond, func() {
		set := pick(sets...)
		o := set.beginAdd("outside of the main site", variable.Majority).added
		w.doAt(pick(w.sites[1:]...).anyPlace(), o, func(ctx context.Context, c grains.Caller) error { return set.add(ctx, c, o.id) })
	})

	return workload{check: func() {
		for _, set := range sets {
			set.awaitConvergence("repair", w.sites...)
		}
	}}
}

// acknowledgedBefore demands the writes that a site has acknowledged before a tick.
func (s *site) acknowledgedBefore(tick int64) visible {
	return func(_ *element, write *operation) bool {
		return write.succeededBefore(tick) && strings.HasPrefix(write.answer.Load().place, s.name)
	}
}

// answerTime is how long a new region waits for another to answer, before it serves without one.
const answerTime = 5 * time.Second

// startLateRegion starts a region while the others have writes, and reads in it until the faults end. A read that succeeds within
// answerTime must show the earlier writes of some region. Once a link is reported to work, it must show those of that region.
func (w *world) startLateRegion(comments *collection) {
	for range pick(0, 12) { // These make the region catch up in many steps.
		o := w.begin("write-diary with much text")
		w.doAt(pick(w.sites...).anyPlace(), o, func(ctx context.Context, c grains.Caller) error {
			return app.Diaries.At(c, fmt.Sprint(o.id)).Add(ctx, strings.Repeat(newSecret(), 7000))
		})
	}

	w.hold(upTo(w.stretched(6 * time.Second)))
	began := time.Now()
	startedAt := w.tick()
	w.note("* the region %s starts", w.late.name)
	w.late.start()

	for w.hold(upTo(200 * time.Millisecond)) {
		silos := w.late.serving()
		if len(silos) == 0 {
			continue
		}

		var links []cluster.LinkReport
		var got []int64
		if !w.doAt(&pick(silos...).place, w.begin("read-comments in a new region"), func(ctx context.Context, c grains.Caller) (err error) {
			err = w.late.connect(ctx)
			if err != nil {
				return err
			}

			links, _ = w.late.links(ctx) // Without them, the read is checked for less.
			got, err = comments.read(ctx, c)
			return err
		}) {
			continue
		}

		hasWritesOf := func(s *site) bool { return comments.compare(got, s.acknowledgedBefore(startedAt)) == nil }
		if age := time.Since(began); age < answerTime && !slices.ContainsFunc(w.sites, hasWritesOf) {
			w.fail("new-regions", "%v after its start, a region shows the comments %v, and so lacks writes of each other region", age, got)
		}

		for _, s := range w.sites {
			if slices.ContainsFunc(links, func(l cluster.LinkReport) bool { return l.Region == s.name && l.State == "works" }) && !hasWritesOf(s) {
				w.fail("new-regions", "the link from %s works, but the comments %v lack writes from before the start", s.name, got)
			}
		}
	}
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
		count, err = app.CommentCount.On(c).Value(ctx)
		if err != nil {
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
