package view

import (
	"slices"
	"sync"

	"github.com/martinelli-go/martinelli/cluster/internal/idle"
)

// Holder stores a node's newest view, which the node's components can read or subscribe to. The zero Holder has no view. It is
// safe for concurrent use.
type Holder struct {
	// Lull is the clock that suspends the node's periodic work while a test advances time. It is nil except on in-memory nodes,
	// and is set before the Holder is used.
	Lull *idle.Clock

	mu          sync.Mutex
	current     *Table
	leaving     map[Run]bool // the listed members that some view has shown as Leaving
	subscribers []*subscriber
}

type subscriber struct{ f func(*Table) }

// Current returns the newest view, or nil if there is none yet.
func (h *Holder) Current() *Table {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.current
}

// Set makes v the current view if v is newer than the current one. It then notifies the subscribers sequentially, on the caller's
// goroutine.
func (h *Holder) Set(v *Table) {
	h.mu.Lock()
	if h.current != nil && h.current.Number >= v.Number {
		h.mu.Unlock()
		return
	}
	h.current = v
	h.trackLeaving(v)
	subscribers := slices.Clone(h.subscribers)
	h.mu.Unlock()

	for _, s := range subscribers {
		s.f(v)
	}
}

// trackLeaving updates h.leaving for a new view. The Holder is locked.
func (h *Holder) trackLeaving(v *Table) {
	var leaving map[Run]bool
	for _, m := range v.Members {
		if m.State != Leaving && !h.leaving[m.Run] {
			continue
		}

		if leaving == nil {
			leaving = map[Run]bool{}
		}
		leaving[m.Run] = true
	}

	h.leaving = leaving
}

// WasRemoved reports whether a silo is dead, and had not begun to leave as far as this node has seen. Such a silo may only be cut
// off, and still serve sessions whose access has been revoked without its knowledge. So it is given no new data until it has
// joined again. A silo that leaves is still served, because it finishes the work of its sessions after it has become Dead.
func (h *Holder) WasRemoved(silo SiloID) bool {
	h.mu.Lock()
	defer h.mu.Unlock()

	if h.current == nil {
		return false
	}

	m, isListed := h.current.Member(silo)
	return isListed && !m.Alive() && !h.leaving[m.Run]
}

// Subscribe calls f with every new view, until cancel is called. f must return quickly and must not call Set. It may be called
// with an older view after a newer one, so it should compare view numbers.
func (h *Holder) Subscribe(f func(*Table)) (cancel func()) {
	s := &subscriber{f}
	h.mu.Lock()
	defer h.mu.Unlock()

	h.subscribers = append(h.subscribers, s)
	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.subscribers = slices.DeleteFunc(slices.Clone(h.subscribers), func(t *subscriber) bool { return t == s })
	}
}
