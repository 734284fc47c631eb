package friend

import (
	"errors"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This is the silo's side of a request in which a device hands in the signed units of its friends. Notary.Answer calls
// deliver. For each unit in order, take checks the signatures and the grants. prepare then checks that the ledger has
// counted all that the unit follows, and adds the ledger's names to the dots that it has observed. enter submits a batch to
// the ledger in the author's name. A unit for which no time is left keeps the zero Result, which is Again.
//
// The silo trusts neither the author nor the carrier. The carrier may repeat, reorder or leave out units, so the ledger's
// receipts decide: a counted unit is Done, and one that follows an uncounted change is Later. The author may name dots that
// it has never seen, so prepare checks them against the needs (Overreaches). An error in a Refusal gives Never.

var errNeeds = errors.New("it follows a change that the silos do not have yet")

var errOverreach = errors.New("it removes what its author did not have when it signed")

// delivery is the units of one request on their way to the ledger. Consecutive single changes of one device share one entry
// of the ledger. A group has an entry to itself.
type delivery struct {
	*Notary
	judge    Judge
	units    []Opened
	results  []Result
	batch    []int                                        // the units that wait for that entry
	receipts map[commit.Tag]map[crdt.Actor]commit.Receipt // as read since the last entry
}

func (n *Notary) deliver(signed [][]byte) []Result {
	d := &delivery{
		Notary: n, judge: Judge{Scheme: n.Authority.Scheme, Faults: n.Faults, Authority: n.Authority.Public, Bulletin: n.Bulletin, atSilo: true},
		units: make([]Opened, len(signed)), results: make([]Result, len(signed)), receipts: map[commit.Tag]map[crdt.Actor]commit.Receipt{},
	}

	for i := range signed {
		if i > 0 && n.late() {
			break
		}
		d.take(i, signed[i])
	}

	d.enter()
	return d.results
}

// take gives a unit its result, or adds it to the batch.
func (d *delivery) take(i int, signed []byte) {
	p := &d.units[i]
	var err error
	*p, err = Open(signed)
	if err == nil {
		err = d.judge.Unit(p, signed, d.began)
	}

	if err != nil {
		if errors.Is(err, grant.ErrForged) {
			d.Forged++
		}
		d.results[i] = failed(Refusal{err})
		return
	}

	if !d.joins(p) {
		d.enter()
	}

	if d.counted(p) {
		d.results[i].Outcome = Done
	} else if err := d.prepare(p); err != nil {
		d.results[i] = failed(err)
	} else {
		d.batch = append(d.batch, i)
	}
}

// joins says whether p can go into the same entry of the ledger as the batch: both are single changes of one device, and the
// needs of p are counted already. If they are not, the batch may have them, so take enters the batch first.
func (d *delivery) joins(p *Opened) bool {
	if len(d.batch) == 0 {
		return true
	}

	first := &d.units[d.batch[0]]
	a, b := &first.Changes[0], &p.Changes[0]
	return first.Author.Principal == p.Author.Principal && a.Opening.Device == b.Opening.Device && a.Group.ID == 0 && b.Group.ID == 0 && d.met(p)
}

// receipt returns the ledger's receipt of an alias in a variable. It is empty if there is none, and for an actor that is no
// alias.
func (d *delivery) receipt(variable commit.Tag, alias crdt.Actor) commit.Receipt {
	if d.receipts[variable] == nil {
		all := d.Silo.Receipts(variable)
		d.receipts[variable] = make(map[crdt.Actor]commit.Receipt, len(all))
		for _, r := range all {
			d.receipts[variable][Alias(d.judge.Scheme, r.Owner, r.Opening)] = r.Receipt
		}
	}

	return d.receipts[variable][alias]
}

// count returns how far the ledger has come in the sequence of a change.
func (d *delivery) count(p *Opened, c *commit.Change) uint64 {
	s := d.judge.Scheme
	return d.receipt(TagOf(s, c.Variable), Alias(s, OwnerOf(s, p.Author.Principal), c.Opening.Name)).Count
}

func (d *delivery) counted(p *Opened) bool {
	return !slices.ContainsFunc(p.Changes, func(c commit.Change) bool { return d.count(p, &c) < c.Number })
}

// met says whether the ledger has counted all changes that p needs. The device that hands p in may have left them out.
func (d *delivery) met(p *Opened) bool {
	lacks := func(n Need) bool { return d.receipt(n.Variable, n.Alias).Count < n.Number }
	return d.Faults.Passes(UnitNeeds, !slices.ContainsFunc(p.Needs, lacks))
}

// isNext says whether the change before the i-th of a unit is counted, or is about to be.
func (d *delivery) isNext(p *Opened, i int) bool {
	c := &p.Changes[i]
	precedes := func(b commit.Change) bool { return b.Number+1 == c.Number && b.Sequence() == c.Sequence() }
	return c.Number <= d.count(p, c)+1 || slices.ContainsFunc(p.Changes[:i], precedes) ||
		slices.ContainsFunc(d.batch, func(b int) bool { return precedes(d.units[b].Changes[0]) })
}

// prepare says why p cannot go to the ledger. Otherwise it rewrites p's operations: each dot that they have observed under
// an alias gets the ledger's name too.
func (d *delivery) prepare(p *Opened) (err error) {
	if !d.met(p) {
		return errNeeds
	}
	if err := d.Silo.Vet(p); err != nil {
		return err
	}

	for i := range p.Changes {
		if !d.isNext(p, i) {
			return errNeeds
		}

		c := &p.Changes[i]
		tag := TagOf(d.judge.Scheme, c.Variable)
		overreaches := false
		c.Op, err = d.Silo.Renamed(c.Variable, c.Op, func(run crdt.Run, each func(crdt.Run)) {
			each(run) // the ledger ignores an alias, and some types cannot decode an operation that has observed nothing
			r := d.receipt(tag, run.Actor)
			overreaches = overreaches || Overreaches(run, Seen(p.Needs, tag, run.Actor), r)
			_ = r.Became(run, commit.Actor, each) // the author has done without the rest
		})
		if err != nil {
			return Refusal{err}
		}
		if !d.Faults.Passes(UnitReach, !overreaches) {
			return errOverreach
		}
	}

	return nil
}

// enter hands the batch in, and sets the results of its units. A failure postpones only those units. If it failed the whole
// request, the device would repeat the request for ever, and its own changes would wait behind it.
func (d *delivery) enter() {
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
			d.results[i] = failed(err)
		} else {
			d.results[i] = d.result(&d.units[i], stopped)
		}
	}

	if first := &d.results[d.batch[0]]; first.Outcome == Again { // or the device would ask without a pause
		*first = failed(errNeeds)
	}

	d.batch = nil
}

func (d *delivery) result(p *Opened, stopped map[commit.Sequence]error) Result {
	if d.counted(p) {
		return Result{Outcome: Done}
	}

	for _, c := range p.Changes {
		if why := stopped[c.Sequence()]; why != nil {
			return failed(why)
		}
	}

	return Result{}
}
