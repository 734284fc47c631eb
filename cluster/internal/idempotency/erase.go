package idempotency

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// Erase replaces the stored answers of the given grains with errors. Their idempotency keys stay in use, so no request runs again.
func Erase(ctx context.Context, d txnhost.Directory, grains []wire.ID) error {
	callees := calleesOf(grains)
	erased := func(record []byte) []byte {
		b, _ := decodeBucket(record) // Store.Claim reports a record that cannot be decoded.
		for i := range b.entries {
			if e := &b.entries[i]; len(e.body) > 0 && callees[string(e.callee)] {
				e.failed, e.body, e.callee = true, Answer{e.failed, e.body}.replacementError("an administrator has erased its answer"), nil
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

	for batch := range slices.Chunk(keys, 1) {
		if err := d.Change(ctx, batch, func(values [][]byte) error {
			values[0] = erased(values[0])
			return nil
		}); err != nil {
			return err
		}
	}

	return nil
}

// Keeps reports whether a replica of the ledger has a stored answer from one of the given grains, or an attempt that may still
// store one.
func Keeps(l *commit.Ledger, grains []wire.ID) (found bool) {
	callees := calleesOf(grains)
	now := time.Now().UnixMilli()
	l.Records(func(w commit.Write) {
		if !found && w.Key.Grain.Kind() == recordsKind {
			b, _ := decodeBucket(w.Value) // Store.Claim reports a record that cannot be decoded.
			found = slices.ContainsFunc(b.entries, func(e entry) bool { return callees[string(e.callee)] && (len(e.body) > 0 || now < e.until) })
		}
	})

	return found
}

func calleesOf(grains []wire.ID) map[string]bool {
	all := map[string]bool{}
	for _, id := range grains {
		all[calleeOf(id)] = true
	}
	return all
}

func calleeOf(id wire.ID) string { return hash(id.Kind(), id.Key())[:8] }
