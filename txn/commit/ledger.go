package commit

import (
	"sync"

	mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"
)

// This file wires the parts of a ledger together, and contains Apply, which a silo calls for each committed entry of the Raft
// log. Apply decodes the entry, dispatches each command to its part, extends the hash, and notifies the listeners. The other
// methods of Ledger are in the files of the parts that they read.

// Ledger is the replicated state machine. It holds transactional state by key, the outcomes of transactions, and the deltas that
// transactions have made and that the replicas of variables may still need. Apply the entries of one log to it, in order. A
// single goroutine applies, drains and restores. [Ledger.Load], [Ledger.Validate], [Ledger.Snapshot] and the other readers may
// run concurrently with that goroutine.
type Ledger struct {
	config Config

	mu sync.RWMutex // guards all fields below, and everything that the parts own
	parts
	generation uint64 // counts restores, which replace the parts

	// These fields are local to one replica, and survive a restore.
	watchers     watchers
	taps         taps
	feed         *feed
	scratch      scratch
	faults       faults
	deviceFaults deviceFaults

	regionWatchers []*func()
}

// parts holds the replicated state. Each part owns its fields, and depends only on the parts that newParts gives it. No part
// takes a lock. The package comment describes what each part is for.
type parts struct {
	progress  *progress
	states    *states
	outcomes  *outcomes
	variables *variables
	decider   *decider

	usage   *usages
	devices *devices
	groups  *groups
	pushes  *pushes

	deleted deletedVariables
	eraser  *eraser
	regions *regions
}

// NewLedger returns an empty ledger.
func NewLedger(c Config) *Ledger {
	l := &Ledger{config: c.withDefaults()}
	l.faults.ignoreRecentDeltas = mutations.Order.Switch()
	l.parts = l.newParts(c.emptyStore())
	return l
}

// newParts creates empty parts on top of a store, which may be nil. It needs no lock.
func (l *Ledger) newParts(store Store) (p parts) {
	p.progress = newProgress(l.config.Number)
	p.states = newStates(store, l.config.Lister)
	records := p.states.systemRecords()
	p.deleted = deletedVariables{records}
	p.outcomes = newOutcomes(&l.config, p.progress, &l.faults)
	p.regions = new(regions)
	p.variables = newVariables(&l.config, p.progress, &l.faults, openSpill(store, records), variableHooks{
		closedAt: p.regions.closedAt, actorOf: p.regions.actorOf, onDelta: l.taps.add, onGlobal: p.regions.logTransaction,
	})
	p.decider = &decider{
		number: l.config.Number, faults: &l.faults, watchers: &l.watchers,
		progress: p.progress, outcomes: p.outcomes, states: p.states, variables: p.variables,
	}

	p.usage = newUsages()
	p.devices = newDevices(store, records, p.usage)
	p.groups = &groups{records: records}
	p.pushes = &pushes{
		config: &l.config, faults: &l.deviceFaults, storeErr: p.states.err,
		progress: p.progress, variables: p.variables, deleted: p.deleted, usage: p.usage, devices: p.devices, groups: p.groups,
	}

	p.eraser = &eraser{
		records: records, taps: &l.taps,
		progress: p.progress, outcomes: p.outcomes, variables: p.variables, deleted: p.deleted, devices: p.devices,
	}

	*p.regions = regions{
		rows: p.devices.rows, config: &l.config, records: records,
		progress: p.progress, variables: p.variables, deleted: p.deleted, eraser: p.eraser,
	}

	return p
}

// Apply applies the entry at position pos of the log. The entry comes from [EncodeEntry], and [DecodeResults] decodes the result.
// Positions must increase: an entry at or below [Ledger.Pos] has already been applied, so Apply returns nil and changes nothing.
// A malformed entry changes nothing and has one Invalid result. The ledger does not retain the memory of entry.
//
// An entry that requires another build halts the ledger, and so does a failure of the store. No further entries are applied, and
// [Ledger.Halted] returns the reason.
func (l *Ledger) Apply(pos uint64, entry []byte) (result []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if pos <= l.progress.pos || l.haltErr() != nil {
		return nil
	}

	firstDelta := len(l.variables.undrained) // the deltas from this index on belong to this entry
	defer l.scratch.reset()

	cmds, err := decodeEntry(entry, &l.scratch)
	if err != nil && l.progress.haltOn(err) {
		return nil
	}

	prevPos := l.progress.pos

	// Old segments of the recent deltas are dropped between entries, based only on their size, so all replicas keep the same
	// deltas.
	l.variables.recent.rotate(prevPos, l.config.Past)
	l.progress.advance(pos)
	if err == nil {
		l.progress.noteEntryFormat(entry[0])
	}

	results := l.scratch.results[:0]
	if err != nil {
		results = append(results, invalid(err.Error()))
	}

	for _, c := range cmds {
		// The ledger keeps recent deltas from the first decision with Decision.Late set on, whether that is a whole transaction
		// or one ledger's branch of it, which ShareOf returns.
		if d, ok := c.(*Decision); ok && d.Late || !ok && ShareOf(c).Late {
			l.variables.recent.begin(prevPos)
		}

		results = append(results, l.applyCommand(c))
		if l.haltErr() != nil {
			return nil
		}
	}

	result = l.scratch.encode(results)
	l.progress.extendHash(entry, result, l.variables.undrained[firstDelta:])
	l.notifyFeed(l.variables.undrained[firstDelta:], false)
	l.watchers.notifyEntryListener(l.progress.point())

	if l.regions.changed {
		l.notifyRegionWatchers()
	}

	return result
}

// Halted returns why the replica has stopped applying entries, or nil if it has not. A halted ledger may have applied part of an
// entry, so its snapshots must not be used.
func (l *Ledger) Halted() error {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.haltErr()
}

// haltErr is [Ledger.Halted] for a caller that holds the lock.
func (l *Ledger) haltErr() error {
	if l.progress.halted == nil {
		return l.states.err()
	}
	return l.progress.halted
}

// applyCommand dispatches a command to the part that applies it. Pointers are commands that were decoded into the scratch. The
// argument true for decide means that the decision is a whole transaction rather than one ledger's branch of it.
func (l *Ledger) applyCommand(c Command) Result {
	switch c := c.(type) {
	case *Decision:
		return l.decider.decide(*c, true)
	case *Confirm:
		return l.outcomes.confirm(*c)
	case Decision:
		return l.decider.decide(c, true)
	case Prepare:
		return l.decider.prepare(c)
	case Conclude:
		return l.decider.conclude(c)
	case Finish:
		return l.decider.finish(c)
	case Abort:
		return l.decider.abort(c)
	case Settled:
		return l.decider.settle(c)
	case Register:
		return l.outcomes.register(c)
	case Inquire:
		return l.outcomes.inquire(c)
	case Peek:
		return l.outcomes.peek(c)
	case Confirm:
		return l.outcomes.confirm(c)
	case End:
		return l.outcomes.end(c)
	case Logged:
		return l.variables.outbox.report(c, l.progress.pos)
	case Left:
		return l.variables.outbox.leave(c)
	case MarkView:
		return l.states.systemRecords().recordView(c)
	case HandIn:
		return l.pushes.apply(c)
	case Erase:
		return l.regions.erase(c)
	case SetRegion, SetOther, Import, Tidy, Purge, Republish:
		return l.regions.apply(c)
	}

	return invalid("unknown command")
}
