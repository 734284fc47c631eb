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

// A variable that nobody uses is put to rest: it leaves memory, except for its key and its hash, by which lists and
// comparisons are answered. It is read from the store when it is used, or when another silo has another state of it.
//
// One that holds nothing rests after a moment. It cannot be forgotten: its state says what was removed, and without what this
// store keeps for itself the same dots would be minted again. A silo that was a replica once, or that is started with an old
// directory, may bring back what it has missed the removal of, and the ledger's log is applied again after a restart.

const (
	// restAfter is how long a variable is left alone that holds nothing, or while memory is short.
	restAfter = time.Second
	// restBatch is how many are looked at while writers wait.
	restBatch = 128
)

// line is variables that wait to be looked at, oldest first.
type line struct {
	mu    sync.Mutex
	bit   uint32 // of variable.lined and variable.used
	queue []idler
	gone  int // about how many of them are at rest
}

type idler struct {
	variable *variable
	since    int64 // UnixNano
}

// add adds a variable, unless it is there. Only a later use keeps it from resting.
func (l *line) add(v *variable) {
	if v.lined.Or(l.bit)&l.bit != 0 {
		return
	}
	v.used.And(^l.bit)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.queue = append(l.queue, idler{v, time.Now().UnixNano()})
}

// due says whether the first has waited for that long.
func (l *line) due(after time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.queue) > 0 && time.Now().UnixNano()-l.queue[0].since >= int64(after)
}

// take takes the first ones that have waited for that long.
func (l *line) take(after time.Duration) (some []*variable) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for now := time.Now().UnixNano(); len(some) < restBatch && len(l.queue) > 0 && now-l.queue[0].since >= int64(after); {
		v := l.queue[0].variable
		v.lined.And(^l.bit)
		l.queue[0] = idler{}
		some, l.queue = append(some, v), l.queue[1:]
	}
	return some
}

// rested notes that some variables were put to rest. When these are many, the line lets go of them and of their places.
func (l *line) rested(n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.gone += n; l.gone > len(l.queue)/2 {
		l.queue, l.gone = slices.Concat(slices.DeleteFunc(l.queue, func(i idler) bool { return i.variable.rests.Load() })), 0
	}
}

// unloader decides which variables are unloaded, and when.
type unloader struct {
	cfg        *Config
	store      storeRef
	placing    *placingPointer
	table      *table
	queue      *queue
	replicator *replicator

	short atomic.Bool // memory is short
}

// checkMemory asks whether memory is short.
func (u *unloader) checkMemory() { u.short.Store(u.cfg.Short()) }

// patience returns how long the variables of a line are left alone.
func (u *unloader) patience(l *line) time.Duration {
	switch {
	case l == &u.table.emptied && u.cfg.hooks.restAtOnce.On():
		return 0
	case l == &u.table.emptied || u.short.Load():
		return min(restAfter, u.cfg.IdleAfter)
	}
	return u.cfg.IdleAfter
}

// schedule has the goroutine that commits look at the lines, if something has waited for long enough.
func (u *unloader) schedule() {
	if t := u.table; t.emptied.due(u.patience(&t.emptied)) || t.active.due(u.patience(&t.active)) {
		u.queue.tell()
	}
}

// unloadIdle puts to rest what can be. It belongs to the goroutine that commits.
func (u *unloader) unloadIdle() error {
	if u.placing.Load().view == nil {
		return nil
	}
	t, b, rested := u.table, storeOf(u.store).db.NewBatch(), 0
	for _, l := range []*line{&t.emptied, &t.active} {
		for _, v := range l.take(u.patience(l)) {
			switch {
			case v.rests.Load() || l == &t.emptied && !v.empty():
			case v.used.Load()&l.bit != 0 || v.empty() && v.closeGaps(u.cfg, u.queue) || !u.replicator.rest(v):
				l.add(v)
			default:
				rested++
				shrink(b, v, &u.cfg.hooks)
			}
		}
	}
	t.emptied.rested(rested)
	t.active.rested(rested)
	t.written.rested(rested)
	if rested > 0 && !storeOf(u.store).rests {
		storeOf(u.store).rests = true
		_ = b.Set(restsKey, nil, nil)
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
	if hooks.forgetAtRest.On() {
		state = v.lattice.New().State()
	} else if !same(v.lattice, state, v.Hash()) {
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

// same says whether a state can be read again as it was.
func same(l wire.Lattice, state []byte, hash uint64) bool {
	o := l.New()
	_, err := o.Join(state)
	return err == nil && o.Hash() == hash
}

// fetchResting reads a variable from the store; nil if that fails, which table.err says from then on.
func (h *Host) fetchResting(id wire.ID, l wire.Lattice) *variable {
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
