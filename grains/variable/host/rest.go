package host

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Variables at rest. Of a variable that holds nothing any more there is still the state, which says what was removed, and
// what this store keeps for itself, without which it would mint the same dots again. Neither can be forgotten: a silo
// that was a replica once, or that is started with an old directory, may bring back what it has missed the removal of, and
// the ledger's log is applied again after a restart. So a variable that has held nothing for a moment is put to rest:
// these few bytes are kept on a shelf in place of the objects in memory, and alone on the disk. It rises when it is written,
// or when another silo has another state of it. Nobody can tell: reads and comparisons are answered from the shelf.

const (
	// restAfter is how long a variable is left alone before it is put to rest.
	restAfter = time.Second
	// restBatch is how many are looked at while writers wait.
	restBatch = 128
	// restBytes is the largest state that is kept on a shelf.
	restBytes = 1 << 10
)

// tired are the variables that held nothing when they were written last, in that order.
type tired struct {
	mu    sync.Mutex
	queue []idler
	first atomic.Int64 // since when the first waits, as UnixNano; 0: there is none
}

type idler struct {
	variable *variable
	since    time.Time
	next     uint64 // of the variable then
}

// add adds a variable that holds nothing, unless it is there.
func (t *tired) add(v *variable, next uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if v.tired {
		return
	}
	v.tired = true
	now := time.Now()
	t.queue = append(t.queue, idler{v, now, next})
	t.first.CompareAndSwap(0, now.UnixNano())
}

// take takes the first ones that have waited for long enough, and says whether there are more of these.
func (t *tired) take(now time.Time, after time.Duration) (some []idler, more bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	due := func(i int) bool { return i < len(t.queue) && now.Sub(t.queue[i].since) >= after }
	n := 0
	for ; n < restBatch && due(n); n++ {
		t.queue[n].variable.tired = false
	}
	some, more = slices.Clone(t.queue[:n]), due(n)
	clear(t.queue[:n])
	if t.queue = t.queue[n:]; len(t.queue) == 0 {
		t.queue = nil
		t.first.Store(0)
	} else {
		t.first.Store(t.queue[0].since.UnixNano())
	}
	return some, more
}

func (h *Host) restAfter() time.Duration {
	if h.cfg.hooks.restAtOnce {
		return 0
	}
	return restAfter
}

// rests has the goroutine that commits look at what is tired, if something has waited for long enough.
func (h *Host) rests(now time.Time) {
	t := &h.table.tired
	if first := t.first.Load(); first != 0 && now.UnixNano()-first >= int64(h.restAfter()) {
		h.queue.tell()
	}
}

// putToRest puts to rest what can be: nothing while a silo's build would miss it in comparisons. It belongs to the
// goroutine that commits.
func (h *Host) putToRest() error {
	old := func(m view.Member) bool { return m.Alive() && m.Format() < 2 }
	if at := h.placing.Load(); at.view == nil || slices.ContainsFunc(at.view.Members, old) {
		return nil
	}
	t := &h.table.tired
	some, more := t.take(time.Now(), h.restAfter())
	b := h.store.db.NewBatch()
	for _, i := range some {
		v := i.variable
		if v.rests.Load() || !v.empty() {
			continue
		}
		if v.next != i.next || h.closeGaps(v) || !h.rest(b, v) {
			t.add(v, v.next)
		}
	}
	if more {
		h.queue.tell() // writers come first
	}
	if b.Empty() {
		return b.Close()
	}
	return h.store.commit(b, pebble.NoSync)
}

// rest puts a variable to rest, unless something of it is under way. What it adds to the batch says what the store says
// already, in less.
func (h *Host) rest(b *pebble.Batch, v *variable) bool {
	h.mu.Lock() // nobody else joins anything meanwhile
	defer h.mu.Unlock()
	state, hash := v.State(), v.Hash()
	if hash == 0 || len(state) > restBytes || !same(v.lattice, state, hash) {
		return true // as good as it gets, until it is written again
	}
	if !h.machine.Rest(v.id) {
		return false
	}
	if h.cfg.hooks.forgetAtRest {
		state = v.lattice.New().State()
	}
	if !h.table.rest(v, resting{hash, v.joined, state}) {
		h.machine.Add(v.id, v)
		return false
	}
	if v.log == 0 {
		return true
	}
	_ = b.Set(part(v.id, partBase), state, nil)
	if v.next-v.first > 16 {
		_ = b.DeleteRange(logKey(v.id, v.first), logKey(v.id, v.next), nil)
		return true
	}
	for seq := v.first; seq < v.next; seq++ {
		_ = b.Delete(logKey(v.id, seq), nil)
	}
	return true
}

// same says whether a state can be read again as it was.
func same(l wire.Lattice, state []byte, hash uint64) bool {
	o := l.New()
	_, err := o.Join(state)
	return err == nil && o.Hash() == hash
}

// resting is what is kept of a variable at rest.
type resting struct {
	hash       uint64
	own, state []byte
}

func (r resting) encode() []byte {
	b := binary.LittleEndian.AppendUint64(nil, r.hash)
	b = append(binary.AppendUvarint(b, uint64(len(r.own))), r.own...)
	return append(b, r.state...)
}

// decodeResting returns what aliases b.
func decodeResting(b []byte) resting {
	n, used := binary.Uvarint(b[8:])
	own := b[8+used:][:n]
	return resting{binary.LittleEndian.Uint64(b), own, b[8+used+len(own):]}
}

