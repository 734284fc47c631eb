package host

import (
	"context"
	"iter"
	"maps"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/dataflow/follow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// The source of an index is the stored states of one kind of grain, not variables. This file has the two parts that its
// ingress needs (see ingress.go): indexOrigin reads the states through Config.Indexes, and indexFeed turns each state into
// one row of the output.

// Indexes is the committed states of grains, as this silo has them. A nil state is one that was cleared.
type Indexes interface {
	// Watch calls changed with the states that each commit writes, by key, and with nil if any may have changed, until cancel is
	// called. changed must return quickly, and must not keep the bytes.
	Watch(x *wire.Index, changed func(iter.Seq2[string, []byte])) (cancel func())
	// Snapshot calls each with all states, as of one moment.
	Snapshot(ctx context.Context, x *wire.Index, each func(key string, state []byte)) error
}

// RemoteIndexes are Indexes whose states come from other silos, from the first Watch on.
type RemoteIndexes interface {
	// Await returns when Snapshot has all states. Watch may tell nothing before that.
	Await(ctx context.Context, x *wire.Index) error
}

// LaggingIndexes are Indexes that may lack the latest commits.
type LaggingIndexes interface {
	// CatchUp returns when Watch has told of all that was committed before the call.
	CatchUp(ctx context.Context, x *wire.Index) error
}

// indexOrigin is the origin of an index.
type indexOrigin struct {
	Indexes
	*indexFeed
	unread *unreadableKeys
}

func (s indexOrigin) watch(q *changeQueue) (func(), error) { return s.Watch(s.of, q.putAll), nil }

func (s indexOrigin) awaited(ctx context.Context) (keys map[string]struct{}, all bool) {
	if remote, ok := s.Indexes.(RemoteIndexes); ok {
		_ = remote.Await(ctx, s.of) // it fails only with ctx, and then the ingress ends
	}
	return nil, true
}

func (indexOrigin) gathered(context.Context) bool   { return true }
func (indexOrigin) awaitWhole(context.Context) bool { return true }

// all joins every stored state, and removes the rows of states that are gone. A scan of a disk takes long, so all also
// empties q before q overflows: each overflow would begin another scan. A state from q is newer than the scan's, and wins.
func (s indexOrigin) all(ctx context.Context, q *changeQueue, join func(string, []byte)) error {
	gone := maps.Clone(s.held)
	newer := map[string]bool{}

	for key := range s.unread.keys {
		gone[key] = ""
	}

	takeNews := func() {
		items, missed := q.take()
		for _, n := range items {
			join(n.key, n.delta)
			newer[n.key] = true
			delete(gone, n.key)
		}

		if missed {
			q.putAll(nil)
		}
	}

	err := s.Indexes.Snapshot(ctx, s.of, func(key string, state []byte) {
		delete(gone, key)
		if !newer[key] {
			join(key, state)
		}
		if q.isFilling() {
			takeNews()
		}
	})
	if err != nil {
		return err
	}

	for key := range gone {
		join(key, nil)
	}

	return nil
}

// indexFeed is the flow.Feed of an index: the encoded row of each grain, by key.
type indexFeed struct {
	of   *wire.Index
	held map[string]string
	hash uint64
}

// Join implements flow.Feed. The state replaces the one before. Unlike other feeds it returns a change with its error: a
// state that cannot be read has no row, as in an ingress that starts later.
func (r *indexFeed) Join(key string, state []byte) (batch []byte, err error) {
	var items []flow.Weighted[string]
	if old, ok := r.held[key]; ok {
		items = append(items, flow.Weighted[string]{Elem: old, Weight: -1})
	}

	var row []byte
	if state != nil {
		row, err = r.of.Row(key, state)
	}

	if state == nil || err != nil {
		delete(r.held, key)
	} else {
		born := flow.Weighted[string]{Elem: string(row), Weight: +1}
		r.held[key], items = born.Elem, append(items, born)
	}

	batch = flow.AppendBatch(nil, items, follow.Opaque)
	r.hash += flow.HashBatch(batch)
	return batch, err
}

// Hash implements flow.HashedFeed.
func (r *indexFeed) Hash() uint64 { return r.hash }

// Snapshot implements flow.Feed.
func (r *indexFeed) Snapshot(limit int) iter.Seq[[]byte] {
	items := make([]flow.Weighted[string], 0, len(r.held))
	for _, row := range r.held {
		items = append(items, flow.Weighted[string]{Elem: row, Weight: 1})
	}
	return flow.SplitBatch(flow.AppendBatch(nil, items, follow.Opaque), limit)
}
