package store

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"syscall/js"

	"github.com/martinelli-go/martinelli/cluster/edge/internal/script"
)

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

type indexed struct {
	name   string
	unlock func()

	mu     sync.Mutex
	db     js.Value
	sizes  keySizes
	closed bool
	// These hear the end of each writing transaction, and send its outcome to ended. One runs at a time, so that has
	// capacity 1. A listener for each transaction would take seven more calls of JavaScript.
	onComplete, onAbort js.Func
	ended               chan error
	key, frame          reused
}

// Open opens the IndexedDB database of that name, and makes it if it is missing. It asks the browser not to evict the
// site's data, and does not wait for the answer. Outside browsers, dir is a directory.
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
	var err error
	if s.unlock, err = lock(ctx, "martinelli store "+dir); err != nil {
		return nil, s.explain("open", err)
	}
	if err := s.connect(); err != nil {
		s.unlock()
		return nil, s.explain("open", err)
	}
	if storage := navigator.Get("storage"); storage.Truthy() && storage.Get("persist").Truthy() {
		go script.Await(context.Background(), storage, "persist") // ends when the user has answered
	}
	return s, nil
}

func (s *indexed) connect() error {
	var request js.Value
	if err := script.Try(func() { request = js.Global().Get("indexedDB").Call("open", s.name, 1) }); err != nil {
		return err
	}
	defer script.Listen(request, "upgradeneeded", func(js.Value) { request.Get("result").Call("createObjectStore", objects) })()
	if err := outcome(request); err != nil {
		return err
	}
	s.db, s.ended = request.Get("result"), make(chan error, 1)
	s.onComplete = js.FuncOf(func(js.Value, []js.Value) any { s.ended <- nil; return nil })
	s.onAbort = js.FuncOf(func(tx js.Value, _ []js.Value) any { s.ended <- script.Thrown(tx.Get("error")); return nil })
	return nil
}

// outcome waits for the end of a request.
func outcome(request js.Value) error {
	done := make(chan error, 1) // only one of them happens
	defer script.Listen(request, "success", func(js.Value) { done <- nil })()
	defer script.Listen(request, "error", func(js.Value) { done <- script.Thrown(request.Get("error")) })()
	return <-done
}

// transact runs one writing transaction to its end. fill must not block: the browser would commit what there is by then.
func (s *indexed) transact(durability js.Value, fill func(objects js.Value)) error {
	var tx js.Value
	err := script.Try(func() {
		tx = s.db.Call("transaction", objectsName, readWrite, durability)
		fill(tx.Call("objectStore", objectsName))
		tx.Call("commit")
	})
	if err == nil {
		tx.Set("oncomplete", s.onComplete)
		tx.Set("onabort", s.onAbort)
		return <-s.ended
	}
	if tx.Truthy() {
		_ = script.Try(func() { tx.Call("abort") })
	}
	return err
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
	var request js.Value
	err := script.Try(func() { request = s.db.Call("transaction", objects).Call("objectStore", objects).Call("getAll") })
	if err == nil {
		err = outcome(request) // not that of the transaction, which may end before large values are read
	}
	if err != nil {
		return s.explain("load", err)
	}
	values := request.Get("result")
	buffer, err := script.Await(ctx, js.Global().Get("Blob").New(values), "arrayBuffer")
	if err != nil {
		return s.explain("load", err)
	}
	records, ok := readFrames(script.Bytes(buffer))
	if !ok || len(records) != values.Length() {
		return &DamagedError{s.name, errChecksum}
	}
	for _, r := range records {
		s.sizes.note(r.Key)
	}
	s.sizes.loaded = true
	return visit(records, each)
}

func appendFrame(b []byte, r Record) []byte {
	b = binary.BigEndian.AppendUint16(slices.Grow(b, frameHeader+len(r.Key)+len(r.Value)), uint16(len(r.Key)))
	b = binary.BigEndian.AppendUint32(b, uint32(len(r.Value)))
	b = binary.BigEndian.AppendUint32(b, checksum([]byte(r.Key), r.Value))
	return append(append(b, r.Key...), r.Value...)
}

func readFrames(b []byte) (records []Record, ok bool) {
	for len(b) >= frameHeader {
		keySize, valueSize, body := int(binary.BigEndian.Uint16(b)), int(binary.BigEndian.Uint32(b[2:])), b[frameHeader:]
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

func (s *indexed) Write(ctx context.Context, batch []Record, durable bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return ErrClosed
	}
	if err := admit(ctx, batch); err != nil || len(batch) == 0 && !durable {
		return err
	}
	for _, r := range batch {
		s.sizes.note(r.Key)
	}
	durability := relaxed
	if durable {
		durability = strict
	}
	return s.explain("write to", s.transact(durability, func(objects js.Value) {
		if len(batch) == 0 { // a transaction without a change would sync nothing; no record has a number for a key
			objects.Call("put", 0, 0)
			objects.Call("delete", 0)
		}
		var room [256]byte
		for rest := batch; len(rest) > 0; {
			r, n := rest[0], s.sizes.run(rest) // a range costs the browser as much as one key
			switch key := s.key.fill([]byte(r.Key)); {
			case n > 1:
				objects.Call("delete", js.Global().Get("IDBKeyRange").Call("bound", key, script.Array([]byte(rest[n-1].Key))))
			case r.Value == nil:
				objects.Call("delete", key)
			default:
				objects.Call("put", s.frame.fill(appendFrame(room[:0], r)), key)
			}
			rest = rest[n:]
		}
	}))
}

// reused is a Uint8Array for arguments that the browser copies before the call returns. Each new one costs Go a finalizer.
type reused struct {
	array js.Value
	size  int
}

// maxReused is the size of the largest array that is kept.
const maxReused = 4 << 10

// fill returns an array that has exactly b: a subarray would be stored with all of its buffer.
func (r *reused) fill(b []byte) js.Value {
	if len(b) > 0 && len(b) == r.size {
		js.CopyBytesToJS(r.array, b)
		return r.array
	}
	array := script.Array(b)
	if len(b) <= maxReused {
		r.array, r.size = array, len(b)
	}
	return array
}

func (s *indexed) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed {
		s.closed = true
		s.db.Call("close")
		s.onComplete.Release()
		s.onAbort.Release()
		s.unlock()
	}
	return nil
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
		case "InvalidStateError": // the browser has closed the database: the user cleared the site's data, say
			err = fmt.Errorf("%w (%v)", ErrClosed, err)
		case "NotReadableError", "NotFoundError", "VersionError":
			return &DamagedError{s.name, err}
		}
	}
	return fmt.Errorf("%s the store %q: %w", doing, s.name, err)
}
