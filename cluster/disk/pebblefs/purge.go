package pebblefs

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/rangekey"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/disk"
)

// Purge serves erasure: it makes deleted records leave the disk. Pebble keeps a deleted record in three ways: its value in
// an older table, its key in a tombstone, and that key in the manifest if a table has ever begun or ended with it. So Run
// waits for older snapshots to close, and compacts the spans until they have no old tombstones. Then it makes pebble replace
// its manifests and logs, and waits until the old files are gone.

// ErrInUse says that a purge has waited in vain.
var ErrInUse = errors.New("a backup or a long scan still reads the old states")

// A purge waits for readers of old tables for so many rounds.
const purgeRounds, purgePause = 100, 300 * time.Millisecond

// Purge removes deleted records from the files of a database. The database needs a small MaxManifestFileSize, and must have no range keys.
type Purge struct {
	DB  *pebble.DB
	On  disk.FS
	Dir string
	Err func() error // says why the database has failed
	// Mixed spans have living records too, and Gone ones must have none.
	Mixed, Gone []pebble.KeyRange
	// Replaced spans have records whose old values must go. No tombstone shows those, so all their tables are written anew.
	Replaced []pebble.KeyRange
	// Logs is the file system of a database that writes logs.
	Logs *FS
}

// Run returns when no file has what was deleted in the spans. The database may be used meanwhile.
func (p Purge) Run(ctx context.Context) error {
	if p.Logs != nil {
		p.Logs.purges.Add(1)
		defer p.Logs.purges.Add(-1)
	}

	spans := slices.Concat(p.Mixed, p.Gone)

	// All that is to be purged was deleted below this sequence number.
	before, err := p.pad()
	if err == nil {
		err = p.repeat(ctx, func() (bool, error) { // a compaction keeps what an older snapshot sees
			open := p.DB.Metrics().Snapshots
			return open.Count == 0 || open.EarliestSeqNum > before, nil
		})
	}

	for i := 0; i < len(p.Replaced) && err == nil; i++ {
		err = p.mergeAll(ctx, p.Replaced[i])
	}

	for i := 0; i < len(spans) && err == nil; i++ {
		err = p.repeat(ctx, func() (bool, error) { return p.merge(ctx, spans[i], i >= len(p.Mixed), before) })
	}

	if err == nil {
		err = p.outliveFiles(ctx)
	}

	return cmp.Or(p.Err(), Explain(err))
}

// repeat calls step until it is done.
func (p Purge) repeat(ctx context.Context, step func() (done bool, err error)) error {
	for round := range purgeRounds {
		if round > 1 && !backoff.Sleep(ctx, purgePause) {
			return context.Cause(ctx)
		}
		if done, err := step(); done || cmp.Or(err, p.Err()) != nil {
			return cmp.Or(err, p.Err())
		}
	}

	return ErrInUse
}

// merge has the tables of a span written anew, unless it is clean. gone says that the span is one of Purge.Gone.
func (p Purge) merge(ctx context.Context, span pebble.KeyRange, gone bool, before pebble.SeqNum) (clean bool, err error) {
	clean, err = isClean(ctx, p.DB, span, gone, before)
	if clean || err != nil {
		return clean, err
	}
	return false, p.sink(ctx, span)
}

// sink forces a compaction of a span. Pebble would leave a table as it is if nothing above overlaps it. So sink first writes
// a deletion of range keys over the span. That overlaps all its tables and deletes nothing, because these databases have no
// range keys.
func (p Purge) sink(ctx context.Context, span pebble.KeyRange) error {
	if err := p.DB.RangeKeyDelete(span.Start, span.End, pebble.NoSync); err != nil {
		return err
	}
	return p.DB.Compact(ctx, span.Start, span.End, false)
}

// mergeAll has all tables of a span written anew.
func (p Purge) mergeAll(ctx context.Context, span pebble.KeyRange) error {
	return p.repeat(ctx, func() (bool, error) {
		if err := p.sink(ctx, span); err != nil {
			return false, err
		}
		return hasSunk(p.DB, span)
	})
}

