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
// fencing token and the version under mu, and joins a batch (batch.go). Load first waits for the batches that have earlier
// saves of its fields. Fencing tokens are kept only in memory, since only one process can have the directory open.

// ErrNotAlone is the error of a silo that is not the only one of its cluster.
var ErrNotAlone = errors.New("package local keeps states for a cluster of one silo. Keep them in the ledger, in NATS or in PostgreSQL: " +
	"leave Config.States empty, or use natskv.New or postgres.New")

// format is the form in which pebble stores. It takes no directory back to an older form.
const format = pebble.FormatValueSeparation

// Store is a directory with states. It implements [state.Lister] and [state.Pinger].
type Store struct {
	dir         string
	db          any // see dbOf
	disk        *disk.Watched
	files       *pebblefs.FS // on disk
	incarnation [8]byte      // random for each Open. It begins each version, so that no version repeats

	stalled context.Context // ends when nobody waits for the disk any more
	stall   context.CancelCauseFunc

	users sync.WaitGroup // added to under mu

	mu       sync.Mutex
	closed   bool
	versions uint64
	owners   map[slot]uint64  // the greatest fencing token that has loaded there
	recent   map[field]*saved // what was saved lately, and all that is on its way to the disk
	waiting  []*saveBatch
	writing  bool
}

// mostRecent is how many versions are remembered. The next save of such a field need not read the disk.
const mostRecent = 64 << 10

