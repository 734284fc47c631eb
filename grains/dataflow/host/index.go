package host

import (
	"context"
	"iter"
	"maps"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/dataflow/follow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// The source of an index (//grain:indexed) is the stored states of one kind of grain, not variables. This file contains the two
// parts that the source's running instance, its ingress, needs (see ingress.go): indexOrigin reads the states through
// Config.Indexes, and indexFeed turns each state into one row of the output.

// Indexes gives access to the committed grain states that this silo has. A nil state means that the state was cleared.
type Indexes interface {
	// Watch calls changed with the states that each commit writes, by key, until cancel is called. It passes nil if any state may
	// have changed. changed must return quickly, and must not keep the bytes.
	Watch(x *wire.Index, changed func(iter.Seq2[string, []byte])) (cancel func())
	// Snapshot calls each with all states, as of one moment.
	Snapshot(ctx context.Context, x *wire.Index, each func(key string, state []byte)) error
}

// RemoteIndexes are Indexes whose states are fetched from other silos, starting with the first call of Watch.
type RemoteIndexes interface {
	// Await returns when Snapshot has all states. Watch may report nothing before then.
	Await(ctx context.Context, x *wire.Index) error
}

// LaggingIndexes are Indexes that may lack the latest commits.
type LaggingIndexes interface {
	// CatchUp returns when Watch has reported everything that was committed before the call.
	CatchUp(ctx context.Context, x *wire.Index) error
}

// indexOrigin implements origin (ingress.go) for an index: it supplies the stored states and their changes.
type indexOrigin struct {
	Indexes
	*indexFeed
	unreadable *unreadableKeys
}

func (s indexOrigin) watch(q *changeQueue) (func(), error) { return s.Watch(s.index, q.putAll), nil }

func (s indexOrigin) expectedKeys(ctx context.Context) (keys map[string]struct{}, all bool) {
	if remote, ok := s.Indexes.(RemoteIndexes); ok {
		_ = remote.Await(ctx, s.index) // it fails only if ctx ends, and then the ingress stops
	}
	return nil, true
}

func (indexOrigin) fetchMissing(context.Context) bool  { return true }
func (indexOrigin) awaitComplete(context.Context) bool { return true }

// all calls join with every stored state, and removes the rows of states that no longer exist. A disk scan takes a long time, so
// this method also drains q before it overflows, because each overflow would start another scan. A state from q is newer than the
// scanned state, and takes precedence.
func (s indexOrigin) all(ctx context.Context, q *changeQueue, join func(string, []byte)) error {
	unseen := maps.Clone(s.rows)
	newer := map[string]bool{}

	for key := range s.unreadable.keys {
		unseen[key] = ""
	}

	drainQueue := func() {
		items, overflowed := q.take()
		for _, n := range items {
			join(n.key, n.delta)
			newer[n.key] = true
			delete(unseen, n.key)
		}

		if overflowed {
			q.putAll(nil)
		}
	}

	err := s.Indexes.Snapshot(ctx, s.index, func(key string, state []byte) {
		delete(unseen, key)
		if !newer[key] {
			join(key, state)
		}
		if q.isFilling() {
			drainQueue()
		}
	})
	if err != nil {
		return err
	}

	for key := range unseen {
		join(key, nil)
	}

	return nil
}

// indexFeed is the flow.Feed of an index. It holds the encoded row of each grain, by key.
type indexFeed struct {
	index *wire.Index
	rows  map[string]string
	hash  uint64
}

// Join implements flow.Feed. The state replaces the previous state of the key. Unlike other feeds, it returns a batch together
// with an error: an unreadable state has no row, just as in an ingress that starts later.
func (r *indexFeed) Join(key string, state []byte) (batch []byte, err error) {
	var items []flow.Weighted[string]
	if old, ok := r.rows[key]; ok {
		items = append(items, flow.Weighted[string]{Elem: old, Weight: -1})
	}

	var row []byte
	if state != nil {
		row, err = r.index.Row(key, state)
	}

	if state == nil || err != nil {
		delete(r.rows, key)
	} else {
		added := flow.Weighted[string]{Elem: string(row), Weight: +1}
		r.rows[key], items = added.Elem, append(items, added)
	}

	batch = flow.AppendBatch(nil, items, follow.Opaque)
	r.hash += flow.HashBatch(batch)
	return batch, err
}

// Hash implements flow.HashedFeed.
func (r *indexFeed) Hash() uint64 { return r.hash }

// Snapshot implements flow.Feed.
func (r *indexFeed) Snapshot(limit int) iter.Seq[[]byte] {
	items := make([]flow.Weighted[string], 0, len(r.rows))
	for _, row := range r.rows {
		items = append(items, flow.Weighted[string]{Elem: row, Weight: 1})
	}
	return flow.SplitBatch(flow.AppendBatch(nil, items, follow.Opaque), limit)
}
