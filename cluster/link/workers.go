package link

import (
	"maps"
	"math/rand/v2"
	"sync"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Which silo the Router sends a call to. A stateless worker is a kind of grain that any silo hosting it may serve, so its
// calls go to a random one. All other calls go to the owner of the grain's slot.

// workers is the set of kinds that are known to be stateless workers. A node that does not host such a kind learns that from
// the first reply (CallReply.Anywhere), and spreads its calls over the silos from then on.
type workers struct {
	kinds atomic.Pointer[map[string]struct{}] // nil while none is known; replaced, never changed
	mu    sync.Mutex                          // of those that replace it
}

// learn notes whether a kind is one of workers.
func (w *workers) learn(kind string, is bool) {
	if w.knows(kind) == is {
		return
	}

	w.mu.Lock()
	defer w.mu.Unlock()

	next := map[string]struct{}{}
	if had := w.kinds.Load(); had != nil {
		next = maps.Clone(*had)
	}

	if is {
		next[kind] = struct{}{}
	} else {
		delete(next, kind)
	}

	w.kinds.Store(&next)
}

func (w *workers) knows(kind string) bool {
	kinds := w.kinds.Load()
	if kinds == nil {
		return false
	}

	_, ok := (*kinds)[kind]
	return ok
}

// owner is the silo that a call goes to: who holds the grain, or any silo for a worker.
func (r *Router) owner(v *view.Table, to wire.ID) (view.Member, bool) {
	if !r.workers.knows(to.Kind()) {
		if r.Slot != nil {
			return v.OwnerOfSlot(to.Kind(), r.Slot(to))
		}
		return v.Owner(to)
	}

	all := v.Members
	for i, from := 0, rand.IntN(max(len(all), 1)); i < len(all); i++ {
		if m := &all[(from+i)%len(all)]; m.State == view.Active && m.Hosts(to.Kind()) {
			return *m, true
		}
	}

	return v.Owner(to)
}
