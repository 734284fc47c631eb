package device

import (
	"fmt"
	"slices"
	"sort"
	"time"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// The host reads variables through this file: Read for a state, and Pull for a watcher. holds.logChange calls showNext for
// each new change, and bases.absorb calls advance when a base moves. Both update the cache by a delta, and append the new
// part to the variable's trail, from which watchers catch up. Where no delta will do, rebuild drops the cache, and watchers
// get the whole state.

// display decides whether the application may read a variable, and computes what it sees: the base, joined with the effects of the
// log, of the changes of friends, and of the overlay. It caches that in variable.shown, and keeps the cache up to date by deltas.
type display struct {
	*env
	cuts *cuts

	// See Ages.
	ages   uint64
	agedAt int64 // when ages has grown last
	oldest int64 // no variable that was pulled since then was confirmed earlier
}

// Read returns what the device shows of a variable. It is valid until the next call of the machine. The error is an
// ErrNotHeld, a wire.ErrDenied if a silo has refused the variable, ErrDropped, or wire.ErrDeleted.
func (m *Machine) Read(id wire.ID) (wire.Object, error) {
	v := m.vars.byID[id]
	if err := m.display.unreadable(v); err != nil {
		return nil, err
	}
	return m.display.view(v), nil
}

// Held returns the variables that can be read, sorted: of one kind, or of all if that is "".
func (m *Machine) Held(kind string) (ids []wire.ID) {
	for id, v := range m.vars.byID {
		if (kind == "" || id.Kind() == kind) && m.display.unreadable(v) == nil {
			ids = append(ids, id)
		}
	}

	sort.Slice(ids, func(i, j int) bool { return compareIDs(ids[i], ids[j]) < 0 }) // smaller in a browser than slices.SortFunc
	return ids
}

// Pull moves a watcher's position at to the present. If the variable's trail reaches back to at, Pull puts the missed
// novelties into at and returns nil. Otherwise it returns the whole state, as Read does.
func (m *Machine) Pull(id wire.ID, at *wire.Tail) (wire.Object, error) {
	state, err := m.Read(id)
	if err != nil {
		return nil, err
	}

	v := m.vars.byID[id]
	if !m.silo.follows(v) && !v.onlyLocal() {
		m.display.oldest = min(m.display.oldest, v.confirmed)
	}
	if v.trail == nil {
		v.trail = &trail{id: m.config.Random() | 1}
	}

	t := v.trail
	next := wire.Tail{Trail: t.id, Number: t.first + uint64(len(t.novelties))}
	next.Reset = at.Trail != t.id || at.Number < t.first || at.Number > next.Number
	if !next.Reset {
		next.Novelties = slices.Clone(t.novelties[at.Number-t.first:])
		state = nil
	}

	*at = next
	return state, nil
}

// Ages returns a number that grows when a variable that was pulled may have become older than Config.Keep, and when the clock has gone
// back. Effects.Changed reports neither. So a watcher of many variables pulls them all again then.
func (m *Machine) Ages() uint64 {
	d := &m.display
	if now := m.clock.now(); now < d.agedAt || m.clock.tooOld(d.oldest) {
		d.ages++
		d.agedAt = now
		d.oldest = now
	}

	return d.ages
}

// Overlay applies an operation in a layer over a variable, which is not stored and never leaves the device.
func (m *Machine) Overlay(id wire.ID, op []byte) error {
	return m.display.addToOverlay(m.vars.byID[id], op)
}

// DropOverlay takes the layer of Overlay away.
func (m *Machine) DropOverlay(id wire.ID) {
	if v := m.vars.byID[id]; v != nil && v.overlay != nil {
		v.overlay = nil
		v.rebuild()
		m.out.changed(v)
	}
}

// overlay is what processes have written on this device.
type overlay struct {
	actor crdt.Actor
	own   []byte
	state wire.Object
}

// addToOverlay is [Machine.Overlay].
func (d *display) addToOverlay(v *variable, op []byte) error {
	if err := d.unreadable(v); err != nil {
		return err
	}

	o := v.overlay
	if o == nil {
		o = &overlay{actor: crdt.FirstOverlay | crdt.Actor(d.config.Random()>>3), state: v.lattice.New()}
	}

	_, delta, own, err := v.try(d.view(v), d.clock.now(), op, o.actor, o.own, &crdt.Naming{})
	if err != nil || len(delta) == 0 {
		return err
	}
	if _, err := o.state.Join(delta); err != nil {
		return err
	}

	d.cached(v)
	o.own = own
	v.overlay = o

	if novelty := v.join(delta); len(novelty) > 0 {
		v.trail.add(novelty)
		d.out.changed(v)
	}

	return nil
}

// unreadable returns the error of [Machine.Read]. v may be nil.
func (d *display) unreadable(v *variable) error {
	switch {
	case v == nil:
		return ErrNotHeld
	case v.denied == ErrDropped.Error():
		return ErrDropped
	case v.denied == wire.ErrDeleted.Error():
		return wire.ErrDeleted
	case v.denied != "":
		return because(v.denied, wire.ErrDenied)
	case v.broken != nil:
		return fmt.Errorf("what was sent of it is of another type than this build's: %w", &wire.DecodeFailure{Err: v.broken})
	case !v.complete && d.cuts.whyMissing(v) != "":
		return because(d.cuts.whyMissing(v), ErrNotHeld)
	case !v.complete:
		return ErrNotHeld
	case !d.silo.follows(v) && d.clock.tooOld(v.confirmed) && !v.onlyLocal(): // a silo has nothing to confirm of an onlyLocal variable
		return fmt.Errorf("no silo has confirmed it for %v: %w", time.Duration(d.clock.now()-v.confirmed).Round(time.Second), ErrNotHeld)
	}

	return nil
}

// view returns what the device shows.
func (d *display) view(v *variable) wire.Copyable {
	if v.shown == nil && len(v.log)+v.ofFriends == 0 && v.overlay == nil {
		return v.baseState()
	}
	return d.cached(v)
}

// cached returns what the device shows, in another object than the base.
func (d *display) cached(v *variable) wire.Copyable {
	if v.shown != nil {
		return v.shown
	}

	v.shown = v.baseState().Clone()
	v.rows = map[crdt.Actor][]byte{}

	// An own change may have been renewed (age.go), and then names answered dots as the ledger does. Those dots are still
	// shown under their openings until the base has them, so the change must observe both names.
	shownAs := namesBefore(v.answered)
	for _, e := range v.log {
		both := *e
		if e.own && len(shownAs) > 0 {
			both.Op = v.observingAlso(e.Op, shownAs)
		}

		v.join(d.nextEffect(v, &both))
		e.found = both.found
	}

	if v.ofFriends > 0 {
		d.friends.shared.layer(v)
	}
	if v.overlay != nil {
		v.join(v.overlay.state.State())
	}

	return v.shown
}

// showNext shows an entry that is about to be appended to the log.
func (d *display) showNext(v *variable, e *entry) {
	if v.lattice != nil && (v.shown != nil || v.trail != nil) {
		d.cached(v)
		v.trail.add(v.join(d.nextEffect(v, e)))
	}
}

// join joins a delta into what is shown, and returns the part of it that was new.
func (v *variable) join(delta []byte) []byte {
	if len(delta) == 0 {
		return nil
	}
	novelty, _ := v.shown.Join(delta) // the variable's own type has just encoded it
	return novelty
}

// nextEffect returns the delta of the entry that follows those that are shown.
func (d *display) nextEffect(v *variable, e *entry) []byte {
	delta, own := d.effect(v, e, v.rows[e.Opening.Name], false)
	v.rows[e.Opening.Name] = own
	return delta
}

// effect returns the delta that shows e, or with withdraw the delta that takes it back. own is what e's opening keeps for
// itself: see variable.rows. An entry that this build cannot apply shows nothing, and the ledger decides about it.
//
// The delta already names the ledger as the writer, so that a write is equal to the one that the ledger will make.
func (d *display) effect(v *variable, e *entry, own []byte, withdraw bool) (delta, newOwn []byte) {
	if e.hidden {
		return nil, own
	}

	naming := &crdt.Naming{After: e.After, Writer: commit.Actor, Withdraw: withdraw, Became: func(r crdt.Run, each func(crdt.Run)) error {
		each(r)
		if d.friends != nil {
			d.friends.shared.otherName(v, r, each)
		}
		if receipt := find(v.receipts, r.Actor); receipt != nil && !d.config.faults.untranslated.On() {
			_ = receipt.Became(r, commit.Actor, each) // the rest is still in the log
		}

		return nil
	}}

	delta, newOwn, err := v.lattice.EffectAs(e.Opening.Name, own, e.Op, naming)
	e.found = naming.Found
	if err != nil || e.found.Online != "" {
		return nil, own
	}

	return delta, newOwn
}

// rebuild drops the cache of what v shows, and its trail. The next read computes it anew. That is needed when something has
// to disappear that no delta can take back.
func (v *variable) rebuild() {
	v.shown = nil
	v.rows = nil
	v.trail = nil
}

// advance updates what is shown after the base has got a novelty, and has taken over some entries of the log. renamed says that the
// base has new receipts. The cost is that of the change, unless an entry was refused, has added to a counter, or has got another
// timestamp: then all is computed anew.
func (d *display) advance(v *variable, novelty []byte, taken []*entry, renamed bool) {
	if v.ofFriends > 0 { // the changes of friends may have observed dots that have other names now
		v.rebuild()
		return
	}

	if v.shown == nil {
		if len(taken)+len(v.log) > 0 || v.overlay != nil {
			v.rebuild()
		}
		v.trail.add(novelty)
		return
	}

	deltas := [][]byte{novelty}

	// Take back the effects of the entries that have left the log. The base has them now, under the ledger's names.
	for _, e := range taken {
		withdrawn, _ := d.effect(v, e, nil, true)
		dots := e.Last > e.After || e.found.Observed

		// No delta can take back a refused change, or an amount in a counter (Rows). The ledger may have given a write
		// another timestamp (Stamps). An effect without dots cannot be withdrawn, so the base must have it as it was shown.
		if e.Refusal != 0 || e.found.Rows || dots && e.found.Stamps || !dots && len(withdrawn) > 0 && !v.baseState().Covers(withdrawn) {
			v.rebuild()
			return
		}

		deltas = append(deltas, withdrawn)
	}

	for _, e := range v.log {
		if !renamed {
			break
		}
		if !e.found.Observed {
			continue
		}

		if e.found.Rows {
			v.rebuild()
			return
		}

		// Apply the entry again, so that it also ends the dots that it has observed under their new names.
		again, _ := d.effect(v, e, nil, false)
		deltas = append(deltas, again)
	}

	// As one delta, so that no watcher sees an element leave under one name and come back under another.
	sum, _ := v.sum(deltas)
	v.trail.add(v.join(sum))
}

// trail is the latest novelties of what a variable shows, for its watchers. id is random, so that a position in a dropped
// trail is not taken for one in this. first is the number of novelties[0].
type trail struct {
	id, first uint64
	novelties [][]byte
	bytes     int
}

// trailBytes bounds a trail. A watcher that is further behind reads the state.
const trailBytes = 256 << 10

func (t *trail) add(novelty []byte) {
	if t == nil || len(novelty) == 0 {
		return
	}

	t.novelties = append(t.novelties, novelty)
	for t.bytes += len(novelty); t.bytes > trailBytes; t.first++ {
		t.bytes -= len(t.novelties[0])
		t.novelties[0] = nil
		t.novelties = t.novelties[1:]
	}
}
