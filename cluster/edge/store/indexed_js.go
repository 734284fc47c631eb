package store

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"syscall/js"

	"github.com/martinelli-go/martinelli/cluster/edge/internal/script"
)

// This file opens, loads and closes the Store of a browser. Open takes a Web Lock, so that only one tab has the store, connects
// to IndexedDB, and reads what an earlier page has left in the journal, the store's write-ahead log. The browser may close the
// connection at any time, so each use of the connection goes through withConnection. Writing is in indexed_write_js.go.
//
// A Web Worker writes the journal's file. Each entry of the journal has an epoch, a random number. Only the entries of the current
// epoch are valid, and IndexedDB stores that number in the epoch record.

// The database has one object store, with binary keys. Each value is a frame: the sizes of key and value, their checksum, the
// key, the value. So the browser can concatenate all values, and Go gets them with a single copy.
const (
	objectStore = "records"
	frameHeader = 2 + 4 + sumSize
)

// The arguments of each writing transaction are converted to JavaScript values only once.
var (
	objectStoreValue, readWrite = js.ValueOf(objectStore), js.ValueOf("readwrite")
	strict, relaxed             = js.ValueOf(map[string]any{"durability": "strict"}), js.ValueOf(map[string]any{"durability": "relaxed"})
)

// indexed is the Store of a browser: an IndexedDB database, with a journal in front of it.
type indexed struct {
	name   string
	unlock func() // releases the Web Lock

	journalRecovered bool          // Open has found a journal
	stop             func()        // cancels startJournal
	started          chan struct{} // closed when startJournal has ended
	// connectionLost reports whether the browser has closed the connection. Safari does that to pages in the background, and all
	// browsers do when the site's data is cleared.
	connectionLost atomic.Bool
	lifetime       context.Context // ends when the browser has deleted the database
	markDeleted    func()          // cancels lifetime

	openID       string      // the random id of this Open: see page_js.go
	unwatchPage  func()      // removes the listener that watchPage has added
	pageRestored atomic.Bool // the page has returned from the back/forward cache, and the lock must be taken again

	mu       sync.Mutex
	db       js.Value
	unlisten func()   // removes the listeners that set connectionLost
	sizes    keySizes // determines which deletions can be combined into one range
	closed   bool
	// These callbacks are called at the end of each writing transaction, and send its outcome to ended. One transaction runs at a
	// time, so ended has capacity 1. New listeners for each transaction would cost seven more calls into JavaScript.
	onComplete, onAbort js.Func
	ended               chan error
	key, frame          reusedArray

	journal  journal
	file     *journalFile // nil while the journal accepts no writes
	inDoubt  bool         // the outcome of the last transaction is unknown, so the epoch record may name another epoch
	fatalErr error        // if set, all writes fail with this error
}

// Open opens the IndexedDB database of that name, and creates it if it is missing. It asks the browser not to evict the site's
// data, and does not wait for the answer. Where it can, the store keeps a journal in a private file. Outside browsers, dir is a
// directory.
//
// A page in the back/forward cache may lose the store to another tab. When it returns, its writes fail with [ErrInUse] until it is
// reloaded. They also do if localStorage was cleared meanwhile, or is unavailable.
//
// It returns [ErrInUse], [ErrFull], [ErrUnavailable] or a [DamagedError].
func Open(ctx context.Context, dir string) (Store, error) {
	if dir == "" {
		return nil, errNoName
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}

	s, navigator := &indexed{name: dir}, js.Global().Get("navigator")
	if !navigator.Truthy() || !navigator.Get("locks").Truthy() || !js.Global().Get("indexedDB").Truthy() {
		return nil, ErrUnavailable
	}

	s.lifetime, s.markDeleted = context.WithCancel(context.Background())
	var err error
	s.unlock, err = lock(ctx, lockName(dir))
	if err != nil {
		return nil, s.wrapErr("open", err)
	}

	s.mu.Lock() // excludes reconnect
	defer s.mu.Unlock()

	if err := s.connect(true); err != nil {
		s.unlock()
		return nil, s.wrapErr("open", err)
	}

	s.unwatchPage = s.watchPage()
	s.ended = make(chan error, 1)
	s.onComplete = js.FuncOf(func(js.Value, []js.Value) any {
		s.ended <- nil
		return nil
	})

	s.onAbort = js.FuncOf(func(tx js.Value, _ []js.Value) any {
		s.ended <- script.Thrown(tx.Get("error"))
		return nil
	})

	if err := s.recoverJournal(ctx); err != nil {
		s.closed = true
		s.disconnect()
		return nil, err
	}

	journalCtx, cancel := context.WithCancel(context.Background())
	s.stop = cancel
	s.started = make(chan struct{})
	go s.startJournal(journalCtx)

	if storage := navigator.Get("storage"); storage.Truthy() && storage.Get("persist").Truthy() {
		go script.Await(context.Background(), storage, "persist") // ends when the user has answered
	}

	return s, nil
}

