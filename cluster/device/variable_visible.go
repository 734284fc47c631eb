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

// The host reads variables through this file: Read returns a state, and Pull serves a watcher, which is a reader that wants each
// change of the variable. holds.logChange calls showNext for each new change, and bases.absorb calls advance when a base
// advances. Both update the cached state with a delta, and append the novelty to the variable's delta buffer, from which
// watchers catch up. If no delta can express the update, invalidate drops the cache, and watchers get the whole state.
//
// See doc.go for the terms that this file uses.

// visibleState decides whether the application may read a variable, and computes what it sees: the base, joined with the effects of
// the log, of the changes from friends, and of the overlay (a local layer: see Machine.Overlay). It caches the result in
// variable.shown, and keeps the cache up to date with deltas.
type visibleState struct {
	*env
	cuts *cuts

	// See Ages.
	expiryChecks    uint64
	lastExpiryCheck int64 // when expiryChecks was last incremented
	oldest          int64 // the earliest authorization time of the variables pulled since then
}

// Read returns the state that the device shows for a variable. The state is valid until the next call to the machine. The error
// is an ErrNotHeld, a wire.ErrDenied if a silo has denied the variable, ErrDropped, or wire.ErrDeleted.
func (m *Machine) Read(id wire.ID) (wire.Object, error) {
	v := m.vars.byID[id]
	if err := m.visibleState.unreadable(v); err != nil {
		return nil, err
	}
	return m.visibleState.view(v), nil
}

// Held returns the readable variables of a kind, sorted. If kind is "", it returns those of all kinds.
func (m *Machine) Held(kind string) (ids []wire.ID) {
	for id, v := range m.vars.byID {
		if (kind == "" || id.Kind() == kind) && m.visibleState.unreadable(v) == nil {
			ids = append(ids, id)
		}
	}

	sort.Slice(ids, func(i, j int) bool { return compareIDs(ids[i], ids[j]) < 0 }) // smaller in WebAssembly than slices.SortFunc
	return ids
}

// Pull advances a watcher's cursor to the present. If the variable's delta buffer reaches back to the cursor, Pull puts the missed
// novelties into the cursor and returns nil. Otherwise it returns the whole state, as Read does.
func (m *Machine) Pull(id wire.ID, cursor *wire.Tail) (wire.Object, error) {
	state, err := m.Read(id)
	if err != nil {
		return nil, err
	}

	v := m.vars.byID[id]
	if !m.silo.isSubscribed(v) && !v.onlyLocal() {
		m.visibleState.oldest = min(m.visibleState.oldest, v.confirmed)
	}
	if v.deltaBuffer == nil {
		v.deltaBuffer = &deltaBuffer{id: m.config.Random() | 1}
	}

	t := v.deltaBuffer
	// A cursor (wire.Tail) consists of the id of a delta buffer (Trail) and the number of the next novelty in it.
	next := wire.Tail{Trail: t.id, Number: t.first + uint64(len(t.novelties))}
	next.Reset = cursor.Trail != t.id || cursor.Number < t.first || cursor.Number > next.Number
	if !next.Reset {
		next.Novelties = slices.Clone(t.novelties[cursor.Number-t.first:])
		state = nil
	}

	*cursor = next
	return state, nil
}

// Ages returns a counter that increases when a pulled variable may have gone without a silo's authorization for longer than
// Config.Keep, and when the clock has gone back. Effects.Changed reports neither event. So a watcher of many variables must pull
// them all again when the counter changes.
func (m *Machine) Ages() uint64 {
	d := &m.visibleState
	if now := m.clock.now(); now < d.lastExpiryCheck || m.clock.tooOld(d.oldest) {
		d.expiryChecks++
		d.lastExpiryCheck = now
		d.oldest = now
	}

	return d.expiryChecks
}

// Overlay applies an operation to a local layer on top of a variable. The layer is not stored, and never leaves the device.
func (m *Machine) Overlay(id wire.ID, op []byte) error {
	return m.visibleState.addToOverlay(m.vars.byID[id], op)
}

// DropOverlay discards the layer that Overlay has written to.
func (m *Machine) DropOverlay(id wire.ID) {
	if v := m.vars.byID[id]; v != nil && v.overlay != nil {
		v.overlay = nil
		v.invalidate()
		m.out.changed(v)
	}
}

// overlay contains what dataflow processes have written to a variable on this device.
type overlay struct {
	actor       crdt.Actor
	writerState []byte
	state       wire.Object
}

