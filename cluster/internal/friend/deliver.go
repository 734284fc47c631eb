package friend

import (
	"errors"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file implements the silo's side of a request in which a device pushes the signed units of its friends. Notary.Answer calls
// deliver. For each unit in order, process checks the signatures and the grants. prepare then checks that the ledger has
// processed all changes that the unit depends on, and adds the ledger's names to the dots that the unit has observed. flush
// submits a batch to the ledger on the author's behalf. A unit for which no time is left keeps the zero Result, whose Outcome is
// Again (retry at once).
//
// The silo trusts neither the author nor the relaying device. That device may repeat, reorder or omit units, so the ledger's
// receipts decide: the outcome is Done for a processed unit, and Later for a unit that depends on an unprocessed change. The author
// may name dots that it has never seen, so prepare checks them against the unit's dependencies (Overreaches). An error of type
// Refusal results in Never (permanently refused).
//
// A friend is a device of another principal. A unit is one change or one group, signed by the device of its author. A grant is a
// signed permission to read or write variables. A sequence is the numbered changes that one incarnation of a device
// (commit.Opening) has made to one variable, and the ledger's receipt records how many of them it has processed. An alias is the
// hash by which friends know that incarnation. An operation has observed the dots that it removes or replaces. The ledger gives
// each dot that it applies a new id, which is the ledger's name for it.

var errMissingDependency = errors.New("it follows a change that the silos do not have yet")

var errExceedsDependencies = errors.New("it removes what its author did not have when it signed")

// delivery is the state for submitting the units of one request to the ledger. Consecutive single changes of one device share one
// ledger entry. A group gets its own entry.
type delivery struct {
	*Notary
	verifier Judge
	units    []Opened
	results  []Result
	batch    []int                                        // the indexes of the units for the next ledger entry
	receipts map[commit.Tag]map[crdt.Actor]commit.Receipt // a cache, cleared after each ledger entry
}

func (n *Notary) deliver(signed [][]byte) []Result {
	d := &delivery{
		Notary: n, verifier: Judge{Scheme: n.Authority.Scheme, Faults: n.Faults, Authority: n.Authority.Public, Bulletin: n.Bulletin, atSilo: true},
		units: make([]Opened, len(signed)), results: make([]Result, len(signed)), receipts: map[commit.Tag]map[crdt.Actor]commit.Receipt{},
	}

	for i := range signed {
		if i > 0 && n.isOutOfTime() {
			break
		}
		d.process(i, signed[i])
	}

	d.flush()
	return d.results
}

// process sets the result of a unit, or adds the unit to the batch.
func (d *delivery) process(i int, signed []byte) {
	unit := &d.units[i]
	var err error
	*unit, err = Open(signed) // only decodes it
	if err == nil {
		err = d.verifier.Unit(unit, signed, d.start)
	}

	if err != nil {
		if errors.Is(err, grant.ErrForged) {
			d.Forged++
		}
		d.results[i] = failureResult(Refusal{err})
		return
	}

	if !d.canJoinBatch(unit) {
		d.flush()
	}

	if d.isProcessed(unit) {
		d.results[i].Outcome = Done
	} else if err := d.prepare(unit); err != nil {
		d.results[i] = failureResult(err)
	} else {
		d.batch = append(d.batch, i)
	}
}

// canJoinBatch reports whether unit can go into the same ledger entry as the batch: both are single changes of one device, and
// the dependencies of unit are already processed. If they are not, they may be in the batch, so process flushes the batch first.
func (d *delivery) canJoinBatch(unit *Opened) bool {
	if len(d.batch) == 0 {
		return true
	}

	first := &d.units[d.batch[0]]
	a, b := &first.Changes[0], &unit.Changes[0]
	return first.Author.Principal == unit.Author.Principal && a.Opening.Device == b.Opening.Device && a.Group.ID == 0 && b.Group.ID == 0 && d.depsMet(unit)
}

// receipt returns the ledger's receipt for an alias in a variable. The receipt is empty if there is none, or if the actor is not
// an alias.
func (d *delivery) receipt(variable commit.Tag, alias crdt.Actor) commit.Receipt {
	if d.receipts[variable] == nil {
		all := d.Silo.Receipts(variable)
		d.receipts[variable] = make(map[crdt.Actor]commit.Receipt, len(all))
		for _, r := range all {
			d.receipts[variable][Alias(d.verifier.Scheme, r.Owner, r.Opening)] = r.Receipt
		}
	}

	return d.receipts[variable][alias]
}

// count returns how many changes the ledger has processed in the sequence of c.
func (d *delivery) count(unit *Opened, c *commit.Change) uint64 {
	s := d.verifier.Scheme
	return d.receipt(TagOf(s, c.Variable), Alias(s, OwnerOf(s, unit.Author.Principal), c.Opening.Name)).Count
}

func (d *delivery) isProcessed(unit *Opened) bool {
	return !slices.ContainsFunc(unit.Changes, func(c commit.Change) bool { return d.count(unit, &c) < c.Number })
}

// depsMet reports whether the ledger has processed all changes that unit depends on. The device that pushes unit may have omitted
// them. Faults.Passes returns its second argument, unless a test has disabled that check.
func (d *delivery) depsMet(unit *Opened) bool {
	isMissing := func(n Need) bool { return d.receipt(n.Variable, n.Alias).Count < n.Number }
	return d.Faults.Passes(UnitNeeds, !slices.ContainsFunc(unit.Needs, isMissing))
}

// isNext reports whether the predecessor of a unit's i-th change is processed, or is about to be.
func (d *delivery) isNext(unit *Opened, i int) bool {
	c := &unit.Changes[i]
	precedes := func(b commit.Change) bool { return b.Number+1 == c.Number && b.Sequence() == c.Sequence() }
	return c.Number <= d.count(unit, c)+1 || slices.ContainsFunc(unit.Changes[:i], precedes) ||
		slices.ContainsFunc(d.batch, func(b int) bool { return precedes(d.units[b].Changes[0]) })
}

// prepare returns an error if unit cannot be submitted to the ledger. Otherwise it rewrites the unit's operations: each dot that
// they have observed under an alias also gets the ledger's name.
func (d *delivery) prepare(unit *Opened) (err error) {
	if !d.depsMet(unit) {
		return errMissingDependency
	}
	// Vet refuses a unit that is too costly, or whose author has seen data that the cluster has lost.
	if err := d.Silo.Vet(unit); err != nil {
		return err
	}

	for i := range unit.Changes {
		if !d.isNext(unit, i) {
			return errMissingDependency
		}

		c := &unit.Changes[i]
		tag := TagOf(d.verifier.Scheme, c.Variable)
		exceedsDependencies := false
		// Renamed replaces each run of observed dots by the runs that the callback passes to each. Seen returns the last dot that
		// the dependencies cover, and Receipt.Became translates a run to the ledger's names.
		c.Op, err = d.Silo.Renamed(c.Variable, c.Op, func(run crdt.Run, each func(crdt.Run)) {
			each(run) // the ledger ignores an alias, and some types cannot decode an operation that has observed nothing
			r := d.receipt(tag, run.Actor)
			exceedsDependencies = exceedsDependencies || Overreaches(run, Seen(unit.Needs, tag, run.Actor), r)
			_ = r.Became(run, commit.Actor, each) // dots that the ledger has not applied are skipped; the unit does not depend on them
		})
		if err != nil {
			return Refusal{err}
		}
		if !d.Faults.Passes(UnitReach, !exceedsDependencies) {
			return errExceedsDependencies
		}
	}

	return nil
}

// flush submits the batch to the ledger, and sets the results of its units. A failure postpones only those units. If it failed
// the whole request, the device would repeat the request forever, and its own changes would be stuck behind it.
func (d *delivery) flush() {
	if len(d.batch) == 0 {
		return
	}

	var changes []commit.Change
	for _, i := range d.batch {
		changes = append(changes, d.units[i].Changes...)
	}

	stopped, err := d.Silo.Apply(d.units[d.batch[0]].Author.Principal, changes)
	clear(d.receipts)

	for _, i := range d.batch {
		if err != nil {
			d.results[i] = failureResult(err)
		} else {
			d.results[i] = d.result(&d.units[i], stopped)
		}
	}

	if first := &d.results[d.batch[0]]; first.Outcome == Again { // otherwise the device would retry without a delay
		*first = failureResult(errMissingDependency)
	}

	d.batch = nil
}

func (d *delivery) result(unit *Opened, stopped map[commit.Sequence]error) Result {
	if d.isProcessed(unit) {
		return Result{Outcome: Done}
	}

	for _, c := range unit.Changes {
		if cause := stopped[c.Sequence()]; cause != nil {
			return failureResult(cause)
		}
	}

	return Result{}
}
