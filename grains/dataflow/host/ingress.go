package host

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/dataflow/follow"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/zeebo/xxh3"
)

// intake is what the variables of a source have learned and its ingress has not taken yet.
type intake struct {
	mu    sync.Mutex
	items []novelty
	bytes int
	// missed: more came than is kept; the ingress takes all states again, which brings what is missing.
	missed bool
	lag    time.Duration // Config.Lag
	wake   chan struct{} // one: that there is something is enough
}

type novelty struct {
	key     string
	delta   []byte
	came    time.Time // only under Config.Lag
	deleted bool      // the variable is; there is no delta
}

// maxIntakeBytes of novelties wait for the ingress.
const maxIntakeBytes = 16 << 20

func (q *intake) put(key string, delta []byte) {
	q.putAll(func(yield func(string, []byte) bool) { yield(key, delta) })
}

// putAll puts novelties that are taken together; nil stands for any number of them.
func (q *intake) putAll(all iter.Seq2[string, []byte]) {
	q.mu.Lock()
	if all != nil && !q.missed {
		var now time.Time
		if q.lag > 0 {
			now = time.Now()
		}
		for key, delta := range all {
			q.items = append(q.items, novelty{key, slices.Clone(delta), now, false})
			q.bytes += len(key) + len(delta)
		}
	}
	if all == nil || q.bytes > maxIntakeBytes {
		q.items, q.missed = deletions(q.items), true
	}
	q.mu.Unlock()
	q.rouse()
}

func (q *intake) rouse() {
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

func (q *intake) take() (items []novelty, missed bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	items, missed = q.items, q.missed
	q.items, q.bytes, q.missed = nil, 0, false
	return items, missed
}

func (q *intake) isFilling() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return !q.missed && q.bytes > maxIntakeBytes/4
}

// takeDue is take. Under a lag it waits until the oldest novelties are due, and leaves the younger ones.
func (q *intake) takeDue(ctx context.Context) (items []novelty, missed bool) {
	if items, missed = q.take(); q.lag == 0 || len(items) == 0 {
		return items, missed
	}
	first := items[0].came
	if due := slices.IndexFunc(items, func(n novelty) bool { return n.came.After(first) }); due > 0 {
		q.mu.Lock()
		q.items, items = slices.Concat(items[due:], q.items), items[:due]
		q.mu.Unlock()
		q.rouse()
	}
	backoff.Sleep(ctx, time.Until(first.Add(q.lag)))
	return items, missed
}

// origin is what feeds a source.
type origin interface {
	// watch has all that changes from now on put into q, until cancel is called.
	watch(q *intake) (cancel func(), err error)
	// awaited returns the keys that there are in the cluster. An ingress has no output before it has something of each, or none
	// has come for a while: where it is new its copies are still to come, and a view would shrink and grow again.
	// all is false if there may be others, out of reach.
	awaited(ctx context.Context) (keys map[string]struct{}, all bool)
	// gathered has the intake given all that other silos have more: what has come of a key may be one write, or an old copy. It
	// is false if something may be out of reach.
	gathered(ctx context.Context) bool
	// awaitWhole waits until this silo has something of all keys that there are; false if ctx has ended.
	awaitWhole(ctx context.Context) bool
	// all calls join with the state of every key here.
	all(ctx context.Context, q *intake, join func(key string, state []byte)) error
}

// beginIngress has a source's station fed until ctx ends.
func (s *station) beginIngress(ctx context.Context) error {
	h, info := s.host, s.node
	var from origin
	switch v, n := h.kinds[info.Source].Variable(), h.kinds[info.Name].Node(); {
	case info.Source == "" && n != nil && n.Index != nil:
		feed := &rows{of: n.Index, held: map[string]string{}}
		s.source, from = feed, states{h.config.Indexes, feed, &s.unread}
	case info.Source == "":
		return fmt.Errorf("node %q (%s) is an input that no variable feeds", info.Name, info.Place)
	case v == nil:
		return fmt.Errorf("source %q (%s) is no variable that this silo was given: add the Shared() of its package to Config.Grains", info.Source, info.Place)
	case v.NewFeed == nil:
		return fmt.Errorf("source %q (%s) is a variable whose type is no collection that graphs read: sets, counters, registers, maps, texts and lists are", info.Source, info.Place)
	default:
		s.source, from = v.NewFeed(), replicasOf(s)
	}
	s.sourceAt(0) // the feed hashes from now on
	h.spawn(func() {
		if err := s.ingress(ctx, from); err != nil && ctx.Err() == nil {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.fail(fmt.Errorf("following %s: %w", info.Name, err))
		}
	})
	return nil
}

// busyBatch is the number of novelties at once from which an ingress counts as busy.
const busyBatch = 16

