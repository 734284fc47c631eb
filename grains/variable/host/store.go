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

// The layout of the store. Keys that begin with 0 are about the store itself: its actor (metaKey), the keepers with which it
// has last caught up (keepersKey), how far each incarnation has come (incarnationsFrom), its Seen (seenKey), and the tags of
// deleted variables (deletedFrom).
//
// The variables follow. Each has, under its prefix, a base (a state), a log of the deltas since then by sequence number, and
// its own record, which has what this store keeps for itself. Receipts come last.
var (
	metaKey       = []byte{0, 'a'}
	keepersKey    = []byte{0, 'k'}
	historyKey    = []byte{0, 'h'} // see history.go
	unloadedKey   = []byte{0, 'r'} // a variable was unloaded once: all builds of the cluster compare by kind
	variablesFrom = []byte{1}
	variablesTo   = []byte{2}
	receiptsFrom  = variablesTo
	receiptsTo    = []byte{3}
)

const (
	partBase = 'b'
	partLog  = 'l'
	partOwn  = 'o'
)

// prefix is what the records of a variable begin with. Lengths come first, so that no variable's prefix
// begins another's.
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

func part(id wire.ID, what byte) []byte { return append(prefix(id), what) }

func logKey(id wire.ID, seq uint64) []byte { return appendLogKey(nil, id, seq) }

func appendLogKey(b []byte, id wire.ID, seq uint64) []byte {
	return binary.BigEndian.AppendUint64(append(appendPrefix(b, id), partLog), seq)
}

func parseKey(b []byte) (id wire.ID, what byte, seq uint64, err error) {
	bad := fmt.Errorf("record with a malformed name %x", b)
	kind, n := protowire.ConsumeString(b[1:])
	if n < 0 {
		return id, 0, 0, bad
	}
	b = b[1+n:]
	key, n := protowire.ConsumeString(b)
	if n < 0 || n == len(b) {
		return id, 0, 0, bad
	}
	id, what, b = wire.NewID(kind, key), b[n], b[n+1:]
	switch {
	case what == partLog && len(b) == 8:
		return id, what, binary.BigEndian.Uint64(b), nil
	case (what == partBase || what == partOwn) && len(b) == 0:
		return id, what, 0, nil
	}
	return id, 0, 0, bad
}

// storeFormat is the form in which pebble stores, the oldest that a release which is still in use reads. Pebble
// takes no directory back to an older form, so it is raised one release after the first that reads the newer one.
const storeFormat = pebble.FormatValueSeparation

// tableBytes is how much pebble collects in memory before it writes a table. Once that much was written, pebble keeps the
// memory of two such tables. With large ones a silo goes on growing for a long time, even if the same few variables change.
const tableBytes = 512 << 10

// store is the database. One goroutine writes; any may read.
type store struct {
	dir         string
	db          *pebble.DB
	files       *pebblefs.FS
	logger      *slog.Logger
	broken      atomic.Bool // pebble has met what it cannot go on after: it may hold its locks for ever
	hasUnloaded bool        // it has unloadedKey

	open   sync.RWMutex // readers hold it
	closed bool
}

// storeRef is how the host and its parts hold the store. No field or method that Host leads to names the store or a type of
// pebble: each package that uses a Host would compile pebble's generic code again.
type storeRef struct{ store any }

func storeOf(ref storeRef) *store { return ref.store.(*store) }

// fail notes why nothing more becomes durable. The first reason counts.
func (s *store) fail(err error) { s.files.Fail(err) }

// pebbleLogger is what pebble writes its log to.
type pebbleLogger struct{ store *store }

func (e pebbleLogger) Infof(string, ...any) {}

func (e pebbleLogger) Errorf(format string, args ...any) {
	e.store.logger.Error("variable store: "+pebblefs.Line(format, args), "dir", e.store.dir)
}

// Fatalf returns, although pebble does not expect it to: a host that fails must not take down the process
// before it has told those who wait. What pebble does next is discarded, because failure is looked at
// after every commit.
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
		MemTableSize:        tableBytes,
		FormatMajorVersion:  storeFormat,
		MaxManifestFileSize: 256 << 10, // a purge fills two
		// More tables wait, in memory and on disk, because they are small.
		MemTableStopWritesThreshold: 32,
		L0CompactionThreshold:       32,
		L0StopWritesThreshold:       128,
		// Tables are read beside the writes, too, and merged into new ones.
		EventListener: &pebble.EventListener{DataCorruption: func(i pebble.DataCorruptionInfo) { s.fail(pebblefs.Damage(i)) }},
	}
	// The usual scheduler wakes ten times a second to see whether more compactions may run at once. Here only one may.
	options.Experimental.CompactionScheduler = pebble.NewConcurrencyLimitSchedulerWithNoPeriodicGrantingForTest()
	db, err := pebble.Open(cfg.Dir, options)
	if err != nil {
		return nil, &StoreError{Dir: cfg.Dir, What: "cannot open", Err: err}
	}
	s.db = db
	if err := firstOf(s.claim(cfg.Actor), s.writeError()); err != nil {
		return nil, errors.Join(err, s.close())
	}
	return s, nil
}

