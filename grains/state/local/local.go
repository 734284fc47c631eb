// Package local stores the states of grains on the silo's own disk, for a cluster with a single silo.
//
//	store, err := local.Open("data/grains")
//	defer store.Close() // after the silo has stopped
//	s, err := silo.Start(ctx, silo.Config{States: store, …})
//
// A save is on disk when it returns. Memory holds only a cache, so the states may be larger than memory. In a cluster
// with several silos, loading fails with [ErrNotAlone], because a grain that moved would not find its state.
//
// If the disk fails or stalls, the silo stops. Everything that was saved is still there after a restart. A directory
// with a damaged or missing file is refused.
package local

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"maps"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/martinelli-go/martinelli/cluster/disk"
	"github.com/martinelli-go/martinelli/cluster/disk/pebblefs"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// The store is a pebble database with one record for each field: 16 bytes of version, and the value. Save checks the owner's
// fencing token and the version under mu, and joins a batch (batch.go). Load first waits for the batches that contain earlier
// saves of its fields. Fencing tokens are kept only in memory, since only one process can have the directory open.

// ErrNotAlone is returned if the cluster has more than one silo.
var ErrNotAlone = errors.New("package local keeps states for a cluster of one silo. Keep them in the ledger, in NATS or in PostgreSQL: " +
	"leave Config.States empty, or use natskv.New or postgres.New")

// format is pebble's on-disk format version. Pebble never downgrades a directory to an older format.
const format = pebble.FormatValueSeparation

// Store is a directory with states. It implements [state.Lister] and [state.Pinger].
type Store struct {
	dir         string
	db          any // see dbOf
	disk        *disk.Watched
	files       *pebblefs.FS // wraps disk
	incarnation [8]byte      // random for each Open. It is the prefix of each version, so that no version repeats

	stalled context.Context // cancelled when the disk has stalled, which releases all waiters
	stall   context.CancelCauseFunc

	users sync.WaitGroup // operations in progress. Add is called under mu

	mu          sync.Mutex
	closed      bool
	lastVersion uint64
	tokens      map[slot]uint64     // the greatest fencing token that has loaded a grain of the slot
	recent      map[field]*lastSave // recent saves, including all that are not on disk yet
	waiting     []*saveBatch
	writing     bool
}

// maxRecent is how many versions are cached in Store.recent. The next save of such a field need not read the disk.
const maxRecent = 64 << 10

// lastSave is the last save of a field.
type lastSave struct {
	version string
	batch   *saveBatch
}

type field struct {
	grain  grains.ID
	number uint32
}

// slot is a set of grains of one kind that all have the same fencing token.
type slot struct {
	kind   string
	number int
}

// Open opens a directory, and creates it if it does not exist. Only one process at a time can have it open.
func Open(dir string) (*Store, error) { return open(disk.OS, dir) }

func open(fsys disk.FS, dir string) (_ *Store, err error) {
	if err := disk.MakeDir(fsys, dir); err != nil {
		return nil, fmt.Errorf("local: make %s: %w", dir, err)
	}

	s := &Store{dir: dir, disk: disk.Watch(fsys), tokens: map[slot]uint64{}, recent: map[field]*lastSave{}}
	s.files, err = pebblefs.Open(s.disk, dir, func(error) {})
	if err == nil { // the callback is empty, because saves and CheckDisk report a failure
		s.db, err = pebble.Open(dir, &pebble.Options{
			FS: s.files, FormatMajorVersion: format, Logger: quietLogger{pebble.DefaultLogger, s.files},
			EventListener: &pebble.EventListener{DataCorruption: s.onCorruption},
		})
	}

	if err == nil && s.files.Err() != nil {
		err = s.close()
	}

	if err != nil {
		return nil, fmt.Errorf("local: open %s: %w. Keep the directory. If no other process has it open and its disk works, restore a copy of it",
			dir, pebblefs.Explain(err))
	}

	s.stalled, s.stall = context.WithCancelCause(context.Background())
	_, _ = rand.Read(s.incarnation[:]) // it never fails
	return s, nil
}

// dbOf returns the database of a store. If a field or a method of Store mentioned the type pebble.DB, each package that uses a
// Store would compile pebble's generic code again.
func dbOf(s *Store) *pebble.DB { return s.db.(*pebble.DB) }

