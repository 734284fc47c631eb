package host

import (
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/cluster/replica"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// The ledger keeps the deltas of atomic blocks until this silo reports them durable. So if a variable is on all silos, its
// deltas may stay unlogged for a while: in a list at the variable, and not in the store. Later the committer merges each
// list into one record (prependTo). That happens before every fsync, so the disk never has a write without the deltas that
// its writer may have seen. If nobody watches, ApplyAt does not even join the deltas (keep). They are joined when somebody
// calls variable.lock, or when they are written. variable.unlogged is the list, and variable.unjoined says how many of its
// newest deltas the state lacks.
//
// The thresholds in package tuning only choose when to write: at UnloggedBytes, after UnloggedTime, or, for WritersTime after a
// write outside of blocks, at BesideWriters variables.

// unloggedCost is how many bytes an unlogged delta counts more than its length.
const unloggedCost = 64

// linksAtOnce is how many links one allocation makes at least.
const linksAtOnce = 12

// unloggedDelta is a link of a variable's list, which begins with the newest.
type unloggedDelta struct {
	variable *variable
	delta    []byte
	before   *unloggedDelta
}

// unlogged keeps the deltas of the ledger that are not in the store yet, and those that the machine was not told of.
type unlogged struct {
	cfg         *Config
	placement   *placementPointer
	table       *table
	queue       *queue
	position    *position
	watchers    *watchers
	trails      *trails
	handoverDue signal

	// Of the ledger's goroutine:
	lastKind lastKind
	links    []unloggedDelta // unused ones, so that many share an allocation

	mu        sync.Mutex
	variables []*variable // those with unlogged deltas, except while the committer writes them
	bytes     int
	since     time.Time // of the first
	written   time.Time // when a batch last had a write outside of blocks
	asked     bool      // the queue was told to write them

	applied []replica.Delta   // for the machine's next tick: see noteApplied
	omitted map[string]uint64 // likewise: by kind, the last position of a delta that this silo has left out
}

// add counts a delta that was put into a variable's list. It gets a copy of the link, which the committer may have cleared
// already. The caller holds mu.
func (u *unlogged) add(d unloggedDelta) {
	if u.bytes == 0 {
		u.since = time.Now()
	}
	if u.bytes += len(d.delta) + unloggedCost; d.before == nil {
		u.variables = append(u.variables, d.variable)
	}
}

// delaysWriters says that a writer may come, and would wait too long for what is unlogged. The caller holds mu.
func (u *unlogged) delaysWriters() bool {
	return len(u.variables) >= tuning.Get().BesideWriters && !u.written.IsZero() && time.Since(u.written) < tuning.Get().WritersTime
}

// addJoined adds a delta that the variable's object has. It belongs to the goroutine that commits.
func (u *unlogged) addJoined(v *variable, delta []byte) {
	v.lock()
	d := unloggedDelta{v, delta, v.unlogged}
	v.unlogged = new(d)
	v.mu.Unlock()
	u.mu.Lock()
	defer u.mu.Unlock()
	u.add(d)
}

// omit notes that this silo does not keep a variable that was changed at a position.
func (u *unlogged) omit(pos uint64, kind string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.omitted == nil {
		u.omitted = map[string]uint64{}
	}
	u.omitted[kind] = pos
}

// logged says whether every delta is in the store, or in the batch that the committer is writing.
func (u *unlogged) logged() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return len(u.variables) == 0
}

// idle says that nothing is unlogged, and that the machine was told of all deltas.
func (u *unlogged) idle() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return len(u.variables)+len(u.applied) == 0
}

// lastKind is the last answer of commonKind.
type lastKind struct {
	at   *placement
	name string
	kind *wire.VariableKind
}

// commonKind returns the kind of a variable if all silos keep it, and nil otherwise. It belongs to the ledger's goroutine.
func (u *unlogged) commonKind(at *placement, id wire.ID) *wire.VariableKind {
	last := &u.lastKind
	if last.at != at || last.name != id.Kind() {
		*last = lastKind{at: at, name: id.Kind()}
		if k := u.cfg.Kinds[id.Kind()].Variable(); at.keptEverywhere(k) {
			last.kind = k
		}
	}
	return last.kind
}