// hasSunk says that no table of a span has a range key any more: the deletion that sink wrote is compacted away.
func hasSunk(db *pebble.DB, span pebble.KeyRange) (bool, error) {
	levels, err := db.SSTables(pebble.WithProperties(), pebble.WithKeyRangeFilter(span.Start, span.End))
	return !slices.ContainsFunc(slices.Concat(levels...), func(t pebble.SSTableInfo) bool { return t.Properties.NumRangeKeys() > 0 }), err
}

// isClean says whether a span has no tombstone from before a sequence number. One that is gone must have nothing at all.
func isClean(ctx context.Context, db *pebble.DB, span pebble.KeyRange, gone bool, before pebble.SeqNum) (bool, error) {
	clean, err := hasSunk(db, span)
	if err != nil {
		return false, err
	}

	err = db.ScanInternal(ctx, 0, span.Start, span.End,
		func(key *pebble.InternalKey, _ pebble.LazyValue, _ pebble.IteratorLevel) error {
			switch lives := key.Kind() == pebble.InternalKeyKindSet || key.Kind() == pebble.InternalKeyKindSetWithDelete; {
			case lives && gone:
				return errors.New("a grain has stored something again, or a backup still reads its old states")
			case !lives && (gone || key.SeqNum() < before):
				clean = false
			}

			return nil
		},
		// Any deletion of a range of ordinary keys counts as a tombstone. Range keys, next, are left to hasSunk.
		func(_, _ []byte, _ pebble.SeqNum) error {
			clean = false
			return nil
		},
		func(_, _ []byte, _ []rangekey.Key) error { return nil }, nil, nil)

	return clean, err
}

// padBytes is the length of a key after all tables.
const padBytes = 32 << 10

// pad writes and flushes a tombstone with a very long key, and returns its sequence number. The key makes the manifest grow,
// which is the only way to make pebble begin a new manifest.
func (p Purge) pad() (pebble.SeqNum, error) {
	db := p.DB
	batch := db.NewBatch()
	defer batch.Close()

	if err := cmp.Or(batch.Delete(bytes.Repeat([]byte{0xff}, padBytes), nil), batch.Commit(pebble.NoSync), p.Err()); err != nil {
		return 0, err
	}

	return batch.SeqNum(), cmp.Or(db.Flush(), p.Err())
}

// outliveFiles returns when the manifests and logs of this moment are gone, and the tables that have been replaced.
func (p Purge) outliveFiles(ctx context.Context) error {
	old, err := p.On.List(p.Dir)
	isManifest := func(name string) bool { return strings.HasPrefix(name, "MANIFEST-") }
	isOldLog := func(name string) bool {
		return p.Logs != nil && strings.HasSuffix(name, ".log") && slices.Contains(old, name)
	}

	// Pad until two new manifests have been seen, and no old log is left. Two, because pebble keeps one manifest beside the
	// present one. Each flush uses up one of the logs that pebble keeps for reuse.
	for seen, logs := map[string]bool{}, true; (len(seen) < 2 || logs) && err == nil; {
		_, unwritten := p.pad()
		now, unlisted := p.On.List(p.Dir)
		for _, name := range now {
			if isManifest(name) && !slices.Contains(old, name) {
				seen[name] = true
			}
		}

		logs = slices.ContainsFunc(now, isOldLog)
		err = cmp.Or(unwritten, unlisted, ctx.Err())
	}

	if err != nil {
		return err
	}

	return p.repeat(ctx, func() (bool, error) {
		levels, err := p.DB.SSTables()
		now, unlisted := p.On.List(p.Dir)
		live := map[string]bool{}
		for _, t := range slices.Concat(levels...) {
			live[t.BackingSSTNum.String()+".sst"] = true
		}

		// Go on waiting only for old manifests and replaced tables that are still on the disk.
		old = slices.DeleteFunc(old, func(name string) bool {
			return live[name] || !slices.Contains(now, name) || !isManifest(name) && !strings.HasSuffix(name, ".sst")
		})

		return len(old) == 0, cmp.Or(err, unlisted, disk.SyncDir(p.On, p.Dir))
	})
}
