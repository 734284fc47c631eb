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

// This file opens, loads and closes the Store of a browser. Open takes a Web Lock, so that only one tab has the store, connects to
// IndexedDB, and reads what an earlier page has left in the journal. The browser may close the connection at any time, so each
// use of it goes through connected. Writing is in indexed_write_js.go.

// The database has one object store, with binary keys. Each value is a frame: the sizes of key and value, their
// checksum, the key, the value. So the browser can put all values end to end, and Go gets them by one copy.
const (
	objects     = "records"
	frameHeader = 2 + 4 + sumSize
)

// The arguments of each writing transaction are converted once.
var (
	objectsName, readWrite = js.ValueOf(objects), js.ValueOf("readwrite")
	strict, relaxed        = js.ValueOf(map[string]any{"durability": "strict"}), js.ValueOf(map[string]any{"durability": "relaxed"})
)

// indexed is the Store of a browser: an IndexedDB database, with a journal in front of it.
type indexed struct {
	name   string
	unlock func() // releases the Web Lock

	recovered bool          // Open has found a journal
	stop      func()        // ends startJournal
	started   chan struct{} // closed when startJournal has ended
	// lost says that the browser has closed the connection. Safari does that to pages in the background, and all browsers do
	// when the site's data are cleared.
	lost atomic.Bool
	life context.Context // ends when the browser has deleted the database
	gone func()          // ends life

	opening  string      // the number of this Open: see page_js.go
	unfollow func()      // ends followPage
	returned atomic.Bool // the page has returned from the back/forward cache, and the lock must be taken again

	mu       sync.Mutex
	db       js.Value
	unlisten func()   // ends the listeners that set lost
	sizes    keySizes // tells which deletions can be one range
	closed   bool
	// These callbacks get the end of each writing transaction, and send its outcome to ended. One transaction runs at a
	// time, so ended has capacity 1. A listener for each transaction would take seven more calls of JavaScript.
	onComplete, onAbort js.Func
	ended               chan error
	key, frame          reusedArray

	journal journal
	file    *journalFile // nil while the journal takes nothing
	doubt   bool         // the last transaction has failed, and may have given the journal another epoch
	broken  error        // refuses all writes
}

// Open opens the IndexedDB database of that name, and makes it if it is missing. It asks the browser not to evict the
// site's data, and does not wait for the answer. Where it can, the store keeps a journal in a private file. Outside browsers, dir is a directory.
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

	s.life, s.gone = context.WithCancel(context.Background())
	var err error
	s.unlock, err = lock(ctx, lockName(dir))
	if err != nil {
		return nil, s.explain("open", err)
	}

	s.mu.Lock() // against reconnect
	defer s.mu.Unlock()

	if err := s.connect(true); err != nil {
		s.unlock()
		return nil, s.explain("open", err)
	}

	s.unfollow = s.followPage()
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

	life, cancel := context.WithCancel(context.Background())
	s.stop = cancel
	s.started = make(chan struct{})
	go s.startJournal(life)

	if storage := navigator.Get("storage"); storage.Truthy() && storage.Get("persist").Truthy() {
		go script.Await(context.Background(), storage, "persist") // ends when the user has answered
	}

	return s, nil
}

// Life returns a context that ends when the browser has deleted the database.
func (s *indexed) Life() context.Context { return s.life }

// connect opens the database, in place of an earlier connection. Unless create is set, a missing database is ErrCleared: a
// new one would get only the records that are written from now on.
func (s *indexed) connect(create bool) error {
	if s.life.Err() != nil {
		return ErrCleared
	}
	return withIndexedDB(func(factory js.Value) error { return s.connectBy(factory, create) })
}

func (s *indexed) connectBy(factory js.Value, create bool) error {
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
			request.Get("result").Call("createObjectStore", objects)
		}
	})()

	if err := outcome(request); missing {
		s.gone()
		return ErrCleared
	} else if err != nil {
		return err
	}

	s.closeConnection()
	s.db = request.Get("result")
	s.lost.Store(false)

	db := s.db
	lose := func(js.Value) {
		db.Call("close") // A deletion would wait for this, and later take all that was written meanwhile.
		s.lost.Store(true)
		go s.reconnect()
	}

	closing, deleting := script.Listen(db, "close", lose), script.Listen(db, "versionchange", lose)
	s.unlisten = func() {
		closing()
		deleting()
	}

	return nil
}

// reconnect runs when the connection is lost. It finds out whether the browser has deleted the database, so that life ends
// even if nothing is written. It ignores other errors, which the next write meets again.
func (s *indexed) reconnect() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed && s.lost.Load() {
		_ = s.connect(false)
	}
}

func (s *indexed) closeConnection() {
	if s.db.Truthy() {
		s.unlisten()
		s.db.Call("close")
	}
}

// connected calls try with a connection. If the connection turns out to be lost, it connects anew and calls try once more.
// doubt says that a try has failed in that way, so its transaction may or may not have been committed.
func (s *indexed) connected(try func() error) (doubt bool, err error) {
	for range 2 {
		err = nil
		if s.lost.Load() {
			err = s.connect(false)
		}
		if err == nil {
			err = try()
		}

		thrown, _ := errors.AsType[*script.Error](err)
		// Try again only after an exception of the browser that means a lost connection: lost is set, or it has one of these
		// names.
		if thrown == nil || !s.lost.Load() && thrown.Name != "InvalidStateError" && thrown.Name != "UnknownError" {
			break
		}

		doubt = true
		s.lost.Store(true)
	}

	return doubt, err
}

// outcome waits for the end of a request.
func outcome(request js.Value) error {
	done := make(chan error, 1) // only one of them happens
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

	// The mark's key is a number, and IndexedDB sorts numbers before binary keys. So this range has all records, and not the
	// mark.
	records, err := s.read(ctx, js.Global().Get("IDBKeyRange").Call("lowerBound", markKey, true))
	if err != nil {
		return err
	}

	for _, r := range records {
		s.sizes.note(r.Key)
	}

	s.sizes.loaded = true
	return visit(s.journal.overlay(records), each)
}

// read returns the database's records for a key, or a range of keys.
func (s *indexed) read(ctx context.Context, keys js.Value) ([]Record, error) {
	var request js.Value
	_, err := s.connected(func() error {
		if err := script.Try(func() { request = s.db.Call("transaction", objects).Call("objectStore", objects).Call("getAll", keys) }); err != nil {
			return err
		}
		return outcome(request) // not that of the transaction, which may end before large values are read
	})
	if err != nil {
		return nil, s.explain("load", err)
	}

	values := request.Get("result")
	if values.Length() == 0 {
		return nil, nil
	}

	buffer, err := script.Await(ctx, js.Global().Get("Blob").New(values), "arrayBuffer")
	if err != nil {
		return nil, s.explain("load", err)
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

		// A copy, or one value that is kept would keep them all.
		records = append(records, Record{string(key), append([]byte{}, value...)})
		b = body[keySize+valueSize:]
	}

	return records, len(b) == 0
}

func (s *indexed) Close() error {
	if s.recovered {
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
	s.unfollow()
	s.unlock()
}

// explain gives an exception of the browser its type.
func (s *indexed) explain(doing string, err error) error {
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

	return fmt.Errorf("%s the database %q: %w", doing, s.name, err)
}
