package idempotency

import (
	"bytes"
	"context"
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	"github.com/martinelli-go/martinelli/txn/host"
)

// Erase replaces the kept answers of some grains by a wire.ErrReplyLost. Their keys stay taken, so no request runs again.
func Erase(ctx context.Context, d host.Directory, grains []wire.ID) error {
	var callees []string
	for _, id := range grains {
		callees = append(callees, calleeOf(id))
	}
	lost := wire.AppendError(nil, answerLost("an operator has erased its answer"), nil)
	erased := func(record []byte) []byte {
		b, _ := decodeBucket(record) // A claim reports a record that cannot be read.
		for i := range b.entries {
			if e := &b.entries[i]; len(e.body) > 0 && slices.Contains(callees, string(e.callee)) {
				e.failed, e.body, e.callee = true, lost, nil
				record = b.append(nil)
			}
		}
		return record
	}
	var keys []commit.StateKey
	d.Ledger.Records(func(w commit.Write) {
		if w.Key.Grain.Kind() == recordsKind && !bytes.Equal(w.Value, erased(w.Value)) {
			keys = append(keys, w.Key)
		}
	})
	for one := range slices.Chunk(keys, 1) {
		if err := d.Change(ctx, one, func(values [][]byte) error { values[0] = erased(values[0]); return nil }); err != nil {
			return err
		}
	}
	return nil
}

func calleeOf(id wire.ID) string { return hash(id.Kind(), id.Key())[:8] }
