package store

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"syscall/js"

	"github.com/martinelli-go/martinelli/cluster/edge/internal/script"
)

// This file is for a store that a page has opened itself, and not in a worker. WebKit releases the Web Locks of a page that enters the
// back/forward cache. When the page returns, the store takes its lock again. Another tab may have opened the store meanwhile, which
// makes this page's memory stale. So each Open notes a random number in localStorage, and the store goes on only if its own is still there.

// errTakenOver is the error of all writes after another tab has had the store.
var errTakenOver = fmt.Errorf("another tab has opened the database while this page was away. Reload the page: %w", ErrInUse)

// storageFrame is the hidden frame through which this page reaches IndexedDB, if it needs one. WebAssembly has only one thread.
var storageFrame js.Value

// withIndexedDB calls open with the IDBFactory to use. iOS may end WebKit's storage process while a page is in the background. IndexedDB
// then fails for good in that document, but works in a new one. So after such an error, open is called again with that of a new frame.
// A worker has no frames: its page replaces it (cluster/web/src/offline/storage.ts).
func withIndexedDB(open func(factory js.Value) error) error {
	window, document := js.Global(), js.Global().Get("document")
	if storageFrame.Truthy() && storageFrame.Get("isConnected").Bool() {
		window = storageFrame.Get("contentWindow")
	}

	err := open(window.Get("indexedDB"))
	if thrown, ok := errors.AsType[*script.Error](err); !ok || thrown.Name != "UnknownError" || !document.Truthy() {
		return err
	}

	frame := document.Call("createElement", "iframe")
	frame.Get("style").Set("display", "none")
	document.Get("documentElement").Call("append", frame)
	if err := open(frame.Get("contentWindow").Get("indexedDB")); err != nil {
		frame.Call("remove")
		return err
	}
	storageFrame = frame
	return nil
}

// followPage notes the store's number, and listens for the return of the page, until stop is called.
func (s *indexed) followPage() (stop func()) {
	global := js.Global()
	if !global.Get("document").Truthy() {
		return func() {}
	}

	s.opening = strconv.FormatUint(rand.Uint64(), 36)
	localStorage("setItem", s.openingKey(), s.opening)

	listener := js.FuncOf(func(_ js.Value, args []js.Value) any {
		if args[0].Get("persisted").Truthy() {
			s.returned.Store(true)
			go s.relockNow()
		}
		return nil
	})
	const capture = true // It then runs before the application's listeners, which may write.
	global.Call("addEventListener", "pageshow", listener, capture)

	return func() {
		global.Call("removeEventListener", "pageshow", listener, capture)
		listener.Release()
		if s.wasOpenedLast() {
			localStorage("removeItem", s.openingKey())
		}
	}
}

// openingKey has a hash of the store's name, because the name may be a user's, and the item may outlast the database.
func (s *indexed) openingKey() string {
	return fmt.Sprintf("martinelli-store-%08x", checksum([]byte(s.name), nil))
}

func (s *indexed) wasOpenedLast() bool {
	return localStorage("getItem", s.openingKey()).Equal(js.ValueOf(s.opening))
}

// localStorage calls a method of the page's localStorage. It returns undefined if the browser refuses that.
func localStorage(method string, args ...any) (result js.Value) {
	_ = script.Try(func() {
		storage := js.Global().Get("Reflect").Call("get", js.Global(), "localStorage") // The getter may throw, which Get does not survive.
		if storage.Truthy() {
			result = storage.Call(method, args...)
		}
	})

	return result
}

func (s *indexed) relockNow() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.relock()
}

// relock takes the lock again if the page has returned. If another tab has had the store, it breaks this one. The caller holds mu.
func (s *indexed) relock() {
	if !s.returned.Swap(false) || s.closed || s.broken != nil {
		return
	}

	s.unlock() // Other browsers than WebKit have kept the lock.
	s.unlock = func() {}
	unlock, err := lock(context.Background(), lockName(s.name))
	if err == nil && s.wasOpenedLast() {
		s.unlock = unlock
		return
	}
	if err == nil {
		unlock()
	}

	// The other tab has taken over the journal's records. Close must neither store them again, nor erase the file.
	s.broken = errTakenOver
	s.stopJournal()
	s.journal = journal{}
}
