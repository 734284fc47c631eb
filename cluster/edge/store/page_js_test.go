package store

import (
	"syscall/js"
	"testing"
)

// leavePage does what WebKit does to a page that enters the back/forward cache.
func (s *indexed) leavePage() {
	s.unlock()
	s.unlock = func() {}
}

func returnToPage() {
	global := js.Global()
	global.Call("dispatchEvent", global.Get("PageTransitionEvent").New("pageshow", map[string]any{"persisted": true}))
}

func TestStoreTakesItsLockAgainAfterBack(t *testing.T) {
	s := openJournaled(t, place(t))
	is(t, s.Write(t.Context(), []Record{put("a", "before")}, true), nil)

	s.leavePage()
	returnToPage()
	is(t, s.Write(t.Context(), []Record{put("b", "after")}, true), nil)

	_, err := Open(t.Context(), s.name)
	is(t, err, ErrInUse)
	holds(t, s, put("a", "before"), put("b", "after"))
}

func TestStoreLeavesAloneWhatAnotherTabWroteBeforeBack(t *testing.T) {
	s := openJournaled(t, place(t))
	is(t, s.Write(t.Context(), []Record{put("a", "first")}, true), nil)

	s.leavePage()
	other := mustOpen(t, s.name).(*indexed)
	is(t, other.Write(t.Context(), []Record{put("a", "second")}, true), nil)
	other.abandon()

	returnToPage()
	is(t, s.Write(t.Context(), []Record{put("b", "stale")}, true), ErrInUse)
	is(t, s.Close(), nil)
	holds(t, mustOpen(t, s.name), put("a", "second"))
}

func TestStoreGoesOnWhenItsDocumentHasLostIndexedDB(t *testing.T) {
	s := mustOpen(t, place(t)).(*indexed)
	is(t, s.Write(t.Context(), []Record{put("a", "before")}, true), nil)

	factory := js.Global().Get("indexedDB")
	factory.Set("open", js.Global().Get("Function").New(`throw new DOMException("Connection to Indexed Database server lost", "UnknownError")`))
	t.Cleanup(func() {
		factory.Delete("open")
		storageFrame = js.Undefined()
	})
	s.db.Call("close")

	is(t, s.Write(t.Context(), []Record{put("b", "after")}, true), nil)
	holds(t, s, put("a", "before"), put("b", "after"))
}
