package commit

import (
	"maps"
	"math"
	"slices"
	"sort"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Delta is what a committed block did to one variable. Deltas of one entry have one Pos; their order is
// the order of the log.
//
//pb:options decode=decodeDelta
type Delta struct {
	Pos      uint64  `pb:"4"`
	Variable wire.ID `pb:"1=Kind 2=Key"`
	Bytes    []byte  `pb:"3"`
}

// maxSilos bounds how many silos are waited for.
const maxSilos = 4096

// outbox keeps each delta until every silo in logged has reported it durable, by a [Logged].
//
// Every silo applies the log and drains all its deltas by itself. So the outbox serves one case only: a silo has drained a
// delta, has lost it before it was durable, and goes on from a snapshot that covers the delta's entry. That snapshot still
// has the deltas that the silo had not reported. This is enough if the outbox waits for each silo that keeps variables:
//
//   - A silo joins by its first Logged, before variables are kept on it. The other silos have logged all deltas that are no longer
//     kept by then. The new silo gets those by comparing replicas, like any new replica.
//   - A silo leaves when no variable is kept on it any more. The deltas that only it was waited for are dropped. If it comes back,
//     it may lack some, so it joins as a new replica: it sends a first Logged again, and compares replicas.
//
// Above outboxBytes the oldest deltas move to the ledger's store: see outbox_spill.go.
type outbox struct {
	faults *faults

	spill  spill             // the deltas before those in kept
	kept   []Delta           // by Pos, all after the floor
	bytes  int               // the sizes of those
	logged map[string]uint64 // the silos that are waited for, and the position that each has reported
	floor  uint64            // the least position in logged; the maximum if logged is empty
}

func newOutbox(silos []string, f *faults, spilled spill) outbox {
	o := outbox{faults: f, spill: spilled, logged: make(map[string]uint64, len(silos)), floor: math.MaxUint64}
	for _, silo := range silos {
		o.enter(silo, 0)
	}
	return o
}

func (o *outbox) enter(silo string, pos uint64) {
	o.logged[silo] = pos
	o.floor = min(o.floor, pos)
}

func (o *outbox) add(d Delta) {
	if d.Pos <= o.floor {
		return
	}

	// Batches have whole entries, so deltas move only before the first one of an entry.
	for o.bytes > outboxBytes && o.kept[len(o.kept)-1].Pos < d.Pos && o.spill.isAllowed() {
		o.spillOldest()
	}

	o.kept = append(o.kept, d)
	o.bytes += d.size()
}

// spillOldest moves one batch from memory to the store.
func (o *outbox) spillOldest() {
	n := 0
	for size := 0; n < len(o.kept) && size < batchBytes; n++ {
		size += o.kept[n].size()
	}
	n = o.upTo(o.kept[n-1].Pos)

	o.spill.add(o.kept[:n])
	o.dropOldest(n)
}

func sizeOf(deltas []Delta) (bytes int) {
	for _, d := range deltas {
		bytes += d.size()
	}

	return bytes
}

// upTo returns how many deltas are kept of positions up to pos.
func (o *outbox) upTo(pos uint64) int {
	return sort.Search(len(o.kept), func(i int) bool { return o.kept[i].Pos > pos })
}

// remove drops the deltas of a variable.
func (o *outbox) remove(v wire.ID) {
	if isOwn := func(d Delta) bool { return d.Variable == v }; slices.ContainsFunc(o.kept, isOwn) {
		o.kept = slices.DeleteFunc(slices.Clone(o.kept), isOwn)
		o.bytes = sizeOf(o.kept)
	}

	o.spill.remove(v)
}

// report applies a Logged of the entry at a position.
func (o *outbox) report(c Logged, pos uint64) Result {
	before, known := o.logged[c.Silo]
	switch {
	case c.Silo == "" || !known && len(o.logged) >= maxSilos:
		return invalid("no such silo")
	case c.Pos >= pos:
		return invalid("a position that was not applied cannot have been logged")
	case !known:
		o.enter(c.Silo, c.Pos)
	case c.Pos > before:
		o.logged[c.Silo] = c.Pos
		if before == o.floor || o.faults.firstToLog.On() {
			o.trim()
		}
	}

	return Result{Code: Done}
}

func (o *outbox) leave(c Left) Result {
	if c.Silo == "" {
		return invalid("no such silo")
	}

	if before, known := o.logged[c.Silo]; known {
		delete(o.logged, c.Silo)
		if before == o.floor {
			o.trim()
		}
	}

	return Result{Code: Done}
}

// trim drops the deltas that no silo needs any more.
func (o *outbox) trim() {
	o.floor = math.MaxUint64
	for _, pos := range o.logged {
		o.floor = min(o.floor, pos)
	}
	if o.faults.firstToLog.On() && len(o.logged) > 0 {
		o.floor = slices.Max(slices.Collect(maps.Values(o.logged)))
	}

	o.spill.trim(o.floor)
	o.dropOldest(o.upTo(o.floor))
}

// dropOldest drops the first n deltas that are in memory.
func (o *outbox) dropOldest(n int) {
	o.bytes -= sizeOf(o.kept[:n])

	// Move the rest to the front if that is cheap, and the array is not mostly unused. Otherwise only cut the front off.
	switch left := len(o.kept) - n; {
	case left == 0:
		o.kept = nil
	case left <= 4*n && len(o.kept) >= cap(o.kept)/4: // under a steady load the list is never made anew
		o.kept = slices.Delete(o.kept, 0, n)
	default:
		clear(o.kept[:n])
		o.kept = o.kept[n:]
	}
}

// Owes says whether deltas after a position are kept.
func (l *Ledger) Owes(after uint64) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()

	o := &l.variables.outbox

	return o.upTo(after) < len(o.kept) || !o.spill.isEmpty() && o.spill.last > after
}

