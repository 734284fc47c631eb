//go:build !martinelli_page

package commit

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A deleted variable stays deleted. So no old copy of it can come back, and no dot of it is made twice. The ledger keeps a record
// under its tag, with the position of the deletion. One more for each family spares the other families the hash.
const deletedFamiliesKind = "martinelli.deleted-families"

func deletedFamily(kind string) StateKey {
	return StateKey{Grain: wire.NewID(deletedFamiliesKind, kind), State: wire.PlaceState}
}

// hiddenName stands for a deleted variable in receipts and hand-ins.
func hiddenName(variable wire.ID) wire.ID {
	tag := TagOf(variable)
	return wire.NewID(deletedKind, shortName(variable).Key()+"/"+hex.EncodeToString(tag[:]))
}

// deletedAt returns the position at which a variable was deleted, or 0.
func (l *Ledger) deletedAt(variable wire.ID) uint64 {
	if _, some := l.states.get(deletedFamily(variable.Kind())); !some {
		return 0
	}
	s, _ := l.states.get(TagOf(variable).stateKey(deletedKind))
	pos, _ := binary.Uvarint(s.value)
	return pos
}

// IsDeleted says whether a variable is deleted.
func (l *Ledger) IsDeleted(variable wire.ID) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.deletedAt(variable) != 0
}

// HasDeleted says whether any variable of a family is deleted.
func (l *Ledger) HasDeleted(family string) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	_, some := l.states.get(deletedFamily(family))
	return some
}

// Deleted returns the tags of all deleted variables. [Ledger.Drain] does not tell those of a snapshot.
func (l *Ledger) Deleted() (all []Tag) {
	l.Records(func(w Write) {
		if w.Key.Grain.Kind() != deletedKind {
			return
		}
		if b, _ := hex.DecodeString(w.Key.Grain.Key()); len(b) == len(Tag{}) {
			all = append(all, Tag(b))
		}
	})
	return all
}

// deleteVariable takes the name and the deltas of a variable out of the ledger.
func (l *Ledger) deleteVariable(v wire.ID) {
	l.fresh = append(l.fresh, Delta{Pos: l.pos, Variable: v}) // also again: a process may have missed it
	if l.deletedAt(v) != 0 {
		return
	}
	at := state{value: binary.AppendUvarint(nil, l.pos)}
	l.states.put(deletedFamily(v.Kind()), at)
	l.states.put(TagOf(v).stateKey(deletedKind), at)
	l.own.remove(v)
	if isOwn := func(d Delta) bool { return d.Variable == v }; slices.ContainsFunc(l.outbox.kept, isOwn) {
		l.outbox.kept = slices.DeleteFunc(slices.Clone(l.outbox.kept), isOwn)
	}
	for _, e := range l.past.eras {
		e.remove(v)
	}
	for _, t := range l.taps[v] {
		delete(t.traces, v)
	}
	rows := l.devices.rows.CaptureRows()
	defer rows.Release()
	eachReceipt(rows, TagOf(v).rows(), l.hide)
}

// remove takes the deltas of a variable out. It copies their pages, because a snapshot may be reading them.
func (e *era) remove(v wire.ID) {
	if e.index != nil && e.of(v) == nil { // an index is whole afterwards
		return
	}
	delete(e.index, v)
	name := wire.AppendText(wire.AppendText(nil, v.Kind()), v.Key())
	for i, page := range e.log {
		if !bytes.Contains(page, name) {
			continue
		}
		rest := pages{make([]byte, 0, len(page)+4*binary.MaxVarintLen64)} // with room, so it stays one page
		for old, d := range (pages{page}).from(mark{}) {
			if d.Variable == v {
				e.bytes -= d.cost()
				continue
			}
			if c := e.index[d.Variable]; c != nil {
				n, _ := slices.BinarySearchFunc(c.at, mark{int32(i), old.offset}, mark.compare)
				c.at[n].offset = int32(len(rest[0]))
			}
			rest = rest.with(d)
		}
		if e.log[i] = rest[0]; e.index != nil && int(e.indexed.page) == i {
			e.indexed.offset = int32(len(rest[0]))
		}
	}
}

func (m mark) compare(o mark) int { return int(cmp.Or(m.page-o.page, m.offset-o.offset)) }

// hide moves a receipt under the hidden name of its variable. A device may still ask whether a group was applied.
func (l *Ledger) hide(r receiptRecord) {
	d := &l.devices
	of, known := d.all.get(r.deviceKey())
	if !known {
		l.bury(r.deviceKey())
		return
	}
	of.openings = slices.Clone(of.openings) // a snapshot may be reading them
	defer d.all.put(r.deviceKey(), of)
	o, refused := &of.openings[of.find(r.Opening)], r.receipt.beganRefused()
	size, denied := ReceiptSize(r.Variable), int64(0)
	if refused {
		denied = int64(deniedSize(r.Variable))
	}
	o.bytes, o.denied = o.bytes-size, o.denied-denied
	d.charge(r.owner, -size, -denied)
	d.removeReceipt(r)

	r.Variable = hiddenName(r.Variable)
	if other, taken := d.receipt(r.receiptKey); taken && !l.bury(other.deviceKey()) { // a device has made that name up
		return
	}
	for i := range r.receipt.Refusals {
		r.receipt.Refusals[i].Reason = wire.ErrDeleted.Error()
	}
	d.chargeReceipt(r.owner, o, r.Variable, refused)
	d.putReceipt(r, true)
}