// addToOverlay implements [Machine.Overlay].
func (d *visibleState) addToOverlay(v *variable, op []byte) error {
	if err := d.unreadable(v); err != nil {
		return err
	}

	o := v.overlay
	if o == nil {
		o = &overlay{actor: crdt.FirstOverlay | crdt.Actor(d.config.Random()>>3), state: v.lattice.New()}
	}

	_, delta, writerState, err := v.tryOperation(d.view(v), d.clock.now(), op, o.actor, o.writerState, &crdt.Naming{})
	if err != nil || len(delta) == 0 {
		return err
	}
	if _, err := o.state.Join(delta); err != nil {
		return err
	}

	d.cached(v)
	o.writerState = writerState
	v.overlay = o

	if novelty := v.join(delta); len(novelty) > 0 {
		v.deltaBuffer.add(novelty)
		d.out.changed(v)
	}

	return nil
}

// unreadable returns the error of [Machine.Read]. v may be nil.
func (d *visibleState) unreadable(v *variable) error {
	switch {
	case v == nil:
		return ErrNotHeld
	case v.denied == ErrDropped.Error():
		return ErrDropped
	case v.denied == wire.ErrDeleted.Error():
		return wire.ErrDeleted
	case v.denied != "":
		return wrapReason(v.denied, wire.ErrDenied)
	case v.decodeErr != nil:
		return fmt.Errorf("what was sent of it is of another type than this build's: %w", &wire.DecodeFailure{Err: v.decodeErr})
	case !v.complete && d.cuts.missingReason(v) != "":
		return wrapReason(d.cuts.missingReason(v), ErrNotHeld)
	case !v.complete:
		return ErrNotHeld
	case !d.silo.isSubscribed(v) && d.clock.tooOld(v.confirmed) && !v.onlyLocal(): // an onlyLocal variable has no data that needs a silo's authorization
		return fmt.Errorf("no silo has confirmed it for %v: %w", time.Duration(d.clock.now()-v.confirmed).Round(time.Second), ErrNotHeld)
	}

	return nil
}

// view returns the state that the device shows for v. The result may be the base itself.
func (d *visibleState) view(v *variable) wire.Copyable {
	if v.shown == nil && len(v.log)+v.friendChanges == 0 && v.overlay == nil {
		return v.baseState()
	}
	return d.cached(v)
}

// cached returns the state that the device shows for v, in an object that is separate from the base.
func (d *visibleState) cached(v *variable) wire.Copyable {
	if v.shown != nil {
		return v.shown
	}

	v.shown = v.baseState().Clone()
	v.writerStates = map[crdt.Actor][]byte{}

	// A change of this store may have been reissued (push_reissue.go), and then refers to the dots of answered changes by their ledger
	// names. Those dots are still shown under their openings until the base contains them, so the change must observe both names.
	shownAs := openingNames(v.answered)
	for _, e := range v.log {
		observingBoth := *e
		if e.own && len(shownAs) > 0 {
			observingBoth.Op = v.withAlternateNames(e.Op, shownAs)
		}

		v.join(d.nextEffect(v, &observingBoth))
		e.findings = observingBoth.findings
	}

	if v.friendChanges > 0 {
		d.friends.shared.layer(v)
	}
	if v.overlay != nil {
		v.join(v.overlay.state.State())
	}

	return v.shown
}

// showNext shows an entry that is about to be appended to the log.
func (d *visibleState) showNext(v *variable, e *entry) {
	if v.lattice != nil && (v.shown != nil || v.deltaBuffer != nil) {
		d.cached(v)
		v.deltaBuffer.add(v.join(d.nextEffect(v, e)))
	}
}

// join joins a delta into the shown state, and returns the novelty.
func (v *variable) join(delta []byte) []byte {
	if len(delta) == 0 {
		return nil
	}
	novelty, _ := v.shown.Join(delta) // cannot fail: the variable's own type has just encoded the delta
	return novelty
}

// nextEffect returns the delta of e, which must be the next entry after those that are already shown.
func (d *visibleState) nextEffect(v *variable, e *entry) []byte {
	delta, writerState := d.effect(v, e, v.writerStates[e.Opening.Name], false)
	v.writerStates[e.Opening.Name] = writerState
	return delta
}