// keep adds the first of the deltas to the lists of their variables, without joining them, and returns how many it has
// taken. It stops at a delta whose variable is watched, locked or not on all silos, or when too much is unlogged. The caller
// queues the rest, so their order is kept. It runs on the ledger's goroutine.
func (u *unlogged) keep(at *placement, deltas []Delta) (n int) {
	// While earlier deltas of the ledger are queued (joined is below queued), these must not overtake them.
	if !tuning.Get().JoinLate || u.position.joined.Load() < u.position.queued.Load() || u.watchers.any() || !u.queue.open() {
		return 0
	}
	all := u.variablesOf(at, deltas)
	// A watcher that begins meanwhile reads the state afterwards, and finds these deltas in it.
	u.watchers.mu.Lock()
	defer u.watchers.mu.Unlock()
	u.trails.mu.Lock()
	defer u.trails.mu.Unlock()
	u.mu.Lock()
	defer u.mu.Unlock()
	for ; n < len(all) && len(u.watchers.all) == 0 && u.bytes < 2*tuning.Get().UnloggedBytes && !u.delaysWriters(); n++ {
		d := &all[n]
		if u.trails.of[d.variable.id] != nil {
			break
		}
		kept, ok := d.variable.tryKeep(d)
		if !ok {
			break
		}
		u.add(kept)
	}
	clear(all[n:]) // they share their memory with links that are in use
	if u.placement.Load() != at {
		u.handoverDue.raise() // the view came in between
	}
	return n
}

// variablesOf finds the variables of the first deltas, up to one that may not stay unlogged.
func (u *unlogged) variablesOf(at *placement, deltas []Delta) []unloggedDelta {
	if n := slices.IndexFunc(deltas, func(d Delta) bool {
		return u.commonKind(at, d.Variable) == nil || len(d.Bytes) == 0 || CheckID(d.Variable) != nil
	}); n >= 0 {
		deltas = deltas[:n]
	}
	if len(u.links) < len(deltas) {
		u.links = make([]unloggedDelta, max(len(deltas), linksAtOnce))
	}
	all := u.links[:len(deltas)]
	u.links = u.links[len(deltas):]
	for i, d := range deltas {
		all[i] = unloggedDelta{variable: u.table.make(d.Variable, u.commonKind(at, d.Variable).Lattice), delta: d.Bytes}
	}
	return all
}

// tryKeep puts a delta into the variable's list, unless the variable is in use or unloaded. It returns a copy of the link.
func (v *variable) tryKeep(d *unloggedDelta) (kept unloggedDelta, ok bool) {
	if !v.mu.TryLock() {
		return kept, false
	}
	defer v.mu.Unlock()
	if v.unloaded.Load() {
		return kept, false
	}
	d.before, v.unlogged = v.unlogged, d
	v.unjoined++
	return *d, true
}

// dropUnlogged empties the variable's list. Links share allocations, so one that is not cleared would keep its predecessors in
// memory. The caller holds mu.
func (v *variable) dropUnlogged() {
	for v.unlogged != nil {
		d := v.unlogged
		v.unlogged, *d = d.before, unloggedDelta{}
	}
	v.unjoined = 0
}

// noteApplied keeps the deltas that all silos take from the ledger for the machine, which sends them to a silo that lags.
func (u *unlogged) noteApplied(at *placement, pos uint64, deltas []Delta) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, d := range deltas {
		if u.commonKind(at, d.Variable) != nil && len(d.Bytes) <= u.cfg.Limit-overhead && CheckID(d.Variable) == nil {
			u.applied = append(u.applied, replica.Delta{Pos: pos, Key: d.Variable, Bytes: d.Bytes})
		}
	}
}

// takeApplied returns what the ledger has applied and omitted since the last call. due says that the caller must have the
// unlogged deltas written: no more are coming, or they are old or many.
func (u *unlogged) takeApplied() (applied []replica.Delta, omitted map[string]uint64, due bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	applied, omitted = u.applied, u.omitted
	u.applied, u.omitted = make([]replica.Delta, 0, len(applied)+len(applied)/4), nil
	due = !u.asked && u.bytes > 0 && (len(applied) == 0 || u.bytes >= tuning.Get().UnloggedBytes || time.Since(u.since) >= tuning.Get().UnloggedTime)
	u.asked = u.asked || due
	return applied, omitted, due
}

