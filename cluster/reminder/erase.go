package reminder

import (
	"context"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	"github.com/martinelli-go/martinelli/txn/host"
)

// Erase removes grains whose reminders were deleted from the progress of all slots. Their holders do that too, but not for a slot
// that has moved to them without a reminder.
func Erase(ctx context.Context, d host.Directory, grains []wire.ID) error {
	backoff.Sleep(ctx, 2*flushEvery) // for notes that are under way
	if err := d.CatchUp(ctx); err != nil {
		return err
	}
	for _, key := range Naming(d.Ledger, grains) {
		err := d.Change(ctx, []commit.StateKey{key}, func(values [][]byte) error {
			values[0], _ = without(commit.Write{Key: key, Value: values[0]}, grains)
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// Naming returns the records of progress that name one of some grains.
func Naming(l *commit.Ledger, grains []wire.ID) (keys []commit.StateKey) {
	l.Records(func(w commit.Write) {
		if _, named := without(w, grains); named {
			keys = append(keys, w.Key)
		}
	})
	return keys
}

func without(record commit.Write, grains []wire.ID) (value []byte, named bool) {
	if record.Key.State != progressState {
		return record.Value, false
	}
	p, err := decodeProgress(record.Value)
	isErased := func(key string) bool { return slices.Contains(grains, wire.NewID(record.Key.Grain.Kind(), key)) }
	for n := range p.after {
		if isErased(n.key) {
			delete(p.after, n)
			named = true
		}
	}
	for i, c := range p.claims {
		if key, ok := strings.CutSuffix(c.key, "\x00"); ok && isErased(key) { // see commit.ListQuery.After
			p.claims[i].key, named = "", true
		}
	}
	if err != nil || !named {
		return record.Value, false
	}
	return p.append(nil), true
}
