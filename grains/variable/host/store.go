package host

import (
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"google.golang.org/protobuf/encoding/protowire"

	onDisk "github.com/martinelli-go/martinelli/cluster/disk"
	"github.com/martinelli-go/martinelli/cluster/disk/pebblefs"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// The layout of the store. Keys that begin with 0 describe the store itself: its actor (metaKey), the storage silos (see doc.go) with
// which it has last caught up (storageSilosKey), the count of fsyncs of each incarnation (incarnationsFrom), its dependency vector
// (seenKey), and the tombstones of deleted variables (deletedFrom). lateKey has the ledger position of the oldest late delta: a delta
// of a global variable that this silo applied well after its commit, so that other regions may lack it. Host.Late republishes the
// variables that have had such deltas.
//
// The variables follow. Under its prefix, each variable has a base (a state), a log of the later deltas by sequence number, and
// its writer state, such as this store's dot counter.
//
// Receipts come last. A receipt records the idempotency id of a recent write, so that a retry of that write is not applied twice
// (receipts.go).
var (
	metaKey         = []byte{0, 'a'}
	storageSilosKey = []byte{0, 'k'}
	historyKey      = []byte{0, 'h'} // see level_history.go
	lateKey         = []byte{0, 'l'} // see global_late.go
	unloadedKey     = []byte{0, 'r'} // set once any variable was unloaded; Open then leaves all variables unloaded
	variablesFrom   = []byte{1}
	variablesTo     = []byte{2}
	receiptsFrom    = variablesTo
	receiptsTo      = []byte{3}
)

const (
	recordTypeBase        = 'b'
	recordTypeLog         = 'l'
	recordTypeWriterState = 'o'
)

// prefix returns the common key prefix of a variable's records. The kind and the key are each preceded by their length, so that
// no variable's prefix is a prefix of another's.
func prefix(id wire.ID) []byte {
	return appendPrefix(make([]byte, 0, len(id.Kind())+len(id.Key())+16), id)
}

func appendPrefix(b []byte, id wire.ID) []byte {
	b = append(b, variablesFrom...)
	b = binary.AppendUvarint(b, uint64(len(id.Kind())))
	b = append(b, id.Kind()...)
	b = binary.AppendUvarint(b, uint64(len(id.Key())))
	return append(b, id.Key()...)
}

func recordKey(id wire.ID, recordType byte) []byte { return append(prefix(id), recordType) }

func logKey(id wire.ID, seq uint64) []byte { return appendLogKey(nil, id, seq) }

func appendLogKey(b []byte, id wire.ID, seq uint64) []byte {
	return binary.BigEndian.AppendUint64(append(appendPrefix(b, id), recordTypeLog), seq)
}

func parseKey(b []byte) (id wire.ID, recordType byte, seq uint64, err error) {
	errMalformed := fmt.Errorf("record with a malformed name %x", b)
	kind, n := protowire.ConsumeString(b[1:])
	if n < 0 {
		return id, 0, 0, errMalformed
	}

	b = b[1+n:]
	key, n := protowire.ConsumeString(b)
	if n < 0 || n == len(b) {
		return id, 0, 0, errMalformed
	}

	id = wire.NewID(kind, key)
	recordType = b[n]
	b = b[n+1:]
	switch {
	case recordType == recordTypeLog && len(b) == 8:
		return id, recordType, binary.BigEndian.Uint64(b), nil
	case (recordType == recordTypeBase || recordType == recordTypeWriterState) && len(b) == 0:
		return id, recordType, 0, nil
	}

	return id, 0, 0, errMalformed
}

// storeFormat is pebble's on-disk format. It must be readable by the oldest release that is still in use. Pebble cannot downgrade
// a directory, so the format is raised one release after the first release that can read the newer format.
const storeFormat = pebble.FormatValueSeparation

// memTableBytes is how much data pebble buffers in memory before it writes an SSTable file. Once that much has been written,
// pebble retains the memory of two memtables. With large memtables, a silo's memory keeps growing for a long time, even if only
// the same few variables change.
const memTableBytes = 512 << 10

// store is the database. One goroutine writes; any may read.
type store struct {
	dir         string
	db          *pebble.DB
	files       *pebblefs.FS
	logger      *slog.Logger
	broken      atomic.Bool // pebble has hit a fatal error, and may hold its locks forever
	hasUnloaded bool        // unloadedKey is stored

	open   sync.RWMutex // readers hold it
	closed bool
}

// storeRef is an opaque reference through which the host and its parts hold the store. No field or method that is reachable from
// Host may mention the store's type or a pebble type. Otherwise every package that uses a Host would compile pebble's generic
// code again.
type storeRef struct{ store any }

func storeOf(ref storeRef) *store { return ref.store.(*store) }

// fail records why the store can no longer be written. Only the first reason is kept.
func (s *store) fail(err error) { s.files.Fail(err) }

// pebbleLogger receives pebble's log messages.
type pebbleLogger struct{ store *store }

func (e pebbleLogger) Infof(string, ...any) {}

func (e pebbleLogger) Errorf(format string, args ...any) {
	e.store.logger.Error("variable store: "+pebblefs.Line(format, args), "dir", e.store.dir)
}

// Fatalf returns, although pebble does not expect it to, because a failing host must not terminate the process before it has
// answered the waiting callers. Whatever pebble does next is discarded, because the failure is checked after every commit.
func (e pebbleLogger) Fatalf(format string, args ...any) {
	e.store.broken.Store(true)
	e.store.fail(fmt.Errorf(format, args...))
	e.Errorf(format, args...)
}

func openStore(cfg Config) (*store, error) {
	s := &store{dir: cfg.Dir, logger: cfg.Logger}
	if err := onDisk.MakeDir(cfg.FS, cfg.Dir); err != nil {
		return nil, &StoreError{Dir: cfg.Dir, What: "cannot make the directory", Err: err}
	}

	var err error
	s.files, err = pebblefs.Open(cfg.FS, cfg.Dir, func(err error) {
		s.logger.Error("variable store: the disk has failed", "dir", s.dir, "error", err)
	})
	if err != nil {
		return nil, &StoreError{Dir: cfg.Dir, What: "cannot open", Err: err}
	}

	cache := pebble.NewCache(8 << 20)
	defer cache.Unref()

	options := &pebble.Options{
		FS: s.files, Cache: cache, Logger: pebbleLogger{s},
		MemTableSize:        memTableBytes,
		FormatMajorVersion:  storeFormat,
		MaxManifestFileSize: 256 << 10, // a purge (Host.Purge) fills two manifest files
		// Allow more memtables and SSTable files to accumulate, in memory and on disk, because they are small.
		MemTableStopWritesThreshold: 32,
		L0CompactionThreshold:       32,
		L0StopWritesThreshold:       128,
		// Corruption may also be found in the background, when SSTable files are read for a compaction.
		EventListener: &pebble.EventListener{DataCorruption: func(i pebble.DataCorruptionInfo) { s.fail(pebblefs.Damage(i)) }},
	}

	// Pebble's default scheduler wakes ten times a second to see whether more compactions may run at once. Here only one may.
	options.Experimental.CompactionScheduler = pebble.NewConcurrencyLimitSchedulerWithNoPeriodicGrantingForTest()
	db, err := pebble.Open(cfg.Dir, options)
	if err != nil {
		return nil, &StoreError{Dir: cfg.Dir, What: "cannot open", Err: err}
	}

	s.db = db
	if err := firstError(s.bindToActor(cfg.Actor), s.writeError()); err != nil {
		return nil, errors.Join(err, s.close())
	}

	return s, nil
}

// bindToActor writes the actor into a new store. For a store that belongs to another actor it returns a *ForeignStore.
func (s *store) bindToActor(actor crdt.Actor) error {
	b, closer, err := s.db.Get(metaKey)
	if errors.Is(err, pebble.ErrNotFound) {
		b := s.db.NewBatch()
		_ = b.Set(metaKey, binary.BigEndian.AppendUint64(nil, uint64(actor)), nil)
		return s.commit(b, pebble.Sync)
	}

	if err != nil {
		return &StoreError{Dir: s.dir, What: "cannot read its replica id", Err: err}
	}
	defer closer.Close()

	if len(b) != 8 {
		return &StoreError{Dir: s.dir, What: "cannot read its replica id", Err: fmt.Errorf("%d bytes instead of 8", len(b))}
	}
	if found := crdt.Actor(binary.BigEndian.Uint64(b)); found != actor {
		return &ForeignStore{Dir: s.dir, Found: found, Want: actor}
	}

	return nil
}

// appendStorageSilos encodes the number of a view and its storage silos (Keepers). The id of a silo is followed by its zone, if its
// placement depends on one.
//
//pb:message Keepers - 1=number,type=uint64 2=id,type=[]string 3=zone,type=[]string
func appendStorageSilos(b []byte, t *view.Table) []byte {
	b = wire.AppendUint(b, 1, t.Number)
	for _, m := range t.Keepers() {
		b = wire.AppendString(wire.AppendString(b, 2, string(m.ID)), 3, t.ZoneOf(m.ID))
	}
	return b
}

func decodeStorageSilos(b []byte) (number uint64, members []view.Member, err error) {
	err = wire.EachField(b, func(f wire.Field) (err error) {
		switch f.Number {
		case 1:
			number, err = f.Uint()
		case 2:
			var id string
			id, err = f.String()
			members = append(members, view.Member{Run: view.Run{ID: view.SiloID(id)}, Versions: []view.Pair{view.ZoneVersion("", "")}})
		case 3:
			var zone string
			zone, err = f.String()
			if len(members) > 0 {
				members[len(members)-1].Versions[0] = view.ZoneVersion(zone, "")
			}
		}

		return err
	})

	return number, members, err
}

// storageSilos returns the stored view that appendStorageSilos encoded, or a view without members if none is stored.
func (s *store) storageSilos() (*view.Table, error) {
	b, closer, err := s.db.Get(storageSilosKey)
	if errors.Is(err, pebble.ErrNotFound) {
		return &view.Table{}, nil
	}

	var number uint64
	var members []view.Member
	if err == nil {
		defer closer.Close()
		number, members, err = decodeStorageSilos(b)
	}

	if err != nil {
		return nil, &StoreError{Dir: s.dir, What: "cannot read the list of storage silos", Err: err}
	}

	// view.Frozen builds a static view from a list of members.
	return view.Frozen(number, nil, members...), nil
}

// each calls f with every stored record, variable by variable. For each variable, the base comes first, then the log in order,
// and then the writer state. value is valid only during the call. reader is the database or a snapshot of it.
func (s *store) each(reader pebble.Reader, f func(id wire.ID, recordType byte, seq uint64, value []byte) error) error {
	return s.eachWithPrefix(reader, variablesFrom, f)
}

// eachWithPrefix is like each, for the records whose keys have a prefix.
func (s *store) eachWithPrefix(reader pebble.Reader, prefix []byte, f func(id wire.ID, recordType byte, seq uint64, value []byte) error) error {
	// end is the lowest key above all that have the prefix: add one to its last byte, and drop the bytes that overflow.
	end := slices.Clone(prefix)
	for end[len(end)-1]++; end[len(end)-1] == 0; end[len(end)-1]++ {
		end = end[:len(end)-1]
	}

	it, err := reader.NewIter(&pebble.IterOptions{LowerBound: prefix, UpperBound: end})
	if err != nil {
		return &StoreError{Dir: s.dir, What: "cannot read", Err: err}
	}
	defer it.Close()

	for ok := it.First(); ok; ok = it.Next() {
		value, err := it.ValueAndErr()
		if err != nil {
			return &StoreError{Dir: s.dir, What: "cannot read", Err: err}
		}

		id, recordType, seq, err := parseKey(it.Key())
		if err != nil {
			return &StoreError{Dir: s.dir, What: "cannot read", Err: err}
		}
		if err := f(id, recordType, seq, value); err != nil {
			return err
		}
	}

	if err := it.Error(); err != nil {
		return &StoreError{Dir: s.dir, What: "cannot read", Err: err}
	}

	return nil
}

// commit writes a batch. With pebble.Sync, it makes that batch and all earlier ones durable.
func (s *store) commit(b *pebble.Batch, options *pebble.WriteOptions) error {
	if err := s.writeError(); err != nil {
		return err
	}
	if err := b.Commit(options); err != nil {
		return s.cannotWrite(err)
	}
	if err := s.writeError(); err != nil {
		return err
	}

	return b.Close()
}

// writeError returns a *StoreError once the disk has failed, perhaps in pebble's background work.
func (s *store) writeError() error {
	if err := s.err(); err != nil {
		return s.cannotWrite(err)
	}
	return nil
}

func (s *store) cannotWrite(err error) error {
	return &StoreError{Dir: s.dir, What: "cannot write", Write: true, Err: err}
}

func (s *store) err() error { return s.files.Err() }

// close closes the database, unless pebble has hit a fatal error, after which its locks may be held forever. It does not report
// an earlier failure again.
func (s *store) close() error {
	s.open.Lock()
	defer s.open.Unlock()

	s.closed = true
	earlierErr := s.err()
	if s.broken.Load() {
		return nil
	}

	err := s.db.Close()
	if earlierErr == nil && err == nil {
		err = s.files.Close()
	}

	switch latestErr := s.err(); {
	case earlierErr != nil:
		return nil
	case latestErr != nil:
		return s.cannotWrite(latestErr)
	}

	return err
}