// onCorruption marks the store as failed. By default, pebble would terminate the process.
func (s *Store) onCorruption(i pebble.DataCorruptionInfo) {
	s.files.Fail(fmt.Errorf("%w. Keep the directory, and restore a copy of it", pebblefs.Damage(i)))
}

// Close closes the directory. The silo must have stopped. If the disk has stalled, Close does not wait for it, and the
// directory stays locked until the process ends.
func (s *Store) Close() error {
	if err := context.Cause(s.stalled); err != nil {
		return fmt.Errorf("local: %w", err)
	}

	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()

	s.users.Wait()
	return s.close()
}

var errClosed = errors.New("local: the provider has been closed")

// acquire keeps the store open until users.Done is called. A silo that has stopped may still have operations running.
func (s *Store) acquire() error {
	s.mu.Lock()
	defer s.mu.Unlock()

	err := s.checkUsable()
	if err == nil {
		s.users.Add(1)
	}

	return err
}

// checkUsable returns an error if the store has failed or is closed. s.mu must be held.
func (s *Store) checkUsable() error {
	if err := s.files.Err(); err != nil {
		return fmt.Errorf("local: %w", err)
	}
	if s.closed {
		return errClosed
	}

	return nil
}

// Ping implements [state.Pinger]. It fails when the disk has failed or stalled.
func (s *Store) Ping(context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.checkUsable()
}

func (s *Store) close() error { return errors.Join(dbOf(s).Close(), s.files.Close(), s.files.Err()) }

// CheckDisk is for the silo, which calls it periodically with the time that has passed. It returns the directory, and an error if
// the disk has failed or an operation has been waiting for limit or longer (*disk.Stalled). Saves fail from then on. A provider
// of your own that wraps a Store must have this method too, or the silo keeps running after its disk has failed.
func (s *Store) CheckDisk(elapsed, limit time.Duration) (dir string, err error) {
	if longest := s.disk.Pass(elapsed); longest.For >= limit { // Pass returns the operation that has waited longest
		s.files.Fail(&longest)
		s.stall(&longest)
	}
	return s.dir, s.files.Err()
}

// quietLogger is pebble's default logger without the informational messages.
type quietLogger struct {
	pebble.Logger
	files *pebblefs.FS
}

func (quietLogger) Infof(string, ...any) {}

// Errorf is silent once the store has failed, because pebble retries a failed compaction without any delay.
func (q quietLogger) Errorf(format string, args ...any) {
	if q.files.Err() == nil {
		q.Logger.Errorf(format, args...)
	}
}

// appendKey appends the database key of a field to b. The names have length prefixes, because they may contain any bytes.
func appendKey(b []byte, owner state.Owner, f state.Field) []byte {
	return binary.BigEndian.AppendUint32(appendName(appendName(b, owner.Grain.Kind()), owner.Grain.Key()), f.Number)
}

func appendName(b []byte, name string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(name))), name...)
}

// List implements [state.Lister].
func (s *Store) List(ctx context.Context, kind string) iter.Seq2[state.Entry, error] {
	return func(yield func(state.Entry, error) bool) {
		if err := s.acquire(); err != nil {
			yield(state.Entry{}, err)
			return
		}
		defer s.users.Done()

		if err := s.list(ctx, kind, func(e state.Entry) bool { return yield(e, nil) }); err != nil {
			yield(state.Entry{}, fmt.Errorf("local: %w", cmp.Or(s.files.Err(), err)))
		}
	}
}

// list calls visit for each stored field of a kind. If visit returns false, list stops and returns nil.
func (s *Store) list(ctx context.Context, kind string, visit func(state.Entry) bool) error {
	prefix := appendName(nil, kind)
	it, err := dbOf(s).NewIter(&pebble.IterOptions{LowerBound: prefix})
	if err != nil {
		return err
	}
	defer it.Close()

	for it.First(); it.Valid() && bytes.HasPrefix(it.Key(), prefix) && ctx.Err() == nil; it.Next() {
		rest := it.Key()[len(prefix):]
		size, n := binary.Uvarint(rest)
		if n <= 0 || uint64(len(rest)-n) != size+4 {
			return errors.New("a key that this package has not written")
		}

		end := len(rest) - 4
		if !visit(state.Entry{Grain: wire.NewID(kind, string(rest[n:end])), Field: binary.BigEndian.Uint32(rest[end:])}) {
			return nil
		}
	}

	return errors.Join(it.Error(), ctx.Err())
}

