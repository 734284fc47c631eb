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

// An ingress is the instance of a source. Its origin, variables or an index, puts each change into a queue. One goroutine
// (ingress) takes the changes from there, joins them into a flow.Feed under the instance's lock, and publishes the batches
// that result. The first output waits until the data that other silos have has arrived here. If some stays out of reach, the
// output starts as partial: see whole.go.

// changeQueue has the changes of a source that its ingress has not taken yet. Putting never waits for the ingress.
type changeQueue struct {
	mu    sync.Mutex
	items []novelty
	bytes int
	// missed says that the queue has overflowed and dropped changes. The ingress then reads all states again.
	missed bool
	lag    time.Duration // Config.Lag
	wake   chan struct{} // one: that there is something is enough
}

// novelty is one queued change of a key: a delta of a variable, or the new state of an indexed grain.
type novelty struct {
	key     string
	delta   []byte
	came    time.Time // only under Config.Lag
	deleted bool      // the variable is deleted; there is no delta
}

// maxQueuedBytes of novelties wait for the ingress.
const maxQueuedBytes = 16 << 20

func (q *changeQueue) put(key string, delta []byte) {
	q.putAll(func(yield func(string, []byte) bool) { yield(key, delta) })
}

// putAll queues changes that the ingress will take together. A nil all says that anything may have changed.
func (q *changeQueue) putAll(all iter.Seq2[string, []byte]) {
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

	if all == nil || q.bytes > maxQueuedBytes {
		q.items = deletions(q.items)
		q.missed = true
	}
	q.mu.Unlock()

	q.signal()
}

func (q *changeQueue) signal() {
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

func (q *changeQueue) take() (items []novelty, missed bool) {
	q.mu.Lock()
	defer q.mu.Unlock()

	items = q.items
	missed = q.missed
	q.items = nil
	q.bytes = 0
	q.missed = false

	return items, missed
}

// isFilling says whether the queue is more than a quarter full, and has not overflowed.
func (q *changeQueue) isFilling() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return !q.missed && q.bytes > maxQueuedBytes/4
}

// takeDue is take. Under a lag it waits until the oldest novelties are due, and leaves the younger ones.
func (q *changeQueue) takeDue(ctx context.Context) (items []novelty, missed bool) {
	items, missed = q.take()
	if q.lag == 0 || len(items) == 0 {
		return items, missed
	}

	first := items[0].came
	if due := slices.IndexFunc(items, func(n novelty) bool { return n.came.After(first) }); due > 0 {
		q.mu.Lock()
		q.items = slices.Concat(items[due:], q.items)
		items = items[:due]
		q.mu.Unlock()
		q.signal()
	}

	backoff.Sleep(ctx, time.Until(first.Add(q.lag)))
	return items, missed
}

// origin is where an ingress gets its data: a variableOrigin or an indexOrigin.
type origin interface {
	// watch puts all changes from now on into q, until cancel is called.
	watch(q *changeQueue) (cancel func(), err error)
	// awaited returns the keys that exist in the cluster. An ingress has no output until it has something of each, or until
	// no such key has come for a while. Otherwise, on a silo whose copies are still to come, a view would shrink and grow
	// again. all is false if there may be other keys, out of reach.
	awaited(ctx context.Context) (keys map[string]struct{}, all bool)
	// gathered fetches what other silos have and this one lacks, which goes to the queue. What has come of a key so far may
	// be one write, or an old copy. It returns false if something may be out of reach.
	gathered(ctx context.Context) bool
	// awaitWhole waits until this silo has something of all keys that there are; false if ctx has ended.
	awaitWhole(ctx context.Context) bool
	// catchUp is gathered for a refresh. It fails if the result may lack what another silo has shown.
	catchUp(ctx context.Context) error
	// all calls join with the state of every key here.
	all(ctx context.Context, q *changeQueue, join func(key string, state []byte)) error
}