// claim writes the actor into a new store. For a store that belongs to another actor it returns a *ForeignStore.
func (s *store) claim(actor crdt.Actor) error {
	b, closer, err := s.db.Get(metaKey)
	if errors.Is(err, pebble.ErrNotFound) {
		b := s.db.NewBatch()
		_ = b.Set(metaKey, binary.BigEndian.AppendUint64(nil, uint64(actor)), nil)
		return s.commit(b, pebble.Sync)
	}
	if err != nil {
		return &StoreError{Dir: s.dir, What: "cannot read whose it is", Err: err}
	}
	defer closer.Close()
	if len(b) != 8 {
		return &StoreError{Dir: s.dir, What: "cannot read whose it is", Err: fmt.Errorf("%d bytes instead of 8", len(b))}
	}
	if found := crdt.Actor(binary.BigEndian.Uint64(b)); found != actor {
		return &ForeignStore{Dir: s.dir, Found: found, Want: actor}
	}
	return nil
}

// appendKeepers encodes the number of a view and who keeps variables by it. A zone follows the id of a silo that is placed by it.
//
//pb:message Keepers - 1=number,type=uint64 2=id,type=[]string 3=zone,type=[]string
func appendKeepers(b []byte, t *view.Table) []byte {
	b = wire.AppendUint(b, 1, t.Number)
	for _, m := range t.Keepers() {
		b = wire.AppendString(wire.AppendString(b, 2, string(m.ID)), 3, t.ZoneOf(m.ID))
	}
	return b
}

func decodeKeepers(b []byte) (number uint64, members []view.Member, err error) {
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
			if zone, err = f.String(); len(members) > 0 {
				members[len(members)-1].Versions[0] = view.ZoneVersion(zone, "")
			}
		}
		return err
	})
	return number, members, err
}

// keepers returns what appendKeepers encoded, a view without members if nothing is stored.
func (s *store) keepers() (*view.Table, error) {
	b, closer, err := s.db.Get(keepersKey)
	if errors.Is(err, pebble.ErrNotFound) {
		return &view.Table{}, nil
	}
	var number uint64
	var members []view.Member
	if err == nil {
		defer closer.Close()
		number, members, err = decodeKeepers(b)
	}
	if err != nil {
		return nil, &StoreError{Dir: s.dir, What: "cannot read who kept variables", Err: err}
	}
	return view.Frozen(number, nil, members...), nil
}

// each calls f with every stored record, variable by variable, of each first the base, then the log in
// its order, then the own record. value is valid during the call. from is the database, or a snapshot of it.
func (s *store) each(from pebble.Reader, f func(id wire.ID, what byte, seq uint64, value []byte) error) error {
	return s.under(from, variablesFrom, f)
}

// under is each for the records whose keys have a prefix.
func (s *store) under(from pebble.Reader, prefix []byte, f func(id wire.ID, what byte, seq uint64, value []byte) error) error {
	// end is the lowest key above all that have the prefix: add one to its last byte, and drop the bytes that overflow.
	end := slices.Clone(prefix)
	for end[len(end)-1]++; end[len(end)-1] == 0; end[len(end)-1]++ {
		end = end[:len(end)-1]
	}
	it, err := from.NewIter(&pebble.IterOptions{LowerBound: prefix, UpperBound: end})
	if err != nil {
		return &StoreError{Dir: s.dir, What: "cannot read", Err: err}
	}
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		value, err := it.ValueAndErr()
		if err != nil {
			return &StoreError{Dir: s.dir, What: "cannot read", Err: err}
		}
		id, what, seq, err := parseKey(it.Key())
		if err != nil {
			return &StoreError{Dir: s.dir, What: "cannot read", Err: err}
		}
		if err := f(id, what, seq, value); err != nil {
			return err
		}
	}
	if err := it.Error(); err != nil {
		return &StoreError{Dir: s.dir, What: "cannot read", Err: err}
	}
	return nil
}

// commit writes a batch, and with pebble.Sync everything before it, durably.
func (s *store) commit(b *pebble.Batch, o *pebble.WriteOptions) error {
	if err := s.writeError(); err != nil {
		return err
	}
	if err := b.Commit(o); err != nil {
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

// close closes the database, unless pebble has given up: then its locks may be held for ever. A failure
// that was there before is not told again.
func (s *store) close() error {
	s.open.Lock()
	defer s.open.Unlock()
	s.closed = true
	before := s.err()
	if s.broken.Load() {
		return nil
	}
	err := s.db.Close()
	if before == nil && err == nil {
		err = s.files.Close()
	}
	switch now := s.err(); {
	case before != nil:
		return nil
	case now != nil:
		return s.cannotWrite(now)
	}
	return err
}
