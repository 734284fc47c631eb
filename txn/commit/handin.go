package commit

import (
	"bytes"
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Actor is the replica id under which the ledger changes variables.
const Actor crdt.Actor = 1

const (
	// keptOpenings is how many openings of a device are remembered although it has their answers: a copy of its store
	// may lack them. maxOpenings is how many are remembered at all.
	keptOpenings, maxOpenings = 8, 1024
	// sharedTime is how long an opening is remembered to which changes of peers may refer.
	sharedTime = int64(30 * 24 * time.Hour)
	// DeviceTime is how long a device is remembered after its last change.
	DeviceTime = 400 * 24 * time.Hour
	// sweepTime is how often devices are looked at for that.
	sweepTime = int64(24 * time.Hour)
	// jumpTime is the longest step of time that is believed. A longer one may come from a silo with a wrong clock.
	jumpTime = 30 * sweepTime
	// maxDenied bounds, for one principal, the bytes of receipts that began with a refusal.
	maxDenied = 1 << 20
)

// devices is what the ledger remembers of the changes that were handed in.
type devices struct {
	all    *table[deviceKey, device]
	gone   goneDevices
	rows   Rows // have the receipts
	times  deviceTimes
	denied map[Owner]int64 // see maxDenied; it follows from the receipts
	usage  usages          // it follows from the devices and their receipts
}

// deviceTimes are in nanoseconds since 1970.
type deviceTimes struct {
	latest  int64 // the bound of timestamps of the last change
	swept   int64
	horizon int64 // of devices that are not remembered
	skipped int64 // the sum of the steps that were not believed
}

// believed returns a time without the steps that were not believed.
func (t *deviceTimes) believed(now int64) int64 { return now - t.skipped }

func newDevices(rows Rows) devices {
	if rows == nil {
		rows = newMemoryRows()
	}
	return devices{all: newTable[deviceKey, device](), rows: rows, denied: map[Owner]int64{}}
}

type deviceKey struct {
	owner Owner
	id    uint64
}

type receiptKey struct {
	owner Owner
	Sequence
}

// device is copied before it is changed: a snapshot may be reading it.
type device struct {
	// horizon is the last birth of the openings that are forgotten. One that is not known and was born later is new.
	horizon  int64
	openings []opening // by birth
}

type opening struct {
	name          crdt.Actor
	born, touched int64 // touched is without the skipped time
	shared        bool
	bytes, denied int64 // of its receipts: see chargeReceipt
}

func (d *device) find(name crdt.Actor) int {
	return slices.IndexFunc(d.openings, func(o opening) bool { return o.name == name })
}

// handing is one hand-in while it is applied.
type handing struct {
	HandIn
	ledger   *Ledger
	devices  map[uint64]*device // copies
	answers  map[Sequence]*answering
	order    []*answering
	observed receiptRecord // the last that became has read
	deltas   map[wire.ID][][]byte
	changed  []wire.ID // in the order of their first deltas
	failed   map[wire.ID]*failures
}

type answering struct {
	Answered
	first *Change
}

func (l *Ledger) handIn(c HandIn) Result {
	if l.config.EffectAs == nil {
		return invalid("this ledger takes no changes of devices")
	}
	l.sweep(c.Now)
	l.burySome()
	hidden := c.Hide(func(v wire.ID) bool { return l.deletedAt(v) != 0 }) // its silo may have been behind
	h := &handing{HandIn: c, ledger: l, devices: map[uint64]*device{}, answers: map[Sequence]*answering{}, deltas: map[wire.ID][][]byte{}}
	for unit := range Units(c.Changes) {
		if unit[0].Grouped() {
			h.takeGroup(unit)
		} else {
			h.take(&unit[0])
		}
		if l.halt() != nil { // a receipt may have been missed
			return Result{}
		}
		h.noteFailures(unit)
	}
	answer := Handed{Pos: l.pos, Deltas: h.joined()}
	l.emit(effects{deltas: answer.Deltas})
	for _, a := range h.order {
		if a.Receipt.Count > a.Before {
			l.devices.putReceipt(receiptRecord{receiptKey{c.Owner, a.Sequence}, a.first.Opening.Device, a.Receipt.compact()}, a.Before == 0)
		}
		a.Receipt = a.Receipt.since(a.first)
		answer.Sequences = append(answer.Sequences, a.Answered)
	}
	for id, d := range h.devices { // in any order: each concerns its own receipts
		if d.openings = slices.DeleteFunc(d.openings, func(o opening) bool { return o.bytes == 0 }); len(d.openings) == 0 {
			continue
		}
		if id == c.Device {
			answer.Newest = d.openings[len(d.openings)-1].born
		}
		l.meet(deviceKey{c.Owner, id}, d.horizon)
		h.prune(id, d)
		l.devices.put(deviceKey{c.Owner, id}, *d)
	}
	hidden.Reveal(&answer)
	return Result{Code: Done, Reply: answer.Append(nil), HasReply: true}
}

// Counted says whether the ledger remembers that it has applied or refused a change of a sequence.
func (l *Ledger) Counted(owner Owner, s Sequence) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if l.deletedAt(s.Variable) != 0 {
		s.Variable = hiddenName(s.Variable)
	}
	_, has := l.devices.liveReceipt(receiptKey{owner, s})
	return has
}

