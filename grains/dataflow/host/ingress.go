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

// An ingress is the running instance of a source of the graph. Its origin, which is either variables or an index, puts each change
// into a queue. One goroutine (runIngress) takes the changes from the queue, joins (merges) them into a flow.Feed under the
// instance's lock, and publishes the resulting batches. The first output is delayed until the data of the other silos has arrived.
// If some data stays unreachable, the output starts as partial: see partial.go.

// changeQueue holds the changes of a source that its ingress has not taken yet. Adding a change never waits for the ingress.
type changeQueue struct {
	mu    sync.Mutex
	items []novelty
	bytes int
	// overflowed is set if the queue has dropped changes. The ingress then reads all states again.
	overflowed bool
	lag        time.Duration // Config.Lag
	wake       chan struct{} // capacity 1, because one pending signal is enough
}

// novelty is one queued change of a key: a delta of a variable, or the new state of an indexed grain.
type novelty struct {
	key      string
	delta    []byte
	queuedAt time.Time // set only if Config.Lag is set
	deleted  bool      // the variable is deleted; there is no delta
}

// maxQueuedBytes limits the size of the novelties that wait for the ingress.
const maxQueuedBytes = 16 << 20

func (q *changeQueue) put(key string, delta []byte) {
	q.putAll(func(yield func(string, []byte) bool) { yield(key, delta) })
}

