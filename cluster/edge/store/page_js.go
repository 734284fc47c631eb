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

// This file applies to a store that is opened in a page, not in a worker. WebKit releases the Web Locks of a page that enters the
// back/forward cache. When the page returns, the store takes its lock again. Another tab may have opened the store meanwhile,
// which makes this page's memory stale. So each Open stores a random id in localStorage, and the store continues only if its own
// id is still there.

// errTakenOver is the error of all writes after another tab has opened the store.
var errTakenOver = fmt.Errorf("another tab opened the database while this page was in the back/forward cache. Reload the page: %w", ErrInUse)

// storageFrame is the hidden iframe through which this page reaches IndexedDB, if it needs one. It needs no lock, because
// WebAssembly has only one thread.
var storageFrame js.Value

// withIndexedDB calls open with the IDBFactory to use. iOS may terminate WebKit's storage process while a page is in the
// background. IndexedDB then fails permanently in that document, but works in a new one. So after such an error, open is called
// again with the IDBFactory of a new iframe. A worker has no iframes: its page replaces the whole worker instead
// (cluster/web/src/offline/storage.ts).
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

// watchPage stores the id of this Open in localStorage, and listens for the page's return from the back/forward cache, until stop
// is called.
func (s *indexed) watchPage() (stop func()) {
	global := js.Global()
	if !global.Get("document").Truthy() {
		return func() {}
	}

	s.openID = strconv.FormatUint(rand.Uint64(), 36)
	localStorage("setItem", s.openIDKey(), s.openID)

	listener := js.FuncOf(func(_ js.Value, args []js.Value) any {
		if args[0].Get("persisted").Truthy() {
			s.pageRestored.Store(true)
			go s.relockNow()
		}
		return nil
	})
	const capture = true // The listener then runs before the application's listeners, which may write.
	global.Call("addEventListener", "pageshow", listener, capture)

	return func() {
		global.Call("removeEventListener", "pageshow", listener, capture)
		listener.Release()
		if s.wasOpenedLast() {
			localStorage("removeItem", s.openIDKey())
		}
	}
}

// openIDKey returns the localStorage key of openID. It contains only a hash of the store's name, because the name may identify a
// user, and the item may outlast the database.
func (s *indexed) openIDKey() string {
	return fmt.Sprintf("martinelli-store-%08x", checksum([]byte(s.name), nil))
}

func (s *indexed) wasOpenedLast() bool {
	return localStorage("getItem", s.openIDKey()).Equal(js.ValueOf(s.openID))
}

// localStorage calls a method of the page's localStorage. It returns undefined if the browser refuses that.
func localStorage(method string, args ...any) (result js.Value) {
	_ = script.Try(func() {
		storage := js.Global().Get("Reflect").Call("get", js.Global(), "localStorage") // The getter may throw, which js.Value.Get cannot handle.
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

// relock reacquires the lock if the page has returned from the back/forward cache. If another tab has opened the store meanwhile,
// relock makes all further writes fail. The caller holds mu.
func (s *indexed) relock() {
	if !s.pageRestored.Swap(false) || s.closed || s.fatalErr != nil {
		return
	}

	s.unlock() // Browsers other than WebKit still hold the lock.
	s.unlock = func() {}
	unlock, err := lock(context.Background(), lockName(s.name))
	if err == nil && s.wasOpenedLast() {
		s.unlock = unlock
		return
	}
	if err == nil {
		unlock()
	}

	// The other tab has taken over the records of the journal (the write-ahead log). Close must neither store them again, nor erase
	// the file.
	s.fatalErr = errTakenOver
	s.stopJournal()
	s.journal = journal{}
}