// receipt returns what the ledger remembers of a sequence.
func (h *handing) receipt(s Sequence) (_ receiptRecord, ok bool) {
	k := receiptKey{h.Owner, s}
	if r, has := h.ledger.devices.receipt(k); has && !h.ledger.bury(r.deviceKey()) {
		return r, true
	}
	return receiptRecord{receiptKey: k}, false
}

// take applies one change if it is the next of its sequence.
func (h *handing) take(c *Change) {
	switch a := h.answerOf(c); {
	case a.Stop != 0, a.Receipt.has(c):
	case !a.Receipt.precedes(c):
		a.Stop = CauseForked
	case c.Refusal != 0:
		h.count(c, a, effect{cause: c.Refusal, reason: c.Reason})
	default:
		own, _ := h.ledger.own.get(c.Variable)
		h.count(c, a, h.effectOf(c, own))
	}
}

// count applies the next change of a sequence, or notes its refusal.
func (h *handing) count(c *Change, a *answering, e effect) {
	r, cause, reason := &a.Receipt, e.cause, e.reason
	if cause != 0 && r.Count == 0 && h.ledger.devices.denied[h.Owner] >= maxDenied {
		a.Stop, a.Reason = cause, reason
		return
	}
	if cause != 0 {
		r.refuse(cause, reason)
	} else {
		h.apply(c, r, e)
	}
	if r.Count == 0 {
		d := h.device(c.Opening.Device)
		h.ledger.devices.chargeReceipt(h.Owner, &d.openings[d.find(c.Opening.Name)], c.Variable, cause != 0)
	}
	r.advance(c)
}

// deniedSize is about what a receipt with a refusal takes.
func deniedSize(v wire.ID) int { return len(v.Kind()) + len(v.Key()) + 2*MaxReason }

// answerOf returns the answer for the sequence of a change, which begins as what is remembered.
func (h *handing) answerOf(c *Change) *answering {
	a := h.answers[c.Sequence()]
	if a != nil {
		if a.first.Opening != c.Opening {
			a.Stop = CauseForked
		}
		return a
	}
	known, has := h.receipt(c.Sequence())
	a = &answering{Answered{Sequence: c.Sequence(), Receipt: known.receipt, Before: known.receipt.Count}, c}
	h.answers[c.Sequence()], h.order = a, append(h.order, a)
	d := h.device(c.Opening.Device)
	at := d.find(c.Opening.Name)
	switch {
	case has && known.device != c.Opening.Device:
		a.Stop = CauseForked
		return a
	case at < 0 && c.Opening.Born <= d.horizon:
		a.Stop = CauseForgotten
		return a
	case at < 0:
		at, _ = slices.BinarySearchFunc(d.openings, c.Opening.Born, func(o opening, born int64) int { return cmp.Compare(o.born, born) })
		d.openings = slices.Insert(d.openings, at, opening{name: c.Opening.Name, born: c.Opening.Born})
	}
	o := &d.openings[at]
	o.touched, o.shared = h.ledger.devices.times.believed(h.Now), o.shared || h.Shared
	return a
}

func (h *handing) device(id uint64) *device {
	if h.devices[id] == nil {
		h.ledger.bury(deviceKey{h.Owner, id})
		d, known := h.ledger.devices.all.get(deviceKey{h.Owner, id})
		if d.openings = slices.Clone(d.openings); !known {
			d.horizon = h.ledger.devices.times.horizon
		}
		h.devices[id] = &d
	}
	return h.devices[id]
}

// effect is what a change does under the ledger's name, or why it does nothing.
type effect struct {
	delta, own []byte
	fold       Fold
	cause      Cause
	reason     string
}

