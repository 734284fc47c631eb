package reminder

import (
	"context"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// The progress of a slot records which ticks were delivered. It contains the keys of grains: in its exceptions, which name single
// reminders, and in its watermarks, which are positions in an index. This file removes those keys when an administrator erases the
// grains. cluster/silo/internal/operations calls it.

// Erase removes the keys of grains whose reminders were deleted from the progress of all slots. The silo that serves a slot does
// the same with its next progress write, but it makes no such write for a slot that had no reminders when it moved to that silo.
func Erase(ctx context.Context, d txnhost.Directory, grains []wire.ID) error {
	backoff.Sleep(ctx, 2*flushEvery) // wait for progress writes that are in flight
	if err := d.CatchUp(ctx); err != nil {
		return err
	}

	for _, key := range Naming(d.Ledger, grains) {
		err := d.Change(ctx, []commit.StateKey{key}, func(values [][]byte) error {
			values[0], _ = withoutGrains(commit.Write{Key: key, Value: values[0]}, grains)
			return nil
		})
		if err != nil {
			return err
		}
	}

	return nil
}

// Naming returns the keys of the progress records that mention one of the grains.
func Naming(l *commit.Ledger, grains []wire.ID) (keys []commit.StateKey) {
	l.Records(func(w commit.Write) {
		if _, mentioned := withoutGrains(w, grains); mentioned {
			keys = append(keys, w.Key)
		}
	})

	return keys
}

// withoutGrains returns the value of a record without the keys of grains, and reports whether it had any. Only a progress record
// can have them.
func withoutGrains(record commit.Write, grains []wire.ID) (value []byte, found bool) {
	if record.Key.State != progressState {
		return record.Value, false
	}

	p, err := decodeProgress(record.Value)
	isErased := func(key string) bool { return slices.Contains(grains, wire.NewID(record.Key.Grain.Kind(), key)) }
	for n := range p.exceptionUpTo {
		if isErased(n.key) {
			delete(p.exceptionUpTo, n)
			found = true
		}
	}

	for i, c := range p.watermarks {
		// The scan position after a grain in an index is its key and a zero byte. A watermark with an empty key covers less, so
		// ticks may repeat, but none is lost.
		if key, ok := strings.CutSuffix(c.key, "\x00"); ok && isErased(key) {
			p.watermarks[i].key = ""
			found = true
		}
	}

	if err != nil || !found {
		return record.Value, false
	}

	return p.append(nil), true
}
