package link

import (
	"maps"
	"math/rand/v2"
	"sync"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file decides which silo the Router sends a call to. A stateless worker is a kind of grain that any silo hosting it may
// serve, so its calls go to a random one. All other calls go to the owner of the grain's slot.

// workers is the set of kinds that are known to be stateless workers. A node that does not host such a kind learns that from
// the first reply (CallReply.Anywhere), and spreads its calls over the silos from then on.
type workers struct {
	kinds atomic.Pointer[map[string]struct{}] // nil while none is known; replaced, never changed
	mu    sync.Mutex                          // serializes the writers of kinds
}

// learn records whether a kind is a stateless worker.
func (w *workers) learn(kind string, isWorker bool) {
	if w.contains(kind) == isWorker {
		return
	}

	w.mu.Lock()
	defer w.mu.Unlock()

	next := map[string]struct{}{}
	if current := w.kinds.Load(); current != nil {
		next = maps.Clone(*current)
	}

	if isWorker {
		next[kind] = struct{}{}
	} else {
		delete(next, kind)
	}

	w.kinds.Store(&next)
}

func (w *workers) contains(kind string) bool {
	kinds := w.kinds.Load()
	if kinds == nil {
		return false
	}

	_, ok := (*kinds)[kind]
	return ok
}

// owner returns the silo that a call goes to: the silo that holds the grain, or any silo for a stateless worker.
func (r *Router) owner(v *view.Table, to wire.ID) (view.Member, bool) {
	if !r.workers.contains(to.Kind()) {
		if r.Slot != nil {
			return v.OwnerOfSlot(to.Kind(), r.Slot(to))
		}
		return v.Owner(to)
	}

	members := v.Members
	for i, start := 0, rand.IntN(max(len(members), 1)); i < len(members); i++ {
		if m := &members[(start+i)%len(members)]; m.State == view.Active && m.Hosts(to.Kind()) {
			return *m, true
		}
	}

	return v.Owner(to)
}
