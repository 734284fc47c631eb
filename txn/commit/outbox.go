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
type outbox struct {
	faults *faults

	kept   []Delta           // by Pos, all after the floor
	logged map[string]uint64 // the silos that are waited for, and the position that each has reported
	floor  uint64            // the least position in logged; the maximum if logged is empty
}

func newOutbox(silos []string, f *faults) outbox {
	o := outbox{faults: f, logged: make(map[string]uint64, len(silos)), floor: math.MaxUint64}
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
	if d.Pos > o.floor {
		o.kept = append(o.kept, d)
	}
}

// upTo returns how many deltas are kept of positions up to pos.
func (o *outbox) upTo(pos uint64) int {
	return sort.Search(len(o.kept), func(i int) bool { return o.kept[i].Pos > pos })
}

// remove drops the deltas of a variable.
func (o *outbox) remove(v wire.ID) {
	if isOwn := func(d Delta) bool { return d.Variable == v }; slices.ContainsFunc(o.kept, isOwn) {
		o.kept = slices.DeleteFunc(slices.Clone(o.kept), isOwn)
	}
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
	n := o.upTo(o.floor)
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
	return l.variables.outbox.upTo(after) < len(l.variables.outbox.kept)
}

// Outbox returns the kept deltas after a position, in log order: those that some silo of [Ledger.Silos]
// has not logged yet. It costs what it returns.
func (l *Ledger) Outbox(after uint64) []Delta {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return slices.Clone(l.variables.outbox.kept[l.variables.outbox.upTo(after):])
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
