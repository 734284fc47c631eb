package commit

import (
	"sync"

	mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"
)

// This file wires the parts of a ledger together, and has Apply, which a silo calls for each committed entry of the Raft
// log. Apply decodes the entry, gives each command to its part, extends the hash, and tells the listeners. The other methods
// of Ledger are in the files of the parts that they read.

// Ledger is the replicated state machine: transactional state by key, the outcomes of blocks, and the
// deltas that blocks owe to variables. Feed it the entries of one log in order. One goroutine applies,
// drains and restores; [Ledger.Load], [Ledger.Validate], [Ledger.Snapshot] and the other readers may run
// beside it.
type Ledger struct {
	config Config

	mu sync.RWMutex // guards all below, with all that the parts own
	parts
	generation uint64 // counts restores, which replace the parts

	// These belong to one replica, and stay when it is restored.
	watchers     watchers
	taps         taps
	feed         *feed
	scratch      scratch
	faults       faults
	deviceFaults deviceFaults

	regionWatchers []*func()
}

// parts has the replicated state. Each part owns its fields, and knows only the parts that newParts gives it. None takes a lock.
// The package's comment says what each is for.
type parts struct {
	progress  *progress
	states    *states
	outcomes  *outcomes
	variables *variables
	decider   *decider

	usage   *usages
	devices *devices
	groups  *groups
	handIns *handIns

	deleted deletedVariables
	eraser  *eraser
	regions *regions
}

// NewLedger returns an empty ledger.
func NewLedger(c Config) *Ledger {
	l := &Ledger{config: c.withDefaults()}
	l.faults.blindOps = mutations.Order.Switch()
	l.parts = l.newParts(c.emptyStore())
	return l
}

// newParts makes empty parts over a store, which may be nil. It needs no lock.
func (l *Ledger) newParts(store Store) (p parts) {
	p.progress = newProgress(l.config.Number)
	p.states = newStates(store, l.config.Lister)
	records := p.states.ownRecords()
	p.deleted = deletedVariables{records}
	p.outcomes = newOutcomes(&l.config, p.progress, &l.faults)
	p.regions = new(regions)
	p.variables = newVariables(&l.config, p.progress, &l.faults, openSpill(store, records), variableHooks{
		closedAt: p.regions.closedAt, actorOf: p.regions.actorOf, onDelta: l.taps.add, onGlobal: p.regions.logBlock,
	})
	p.decider = &decider{
		number: l.config.Number, faults: &l.faults, watchers: &l.watchers,
		progress: p.progress, outcomes: p.outcomes, states: p.states, variables: p.variables,
	}

	p.usage = newUsages()
	p.devices = newDevices(store, records, p.usage)
	p.groups = &groups{records: records}
	p.handIns = &handIns{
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

// Apply applies the entry at pos of the log, from [EncodeEntry], and returns what [DecodeResults]
// reads. Positions grow; an entry at or below [Ledger.Pos] was applied before and returns nil without
// effect. Bytes that are no entry change nothing and have one Invalid result. The ledger keeps nothing
// of entry's memory.
//
// An entry that requires another build ends that, and so does a failure of the store. Nothing more is applied, and
// [Ledger.Halted] says why.
func (l *Ledger) Apply(pos uint64, entry []byte) (result []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if pos <= l.progress.pos || l.halt() != nil {
		return nil
	}

	made := len(l.variables.fresh) // the deltas from here on are this entry's
	defer l.scratch.reset()

	cmds, err := decodeEntry(entry, &l.scratch)
	if err != nil && l.progress.haltOn(err) {
		return nil
	}

	before := l.progress.pos

	// Old eras of the recent deltas are dropped between entries, and by their size alone, so all replicas keep the same.
	l.variables.past.rotate(before, l.config.Past)
	l.progress.advance(pos)
	if err == nil {
		l.progress.noteEntryFormat(entry[0])
	}

	rs := l.scratch.results[:0]
	if err != nil {
		rs = append(rs, invalid(err.Error()))
	}

	for _, c := range cmds {
		// The ledger keeps recent deltas from the first late decision on, be it whole or a share.
		if d, ok := c.(*Decision); ok && d.Late || !ok && ShareOf(c).Late {
			l.variables.past.begin(before)
		}

		rs = append(rs, l.applyCommand(c))
		if l.halt() != nil {
			return nil
		}
	}

	result = l.scratch.encode(rs)
	l.progress.chain(entry, result, l.variables.fresh[made:])
	l.tellFeed(l.variables.fresh[made:], false)
	l.watchers.tellTrail(l.progress.point())

	if l.regions.changed {
		l.tellRegion()
	}

	return result
}

// Halted says why the replica has stopped applying entries, or returns nil. A halted ledger may have applied a part of an
// entry, so no snapshot of it must be used.
func (l *Ledger) Halted() error {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.halt()
}

func (l *Ledger) halt() error {
	if l.progress.halted == nil {
		return l.states.err()
	}
	return l.progress.halted
}

// applyCommand gives a command to the part that applies it. Pointers are commands that were decoded into the scratch. The
// argument true of decide says that the decision is a whole block, and not a share.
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
		return l.states.ownRecords().markView(c)
	case HandIn:
		return l.handIns.apply(c)
	case Erase:
		return l.regions.erase(c)
	case SetRegion, SetOther, Import, Tidy, Purge:
		return l.regions.apply(c)
	}

	return invalid("unknown command")
}