// prependTo puts entries for all unlogged deltas before a batch, if the batch is synced or flushes, or if too much is
// unlogged. Otherwise the batch has only deltas of the ledger, and prependTo marks them to stay unlogged too. Only the
// committer calls it.
func (u *unlogged) prependTo(batch []*entry, sync bool) []*entry {
	u.mu.Lock()
	if sync && slices.ContainsFunc(batch, func(e *entry) bool { return e.variable != nil && !e.noSync && !e.bulk }) {
		u.written = time.Now()
	}
	if !sync && u.bytes < tuning.Get().UnloggedBytes && !u.delaysWriters() && !slices.ContainsFunc(batch, func(e *entry) bool { return e.flush }) {
		u.mu.Unlock()
		for _, e := range batch {
			e.staysUnlogged = true
		}
		return batch
	}
	variables := u.variables
	u.variables, u.bytes, u.asked = nil, 0, false
	u.mu.Unlock()
	if len(variables) == 0 {
		return batch
	}
	all := make([]*entry, 0, len(variables)+len(batch))
	entries := make([]entry, 0, len(variables))
	var records [][]byte
	for _, v := range variables {
		var err error
		records, err = v.takeUnlogged(records)
		if err != nil {
			logLeftOut(u.cfg.Logger, v.id, err)
		}
		for _, delta := range records {
			entries = append(entries, entry{variable: v, delta: delta, wasUnlogged: true})
		}
		if len(records) == 0 && v.empty() {
			u.table.emptied.add(v)
		}
	}
	for i := range entries {
		all = append(all, &entries[i])
	}
	return append(all, batch...)
}

// lock takes the variable's lock, and joins the unlogged deltas that the state lacks. A caller that looks at the state must
// lock by it.
func (v *variable) lock() {
	v.mu.Lock()
	if v.unjoined > 0 {
		_, _ = v.joinAll(v.newest(nil, int(v.unjoined)), false) // false: no merging. Errors are reported when the deltas are written.
		v.unjoined = 0
	}
}

// isPlain says that an operation of a block needs no preparing, not even the unjoined deltas. An addition to a set may
// overlook up to MostOverlooked of those: each can only leave a spare dot.
func (v *variable) isPlain(op []byte) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	o, ok := v.decoded.(interface{ Plain(op []byte) bool })
	return ok && int(v.unjoined) <= tuning.Get().MostOverlooked && o.Plain(op)
}

// takeUnlogged returns the records to write for the unlogged deltas, which the object has from then on. The error is about
// a delta that is left out. It reuses the memory of room.
func (v *variable) takeUnlogged(room [][]byte) (records [][]byte, err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	n := 0
	for d := v.unlogged; d != nil; d = d.before {
		n++
	}
	deltas := v.newest(room, n)
	v.dropUnlogged()
	return v.joinAll(deltas, true)
}

// newest returns that many unlogged deltas, oldest first, in the memory of room. The caller holds mu.
func (v *variable) newest(room [][]byte, n int) [][]byte {
	deltas := slices.Grow(room[:0], n)[:n]
	for d := v.unlogged; n > 0; d = d.before {
		n--
		deltas[n] = d.delta
	}
	return deltas
}

// batchJoiner is an object that joins many deltas faster than one by one.
type batchJoiner interface {
	JoinAll(deltas [][]byte, merge bool) (merged []byte, err error)
}

// joinAll joins the deltas, and skips those that cannot be joined. If merge is set, records has the same effect in as few
// deltas as possible. It reuses the memory of deltas. The caller holds mu.
func (v *variable) joinAll(deltas [][]byte, merge bool) (records [][]byte, err error) {
	v.hashed, v.filled, records = false, false, deltas[:0]
	if o, ok := v.object().(batchJoiner); ok {
		if merged, err := o.JoinAll(deltas, merge); err == nil && len(merged) > 0 {
			return append(records, merged), nil
		} else if err == nil {
			return nil, nil
		}
	}
	for _, delta := range deltas {
		changes, wrong := check(v.lattice, delta)
		if changes && wrong == nil {
			_, wrong = v.object().Join(delta)
		}
		if changes && wrong == nil {
			records = append(records, delta)
		}
		err = firstOf(err, wrong)
	}
	return records, err
}
