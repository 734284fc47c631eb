package host

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A variable that nobody uses is unloaded: only its key and its hash stay in memory, and answer lists and comparisons. It is
// read from the store when it is used, or when another silo has another state of it.
//
// A variable that holds nothing is unloaded after a second, and its log leaves the disk. Its state cannot go, because it says
// what was removed. A former replica, or a silo that starts with an old directory, may have missed the removal and would bring
// the elements back. So would the ledger's log, which is applied again after a restart. The own record cannot go either: this
// store would mint the same dots again.

const (
	// unloadAfter is how long a variable is left alone that holds nothing, or while memory is short.
	unloadAfter = time.Second
	// unloadBatch is how many are looked at while writers wait.
	unloadBatch = 128
)

// idleList is variables that wait for a check whether they are still used, oldest first. Each use sets the list's bit in
// variable.used, and a variable that has the bit at its check goes to the end again. Its lock is a leaf.
type idleList struct {
	mu    sync.Mutex
	bit   uint32 // of variable.listed and variable.used
	queue []idleEntry
	gone  int // about how many of them are unloaded
}

type idleEntry struct {
	variable *variable
	since    int64 // UnixNano
}

// add adds a variable, unless it is there. Only a use after this call counts as one.
func (l *idleList) add(v *variable) {
	if v.listed.Or(l.bit)&l.bit != 0 {
		return
	}
	v.used.And(^l.bit)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.queue = append(l.queue, idleEntry{v, time.Now().UnixNano()})
}

// due says whether the first has waited for that long.
func (l *idleList) due(after time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.queue) > 0 && time.Now().UnixNano()-l.queue[0].since >= int64(after)
}

// take takes the first ones that have waited for that long.
func (l *idleList) take(after time.Duration) (some []*variable) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for now := time.Now().UnixNano(); len(some) < unloadBatch && len(l.queue) > 0 && now-l.queue[0].since >= int64(after); {
		v := l.queue[0].variable
		v.listed.And(^l.bit)
		l.queue[0] = idleEntry{}
		some, l.queue = append(some, v), l.queue[1:]
	}
	return some
}

// noteUnloaded notes that n variables were unloaded. When they are many, the list drops them and shrinks.
func (l *idleList) noteUnloaded(n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.gone += n; l.gone > len(l.queue)/2 {
		l.queue, l.gone = slices.Concat(slices.DeleteFunc(l.queue, func(i idleEntry) bool { return i.variable.unloaded.Load() })), 0
	}
}

// unloader decides which variables are unloaded, and when.
type unloader struct {
	cfg        *Config
	store      storeRef
	placement  *placementPointer
	table      *table
	queue      *queue
	replicator *replicator

	short atomic.Bool // memory is short
}

// checkMemory asks whether memory is short.
func (u *unloader) checkMemory() { u.short.Store(u.cfg.Short()) }

// idleTime returns how long the variables of a list are left alone.
func (u *unloader) idleTime(l *idleList) time.Duration {
	switch {
	case l == &u.table.emptied && u.cfg.hooks.unloadAtOnce.On():
		return 0
	case l == &u.table.emptied || u.short.Load():
		return min(unloadAfter, u.cfg.IdleAfter)
	}
	return u.cfg.IdleAfter
}

// schedule has the committer call unloadIdle, if a variable has waited for long enough.
func (u *unloader) schedule() {
	if t := u.table; t.emptied.due(u.idleTime(&t.emptied)) || t.active.due(u.idleTime(&t.active)) {
		u.queue.requestUnload()
	}
}

// unloadIdle unloads a batch of the variables that nobody has used. Only the committer calls it.
func (u *unloader) unloadIdle() error {
	if u.placement.Load().view == nil {
		return nil
	}
	t, b, unloaded := u.table, storeOf(u.store).db.NewBatch(), 0
	for _, l := range []*idleList{&t.emptied, &t.active} {
		for _, v := range l.take(u.idleTime(l)) {
			switch {
			case v.unloaded.Load() || l == &t.emptied && !v.empty(): // it does not belong in this list any more
			// It waits again if it was used, if closeGaps has queued a last delta, or if it cannot be unloaded now.
			case v.used.Load()&l.bit != 0 || v.empty() && v.closeGaps(u.cfg, u.queue) || !u.replicator.unload(v):
				l.add(v)
			default:
				unloaded++
				shrink(b, v, &u.cfg.hooks)
			}
		}
	}
	t.emptied.noteUnloaded(unloaded)
	t.active.noteUnloaded(unloaded)
	t.written.noteUnloaded(unloaded)
	// From now on, Open leaves the variables unloaded: they may not fit into memory.
	if unloaded > 0 && !storeOf(u.store).hasUnloaded {
		storeOf(u.store).hasUnloaded = true
		_ = b.Set(unloadedKey, nil, nil)
	}
	u.schedule() // writers come first
	if b.Empty() {
		return b.Close()
	}
	return storeOf(u.store).commit(b, pebble.NoSync)
}

// shrink replaces the log of a variable that holds nothing by its state, which says the same in less.
func shrink(b *pebble.Batch, v *variable, hooks *hooks) {
	if v.log == 0 || !v.empty() {
		return
	}
	state := v.State()
	if hooks.forgetUnloaded.On() {
		state = v.lattice.New().State()
	} else if !roundTrips(v.lattice, state, v.Hash()) {
		return
	}
	_ = b.Set(part(v.id, partBase), state, nil)
	if v.next-v.first > 16 {
		_ = b.DeleteRange(logKey(v.id, v.first), logKey(v.id, v.next), nil)
		return
	}
	for seq := v.first; seq < v.next; seq++ {
		_ = b.Delete(logKey(v.id, seq), nil)
	}
}

// roundTrips says whether a state can be read again as it was.
func roundTrips(l wire.Lattice, state []byte, hash uint64) bool {
	o := l.New()
	_, err := o.Join(state)
	return err == nil && o.Hash() == hash
}

// readUnloaded reads a variable from the store; nil if that fails, which table.err says from then on.
func (h *Host) readUnloaded(id wire.ID, l wire.Lattice) *variable {
	v, err := storeOf(h.store).variable(id, l)
	if err == nil {
		return v
	}
	if errors.Is(err, pebble.ErrNotFound) && h.IsDeleted(id) { // meanwhile
		return nil
	}
	if !errors.Is(err, errClosed) {
		storeOf(h.store).fail(err)
		h.fail(err)
		err = fmt.Errorf("%w: %w", errFailed, err)
	}
	h.table.noteUnreadable(err)
	return nil
}
