package ledgerdb

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/rangekey"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/disk"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Pebble keeps a deleted record in three ways: its value in an older table, its key in a tombstone, and that key in the manifest
// if a table has ever begun or ended with it.

var errInUse = errors.New("a backup or a long scan still reads the old states")

// A purge waits for readers of old tables for so many rounds.
const purgeRounds, purgePause = 100, 300 * time.Millisecond

// Purge removes what was deleted of some grains from the files of all stores. Later checkpoints have nothing of it either.
func (s *Stores) Purge(ctx context.Context, grains []wire.ID) error {
	s.mu.Lock()
	open := slices.Collect(maps.Keys(s.open))
	s.mu.Unlock()
	spans := []pebble.KeyRange{{Start: []byte{0}, End: []byte{reminderTable}}} // a table before these may name a grain anywhere
	for _, id := range grains {
		for _, table := range []byte{reminderTable, stateTable} {
			start := appendGrain(nil, table, id.Kind(), id.Key())
			end := bytes.Clone(start)
			end[len(end)-1]++
			spans = append(spans, pebble.KeyRange{Start: start, End: end})
		}
	}
	for _, one := range open {
		if err := one.purge(ctx, spans); err != nil {
			return err
		}
	}
	return nil
}

func (s *store) purge(ctx context.Context, spans []pebble.KeyRange) error {
	if !s.HasFiles() {
		return nil
	}
	if s.scratch {
		return errInUse
	}
	if !s.enter() {
		return s.Err()
	}
	defer s.leave()
	if s.writeAll(); s.Err() != nil {
		return s.Err()
	}
	before, err := s.pad()
	if err == nil {
		err = s.repeat(ctx, func() (bool, error) { // a merge keeps what an older snapshot sees
			open := s.db.Load().Metrics().Snapshots
			return open.Count == 0 || open.EarliestSeqNum > before, nil
		})
	}
	for i := 0; i < len(spans) && err == nil; i++ {
		err = s.repeat(ctx, func() (bool, error) { return s.merge(ctx, spans[i], i > 0, before) })
	}
	if err == nil {
		err = s.outliveFiles(ctx)
	}
	return cmp.Or(err, s.Err())
}

// writeAll returns when pebble has all changes that were made before.
func (s *store) writeAll() {
	s.mu.Lock()
	defer s.mu.Unlock()
	newest := s.cache[0]
	for s.seal(); slices.Contains(s.cache[:1+s.unwritten], newest); {
		s.changed.Wait()
	}
}

// repeat calls step until it is done.
func (s *store) repeat(ctx context.Context, step func() (done bool, err error)) error {
	for round := range purgeRounds {
		if round > 1 && !backoff.Sleep(ctx, purgePause) {
			return context.Cause(ctx)
		}
		if done, err := step(); done || cmp.Or(err, s.Err()) != nil {
			return cmp.Or(err, s.Err())
		}
	}
	return errInUse
}

// merge has the tables of a span written anew, unless it is clean.
func (s *store) merge(ctx context.Context, span pebble.KeyRange, ofGrain bool, before pebble.SeqNum) (clean bool, err error) {
	db := s.db.Load()
	if clean, err = isClean(ctx, db, span, ofGrain, before); clean || err != nil {
		return clean, err
	}
	// Pebble leaves a table as it is if nothing above overlaps it. This does, and deletes nothing: a store has no range keys.
	if err := db.RangeKeyDelete(span.Start, span.End, pebble.NoSync); err != nil {
		return false, err
	}
	return false, db.Compact(ctx, span.Start, span.End, false)
}

// isClean says whether a span has no tombstone from before a sequence number. That of a grain must have nothing at all.
func isClean(ctx context.Context, db *pebble.DB, span pebble.KeyRange, ofGrain bool, before pebble.SeqNum) (bool, error) {
	levels, err := db.SSTables(pebble.WithProperties(), pebble.WithKeyRangeFilter(span.Start, span.End))
	if err != nil {
		return false, err
	}
	clean := !slices.ContainsFunc(slices.Concat(levels...), func(t pebble.SSTableInfo) bool { return t.Properties.NumRangeKeys() > 0 })
	err = db.ScanInternal(ctx, 0, span.Start, span.End,
		func(key *pebble.InternalKey, _ pebble.LazyValue, _ pebble.IteratorLevel) error {
			switch lives := key.Kind() == pebble.InternalKeyKindSet || key.Kind() == pebble.InternalKeyKindSetWithDelete; {
			case lives && ofGrain:
				return errors.New("a grain has stored something again, or a backup still reads its old states")
			case !lives && (ofGrain || key.SeqNum() < before):
				clean = false
			}
			return nil
		},
		func(_, _ []byte, _ pebble.SeqNum) error { clean = false; return nil },
		func(_, _ []byte, _ []rangekey.Key) error { return nil }, nil, nil)
	return clean, err
}

// padBytes is the length of a key after all tables.
const padBytes = 32 << 10

// pad flushes a tombstone of that key, and returns its sequence number. The manifest grows by it. Pebble has no other way to
// make it begin a new one.
func (s *store) pad() (pebble.SeqNum, error) {
	db := s.db.Load()
	batch := db.NewBatch()
	defer batch.Close()
	if err := cmp.Or(batch.Delete(bytes.Repeat([]byte{0xff}, padBytes), nil), batch.Commit(pebble.NoSync), s.Err()); err != nil {
		return 0, err
	}
	return batch.SeqNum(), cmp.Or(db.Flush(), s.Err())
}

// outliveFiles returns when the manifests of this moment are gone, and the tables that have been replaced.
func (s *store) outliveFiles(ctx context.Context) error {
	old, err := s.on.List(s.dir)
	isManifest := func(name string) bool { return strings.HasPrefix(name, "MANIFEST-") }
	// Pebble keeps one manifest beside the present one.
	for seen := map[string]bool{}; len(seen) < 2 && err == nil; {
		_, unwritten := s.pad()
		now, unlisted := s.on.List(s.dir)
		for _, name := range now {
			if isManifest(name) && !slices.Contains(old, name) {
				seen[name] = true
			}
		}
		err = cmp.Or(unwritten, unlisted, ctx.Err())
	}
	if err != nil {
		return err
	}
	return s.repeat(ctx, func() (bool, error) {
		levels, err := s.db.Load().SSTables()
		now, unlisted := s.on.List(s.dir)
		live := map[string]bool{}
		for _, t := range slices.Concat(levels...) {
			live[t.BackingSSTNum.String()+".sst"] = true
		}
		old = slices.DeleteFunc(old, func(name string) bool {
			return live[name] || !slices.Contains(now, name) || !isManifest(name) && !strings.HasSuffix(name, ".sst")
		})
		return len(old) == 0, cmp.Or(err, unlisted, disk.SyncDir(s.on, s.dir))
	})
}
