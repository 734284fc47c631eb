package commit

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
)

// Earlier releases forget all old devices in one entry, and the results of later entries depend on that. So a sweep does the same,
// but in memory alone: the devices are gone, and their receipts count no more. Later hand-ins bury them, a few at a time.
// No result, tombstone or stream of a snapshot shows how far that is.

// buriedAtOnce is after how many bytes of receipts a hand-in buries no further device. That is about 256 receipts.
const buriedAtOnce = 56 << 10

// goneDevices is sorted by key. It is never changed in place, because a snapshot may be reading it.
type goneDevices []deviceRecord

func (k deviceKey) compare(o deviceKey) int {
	return cmp.Or(cmp.Compare(k.id, o.id), bytes.Compare(k.owner[:], o.owner[:]))
}

func (g goneDevices) find(k deviceKey) (int, bool) {
	return slices.BinarySearchFunc(g, k, func(r deviceRecord, k deviceKey) int { return r.compare(k) })
}

func (g goneDevices) has(k deviceKey) bool {
	_, is := g.find(k)
	return is
}

// burySome buries the first devices that are gone.
func (l *Ledger) burySome() {
	for room := int64(buriedAtOnce); room > 0 && len(l.devices.gone) > 0; {
		first := l.devices.gone[0]
		for _, o := range first.openings {
			room -= o.bytes
		}
		l.bury(first.deviceKey)
	}
}

// bury replaces the receipts of a device by its tombstone, if it is gone.
func (l *Ledger) bury(k deviceKey) (wasGone bool) {
	d := &l.devices
	at, is := d.gone.find(k)
	if !is {
		return false
	}
	l.putTombstone(k.stateKey(), l.tombstoneOf(k))
	for _, o := range d.gone[at].openings {
		d.removeReceipts(k, o)
	}
	if at == 0 && len(d.gone) > 1 {
		d.gone = d.gone[1:]
	} else {
		d.gone = slices.Concat(d.gone[:at], d.gone[at+1:])
	}
	return true
}

// withTombstones returns the states in memory as they are when all is buried.
func (d *capturedDevices) withTombstones(states view[StateKey, state]) view[StateKey, state] {
	if d.rows == nil || len(d.gone) == 0 {
		return states
	}
	all := table[StateKey, state]{base: states.base, over: map[StateKey]change[state]{}}
	maps.Copy(all.over, states.over)
	for _, r := range d.gone {
		stored, _ := all.get(r.stateKey())
		t, _ := DecodeTombstone(stored.value)
		t = t.with(r.device).counting(r, d.rows)
		all.put(r.stateKey(), state{value: t.Append(nil)})
	}
	return view[StateKey, state]{all.base, all.over}
}