// Life returns a context that ends when the browser has deleted the database.
func (s *indexed) Life() context.Context { return s.lifetime }

// connect opens the database, replacing any earlier connection. Unless create is set, it fails with ErrCleared if the database is
// missing, because a new database would get only the records that are written from now on.
func (s *indexed) connect(create bool) error {
	if s.lifetime.Err() != nil {
		return ErrCleared
	}
	return withIndexedDB(func(factory js.Value) error { return s.connectWith(factory, create) })
}

func (s *indexed) connectWith(factory js.Value, create bool) error {
	var request js.Value
	if err := script.Try(func() { request = factory.Call("open", s.name, 1) }); err != nil {
		return err
	}

	missing := false
	defer script.Listen(request, "upgradeneeded", func(js.Value) {
		missing = !create
		if missing {
			request.Get("transaction").Call("abort")
		} else {
			request.Get("result").Call("createObjectStore", objectStore)
		}
	})()

	if err := awaitRequest(request); missing {
		s.markDeleted()
		return ErrCleared
	} else if err != nil {
		return err
	}

	s.closeConnection()
	s.db = request.Get("result")
	s.connectionLost.Store(false)

	db := s.db
	onLost := func(js.Value) {
		db.Call("close") // Otherwise a deletion would wait for this connection, and later delete everything written meanwhile.
		s.connectionLost.Store(true)
		go s.reconnect()
	}

	stopClose, stopVersionChange := script.Listen(db, "close", onLost), script.Listen(db, "versionchange", onLost)
	s.unlisten = func() {
		stopClose()
		stopVersionChange()
	}

	return nil
}

// reconnect runs when the connection is lost. It finds out whether the browser has deleted the database, so that lifetime ends
// even if nothing is written. It ignores other errors, which the next write encounters again.
func (s *indexed) reconnect() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed && s.connectionLost.Load() {
		_ = s.connect(false)
	}
}

func (s *indexed) closeConnection() {
	if s.db.Truthy() {
		s.unlisten()
		s.db.Call("close")
	}
}

// withConnection calls attempt with an open connection. If the connection turns out to be lost, it reconnects and calls attempt
// once more. inDoubt reports whether an attempt has failed in that way, so that its transaction may or may not have been
// committed.
func (s *indexed) withConnection(attempt func() error) (inDoubt bool, err error) {
	for range 2 {
		err = nil
		if s.connectionLost.Load() {
			err = s.connect(false)
		}
		if err == nil {
			err = attempt()
		}

		thrown, _ := errors.AsType[*script.Error](err)
		// Retry only after a browser exception that indicates a lost connection: either connectionLost is set, or the exception
		// has one of these names.
		if thrown == nil || !s.connectionLost.Load() && thrown.Name != "InvalidStateError" && thrown.Name != "UnknownError" {
			break
		}

		inDoubt = true
		s.connectionLost.Store(true)
	}

	return inDoubt, err
}

// awaitRequest waits for an IndexedDB request to finish, and returns its error.
func awaitRequest(request js.Value) error {
	done := make(chan error, 1) // only one of the two events fires
	defer script.Listen(request, "success", func(js.Value) { done <- nil })()
	defer script.Listen(request, "error", func(js.Value) { done <- script.Thrown(request.Get("error")) })()
	return <-done
}

