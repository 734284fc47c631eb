package host

import (
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/cluster/replica"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// The ledger retains the deltas of transactions until this silo reports them as durable. If a variable is replicated on all
// silos, its deltas may therefore stay unlogged for a while, in a list on the variable instead of in the store. Later the
// committer merges each list into one record (prependTo). That happens before every fsync, so the disk never has a write without
// the deltas that its writer may have seen. If there are no watchers, ApplyAt does not even join the deltas (deferDeltas). They
// are joined at the next call of variable.lock, or when they are written. variable.unlogged is the list, and variable.unjoined is
// the number of its newest deltas that the state lacks.
//
// The thresholds in package tuning only affect when the deltas are written. That happens once they have UnloggedBytes bytes, or
// are as old as UnloggedTime. Within WritersTime of a write outside of transactions, it also happens once BesideWriters variables
// have unlogged deltas.

// unloggedOverhead is the number of bytes that an unlogged delta counts in addition to its length.
const unloggedOverhead = 64

// minNodesPerAlloc is the minimum number of list nodes (unloggedDelta) that are allocated together.
const minNodesPerAlloc = 12

// unloggedDelta is a node in a variable's linked list of unlogged deltas. The list begins with the newest.
type unloggedDelta struct {
	variable *variable
	delta    []byte
	previous *unloggedDelta
}

// unlogged tracks the deltas of the ledger that are not in the store yet, and those that were not reported to the replication state
// machine yet.
type unlogged struct {
	cfg          *Config
	placement    *placementPointer
	table        *table
	queue        *queue
	position     *position
	watchers     *watchers
	watchBuffers *watchBuffers
	handoverDue  signal

	// Owned by the ledger's goroutine:
	lastKind  lastKind
	freeNodes []unloggedDelta // preallocated list nodes, so that many share an allocation

	mu             sync.Mutex
	variables      []*variable // the variables with unlogged deltas, except while the committer writes them
	bytes          int
	since          time.Time // when the oldest unlogged delta arrived
	lastWrite      time.Time // when a batch last had a write outside of transactions
	flushRequested bool      // a flush was requested from the queue

	applied []replica.Delta   // for the state machine's next tick: see noteApplied
	omitted map[string]uint64 // also for the next tick: by kind, the last position of a delta that this silo has omitted
}

// add counts a delta that was put into a variable's list. It gets a copy of the list node, which the committer may have cleared
// already. The caller holds mu.
func (u *unlogged) add(d unloggedDelta) {
	if u.bytes == 0 {
		u.since = time.Now()
	}

	u.bytes += len(d.delta) + unloggedOverhead
	if d.previous == nil {
		u.variables = append(u.variables, d.variable)
	}
}

// delaysWriters reports whether a writer is likely to come, and would wait too long for the unlogged deltas to be written. The
// caller holds mu.
func (u *unlogged) delaysWriters() bool {
	return len(u.variables) >= tuning.Get().BesideWriters && !u.lastWrite.IsZero() && time.Since(u.lastWrite) < tuning.Get().WritersTime
}

// addJoined adds a delta that is already joined into the variable's object. Only the committer calls it.
func (u *unlogged) addJoined(v *variable, delta []byte) {
	v.lock()
	d := unloggedDelta{v, delta, v.unlogged}
	v.unlogged = new(d)
	v.mu.Unlock()

	u.mu.Lock()
	defer u.mu.Unlock()

	u.add(d)
}

// omit records that this silo has omitted a delta at a position, because it does not hold the variable.
func (u *unlogged) omit(pos uint64, kind string) {
	u.mu.Lock()
	defer u.mu.Unlock()

	if u.omitted == nil {
		u.omitted = map[string]uint64{}
	}

	u.omitted[kind] = pos
}

// logged reports whether every delta is in the store, or in the batch that the committer is writing.
func (u *unlogged) logged() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return len(u.variables) == 0
}

// isIdle reports whether no delta is unlogged, and all deltas were reported to the state machine.
func (u *unlogged) isIdle() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return len(u.variables)+len(u.applied) == 0
}

// lastKind caches the last result of kindIfOnAllSilos.
type lastKind struct {
	placement *placement
	name      string
	kind      *wire.VariableKind
}

