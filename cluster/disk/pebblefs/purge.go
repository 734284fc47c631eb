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

// Purge supports the erasure of a user's data: it removes deleted records from the disk. Pebble keeps a deleted record in three
// ways: its value in an older table, its key in a tombstone, and that key in the manifest if a table has ever begun or ended with
// it. So Run waits for older snapshots to close, and compacts the spans (key ranges) until they have no old tombstones. Then it
// makes pebble replace its manifests and logs, and waits until the old files are gone.

// ErrInUse means that a purge has timed out waiting for readers of the old data.
var ErrInUse = errors.New("a backup or a long scan still reads the old states")

// Each step of a purge, such as a compaction or a check that old tables have no readers, is attempted at most purgeAttempts times.
const purgeAttempts, purgeDelay = 100, 300 * time.Millisecond

// Purge removes deleted records from the files of a database. The database needs a small MaxManifestFileSize, and must have no range keys.
type Purge struct {
	DB  *pebble.DB
	On  disk.FS
	Dir string
	Err func() error // returns the error with which the database has failed, if any
	// Mixed spans contain both deleted and live records. Gone spans must contain no live record.
	Mixed, Gone []pebble.KeyRange
	// Replaced spans contain records whose old values must be removed. No tombstone marks those values, so all tables of these
	// spans are rewritten.
	Replaced []pebble.KeyRange
	// Logs is the database's file system if the database writes logs, and nil otherwise.
	Logs *FS
}

// Run returns when no file contains what was deleted in the spans. The database may be used meanwhile.
func (p Purge) Run(ctx context.Context) error {
	if p.Logs != nil {
		p.Logs.purges.Add(1)
		defer p.Logs.purges.Add(-1)
	}

	spans := slices.Concat(p.Mixed, p.Gone)

	// Everything that must be purged was deleted below this sequence number.
	limit, err := p.pad()
	if err == nil {
		err = p.repeat(ctx, func() (bool, error) { // a compaction keeps what an older snapshot sees
			open := p.DB.Metrics().Snapshots
			return open.Count == 0 || open.EarliestSeqNum > limit, nil
		})
	}

	for i := 0; i < len(p.Replaced) && err == nil; i++ {
		err = p.compactAll(ctx, p.Replaced[i])
	}

	for i := 0; i < len(spans) && err == nil; i++ {
		err = p.repeat(ctx, func() (bool, error) { return p.compactIfDirty(ctx, spans[i], i >= len(p.Mixed), limit) })
	}

	if err == nil {
		err = p.awaitOldFilesRemoved(ctx)
	}

	return cmp.Or(p.Err(), Explain(err))
}

// repeat calls step until it reports that it is done, at most purgeAttempts times.
func (p Purge) repeat(ctx context.Context, step func() (done bool, err error)) error {
	for attempt := range purgeAttempts {
		if attempt > 1 && !backoff.Sleep(ctx, purgeDelay) {
			return context.Cause(ctx)
		}
		if done, err := step(); done || cmp.Or(err, p.Err()) != nil {
			return cmp.Or(err, p.Err())
		}
	}

	return ErrInUse
}

// compactIfDirty rewrites the tables of a span, unless the span is clean. mustBeEmpty means that the span is in Purge.Gone.
func (p Purge) compactIfDirty(ctx context.Context, span pebble.KeyRange, mustBeEmpty bool, limit pebble.SeqNum) (clean bool, err error) {
	clean, err = isClean(ctx, p.DB, span, mustBeEmpty, limit)
	if clean || err != nil {
		return clean, err
	}
	return false, p.forceCompaction(ctx, span)
}

// forceCompaction compacts a span. Pebble would leave a table unchanged if nothing above it overlaps it. So forceCompaction first
// writes a range key deletion over the span. That deletion overlaps all tables of the span but deletes nothing, because these
// databases have no range keys.
func (p Purge) forceCompaction(ctx context.Context, span pebble.KeyRange) error {
	if err := p.DB.RangeKeyDelete(span.Start, span.End, pebble.NoSync); err != nil {
		return err
	}
	return p.DB.Compact(ctx, span.Start, span.End, false)
}