func (s *station) ingress(ctx context.Context, from origin) error {
	q := &intake{lag: s.host.config.Lag, wake: make(chan struct{}, 1)}
	cancel, err := from.watch(q)
	if err != nil {
		return err
	}
	defer cancel()
	late, whole := from.awaited(ctx)
	if ctx.Err() != nil {
		return nil
	}
	patience := time.NewTimer(s.host.timing.silence)
	defer patience.Stop()
	var number uint64
	shown := false // the first output has no subscriber, and needs no batch
	gathered := false
	learn := func(items []novelty, all bool) error {
		var batches [][]byte
		s.mu.Lock()
		defer s.mu.Unlock()
		join := func(key string, delta []byte) {
			if batch := s.join(key, delta); shown {
				batches = append(batches, batch)
			}
			delete(late, key)
			number++
		}
		for _, n := range items {
			if !n.deleted {
				join(n.key, n.delta)
				continue
			}
			if batch := s.drop(n.key); shown {
				batches = append(batches, batch)
			}
			delete(late, n.key)
			number++
		}
		if all {
			if err := from.all(ctx, q, join); err != nil {
				return err
			}
		}
		if shown = len(late) == 0 && gathered; shown {
			late = nil
			s.setPartial(!whole)
			s.learned(batches, number)
		}
		return nil
	}
	var completed chan struct{} // nil until the output has begun in part; one value, when the rest is here
	for err = learn(nil, true); err == nil; {
		if len(late) == 0 && !gathered {
			whole, gathered = from.gathered(ctx) && whole, true
			if ctx.Err() != nil {
				return nil
			}
			err = learn(q.take())
			continue
		}
		if shown && !whole && completed == nil {
			completed = s.completion(ctx, from)
		}
		again := false
		select {
		case <-ctx.Done():
			return nil
		case <-patience.C:
			whole = whole && len(late) == 0
			clear(late) // the output begins with what there is
		case <-completed:
			whole, again = true, true // the intake may not have all of it yet
		case <-q.wake:
		}
		items, missed := q.takeDue(ctx)
		if ctx.Err() != nil {
			return nil
		}
		awaited := len(late)
		if err = learn(items, missed || again); len(items) >= busyBatch {
			backoff.Sleep(ctx, s.host.timing.coalesce)
		}
		if len(late) < awaited { // the copies are still coming
			patience.Reset(s.host.timing.silence)
		}
	}
	return err
}

// sourceAt returns the frontier of a source's station.
func (s *station) sourceAt(number uint64) frontiers {
	at := frontier{Ingress: s.out.incarnation, Number: number, Partial: s.partial}
	if feed, ok := s.source.(flow.HashedFeed); ok {
		at.Hash, at.Exact = feed.Hash()*(xxh3.HashString(s.node.Name)|1), true // the parts of a source add up
	}
	return frontiers{s.site.name(): at}
}

// replicas is the origin of a variable, a family, or a part of one.
type replicas struct {
	*station
	share *view.Share // nil: all keys
}

func replicasOf(s *station) replicas {
	if s.site.part == 0 {
		return replicas{s, nil}
	}
	share := s.site.share()
	return replicas{s, &share}
}

func (r replicas) has(id wire.ID) bool {
	return id.Kind() == r.node.Source && (r.share == nil || r.share.Has(id))
}

func (r replicas) watch(q *intake) (cancel func(), err error) {
	variables, name := r.host.variables, strconv.FormatUint(r.out.incarnation, 16)
	if r.share == nil {
		err = variables.Follow(r.node.Source)
	} else {
		err = variables.FollowShare(name, *r.share)
	}
	if err != nil {
		return nil, err
	}
	stop := variables.Watch(r.has, q.putOfVariable)
	return func() {
		if stop(); r.share != nil {
			_ = variables.FollowShare(name, view.Share{Kind: r.node.Source}) // it has not failed for this kind before
		}
	}, nil
}

func (r replicas) all(_ context.Context, _ *intake, join func(string, []byte)) error {
	return r.host.variables.Snapshot(r.node.Source, func(id wire.ID, state []byte) {
		if r.has(id) {
			join(id.Key(), state)
		}
	})
}

func (r replicas) awaited(ctx context.Context) (late map[string]struct{}, all bool) {
	within := r.host.timing.request
	if r.site.local { // some silos will not answer
		within = r.host.timing.silence / 4
	}
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	all = r.host.reachable(r.node.Source, 0)
	keys, err := r.host.variables.Keys(ctx, r.node.Source)
	if err != nil {
		r.host.log.Info("an ingress begins without knowing what there is", "source", r.node.Source, "error", err)
	}
	late = map[string]struct{}{}
	for _, k := range keys {
		if r.has(wire.NewID(r.node.Source, k)) {
			late[k] = struct{}{}
		}
	}
	return late, all && err == nil && r.host.reachable(r.node.Source, 0)
}

// join is called with the lock held.
func (s *station) join(key string, delta []byte) []byte {
	batch, err := s.source.Join(key, delta)
	if err != nil {
		// The replica has joined it: only a key or an element that the source does not take is refused, and
		// it will be for ever.
		s.host.log.Error("a source leaves out what it cannot read", "source", s.node.Name, "key", key, "error", err)
	}
	if _, replaces := s.source.(*rows); err != nil || replaces { // a later delta does not bring what an earlier one had
		s.unread.note(key, err)
	}
	return batch
}

// learned emits what the feed brought; it is called with the lock held.
func (s *station) learned(batches [][]byte, number uint64) {
	if s.ended {
		return
	}
	batch, err := follow.Sum(batches)
	if err != nil {
		s.fail(fmt.Errorf("the feed of %s: %w", s.node.Name, err))
		return
	}
	s.emit(batch, s.sourceAt(number), false)
}