// kindIfOnAllSilos returns the kind of a variable if all silos keep it, and nil otherwise. Only the ledger's goroutine calls it.
func (u *unlogged) kindIfOnAllSilos(p *placement, id wire.ID) *wire.VariableKind {
	last := &u.lastKind
	if last.placement != p || last.name != id.Kind() {
		*last = lastKind{placement: p, name: id.Kind()}
		if k := u.cfg.Kinds[id.Kind()].Variable(); p.isStoredEverywhere(k) {
			last.kind = k
		}
	}

	return last.kind
}

// deferDeltas adds a leading run of the deltas to the lists of their variables, without joining them, and returns how many it has
// taken. It stops at a delta whose variable is watched, locked or not on all silos, or when too much is unlogged. The caller
// queues the rest, so the order is preserved. It runs on the ledger's goroutine.
func (u *unlogged) deferDeltas(p *placement, deltas []Delta) (n int) {
	// While earlier deltas of the ledger are queued (joined is below queued), these must not overtake them.
	// JoinLate enables deferred joins.
	if !tuning.Get().JoinLate || u.position.joined.Load() < u.position.queued.Load() || u.watchers.any() || !u.queue.isOpen() {
		return 0
	}

	all := u.variablesOf(p, deltas)

	// A watcher that registers meanwhile reads the state afterwards, and finds these deltas in it.
	u.watchers.mu.Lock()
	defer u.watchers.mu.Unlock()

	u.watchBuffers.mu.Lock()
	defer u.watchBuffers.mu.Unlock()

	u.mu.Lock()
	defer u.mu.Unlock()

	for ; n < len(all) && len(u.watchers.all) == 0 && u.bytes < 2*tuning.Get().UnloggedBytes && !u.delaysWriters(); n++ {
		d := &all[n]
		if u.watchBuffers.byID[d.variable.id] != nil {
			break
		}

		listNode, ok := d.variable.tryAddUnlogged(d)
		if !ok {
			break
		}

		u.add(listNode)
	}

	clear(all[n:]) // the unused list nodes share their allocation with nodes that are in use
	if u.placement.Load() != p {
		u.handoverDue.raise() // the view has changed meanwhile
	}

	return n
}

// variablesOf returns a list node with its variable for each delta, up to the first delta that may not stay unlogged.
func (u *unlogged) variablesOf(p *placement, deltas []Delta) []unloggedDelta {
	if n := slices.IndexFunc(deltas, func(d Delta) bool {
		return u.kindIfOnAllSilos(p, d.Variable) == nil || len(d.Bytes) == 0 || CheckID(d.Variable) != nil
	}); n >= 0 {
		deltas = deltas[:n]
	}

	if len(u.freeNodes) < len(deltas) {
		u.freeNodes = make([]unloggedDelta, max(len(deltas), minNodesPerAlloc))
	}

	all := u.freeNodes[:len(deltas)]
	u.freeNodes = u.freeNodes[len(deltas):]

	for i, d := range deltas {
		all[i] = unloggedDelta{variable: u.table.getOrCreate(d.Variable, u.kindIfOnAllSilos(p, d.Variable).Lattice), delta: d.Bytes}
	}

	return all
}

// tryAddUnlogged puts a delta into the variable's list, unless the variable is in use or unloaded. It returns a copy of the list
// node.
func (v *variable) tryAddUnlogged(d *unloggedDelta) (listNode unloggedDelta, ok bool) {
	if !v.mu.TryLock() {
		return listNode, false
	}
	defer v.mu.Unlock()

	if v.unloaded.Load() {
		return listNode, false
	}

	d.previous = v.unlogged
	v.unlogged = d
	v.unjoined++

	return *d, true
}

// dropUnlogged empties the variable's list. List nodes share allocations, so one that is not cleared would keep its predecessors in
// memory. The caller holds mu.
func (v *variable) dropUnlogged() {
	for v.unlogged != nil {
		d := v.unlogged
		v.unlogged = d.previous
		*d = unloggedDelta{}
	}

	v.unjoined = 0
}

// noteApplied records the deltas that all silos get from the ledger, for the state machine, which sends them to any silo that lags.
func (u *unlogged) noteApplied(p *placement, pos uint64, deltas []Delta) {
	u.mu.Lock()
	defer u.mu.Unlock()

	for _, d := range deltas {
		if u.kindIfOnAllSilos(p, d.Variable) != nil && len(d.Bytes) <= u.cfg.Limit-messageOverhead && CheckID(d.Variable) == nil {
			u.applied = append(u.applied, replica.Delta{Pos: pos, Key: d.Variable, Bytes: d.Bytes})
		}
	}
}