func (s *indexed) Load(ctx context.Context, each func(key string, value []byte) error) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.closed {
		return ErrClosed
	}
	if err := ctx.Err(); err != nil {
		return err
	}

	// The epoch record's key is a number, and IndexedDB sorts numbers before binary keys. So this range includes all records
	// except the epoch record.
	records, err := s.read(ctx, js.Global().Get("IDBKeyRange").Call("lowerBound", epochRecordKey, true))
	if err != nil {
		return err
	}

	for _, r := range records {
		s.sizes.record(r.Key)
	}

	s.sizes.loaded = true
	return visit(s.journal.overlay(records), each)
}

// read returns the database's records for a key, or a range of keys.
func (s *indexed) read(ctx context.Context, keys js.Value) ([]Record, error) {
	var request js.Value
	_, err := s.withConnection(func() error {
		if err := script.Try(func() {
			request = s.db.Call("transaction", objectStore).Call("objectStore", objectStore).Call("getAll", keys)
		}); err != nil {
			return err
		}
		return awaitRequest(request) // do not wait for the transaction instead: it may end before large values are read
	})
	if err != nil {
		return nil, s.wrapErr("load", err)
	}

	values := request.Get("result")
	if values.Length() == 0 {
		return nil, nil
	}

	buffer, err := script.Await(ctx, js.Global().Get("Blob").New(values), "arrayBuffer")
	if err != nil {
		return nil, s.wrapErr("load", err)
	}

	records, ok := readFrames(script.Bytes(buffer))
	if !ok || len(records) != values.Length() {
		return nil, &DamagedError{s.name, errChecksum}
	}

	return records, nil
}

func appendFrame(b []byte, r Record) []byte {
	b = binary.BigEndian.AppendUint16(slices.Grow(b, frameHeader+len(r.Key)+len(r.Value)), uint16(len(r.Key)))
	b = binary.BigEndian.AppendUint32(b, uint32(len(r.Value)))
	b = binary.BigEndian.AppendUint32(b, checksum([]byte(r.Key), r.Value))
	return append(append(b, r.Key...), r.Value...)
}

func readFrames(b []byte) (records []Record, ok bool) {
	for len(b) >= frameHeader {
		keySize := int(binary.BigEndian.Uint16(b))
		valueSize := int(binary.BigEndian.Uint32(b[2:]))
		body := b[frameHeader:]
		if keySize+valueSize > len(body) {
			return nil, false
		}

		key, value := body[:keySize], body[keySize:][:valueSize]
		if checksum(key, value) != binary.BigEndian.Uint32(b[6:]) {
			return nil, false
		}

		// Copy the value, because a retained subslice would keep the whole buffer alive.
		records = append(records, Record{string(key), append([]byte{}, value...)})
		b = body[keySize+valueSize:]
	}

	return records, len(b) == 0
}

func (s *indexed) Close() error {
	if s.journalRecovered {
		<-s.started // only the worker can erase the journal
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	if s.closed {
		return nil
	}

	s.relock()
	s.closed = true
	s.stop()
	s.closeJournal()
	s.disconnect()

	return nil
}

func (s *indexed) disconnect() {
	s.closeConnection()
	s.onComplete.Release()
	s.onAbort.Release()
	s.unwatchPage()
	s.unlock()
}

// wrapErr converts a browser exception to the matching error of this package, and names the action that has failed.
func (s *indexed) wrapErr(action string, err error) error {
	if err == nil {
		return nil
	}

	if thrown, ok := errors.AsType[*script.Error](err); ok {
		switch thrown.Name {
		case "QuotaExceededError":
			err = ErrFull
		case "SecurityError":
			err = ErrUnavailable
		case "InvalidStateError": // the browser has closed a new connection too
			err = fmt.Errorf("%w (%v)", ErrClosed, err)
		case "NotReadableError", "NotFoundError", "VersionError":
			return &DamagedError{s.name, err}
		}
	}

	return fmt.Errorf("%s the database %q: %w", action, s.name, err)
}
