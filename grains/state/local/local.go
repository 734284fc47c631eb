// Package local keeps the states of grains on the disk of their silo, for a cluster of one.
//
//	store, err := local.Open("data/grains")
//	defer store.Close() // after the silo has stopped
//	s, err := silo.Start(ctx, silo.Config{States: store, …})
//
// A save is on the disk when it returns. Memory holds a cache, not the states, so they may be larger than it. In a cluster
// with more silos loading fails with [ErrNotAlone]: a grain that moves would not find its state.
//
// If the disk fails, the process ends, as after a power cut: what was saved is there when it starts again.
package local

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/maphash"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/martinelli-go/martinelli/cluster/disk"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/state"
)

// ErrNotAlone is the error of a silo that is not the only one of its cluster.
var ErrNotAlone = errors.New("package local keeps states for a cluster of one silo. Keep them in the ledger, in NATS or in PostgreSQL: leave Config.States empty, or use natskv.New or postgres.New")

// format is the form in which pebble stores. It takes no directory back to an older form.
const format = pebble.FormatValueSeparation

// Store is a directory with states. It implements [state.Provider].
type Store struct {
	db       *pebble.DB
	run      [8]byte // differs in each run, so that versions do
	versions atomic.Uint64
	seed     maphash.Seed
	shards   [64]shard
}

// shard has the owners of some slots. Its lock also keeps saves of their grains apart.
type shard struct {
	sync.Mutex
	owners map[slot]uint64
	recent map[field]string // versions of what was saved lately: the next save need not read the disk
}

// mostRecent is how many versions a shard remembers.
const mostRecent = 1024

type field struct {
	grain  grains.ID
	number uint32
}

type slot struct {
	kind   string
	number int
}

// Open opens a directory, which it makes if there is none. One process at a time can have it open.
func Open(dir string) (*Store, error) {
	if err := disk.MakeDir(disk.OS, dir); err != nil {
		return nil, fmt.Errorf("local: make %s: %w", dir, err)
	}
	db, err := pebble.Open(dir, &pebble.Options{FS: disk.OS, FormatMajorVersion: format, Logger: quiet{pebble.DefaultLogger}})
	if err != nil {
		return nil, fmt.Errorf("local: open %s: %w", dir, err)
	}
	s := &Store{db: db, seed: maphash.MakeSeed()}
	_, _ = rand.Read(s.run[:]) // it never fails
	for i := range s.shards {
		s.shards[i].owners, s.shards[i].recent = map[slot]uint64{}, map[field]string{}
	}
	return s, nil
}

// Close closes the directory. The silo must have stopped.
func (s *Store) Close() error { return s.db.Close() }

// quiet is pebble's own logger without what is normal.
type quiet struct{ pebble.Logger }

func (quiet) Infof(string, ...any) {}

// own locks the shard of an owner's slot, whose owner it is if no later one was there.
func (s *Store) own(by state.Owner, load bool) (*shard, error) {
	at := slot{by.Grain.Kind(), by.Slot}
	sh := &s.shards[maphash.Comparable(s.seed, at)%uint64(len(s.shards))]
	sh.Lock()
	if by.Token < sh.owners[at] {
		sh.Unlock()
		return nil, state.ErrFenced
	}
	if load {
		sh.owners[at] = by.Token
	}
	return sh, nil
}

// key is where a field is: the lengths keep names apart that have any bytes.
func key(by state.Owner, f state.Field) []byte {
	b := make([]byte, 0, len(by.Grain.Kind())+len(by.Grain.Key())+8)
	b = binary.AppendUvarint(b, uint64(len(by.Grain.Kind())))
	b = append(b, by.Grain.Kind()...)
	b = binary.AppendUvarint(b, uint64(len(by.Grain.Key())))
	b = append(b, by.Grain.Key()...)
	return binary.BigEndian.AppendUint32(b, f.Number)
}

// versionSize is how many bytes of a stored record are its version.
const versionSize = 16

func (s *Store) get(key []byte) (r state.Record, err error) {
	b, closer, err := s.db.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return r, nil
	}
	if err != nil {
		return r, fmt.Errorf("local: %w", err)
	}
	defer closer.Close()
	if len(b) < versionSize {
		return r, errors.New("local: a record that this package has not written")
	}
	return state.Record{Version: string(b[:versionSize]), Value: append([]byte{}, b[versionSize:]...)}, nil
}

// Load implements [state.Provider].
func (s *Store) Load(_ context.Context, by state.Owner, fields []state.Field) ([]state.Record, error) {
	if by.Silos > 1 {
		return nil, ErrNotAlone
	}
	sh, err := s.own(by, true)
	if err != nil {
		return nil, err
	}
	defer sh.Unlock()
	all := make([]state.Record, len(fields))
	for i, f := range fields {
		if all[i], err = s.get(key(by, f)); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// Save implements [state.Provider].
func (s *Store) Save(_ context.Context, by state.Owner, f state.Field, r state.Record) (version string, err error) {
	if by.Silos > 1 {
		return "", ErrNotAlone
	}
	b, err := s.prepare(by, f, r, &version)
	if err != nil {
		return "", err
	}
	if err := b.SyncWait(); err != nil {
		return "", fmt.Errorf("local: %w", err)
	}
	return version, b.Close()
}

// prepare writes a record, which others see, and does not wait until it is on the disk: saves wait for that together.
func (s *Store) prepare(by state.Owner, f state.Field, r state.Record, version *string) (*pebble.Batch, error) {
	sh, err := s.own(by, false)
	if err != nil {
		return nil, err
	}
	defer sh.Unlock()
	at, name := key(by, f), field{by.Grain, f.Number}
	stored, known := sh.recent[name]
	if !known {
		now, err := s.get(at)
		if err != nil {
			return nil, err
		}
		stored = now.Version
	}
	if stored != r.Version {
		return nil, state.ErrChanged
	}
	b := s.db.NewBatch()
	if r.Value == nil {
		err = b.Delete(at, nil)
	} else {
		op := b.SetDeferred(len(at), versionSize+len(r.Value))
		copy(op.Key, at)
		copy(op.Value, s.run[:])
		binary.BigEndian.PutUint64(op.Value[len(s.run):], s.versions.Add(1))
		copy(op.Value[versionSize:], r.Value)
		*version, err = string(op.Value[:versionSize]), op.Finish()
	}
	if err == nil {
		err = s.db.ApplyNoSyncWait(b, pebble.Sync)
	}
	if err != nil {
		return nil, fmt.Errorf("local: %w", err)
	}
	if !known && len(sh.recent) >= mostRecent {
		clear(sh.recent)
	}
	sh.recent[name] = *version
	return b, nil
}