// saved is the last save of a field.
type saved struct {
	version string
	in      *saveBatch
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

// Open opens a directory, which it makes if there is none. One process at a time can have it open.
func Open(dir string) (*Store, error) { return open(disk.OS, dir) }

func open(on disk.FS, dir string) (_ *Store, err error) {
	if err := disk.MakeDir(on, dir); err != nil {
		return nil, fmt.Errorf("local: make %s: %w", dir, err)
	}

	s := &Store{dir: dir, disk: disk.Watch(on), owners: map[slot]uint64{}, recent: map[field]*saved{}}
	s.files, err = pebblefs.Open(s.disk, dir, func(error) {})
	if err == nil { // saves and CheckDisk tell of a failure
		s.db, err = pebble.Open(dir, &pebble.Options{
			FS: s.files, FormatMajorVersion: format, Logger: quiet{pebble.DefaultLogger, s.files},
			EventListener: &pebble.EventListener{DataCorruption: s.damaged},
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

// dbOf returns the database of a store. If a field or a method of Store named its type, each package that uses a Store
// would compile pebble's generic code again.
func dbOf(s *Store) *pebble.DB { return s.db.(*pebble.DB) }

// damaged fails the store. By itself, pebble would end the process.
func (s *Store) damaged(i pebble.DataCorruptionInfo) {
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

// use keeps the store open until users.Done is called. A silo that has stopped may have left work behind.
func (s *Store) use() error {
	s.mu.Lock()
	defer s.mu.Unlock()

	err := s.refusal()
	if err == nil {
		s.users.Add(1)
	}

	return err
}

// refusal says why the store serves nothing any more. s.mu is held.
func (s *Store) refusal() error {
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
	return s.refusal()
}

func (s *Store) close() error { return errors.Join(dbOf(s).Close(), s.files.Close(), s.files.Err()) }

// CheckDisk is for the silo, which calls it periodically and says how much time has passed. It returns the directory, and an
// error if the disk has failed or an operation has waited for the limit (*disk.Stalled). Saves fail from then on.
// A provider of your own that wraps a Store must have this method too, or the silo goes on without its disk.
func (s *Store) CheckDisk(passed, limit time.Duration) (dir string, err error) {
	if longest := s.disk.Pass(passed); longest.For >= limit {
		s.files.Fail(&longest)
		s.stall(&longest)
	}
	return s.dir, s.files.Err()
}

// quiet is pebble's own logger without what is normal.
type quiet struct {
	pebble.Logger
	files *pebblefs.FS
}

func (quiet) Infof(string, ...any) {}

// Errorf is silent once the store has failed, because pebble repeats a failed merge without a pause.
func (q quiet) Errorf(format string, args ...any) {
	if q.files.Err() == nil {
		q.Logger.Errorf(format, args...)
	}
}

// key is where a field is: the lengths keep names apart that have any bytes.
func key(b []byte, by state.Owner, f state.Field) []byte {
	return binary.BigEndian.AppendUint32(appendName(appendName(b, by.Grain.Kind()), by.Grain.Key()), f.Number)
}

func appendName(b []byte, name string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(name))), name...)
}

// List implements [state.Lister].
func (s *Store) List(ctx context.Context, kind string) iter.Seq2[state.Entry, error] {
	return func(yield func(state.Entry, error) bool) {
		if err := s.use(); err != nil {
			yield(state.Entry{}, err)
			return
		}
		defer s.users.Done()

		if err := s.list(ctx, kind, func(e state.Entry) bool { return yield(e, nil) }); err != nil {
			yield(state.Entry{}, fmt.Errorf("local: %w", cmp.Or(s.files.Err(), err)))
		}
	}
}

// list returns nil if each has returned false.
func (s *Store) list(ctx context.Context, kind string, each func(state.Entry) bool) error {
	prefix := appendName(nil, kind)
	all, err := dbOf(s).NewIter(&pebble.IterOptions{LowerBound: prefix})
	if err != nil {
		return err
	}
	defer all.Close()

	for all.First(); all.Valid() && bytes.HasPrefix(all.Key(), prefix) && ctx.Err() == nil; all.Next() {
		rest := all.Key()[len(prefix):]
		size, n := binary.Uvarint(rest)
		if n <= 0 || uint64(len(rest)-n) != size+4 {
			return errors.New("a key that this package has not written")
		}

		end := len(rest) - 4
		if !each(state.Entry{Grain: wire.NewID(kind, string(rest[n:end])), Field: binary.BigEndian.Uint32(rest[end:])}) {
			return nil
		}
	}

	return errors.Join(all.Error(), ctx.Err())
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
func (s *Store) Load(_ context.Context, by state.Owner, fields []state.Field) ([]state.Record, error) {
	if by.Silos > 1 {
		return nil, ErrNotAlone
	}
	if err := s.use(); err != nil {
		return nil, err
	}
	defer s.users.Done()

	all := make([]state.Record, len(fields))
	before, err := s.own(by, fields)
	if err != nil {
		return nil, err
	}

	for _, g := range before {
		if err := s.wait(g); err != nil {
			return nil, err
		}
	}

	for i, f := range fields {
		all[i], err = s.get(key(nil, by, f))
		if err != nil {
			return nil, err
		}
	}

	if err := s.files.Err(); err != nil { // memory may hold saves that have failed
		return nil, fmt.Errorf("local: %w", err)
	}

	return all, nil
}

// own records the owner's fencing token for its slot, and returns the batches that have the last saves of the fields.
func (s *Store) own(by state.Owner, fields []state.Field) (before []*saveBatch, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	at := slot{by.Grain.Kind(), by.Slot}
	if by.Token < s.owners[at] {
		return nil, state.ErrFenced
	}

	s.owners[at] = by.Token
	for _, f := range fields {
		if last := s.recent[field{by.Grain, f.Number}]; last != nil {
			before = append(before, last.in)
		}
	}

	return before, nil
}

// Save implements [state.Provider].
func (s *Store) Save(_ context.Context, by state.Owner, f state.Field, r state.Record) (string, error) {
	if by.Silos > 1 {
		return "", ErrNotAlone
	}
	if err := s.use(); err != nil {
		return "", err
	}
	defer s.users.Done()

	made, err := s.enqueue(by, f, r)
	if err == nil {
		err = s.wait(made.in)
	}

	if err != nil {
		return "", err
	}

	if r.Value == nil {
		s.forget(field{by.Grain, f.Number}, made)
	}

	return made.version, nil
}

// forget takes the name of a field out of memory, if a save that is on the disk is still its last.
func (s *Store) forget(name field, written saved) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if last := s.recent[name]; last != nil && *last == written {
		delete(s.recent, name)
	}
}

// enqueue checks a save, and adds it to the batch that is written next.
func (s *Store) enqueue(by state.Owner, f state.Field, r state.Record) (made saved, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if by.Token < s.owners[slot{by.Grain.Kind(), by.Slot}] {
		return made, state.ErrFenced
	}

	name := field{by.Grain, f.Number}
	last, known := s.recent[name]
	if !known { // the load has brought it into pebble's cache
		stored, err := s.get(key(nil, by, f))
		if err != nil {
			return made, err
		}
		last = &saved{version: stored.Version}
	}

	if last.version != r.Version {
		return made, state.ErrChanged
	}

	made.in = s.openBatch()
	if r.Value != nil {
		s.versions++
		made.version = string(binary.BigEndian.AppendUint64(append(make([]byte, 0, versionSize), s.incarnation[:]...), s.versions))
	}

	if err := made.in.add(key(make([]byte, 0, 128), by, f), made.version, r.Value); err != nil {
		return made, fmt.Errorf("local: %w", err)
	}

	// When recent is full, drop the saves that are on the disk. The others must stay: pebble may not show their versions
	// yet.
	*last = made
	if !known {
		s.recent[name] = last
		if len(s.recent)%mostRecent == 0 {
			maps.DeleteFunc(s.recent, func(_ field, last *saved) bool { return last.in.written })
		}
	}

	return made, nil
}
