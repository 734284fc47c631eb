package commit

import (
	"maps"
	"math"
	"slices"
	"sort"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Delta is the change that a committed transaction made to one variable. All deltas of one entry have the same Pos. Deltas are
// ordered as in the log.
//
//pb:options decode=decodeDelta
type Delta struct {
	Pos      uint64  `pb:"4"`
	Variable wire.ID `pb:"1=Kind 2=Key"`
	Bytes    []byte  `pb:"3"`
}

// maxSilos bounds the number of silos that the outbox waits for.
const maxSilos = 4096

// outbox keeps each delta until every silo in logged has reported it as durable with a [Logged]. Exported names call the deltas
// in the outbox "owed".
//
// Every silo applies the log and drains all its deltas by itself. So the outbox is needed in only one case: a silo has drained a
// delta, lost it before it was durable, and resumes from a snapshot that covers the delta's entry. That snapshot still contains
// the deltas that the silo had not reported. This is sufficient if the outbox waits for each silo that hosts variables:
//
//   - A silo joins with its first Logged, before it hosts any variable. Deltas that were dropped by then have been logged by the
//     other silos. The new silo gets them by comparing replicas, like any new replica.
//   - A silo leaves when it no longer hosts any variable. Deltas that were kept only for this silo are dropped. If it comes back,
//     it may lack some deltas, so it joins as a new replica: it sends a first Logged again, and compares replicas.
//
// Above maxOutboxMemory, the oldest deltas spill to the ledger's store: see variables_outbox_spill.go.
type outbox struct {
	faults *faults

	spill        spill             // the deltas that are older than those in buffered
	buffered     []Delta           // sorted by Pos; all are after lowWatermark
	bytes        int               // the total size of buffered
	logged       map[string]uint64 // the silos that the outbox waits for, and the position that each has reported
	lowWatermark uint64            // the lowest position in logged; math.MaxUint64 if logged is empty
}

func newOutbox(silos []string, f *faults, spilled spill) outbox {
	o := outbox{faults: f, spill: spilled, logged: make(map[string]uint64, len(silos)), lowWatermark: math.MaxUint64}
	for _, silo := range silos {
		o.addSilo(silo, 0)
	}
	return o
}

func (o *outbox) addSilo(silo string, pos uint64) {
	o.logged[silo] = pos
	o.lowWatermark = min(o.lowWatermark, pos)
}

func (o *outbox) add(d Delta) {
	if d.Pos <= o.lowWatermark {
		return
	}

	// Batches contain whole entries, so deltas are spilled only before the first delta of an entry is added.
	for o.bytes > maxOutboxMemory && o.buffered[len(o.buffered)-1].Pos < d.Pos && o.spill.isAllowed() {
		o.spillOldest()
	}

	o.buffered = append(o.buffered, d)
	o.bytes += d.size()
}

// spillOldest moves one batch from memory to the store.
func (o *outbox) spillOldest() {
	n := 0
	for size := 0; n < len(o.buffered) && size < batchBytes; n++ {
		size += o.buffered[n].size()
	}
	n = o.countUpTo(o.buffered[n-1].Pos)

	o.spill.add(o.buffered[:n])
	o.dropOldest(n)
}

func sizeOf(deltas []Delta) (bytes int) {
	for _, d := range deltas {
		bytes += d.size()
	}

	return bytes
}

// countUpTo returns how many of the deltas in memory are at positions up to pos.
func (o *outbox) countUpTo(pos uint64) int {
	return sort.Search(len(o.buffered), func(i int) bool { return o.buffered[i].Pos > pos })
}

// remove drops the deltas of a variable.
func (o *outbox) remove(v wire.ID) {
	if matches := func(d Delta) bool { return d.Variable == v }; slices.ContainsFunc(o.buffered, matches) {
		o.buffered = slices.DeleteFunc(slices.Clone(o.buffered), matches)
		o.bytes = sizeOf(o.buffered)
	}

	o.spill.remove(v)
}

// report applies a Logged from the entry at pos.
func (o *outbox) report(c Logged, pos uint64) Result {
	previousPos, known := o.logged[c.Silo]
	switch {
	case c.Silo == "" || !known && len(o.logged) >= maxSilos:
		return invalid("no such silo")
	case c.Pos >= pos:
		return invalid("a position that was not applied cannot have been logged")
	case !known:
		o.addSilo(c.Silo, c.Pos)
	case c.Pos > previousPos:
		o.logged[c.Silo] = c.Pos
		if previousPos == o.lowWatermark || o.faults.waitForOneSilo.On() {
			o.trim()
		}
	}

	return Result{Code: Done}
}

func (o *outbox) leave(c Left) Result {
	if c.Silo == "" {
		return invalid("no such silo")
	}

	if previousPos, known := o.logged[c.Silo]; known {
		delete(o.logged, c.Silo)
		if previousPos == o.lowWatermark {
			o.trim()
		}
	}

	return Result{Code: Done}
}

// trim drops the deltas that no silo needs any more.
func (o *outbox) trim() {
	o.lowWatermark = math.MaxUint64
	for _, pos := range o.logged {
		o.lowWatermark = min(o.lowWatermark, pos)
	}
	if o.faults.waitForOneSilo.On() && len(o.logged) > 0 {
		o.lowWatermark = slices.Max(slices.Collect(maps.Values(o.logged)))
	}

	o.spill.trim(o.lowWatermark)
	o.dropOldest(o.countUpTo(o.lowWatermark))
}

// dropOldest drops the first n deltas that are in memory.
func (o *outbox) dropOldest(n int) {
	o.bytes -= sizeOf(o.buffered[:n])

	// Move the remaining deltas to the front if that is cheap and the array is not mostly unused. Otherwise just reslice.
	switch remaining := len(o.buffered) - n; {
	case remaining == 0:
		o.buffered = nil
	case remaining <= 4*n && len(o.buffered) >= cap(o.buffered)/4: // under a steady load, the slice is never reallocated
		o.buffered = slices.Delete(o.buffered, 0, n)
	default:
		clear(o.buffered[:n])
		o.buffered = o.buffered[n:]
	}
}

// Owes reports whether the outbox holds any delta after the given position.
func (l *Ledger) Owes(after uint64) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()

	o := &l.variables.outbox

	return o.countUpTo(after) < len(o.buffered) || !o.spill.isEmpty() && o.spill.last > after
}