// effect returns the delta that shows e, or, if withdraw is set, the delta that undoes e. writerState is the private data of e's
// opening: see variable.writerStates. An entry that this build cannot apply shows nothing, and the ledger decides whether it is valid.
//
// The delta already names the ledger as the writer, so that a write equals the one that the ledger will make.
func (d *visibleState) effect(v *variable, e *entry, writerState []byte, withdraw bool) (delta, newWriterState []byte) {
	if e.hidden {
		return nil, writerState
	}

	// The field Became translates each range of observed dots. Here it yields all names that the device has for them, and
	// receipt.Became yields the ledger's names.
	naming := &crdt.Naming{After: e.After, Writer: commit.Actor, Withdraw: withdraw, Became: func(r crdt.Run, each func(crdt.Run)) error {
		each(r)
		if d.friends != nil {
			d.friends.shared.otherName(v, r, each)
		}
		if receipt := findReceipt(v.receipts, r.Actor); receipt != nil && !d.config.faults.untranslated.On() {
			_ = receipt.Became(r, commit.Actor, each) // the other dots are still in the log
		}

		return nil
	}}

	delta, newWriterState, err := v.lattice.EffectAs(e.Opening.Name, writerState, e.Op, naming)
	e.findings = naming.Found
	if err != nil || e.findings.Online != "" { // Online is set for an operation that cannot be made without a connection to the silos
		return nil, writerState
	}

	return delta, newWriterState
}

// invalidate drops the cached state of v and its delta buffer. The next read recomputes the state. This is needed when something
// must disappear that no delta can undo.
func (v *variable) invalidate() {
	v.shown = nil
	v.writerStates = nil
	v.deltaBuffer = nil
}

// advance updates the shown state after the base has received a novelty and has absorbed some entries of the log. renamed means
// that the base has new receipts. The cost is proportional to the change, unless an entry was refused, has added to a counter, or
// was given another timestamp. In those cases the state is recomputed from scratch.
func (d *visibleState) advance(v *variable, novelty []byte, removed []*entry, renamed bool) {
	if v.friendChanges > 0 { // the changes from friends may have observed dots that have other names now
		v.invalidate()
		return
	}

	if v.shown == nil {
		if len(removed)+len(v.log) > 0 || v.overlay != nil {
			v.invalidate()
		}
		v.deltaBuffer.add(novelty)
		return
	}

	deltas := [][]byte{novelty}

	// Undo the effects of the entries that were removed from the log. The base contains them now, under the ledger's names.
	for _, e := range removed {
		withdrawn, _ := d.effect(v, e, nil, true)
		hasDots := e.Last > e.After || e.findings.Observed

		// No delta can undo a refused change, or an amount in a counter (findings.Rows). The ledger may have given a write
		// another timestamp (findings.Stamps). An effect without dots cannot be withdrawn, so the base must contain it exactly as
		// it was shown.
		if e.Refusal != 0 || e.findings.Rows || hasDots && e.findings.Stamps || !hasDots && len(withdrawn) > 0 && !v.baseState().Covers(withdrawn) {
			v.invalidate()
			return
		}

		deltas = append(deltas, withdrawn)
	}

	for _, e := range v.log {
		if !renamed {
			break
		}
		if !e.findings.Observed {
			continue
		}

		if e.findings.Rows {
			v.invalidate()
			return
		}

		// Apply the entry again, so that it also removes the dots that it has observed under their new names.
		reapplied, _ := d.effect(v, e, nil, false)
		deltas = append(deltas, reapplied)
	}

	// Publish everything as one delta, so that no watcher sees an element disappear under one name and reappear under another.
	joined, _ := v.joinDeltas(deltas)
	v.deltaBuffer.add(v.join(joined))
}

// deltaBuffer holds the latest novelties of a variable's shown state for its watchers. id is random, so that a cursor into a
// dropped buffer is not mistaken for a cursor into this one. first is the number of novelties[0].
type deltaBuffer struct {
	id, first uint64
	novelties [][]byte
	bytes     int
}

// deltaBufferBytes limits the size of a delta buffer. A watcher that is further behind reads the whole state.
const deltaBufferBytes = 256 << 10

func (t *deltaBuffer) add(novelty []byte) {
	if t == nil || len(novelty) == 0 {
		return
	}

	t.novelties = append(t.novelties, novelty)
	for t.bytes += len(novelty); t.bytes > deltaBufferBytes; t.first++ {
		t.bytes -= len(t.novelties[0])
		t.novelties[0] = nil
		t.novelties = t.novelties[1:]
	}
}
