package host

import (
	"cmp"
	"context"
	"iter"
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Indexes exposes the committed states of grains to indexes (wire.Index), which are the sources of dataflow graphs that read one
// state of each grain of a kind. A nil state means that the state was cleared.
type Indexes struct {
	Ledger *commit.Ledger // this silo's replica
}

// Watch calls changed with the states that each decision writes, by key, and with nil if any state may have changed, until cancel
// is called. changed must return immediately, and must not retain its arguments.
func (i Indexes) Watch(index *wire.Index, changed func(iter.Seq2[string, []byte])) (cancel func()) {
	return i.Ledger.WatchWrites(func(writes []commit.Write) {
		switch {
		case writes == nil:
			changed(nil)
		case slices.ContainsFunc(writes, func(w commit.Write) bool { return indexed(index, w) }):
			changed(func(yield func(string, []byte) bool) {
				for _, w := range writes {
					if indexed(index, w) && !yield(w.Key.Grain.Key(), IndexedState(index, w)) {
						return
					}
				}
			})
		}
	})
}

// Snapshot calls the callback each for every state, from one consistent snapshot.
func (i Indexes) Snapshot(ctx context.Context, index *wire.Index, each func(key string, state []byte)) error {
	err := i.Ledger.Scan(commit.OfKind(index.Grain), func(w commit.Write) bool {
		if indexed(index, w) {
			each(w.Key.Grain.Key(), IndexedState(index, w))
		}
		return ctx.Err() == nil
	})

	return cmp.Or(err, ctx.Err())
}

func indexed(index *wire.Index, w commit.Write) bool {
	return w.Key.State == index.State && w.Key.Grain.Kind() == index.Grain
}

// IndexedState returns the encoded state after a write, and nil if there is none.
func IndexedState(index *wire.Index, w commit.Write) []byte {
	switch {
	case w.Delete, index.Durable && len(w.Value) == 0:
		return nil
	case index.Durable:
		return w.Value[1:] // see savedValuePrefix
	case w.Value == nil:
		return []byte{} // the zero value
	}

	return w.Value
}
