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

// An unused variable is unloaded: only its key and its hash stay in memory, for listings and comparisons. It is read from the
// store when it is used, or when another silo has a different state of it.
//
// An empty variable is unloaded after a second, and its log is deleted from the disk. Its state must stay, because it records
// what was removed. A former replica, or a silo that starts with an old directory, may have missed the removal and would bring
// the elements back. So would the ledger's log, which is replayed after a restart. The writer state must stay too, or
// this store would mint the same dots again.

const (
	// unloadAfter is how long an unused variable stays in memory if it is empty, or while memory is low.
	unloadAfter = time.Second
	// unloadBatch is how many variables are checked in one batch, during which writers wait.
	unloadBatch = 128
)

// idleList is a queue of variables that are waiting for a check whether they are still in use, oldest first. Each use sets the
// list's bit in variable.used. A variable whose bit is set at its check goes back to the end of the queue. Its lock is a leaf.
type idleList struct {
	mu       sync.Mutex
	bit      uint32 // this list's bit in variable.listed and variable.used
	queue    []idleEntry
	unloaded int // approximately how many of the queued variables are unloaded
}

type idleEntry struct {
	variable *variable
	since    int64 // UnixNano
}

// add adds a variable, unless it is already in the list. Only uses after this call count.
func (l *idleList) add(v *variable) {
	if v.listed.Or(l.bit)&l.bit != 0 {
		return
	}

	v.used.And(^l.bit)
	l.mu.Lock()
	defer l.mu.Unlock()

	l.queue = append(l.queue, idleEntry{v, time.Now().UnixNano()})
}

// due reports whether the oldest variable has waited for the given time.
func (l *idleList) due(after time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.queue) > 0 && time.Now().UnixNano()-l.queue[0].since >= int64(after)
}

// take removes and returns up to unloadBatch variables that have waited for the given time.
func (l *idleList) take(after time.Duration) (batch []*variable) {
	l.mu.Lock()
	defer l.mu.Unlock()

	for now := time.Now().UnixNano(); len(batch) < unloadBatch && len(l.queue) > 0 && now-l.queue[0].since >= int64(after); {
		v := l.queue[0].variable
		v.listed.And(^l.bit)
		l.queue[0] = idleEntry{}
		batch = append(batch, v)
		l.queue = l.queue[1:]
	}

	return batch
}

// noteUnloaded records that n variables were unloaded. Once many are, the list drops them and shrinks.
func (l *idleList) noteUnloaded(n int) {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.unloaded += n
	if l.unloaded > len(l.queue)/2 {
		l.queue = slices.Concat(slices.DeleteFunc(l.queue, func(i idleEntry) bool { return i.variable.unloaded.Load() }))
		l.unloaded = 0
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

	lowMemory atomic.Bool // the last result of Config.Short
}

// checkMemory checks whether memory is low.
func (u *unloader) checkMemory() { u.lowMemory.Store(u.cfg.Short()) }

// idleTime returns how long the variables of a list may be unused before they are unloaded.
func (u *unloader) idleTime(l *idleList) time.Duration {
	switch {
	case l == &u.table.emptied && u.cfg.hooks.unloadImmediately.On():
		return 0
	case l == &u.table.emptied || u.lowMemory.Load():
		return min(unloadAfter, u.cfg.IdleAfter)
	}

	return u.cfg.IdleAfter
}

// schedule makes the committer call unloadIdle, if a variable has waited for long enough.
func (u *unloader) schedule() {
	if t := u.table; t.emptied.due(u.idleTime(&t.emptied)) || t.active.due(u.idleTime(&t.active)) {
		u.queue.requestUnload()
	}
}

// unloadIdle unloads a batch of unused variables. Only the committer calls it.
func (u *unloader) unloadIdle() error {
	if u.placement.Load().view == nil {
		return nil
	}

	t, b, unloaded := u.table, storeOf(u.store).db.NewBatch(), 0
	for _, l := range []*idleList{&t.emptied, &t.active} {
		for _, v := range l.take(u.idleTime(l)) {
			switch {
			case v.unloaded.Load() || l == &t.emptied && !v.empty(): // it does not belong in this list any more
				// The variable goes back into the list if it was used, if closeGaps (variable_gaps.go) has queued a last delta,
				// or if it cannot be unloaded now.
			case v.used.Load()&l.bit != 0 || v.empty() && v.closeGaps(u.cfg, u.queue) || !u.replicator.unload(v):
				l.add(v)
			default:
				unloaded++
				compactIfEmpty(b, v, &u.cfg.hooks)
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

	u.schedule() // the next batch is scheduled instead of run now, so that writers come first
	if b.Empty() {
		return b.Close()
	}

	return storeOf(u.store).commit(b, pebble.NoSync)
}

// compactIfEmpty replaces the log of an empty variable with its state, which is equivalent and smaller.
func compactIfEmpty(b *pebble.Batch, v *variable, hooks *hooks) {
	if v.log == 0 || !v.empty() {
		return
	}

	state := v.State()
	if hooks.forgetUnloaded.On() {
		state = v.lattice.New().State()
	} else if !roundTrips(v.lattice, state, v.Hash()) {
		return
	}

	_ = b.Set(recordKey(v.id, recordTypeBase), state, nil)
	if v.next-v.first > 16 {
		_ = b.DeleteRange(logKey(v.id, v.first), logKey(v.id, v.next), nil)
		return
	}

	for seq := v.first; seq < v.next; seq++ {
		_ = b.Delete(logKey(v.id, seq), nil)
	}
}

// roundTrips reports whether an encoded state decodes to an object with the given hash.
func roundTrips(l wire.Lattice, state []byte, hash uint64) bool {
	o := l.New()
	_, err := o.Join(state)
	return err == nil && o.Hash() == hash
}

// readUnloaded reads a variable from the store. If that fails, it returns nil, and table.err reports the failure from then on.
func (h *Host) readUnloaded(id wire.ID, l wire.Lattice) *variable {
	v, err := storeOf(h.store).variable(id, l)
	if err == nil {
		return v
	}
	if errors.Is(err, pebble.ErrNotFound) && h.IsDeleted(id) { // it was deleted meanwhile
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