// versionSize is how many bytes of a stored record are its version.
const versionSize = 16

func (s *Store) get(key []byte) (r state.Record, err error) {
	b, closer, err := dbOf(s).Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return r, nil
	}
	if err != nil {
		return r, fmt.Errorf("local: %w", cmp.Or(s.files.Err(), err))
	}
	defer closer.Close()

	if len(b) < versionSize {
		return r, errors.New("local: a record that this package has not written")
	}

	return state.Record{Version: string(b[:versionSize]), Value: append([]byte{}, b[versionSize:]...)}, nil
}

// Load implements [state.Provider].
func (s *Store) Load(_ context.Context, owner state.Owner, fields []state.Field) ([]state.Record, error) {
	if owner.Silos > 1 {
		return nil, ErrNotAlone
	}
	if err := s.acquire(); err != nil {
		return nil, err
	}
	defer s.users.Done()

	records := make([]state.Record, len(fields))
	batches, err := s.fenceSlot(owner, fields)
	if err != nil {
		return nil, err
	}

	for _, g := range batches {
		if err := s.wait(g); err != nil {
			return nil, err
		}
	}

	for i, f := range fields {
		records[i], err = s.get(appendKey(nil, owner, f))
		if err != nil {
			return nil, err
		}
	}

	if err := s.files.Err(); err != nil { // pebble's memory may still hold saves that have failed
		return nil, fmt.Errorf("local: %w", err)
	}

	return records, nil
}

// fenceSlot records the owner's fencing token for its slot, and returns the batches that contain the last saves of the fields.
func (s *Store) fenceSlot(owner state.Owner, fields []state.Field) (batches []*saveBatch, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	grainSlot := slot{owner.Grain.Kind(), owner.Slot}
	if owner.Token < s.tokens[grainSlot] {
		return nil, state.ErrFenced
	}

	s.tokens[grainSlot] = owner.Token
	for _, f := range fields {
		if last := s.recent[field{owner.Grain, f.Number}]; last != nil {
			batches = append(batches, last.batch)
		}
	}

	return batches, nil
}

// Save implements [state.Provider].
func (s *Store) Save(_ context.Context, owner state.Owner, f state.Field, r state.Record) (string, error) {
	if owner.Silos > 1 {
		return "", ErrNotAlone
	}
	if err := s.acquire(); err != nil {
		return "", err
	}
	defer s.users.Done()

	save, err := s.enqueue(owner, f, r)
	if err == nil {
		err = s.wait(save.batch)
	}

	if err != nil {
		return "", err
	}

	if r.Value == nil {
		s.forget(field{owner.Grain, f.Number}, save)
	}

	return save.version, nil
}

// forget removes a field from s.recent, if the given save, which is on disk, is still the field's last one.
func (s *Store) forget(name field, written lastSave) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if last := s.recent[name]; last != nil && *last == written {
		delete(s.recent, name)
	}
}

// enqueue checks a save, and adds it to the batch that is written next.
func (s *Store) enqueue(owner state.Owner, f state.Field, r state.Record) (save lastSave, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if owner.Token < s.tokens[slot{owner.Grain.Kind(), owner.Slot}] {
		return save, state.ErrFenced
	}

	name := field{owner.Grain, f.Number}
	last, cached := s.recent[name]
	if !cached { // the preceding Load has brought the record into pebble's cache
		stored, err := s.get(appendKey(nil, owner, f))
		if err != nil {
			return save, err
		}
		last = &lastSave{version: stored.Version}
	}

	if last.version != r.Version {
		return save, state.ErrChanged
	}

	save.batch = s.openBatch()
	if r.Value != nil {
		s.lastVersion++
		save.version = string(binary.BigEndian.AppendUint64(append(make([]byte, 0, versionSize), s.incarnation[:]...), s.lastVersion))
	}

	if err := save.batch.add(appendKey(make([]byte, 0, 128), owner, f), save.version, r.Value); err != nil {
		return save, fmt.Errorf("local: %w", err)
	}

	// When recent is full, drop the saves that are on the disk. The others must stay: pebble may not return their versions yet.
	*last = save
	if !cached {
		s.recent[name] = last
		if len(s.recent)%maxRecent == 0 {
			maps.DeleteFunc(s.recent, func(_ field, last *lastSave) bool { return last.batch.written })
		}
	}

	return save, nil
}