// Outbox returns the kept deltas after a position, in log order: those that some silo of [Ledger.Silos]
// has not logged yet. It costs what it returns, which may not fit into memory: see [Ledger.EachOwed]. If the ledger has
// halted afterwards, some may be missing.
func (l *Ledger) Outbox(after uint64) []Delta {
	deltas := []Delta{}
	_ = l.EachOwed(after, func(d Delta) error {
		deltas = append(deltas, d)
		return nil
	})

	return deltas
}

// EachOwed calls each with the deltas of [Ledger.Outbox], as of one moment. Entries are applied meanwhile. It stops at the
// first error, which is that of each or of the ledger's store.
func (l *Ledger) EachOwed(after uint64, each func(Delta) error) error {
	l.mu.RLock()
	owed := l.variables.outbox.capture(after)
	rows := l.variables.outbox.captureRows()
	l.mu.RUnlock()

	if rows != nil {
		defer rows.Release()
	}

	return owed.each(rows, each)
}

// capturedOutbox is the deltas of an outbox after a position, at one moment.
type capturedOutbox struct {
	after uint64
	kept  []Delta // those that were in memory
}

func (o *outbox) capture(after uint64) capturedOutbox {
	return capturedOutbox{after: max(after, o.floor), kept: slices.Clone(o.kept[o.upTo(after):])}
}

// captureRows returns the rows of the store, or nil if the outbox has nothing there.
func (o *outbox) captureRows() CapturedRows {
	if o.spill.isEmpty() {
		return nil
	}

	return o.spill.store.CaptureRows()
}

// each calls f with the deltas in the rows of the same moment, which may be nil, and then with those that were in memory.
func (c capturedOutbox) each(rows CapturedRows, f func(Delta) error) error {
	if rows != nil {
		if err := eachSpilled(rows, c.after, f); err != nil {
			return err
		}
	}

	return eachAfter(c.kept, 0, f)
}

// LoggedUpTo returns up to which position a silo has reported all deltas logged; 0 for a silo that is not
// waited for.
func (l *Ledger) LoggedUpTo(silo string) uint64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.variables.outbox.logged[silo]
}

// Silos returns, sorted, the silos that deltas are kept for. Compare them with the membership: a delayed [Logged] may add a
// silo again that has [Left].
func (l *Ledger) Silos() []string {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return slices.Sorted(maps.Keys(l.variables.outbox.logged))
}