// risen returns the variable as it was before it was put to rest.
func (r resting) risen(id wire.ID, l wire.Lattice) *variable {
	v := newVariable(id, l)
	if _, err := v.Join(bytes.Clone(r.state)); err != nil {
		panic(fmt.Sprintf("variable %v: the state that it was put to rest with does not decode: %v", id, err)) // see same
	}
	if len(r.own) > 0 {
		v.own = bytes.Clone(r.own)
		v.joined = v.own
	}
	v.base = len(r.state)
	return v
}

// rest puts a variable on its shelf. It is false if a write is on its way to the disk.
func (t *table) rest(v *variable, r resting) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	if !bytes.Equal(v.own, r.own) {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	f := t.kinds[v.id.Kind()]
	v.rests.Store(true)
	f.resting.put(v.id.Key(), r.encode())
	f.byKey.Delete(v.id.Key())
	f.moves++
	f.stale++
	return true
}

// rise returns a variable, nil if there is none here, after it has put it back into its place where it was at rest. The
// caller holds mu.
func (t *table) rise(f *family, id wire.ID) *variable {
	if v := f.byKey.Get(id.Key()); v != nil {
		return v
	}
	b, ok := f.resting.get(id.Key())
	if !ok {
		return nil
	}
	v := decodeResting(b).risen(id, f.lattice)
	f.resting.drop(id.Key())
	f.byKey.Put(v)
	f.fresh = append(f.fresh, v)
	f.moves++
	t.tired.add(v, 0)
	return v
}

// look returns a variable for reading, nil if there is none here. What is at rest stays there.
func (t *table) look(id wire.ID) *variable {
	t.mu.RLock()
	defer t.mu.RUnlock()
	f := t.kinds[id.Kind()]
	if f == nil {
		return nil
	}
	if v := f.byKey.Get(id.Key()); v != nil {
		return v
	}
	if b, ok := f.resting.get(id.Key()); ok {
		return decodeResting(b).risen(id, f.lattice)
	}
	return nil
}

// hash returns the hash of a variable's state, 0 if there is none here.
func (t *table) hash(id wire.ID) uint64 {
	t.mu.RLock()
	var v *variable
	if f := t.kinds[id.Kind()]; f != nil {
		if v = f.byKey.Get(id.Key()); v == nil {
			if b, ok := f.resting.get(id.Key()); ok {
				defer t.mu.RUnlock()
				return decodeResting(b).hash
			}
		}
	}
	t.mu.RUnlock()
	if v == nil {
		return 0
	}
	return v.Hash()
}

// ids yields the name of every variable, at rest or not. One that has been at rest may come several times.
func (t *table) ids(yield func(wire.ID) bool) {
	var rest []wire.ID
	var lists [][]*variable // read without the lock, for which writers wait
	t.mu.RLock()
	for kind, f := range t.kinds {
		lists = append(lists, f.sorted, f.fresh)
		f.resting.each("", func(key, _ []byte) bool {
			rest = append(rest, wire.NewID(kind, string(key)))
			return true
		})
	}
	t.mu.RUnlock()
	for _, list := range lists {
		for _, v := range list {
			if !yield(v.id) {
				return
			}
		}
	}
	slices.Values(rest)(yield)
}

// with calls each with the variables of a kind that are at rest, in the order of their keys from one on, until it returns
// false, and returns what awake does, so that no variable is in neither: a few may be in both. What each is given is valid
// during the call, which must not use the table.
func (t *table) with(kind, from string, each func(key []byte, r resting) bool, awake func() []*variable) []*variable {
	moves := func() int {
		t.mu.RLock()
		defer t.mu.RUnlock()
		if f := t.kinds[kind]; f != nil {
			return f.moves
		}
		return 0
	}
	before := moves()
	all := awake()
	t.mu.RLock()
	if f := t.kinds[kind]; f != nil {
		f.resting.each(from, func(key, b []byte) bool { return each(key, decodeResting(b)) })
	}
	t.mu.RUnlock()
	if moves() != before { // what rose in between does not rest again so soon
		all = merged(awake(), all, byKey)
	}
	return all
}

// awake returns those that are not at rest.
func awake(all []*variable) []*variable {
	return slices.DeleteFunc(slices.Clone(all), func(v *variable) bool { return v.rests.Load() })
}

// sweep gives back the memory of what was put to rest, once that is a part of the list worth the while.
func (t *table) sweep() {
	t.mu.RLock()
	var all []*family
	for _, f := range t.kinds {
		if f.stale > (len(f.sorted)+len(f.fresh))/8 {
			all = append(all, f)
		}
	}
	t.mu.RUnlock()
	for _, f := range all {
		f.sweep(&t.mu)
	}
}

func (f *family) sweep(mu *sync.RWMutex) {
	f.sorting.Lock()
	defer f.sorting.Unlock()
	mu.RLock()
	sorted, fresh, stale := f.sorted, f.fresh, f.stale
	mu.RUnlock()
	n := len(fresh)
	sorted, fresh = awake(sorted), awake(fresh)
	mu.Lock()
	defer mu.Unlock()
	f.sorted, f.fresh, f.stale = sorted, append(fresh, f.fresh[n:]...), f.stale-stale
}
