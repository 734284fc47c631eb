package host

import (
	"cmp"
	"context"
	"iter"
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Indexes shows the committed states of grains to the sources that index them. A nil state is one that was cleared.
type Indexes struct {
	Ledger *commit.Ledger // this silo's replica
}

// Watch calls changed with the states that each decision writes, by key, and with nil if any may have changed, until cancel
// is called. changed must return at once and keep nothing.
func (i Indexes) Watch(x *wire.Index, changed func(iter.Seq2[string, []byte])) (cancel func()) {
	return i.Ledger.WatchWrites(func(writes []commit.Write) {
		switch {
		case writes == nil:
			changed(nil)
		case slices.ContainsFunc(writes, func(w commit.Write) bool { return indexed(x, w) }):
			changed(func(yield func(string, []byte) bool) {
				for _, w := range writes {
					if indexed(x, w) && !yield(w.Key.Grain.Key(), IndexedState(x, w)) {
						return
					}
				}
			})
		}
	})
}

// Snapshot calls each with all states, as of one moment.
func (i Indexes) Snapshot(ctx context.Context, x *wire.Index, each func(key string, state []byte)) error {
	err := i.Ledger.Scan(commit.OfKind(x.Grain), func(w commit.Write) bool {
		if indexed(x, w) {
			each(w.Key.Grain.Key(), IndexedState(x, w))
		}
		return ctx.Err() == nil
	})

	return cmp.Or(err, ctx.Err())
}

func indexed(x *wire.Index, w commit.Write) bool {
	return w.Key.State == x.State && w.Key.Grain.Kind() == x.Grain
}

// IndexedState returns the encoded state after a write, and nil if there is none.
func IndexedState(x *wire.Index, w commit.Write) []byte {
	switch {
	case w.Delete, x.Durable && len(w.Value) == 0:
		return nil
	case x.Durable:
		return w.Value[1:] // see savedMark
	case w.Value == nil:
		return []byte{} // the zero value
	}

	return w.Value
}