// Outbox returns the retained deltas after a position, in log order. These are the deltas that some silo in [Ledger.Silos] has
// not logged yet. Its cost is proportional to the result, which may not fit into memory: see [Ledger.EachOwed]. If the ledger is
// halted afterwards, some deltas may be missing.
func (l *Ledger) Outbox(after uint64) []Delta {
	deltas := []Delta{}
	_ = l.EachOwed(after, func(d Delta) error {
		deltas = append(deltas, d)
		return nil
	})

	return deltas
}

// EachOwed calls each with the deltas that [Ledger.Outbox] would return, as of one moment, without blocking Apply. It stops at
// the first error from each or from the ledger's store.
func (l *Ledger) EachOwed(after uint64, each func(Delta) error) error {
	l.mu.RLock()
	captured := l.variables.outbox.capture(after)
	rows := l.variables.outbox.captureRows()
	l.mu.RUnlock()

	if rows != nil {
		defer rows.Release()
	}

	return captured.each(rows, each)
}

// capturedOutbox is the deltas of an outbox after a position, at one moment.
type capturedOutbox struct {
	after    uint64
	buffered []Delta // the deltas that were in memory
}

func (o *outbox) capture(after uint64) capturedOutbox {
	return capturedOutbox{after: max(after, o.lowWatermark), buffered: slices.Clone(o.buffered[o.countUpTo(after):])}
}

// captureRows returns the rows of the store, or nil if the outbox has nothing there.
func (o *outbox) captureRows() CapturedRows {
	if o.spill.isEmpty() {
		return nil
	}

	return o.spill.store.CaptureRows()
}

// each calls f with the spilled deltas in rows, and then with the deltas that were in memory. rows must have been captured at the
// same moment as c, and may be nil.
func (c capturedOutbox) each(rows CapturedRows, f func(Delta) error) error {
	if rows != nil {
		if err := eachSpilled(rows, c.after, f); err != nil {
			return err
		}
	}

	return eachAfter(c.buffered, 0, f)
}

// LoggedUpTo returns the position up to which a silo has reported all deltas as logged. It returns 0 for a silo that the ledger
// does not wait for.
func (l *Ledger) LoggedUpTo(silo string) uint64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.variables.outbox.logged[silo]
}

// Silos returns the sorted names of the silos that deltas are kept for. Compare them with the membership, because a delayed
// [Logged] may re-add a silo that has [Left].
func (l *Ledger) Silos() []string {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return slices.Sorted(maps.Keys(l.variables.outbox.logged))
}