// takeApplied returns the deltas that were applied and omitted since the last call. If due is set, the caller must request a
// flush of the unlogged deltas, because no more are arriving, or because they are old or numerous.
func (u *unlogged) takeApplied() (applied []replica.Delta, omitted map[string]uint64, due bool) {
	u.mu.Lock()
	defer u.mu.Unlock()

	applied = u.applied
	omitted = u.omitted
	u.applied = make([]replica.Delta, 0, len(applied)+len(applied)/4)
	u.omitted = nil
	due = !u.flushRequested && u.bytes > 0 && (len(applied) == 0 || u.bytes >= tuning.Get().UnloggedBytes || time.Since(u.since) >= tuning.Get().UnloggedTime)
	u.flushRequested = u.flushRequested || due

	return applied, omitted, due
}

// prependTo puts entries for all unlogged deltas before a batch, if the batch is synced or has an entry with flush set, or if too
// much is unlogged. Otherwise the batch has only deltas of the ledger, and prependTo marks them to stay unlogged too. Only the
// committer calls it.
func (u *unlogged) prependTo(batch []*entry, sync bool) []*entry {
	u.mu.Lock()
	if sync && slices.ContainsFunc(batch, func(e *entry) bool { return e.variable != nil && !e.noSync && !e.bulk }) {
		u.lastWrite = time.Now()
	}

	if !sync && u.bytes < tuning.Get().UnloggedBytes && !u.delaysWriters() && !slices.ContainsFunc(batch, func(e *entry) bool { return e.flush }) {
		u.mu.Unlock()
		for _, e := range batch {
			e.staysUnlogged = true
		}
		return batch
	}

	variables := u.variables
	u.variables = nil
	u.bytes = 0
	u.flushRequested = false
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
			logSkippedDelta(u.cfg.Logger, v.id, err)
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

// lock takes the variable's lock, and joins the unlogged deltas that the state lacks. A caller that reads the state must lock it
// this way.
func (v *variable) lock() {
	v.mu.Lock()
	if v.unjoined > 0 {
		_, _ = v.joinAll(v.newest(nil, int(v.unjoined)), false) // false: no merging. Errors are reported when the deltas are written.
		v.unjoined = 0
	}
}

// needsNoPreparation reports whether a transaction's operation needs no preparation, and so does not need the unjoined deltas
// either. An addition to a set may ignore up to MostOverlooked (package tuning) of those deltas, because each can only leave a
// redundant dot.
func (v *variable) needsNoPreparation(op []byte) bool {
	v.mu.Lock()
	defer v.mu.Unlock()

	// Plain reports whether preparing would leave the operation unchanged, and its effect cannot fail.
	o, ok := v.decoded.(interface{ Plain(op []byte) bool })
	return ok && int(v.unjoined) <= tuning.Get().MostOverlooked && o.Plain(op)
}

// takeUnlogged joins the unlogged deltas into the object, and returns the records to write for them. An error refers to a delta
// that was skipped. It reuses the memory of buf.
func (v *variable) takeUnlogged(buf [][]byte) (records [][]byte, err error) {
	v.mu.Lock()
	defer v.mu.Unlock()

	n := 0
	for d := v.unlogged; d != nil; d = d.previous {
		n++
	}

	deltas := v.newest(buf, n)
	v.dropUnlogged()
	return v.joinAll(deltas, true)
}

// newest returns the n newest unlogged deltas, oldest first, in the memory of buf. The caller holds mu.
func (v *variable) newest(buf [][]byte, n int) [][]byte {
	deltas := slices.Grow(buf[:0], n)[:n]
	for d := v.unlogged; n > 0; d = d.previous {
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
	v.hashed = false
	v.nonEmpty = false
	records = deltas[:0]
	if o, ok := v.object().(batchJoiner); ok {
		if merged, err := o.JoinAll(deltas, merge); err == nil && len(merged) > 0 {
			return append(records, merged), nil
		} else if err == nil {
			return nil, nil
		}
	}

	for _, delta := range deltas {
		hasChanges, deltaErr := checkDelta(v.lattice, delta)
		if hasChanges && deltaErr == nil {
			_, deltaErr = v.object().Join(delta)
		}
		if hasChanges && deltaErr == nil {
			records = append(records, delta)
		}

		err = firstError(err, deltaErr)
	}

	return records, err
}