// effectOf computes an effect. own is what the ledger keeps of the variable.
func (h *handing) effectOf(c *Change, own []byte) effect {
	l := h.ledger
	naming := &crdt.Naming{Latest: l.devices.times.next(h.Now), Became: func(run crdt.Run, each func(crdt.Run)) error {
		return h.became(c.Variable, run, each)
	}}
	delta, newOwn, err := l.effectAs(c.Variable, own, bytes.Clone(c.Op), naming)
	found := naming.Found
	switch {
	case errors.As(err, &l.halted):
		return effect{cause: CauseLater}
	case errors.Is(err, ErrNameLost):
		return effect{cause: CauseTooOld, reason: err.Error()}
	case err != nil:
		return effect{cause: CauseInvalid, reason: err.Error()}
	case found.Online != "":
		return effect{cause: CauseInvalid, reason: found.Online}
	case !found.OwnedBy(h.Owner, true) && !l.faults.anyWriter.On():
		return effect{cause: CauseInvalid, reason: crdt.ErrOtherWriter.Error()}
	case h.orphaned(c.Variable, found.Sequences) && !l.faults.takeOrphans.On():
		return effect{cause: CauseInvalid, reason: crdt.Orphaned}
	case found.Last-found.First != c.Last-c.After:
		return effect{cause: CauseInvalid, reason: "it has another number of dots than on its device"}
	}
	return effect{delta: delta, own: newOwn, fold: Fold{c.After, c.Last, found.First}}
}

func (h *handing) apply(c *Change, r *Receipt, e effect) {
	h.ledger.putOwn(c.Variable, e.own)
	r.fold(e.fold)
	if len(e.delta) > 0 {
		if h.deltas[c.Variable] == nil {
			h.changed = append(h.changed, c.Variable)
		}
		h.deltas[c.Variable] = append(h.deltas[c.Variable], e.delta)
	}
}

// became translates observed dots of a device. Those of an overlay are no part of any state here.
func (h *handing) became(variable wire.ID, run crdt.Run, each func(crdt.Run)) error {
	if !run.Actor.IsOpening() {
		return nil
	}
	s := Sequence{run.Actor, variable}
	if a := h.answers[s]; a != nil {
		return a.Receipt.Became(run, Actor, each)
	}
	if h.observed.Sequence != s {
		h.observed, _ = h.receipt(s)
	}
	return h.observed.receipt.Became(run, Actor, each)
}

// joined returns one delta for each variable.
func (h *handing) joined() (deltas []Delta) {
	for _, v := range h.changed {
		all := h.deltas[v]
		if len(all) > 1 {
			sum := h.ledger.config.Object(v)
			for _, d := range all {
				_, _ = sum.Join(d) // the type has just encoded it
			}
			all[0] = sum.State()
		}
		deltas = append(deltas, Delta{Pos: h.ledger.pos, Variable: v, Bytes: all[0]})
	}
	return deltas
}

// prune forgets the oldest openings of a device, if it has their answers.
func (h *handing) prune(id uint64, d *device) {
	for len(d.openings) > 0 && h.prunes(id, d.openings[0], len(d.openings)) {
		o := d.openings[0]
		h.ledger.devices.charge(h.Owner, -o.bytes, -o.denied)
		h.ledger.devices.removeReceipts(deviceKey{h.Owner, id}, o)
		d.horizon, d.openings = max(d.horizon, o.born), d.openings[1:]
	}
}

// prunes says whether the oldest of so many openings of a device is forgotten.
func (h *handing) prunes(id uint64, o opening, of int) bool {
	needed := id != h.Device || o.born >= h.Open || o.shared && h.ledger.devices.times.believed(h.Now)-o.touched < sharedTime
	return of > keptOpenings && (!needed || of > maxOpenings)
}

// sweep forgets the devices that have changed nothing for DeviceTime. They remain to be buried.
func (d *devices) sweep(now int64) {
	since := now - d.times.swept
	if d.times.swept = now; max(since, -since) > jumpTime {
		d.times.skipped += since
		return
	}
	before := now - int64(DeviceTime)
	var gone goneDevices
	view[deviceKey, device]{d.all.base, d.all.over}.all(func(k deviceKey, one device) bool {
		if !slices.ContainsFunc(one.openings, func(o opening) bool { return max(o.touched+d.times.skipped, o.born) > before }) {
			gone = append(gone, deviceRecord{k, one, true})
		}
		return true
	})
	for _, r := range gone {
		for _, o := range r.openings {
			d.charge(r.owner, -o.bytes, -o.denied)
			d.times.horizon = max(d.times.horizon, o.born)
		}
		d.all.remove(r.deviceKey)
		d.usage.add(r.owner, -1, -DeviceSize)
	}
	d.gone = append(gone, d.gone...)
	slices.SortFunc(d.gone, func(a, b deviceRecord) int { return a.compare(b.deviceKey) })
}

// next returns the greatest timestamp that the next change may have. It grows, so that bounded writes keep their order. It is
// a little ahead, because a write must win over what it has observed, also from a silo whose clock is. It does not follow a
// silo whose clock was far ahead.
func (t *deviceTimes) next(now int64) int64 {
	bound := now + int64(crdt.DefaultMaxDrift)
	if t.latest >= bound && t.latest-bound < int64(time.Minute) {
		bound = t.latest + 1
	}
	t.latest = bound
	return bound
}