// compactAll rewrites all tables of a span.
func (p Purge) compactAll(ctx context.Context, span pebble.KeyRange) error {
	return p.repeat(ctx, func() (bool, error) {
		if err := p.forceCompaction(ctx, span); err != nil {
			return false, err
		}
		return isCompacted(p.DB, span)
	})
}

// isCompacted reports whether no table of a span contains a range key any more, which means that the deletion from
// forceCompaction has been compacted away.
func isCompacted(db *pebble.DB, span pebble.KeyRange) (bool, error) {
	levels, err := db.SSTables(pebble.WithProperties(), pebble.WithKeyRangeFilter(span.Start, span.End))
	return !slices.ContainsFunc(slices.Concat(levels...), func(t pebble.SSTableInfo) bool { return t.Properties.NumRangeKeys() > 0 }), err
}

// isClean reports whether a span has no tombstone whose sequence number is below limit. If mustBeEmpty is set, the span must
// contain nothing at all.
func isClean(ctx context.Context, db *pebble.DB, span pebble.KeyRange, mustBeEmpty bool, limit pebble.SeqNum) (bool, error) {
	clean, err := isCompacted(db, span)
	if err != nil {
		return false, err
	}

	err = db.ScanInternal(ctx, 0, span.Start, span.End,
		func(key *pebble.InternalKey, _ pebble.LazyValue, _ pebble.IteratorLevel) error {
			switch isLive := key.Kind() == pebble.InternalKeyKindSet || key.Kind() == pebble.InternalKeyKindSetWithDelete; {
			case isLive && mustBeEmpty:
				return errors.New("a grain has stored something again, or a backup still reads its old states")
			case !isLive && (mustBeEmpty || key.SeqNum() < limit):
				clean = false
			}

			return nil
		},
		// Any deletion of a range of ordinary keys counts as a tombstone. The callback after this one ignores range keys, which
		// isCompacted checks.
		func(_, _ []byte, _ pebble.SeqNum) error {
			clean = false
			return nil
		},
		func(_, _ []byte, _ []rangekey.Key) error { return nil }, nil, nil)

	return clean, err
}

// padBytes is the length of the key that pad writes, which sorts after all other keys.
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

// awaitOldFilesRemoved returns when the manifests and logs that exist now are gone, and so are the tables that have been
// replaced.
func (p Purge) awaitOldFilesRemoved(ctx context.Context) error {
	old, err := p.On.List(p.Dir)
	isManifest := func(name string) bool { return strings.HasPrefix(name, "MANIFEST-") }
	isOldLog := func(name string) bool {
		return p.Logs != nil && strings.HasSuffix(name, ".log") && slices.Contains(old, name)
	}

	// Pad until two new manifests have been seen, and no old log is left. Two, because pebble keeps one manifest beside the
	// current one. Each flush uses up one of the logs that pebble keeps for reuse.
	for seen, hasOldLogs := map[string]bool{}, true; (len(seen) < 2 || hasOldLogs) && err == nil; {
		_, padErr := p.pad()
		names, listErr := p.On.List(p.Dir)
		for _, name := range names {
			if isManifest(name) && !slices.Contains(old, name) {
				seen[name] = true
			}
		}

		hasOldLogs = slices.ContainsFunc(names, isOldLog)
		err = cmp.Or(padErr, listErr, ctx.Err())
	}

	if err != nil {
		return err
	}

	return p.repeat(ctx, func() (bool, error) {
		levels, err := p.DB.SSTables()
		names, listErr := p.On.List(p.Dir)
		live := map[string]bool{}
		for _, t := range slices.Concat(levels...) {
			live[t.BackingSSTNum.String()+".sst"] = true
		}

		// Keep waiting only for the old manifests and the tables that compactions have replaced, as far as they are still on the
		// disk.
		old = slices.DeleteFunc(old, func(name string) bool {
			return live[name] || !slices.Contains(names, name) || !isManifest(name) && !strings.HasSuffix(name, ".sst")
		})

		return len(old) == 0, cmp.Or(err, listErr, disk.SyncDir(p.On, p.Dir))
	})
}