// beginIngress chooses the feed and the origin of a source, and starts the goroutine of its ingress, which runs until ctx
// ends.
func (s *operatorInstance) beginIngress(ctx context.Context) error {
	h := s.host
	info := s.node
	var from origin
	switch v, n := h.kinds[info.Source].Variable(), h.kinds[info.Name].Node(); {
	case info.Source == "" && n != nil && n.Index != nil:
		feed := &indexFeed{of: n.Index, held: map[string]string{}}
		s.source, from = feed, indexOrigin{h.config.Indexes, feed, &s.unread}
	case info.Source == "":
		return fmt.Errorf("node %q (%s) is an input that no variable feeds", info.Name, info.Place)
	case v == nil:
		return fmt.Errorf("source %q (%s) is no variable that this silo was given: add the Shared() of its package to Config.Grains", info.Source, info.Place)
	case v.NewFeed == nil:
		return fmt.Errorf("source %q (%s) is a variable whose type is no collection that graphs read: sets, counters, registers, maps, texts and lists are",
			info.Source, info.Place)
	default:
		s.source, from = v.NewFeed(), variableOriginOf(s)
	}

	s.sourceAt(0) // the feed hashes from now on
	s.origin = from
	s.drain = make(chan chan struct{})

	h.work.TryGo(func() {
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

// ingress feeds a source until ctx ends.
//
//  1. It subscribes to changes, lists the keys of the cluster, and joins the states that are here. It subscribes first, so
//     it misses nothing. To join a change twice does no harm.
//  2. It joins changes until each listed key has come, or none has for timing.silence. late has the keys still to come.
//  3. It fetches the rest from the other silos (gathered), and publishes its first output (shown).
//  4. From then on it publishes the queued changes.
//
// whole says that nothing seems to be out of reach. If the output began without that, completed tells when the rest is
// here, and all states are joined again. learn joins items and, with all, the state of every key. number counts the
// updates, for the frontier.
func (s *operatorInstance) ingress(ctx context.Context, from origin) error {
	q := &changeQueue{lag: s.host.config.Lag, wake: make(chan struct{}, 1)}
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

		shown = len(late) == 0 && gathered
		if shown {
			late = nil
			s.setPartial(!whole)
			s.learned(batches, number)
		}

		return nil
	}

	var completed chan struct{} // nil until the output has begun in part; one value, when the rest is here
	for err = learn(nil, true); err == nil; {
		if len(late) == 0 && !gathered {
			whole = from.gathered(ctx) && whole
			gathered = true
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
			whole, again = true, true // the queue may not have all of it yet
		case drained := <-s.drain:
			err = learn(q.take())
			if err == nil {
				close(drained)
			}
			continue
		case <-q.wake:
		}

		items, missed := q.takeDue(ctx)
		if ctx.Err() != nil {
			return nil
		}

		awaited := len(late)
		err = learn(items, missed || again)
		if len(items) >= busyBatch {
			backoff.Sleep(ctx, s.host.timing.coalesce)
		}
		if len(late) < awaited { // the copies are still coming
			patience.Reset(s.host.timing.silence)
		}
	}

	return err
}

// sourceAt returns the frontier of a source's instance.
func (s *operatorInstance) sourceAt(number uint64) frontiers {
	at := frontier{Ingress: s.out.incarnation, Number: number, Partial: s.partial}
	if feed, ok := s.source.(flow.HashedFeed); ok {
		at.Hash, at.Exact = feed.Hash()*(xxh3.HashString(s.node.Name)|1), true // the parts of a source add up
	}
	return frontiers{s.site.name(): at}
}

// variableOrigin is the origin of a variable, a family, or one part of a split family. It reads this silo's replicas.
type variableOrigin struct {
	*operatorInstance
	share *view.Share // nil: all keys
}

func variableOriginOf(s *operatorInstance) variableOrigin {
	if s.site.part == 0 {
		return variableOrigin{s, nil}
	}
	share := s.site.share()
	return variableOrigin{s, &share}
}

func (r variableOrigin) has(id wire.ID) bool {
	return id.Kind() == r.node.Source && (r.share == nil || r.share.Has(id))
}

func (r variableOrigin) watch(q *changeQueue) (cancel func(), err error) {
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
		stop()
		if r.share != nil {
			_ = variables.FollowShare(name, view.Share{Kind: r.node.Source}) // it has not failed for this kind before
		}
	}, nil
}

func (r variableOrigin) all(_ context.Context, _ *changeQueue, join func(string, []byte)) error {
	return r.host.variables.Snapshot(r.node.Source, func(id wire.ID, state []byte) {
		if r.has(id) {
			join(id.Key(), state)
		}
	})
}

func (r variableOrigin) awaited(ctx context.Context) (late map[string]struct{}, all bool) {
	within := r.host.timing.request
	if r.site.local { // some silos will not answer
		within = r.host.timing.silence / 4
	}

	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()

	// Keys lists only what the silos that are up have. So the list is complete only if each variable has such a replica,
	// before and after.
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

// join gives a change of a key to the feed, and returns the batch that results. The caller holds s.mu.
func (s *operatorInstance) join(key string, delta []byte) []byte {
	batch, err := s.source.Join(key, delta)
	if err != nil {
		// The replica has joined it: only a key or an element that the source does not take is refused, and
		// it will be for ever.
		s.host.log.Error("a source leaves out what it cannot read", "source", s.node.Name, "key", key, "error", err)
	}

	// A key of an index is readable again once a later state could be read, because that replaces the earlier. A key of a
	// variable stays listed as unreadable.
	if _, replaces := s.source.(*indexFeed); err != nil || replaces { // a later delta does not bring what an earlier one had
		s.unread.note(key, err)
	}

	return batch
}

// learned publishes the feed's batches as one change, which leads to that number of updates. The caller holds s.mu.
func (s *operatorInstance) learned(batches [][]byte, number uint64) {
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