// putAll queues changes that the ingress will take together. If changes is nil, anything may have changed.
func (q *changeQueue) putAll(changes iter.Seq2[string, []byte]) {
	q.mu.Lock()
	if changes != nil && !q.overflowed {
		var now time.Time
		if q.lag > 0 {
			now = time.Now()
		}

		for key, delta := range changes {
			q.items = append(q.items, novelty{key, slices.Clone(delta), now, false})
			q.bytes += len(key) + len(delta)
		}
	}

	if changes == nil || q.bytes > maxQueuedBytes {
		q.items = deletions(q.items)
		q.overflowed = true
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

func (q *changeQueue) take() (items []novelty, overflowed bool) {
	q.mu.Lock()
	defer q.mu.Unlock()

	items = q.items
	overflowed = q.overflowed
	q.items = nil
	q.bytes = 0
	q.overflowed = false

	return items, overflowed
}

// isFilling reports whether the queue is more than a quarter full, and has not overflowed.
func (q *changeQueue) isFilling() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return !q.overflowed && q.bytes > maxQueuedBytes/4
}

// takeDue is like take. If a lag is configured, it waits until the oldest novelties are due, and leaves the newer ones in the
// queue.
func (q *changeQueue) takeDue(ctx context.Context) (items []novelty, overflowed bool) {
	items, overflowed = q.take()
	if q.lag == 0 || len(items) == 0 {
		return items, overflowed
	}

	first := items[0].queuedAt
	if due := slices.IndexFunc(items, func(n novelty) bool { return n.queuedAt.After(first) }); due > 0 {
		q.mu.Lock()
		q.items = slices.Concat(items[due:], q.items)
		items = items[:due]
		q.mu.Unlock()
		q.signal()
	}

	backoff.Sleep(ctx, time.Until(first.Add(q.lag)))
	return items, overflowed
}

// origin is where an ingress gets its data: a variableOrigin or an indexOrigin.
type origin interface {
	// watch puts all changes from now on into q, until cancel is called.
	watch(q *changeQueue) (cancel func(), err error)
	// expectedKeys returns the keys that exist in the cluster. An ingress has no output until it has data for each key, or until
	// no expected key has arrived for a while. Otherwise, on a silo whose copies have not arrived yet, a view would shrink and
	// then grow again. The bool is false if there may be other keys on unreachable silos.
	expectedKeys(ctx context.Context) (keys map[string]struct{}, all bool)
	// fetchMissing fetches the data that other silos have and this silo lacks, which ends up in the queue. This is needed because
	// the data received for a key so far may be a single write, or an old copy. It returns false if some data may be unreachable.
	fetchMissing(ctx context.Context) bool
	// awaitComplete waits until this silo has data for every existing key. It returns false if ctx has ended.
	awaitComplete(ctx context.Context) bool
	// catchUp is like fetchMissing, but for a refresh (refresh.go). It fails if the result may lack data that another silo has
	// already shown to readers.
	catchUp(ctx context.Context) error
	// all calls join with the state of every key on this silo.
	all(ctx context.Context, q *changeQueue, join func(key string, state []byte)) error
}

// startIngress chooses the feed and the origin of a source, and starts the goroutine of its ingress, which runs until ctx
// ends.
func (s *operatorInstance) startIngress(ctx context.Context) error {
	h := s.host
	info := s.node
	var dataOrigin origin
	switch v, n := h.kinds[info.Source].Variable(), h.kinds[info.Name].Node(); {
	case info.Source == "" && n != nil && n.Index != nil:
		feed := &indexFeed{index: n.Index, rows: map[string]string{}}
		s.source, dataOrigin = feed, indexOrigin{h.config.Indexes, feed, &s.unreadable}
	case info.Source == "":
		return fmt.Errorf("node %q (%s) is an input that no variable feeds", info.Name, info.Place)
	case v == nil:
		return fmt.Errorf("source %q (%s) is not a variable that this silo was given: add the Shared() of its package to Config.Grains",
			info.Source, info.Place)
	case v.NewFeed == nil:
		return fmt.Errorf("source %q (%s) is a variable whose type is not a collection that graphs read: sets, counters, registers, maps, texts and lists are",
			info.Source, info.Place)
	default:
		s.source, dataOrigin = v.NewFeed(), variableOriginOf(s)
	}

	s.sourceFrontiers(0) // the first call makes the feed start hashing
	s.origin = dataOrigin
	s.drain = make(chan chan struct{})

	h.tasks.TryGo(func() {
		if err := s.runIngress(ctx, dataOrigin); err != nil && ctx.Err() == nil {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.fail(fmt.Errorf("subscribing to %s: %w", info.Name, err))
		}
	})

	return nil
}

// busyThreshold is the number of novelties, taken at one time, at which an ingress counts as busy.
const busyThreshold = 16

// runIngress feeds a source until ctx ends.
//
//  1. It subscribes to changes, lists the keys of the cluster, and joins the local states. It subscribes first, so that it misses
//     nothing. Joining a change twice is harmless.
//  2. It joins changes until each listed key has arrived, or until none has arrived for timing.inactivityTimeout. missing holds the
//     keys that have not arrived.
//  3. It fetches the rest from the other silos (fetched), and publishes its first output (published).
//  4. From then on it publishes the queued changes.
//
// complete is true if nothing seems to be unreachable. If the output started as partial, the channel completed signals when the
// rest has arrived, and all states are then joined again. ingest joins items and, if rescan is set, the state of every key.
// number counts the updates, for the frontier.
func (s *operatorInstance) runIngress(ctx context.Context, dataOrigin origin) error {
	q := &changeQueue{lag: s.host.config.Lag, wake: make(chan struct{}, 1)}
	cancel, err := dataOrigin.watch(q)
	if err != nil {
		return err
	}
	defer cancel()

	missing, complete := dataOrigin.expectedKeys(ctx)
	if ctx.Err() != nil {
		return nil
	}

	inactivityTimer := time.NewTimer(s.host.timing.inactivityTimeout)
	defer inactivityTimer.Stop()

	var number uint64
	published := false // the first output has no subscriber, and needs no batch
	fetched := false
	ingest := func(items []novelty, rescan bool) error {
		var batches [][]byte
		s.mu.Lock()
		defer s.mu.Unlock()

		join := func(key string, delta []byte) {
			if batch := s.join(key, delta); published {
				batches = append(batches, batch)
			}
			delete(missing, key)
			number++
		}

		for _, n := range items {
			if !n.deleted {
				join(n.key, n.delta)
				continue
			}

			if batch := s.dropKey(n.key); published {
				batches = append(batches, batch)
			}

			delete(missing, n.key)
			number++
		}

		if rescan {
			if err := dataOrigin.all(ctx, q, join); err != nil {
				return err
			}
		}

		published = len(missing) == 0 && fetched
		if published {
			missing = nil
			s.setPartial(!complete)
			s.publishBatches(batches, number)
		}

		return nil
	}

	var completed chan struct{} // nil unless the output has started as partial; receives one value when the rest has arrived
	for err = ingest(nil, true); err == nil; {
		if len(missing) == 0 && !fetched {
			complete = dataOrigin.fetchMissing(ctx) && complete
			fetched = true
			if ctx.Err() != nil {
				return nil
			}

			err = ingest(q.take())
			continue
		}

		if published && !complete && completed == nil {
			completed = s.watchCompletion(ctx, dataOrigin)
		}

		rejoin := false
		select {
		case <-ctx.Done():
			return nil
		case <-inactivityTimer.C:
			complete = complete && len(missing) == 0
			clear(missing) // the output starts with the data that has arrived
		case <-completed:
			complete, rejoin = true, true // the queue may not contain all of the data yet
		case drained := <-s.drain:
			err = ingest(q.take())
			if err == nil {
				close(drained)
			}
			continue
		case <-q.wake:
		}

		items, overflowed := q.takeDue(ctx)
		if ctx.Err() != nil {
			return nil
		}

		missingBefore := len(missing)
		err = ingest(items, overflowed || rejoin)
		if len(items) >= busyThreshold {
			backoff.Sleep(ctx, s.host.timing.coalesce)
		}
		if len(missing) < missingBefore { // the copies are still arriving
			inactivityTimer.Reset(s.host.timing.inactivityTimeout)
		}
	}

	return err
}

// sourceFrontiers returns the frontier of a source's instance after number updates.
func (s *operatorInstance) sourceFrontiers(number uint64) frontiers {
	current := frontier{Ingress: s.out.incarnation, Number: number, Partial: s.partial}
	if feed, ok := s.source.(flow.HashedFeed); ok {
		current.Hash, current.Exact = feed.Hash()*(xxh3.HashString(s.node.Name)|1), true // the hashes of a source's parts add up to the hash of the source
	}
	return frontiers{s.instanceID.name(): current}
}

// variableOrigin is the origin of a variable, a family, or one part of a split family. It reads this silo's replicas.
type variableOrigin struct {
	*operatorInstance
	subset *view.Share // nil means all keys
}

func variableOriginOf(s *operatorInstance) variableOrigin {
	if s.instanceID.part == 0 {
		return variableOrigin{s, nil}
	}
	subset := s.instanceID.subset()
	return variableOrigin{s, &subset}
}

func (r variableOrigin) has(id wire.ID) bool {
	return id.Kind() == r.node.Source && (r.subset == nil || r.subset.Has(id))
}

func (r variableOrigin) watch(q *changeQueue) (cancel func(), err error) {
	variables, name := r.host.variables, strconv.FormatUint(r.out.incarnation, 16)
	if r.subset == nil {
		err = variables.Follow(r.node.Source)
	} else {
		err = variables.FollowShare(name, *r.subset)
	}

	if err != nil {
		return nil, err
	}

	stop := variables.Watch(r.has, q.putVariableChange)
	return func() {
		stop()
		if r.subset != nil {
			_ = variables.FollowShare(name, view.Share{Kind: r.node.Source}) // cannot fail, because it has succeeded for this kind before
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

func (r variableOrigin) expectedKeys(ctx context.Context) (missing map[string]struct{}, complete bool) {
	timeout := r.host.timing.request
	if r.instanceID.local { // some silos will not answer
		timeout = r.host.timing.inactivityTimeout / 4
	}

	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	// Keys lists only the keys on live silos. The list is therefore complete only if each variable has a live replica, both
	// before and after the call.
	complete = r.host.reachable(r.node.Source, 0)
	keys, err := r.host.variables.Keys(ctx, r.node.Source)
	if err != nil {
		r.host.log.Info("an ingress starts without the list of existing keys", "source", r.node.Source, "error", err)
	}

	missing = map[string]struct{}{}
	for _, k := range keys {
		if r.has(wire.NewID(r.node.Source, k)) {
			missing[k] = struct{}{}
		}
	}

	return missing, complete && err == nil && r.host.reachable(r.node.Source, 0)
}

// join gives a change of a key to the feed, and returns the batch that results. The caller holds s.mu.
func (s *operatorInstance) join(key string, delta []byte) []byte {
	batch, err := s.source.Join(key, delta)
	if err != nil {
		// The replica has already joined the delta, so the error means that the source does not accept the key or an element.
		// That error is permanent.
		s.host.log.Error("a source skips data that it cannot read", "source", s.node.Name, "key", key, "error", err)
	}

	// A key of an index is readable again once a later state could be read, because that state replaces the earlier one. A key of
	// a variable stays listed as unreadable.
	if _, replaces := s.source.(*indexFeed); err != nil || replaces { // a later delta does not repeat the content of an earlier one
		s.unreadable.set(key, err)
	}

	return batch
}

// publishBatches publishes the feed's batches as one change, after which the frontier counts number updates. The caller holds
// s.mu.
func (s *operatorInstance) publishBatches(batches [][]byte, number uint64) {
	if s.ended {
		return
	}

	batch, err := follow.Sum(batches)
	if err != nil {
		s.fail(fmt.Errorf("the feed of %s: %w", s.node.Name, err))
		return
	}

	s.emit(batch, s.sourceFrontiers(number), false)
}
