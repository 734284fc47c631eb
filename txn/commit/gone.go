package commit

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
)

// The ledger forgets a device that has changed nothing for DeviceTime, in two steps. Both run while a HandIn is applied.
//
// First, the daily sweep marks all old devices as gone, in memory alone. Their receipts are ignored from then on. It marks
// all at once because earlier releases forget them in one entry, and the results of later entries depend on that.
//
// Second, later hand-ins purge the gone devices, a few at a time: they replace the receipts by a tombstone. A hand-in purges
// whole devices, and always those that it names. No result, tombstone or stream of a snapshot shows how far purging has
// come.

// purgedAtOnce is after how many bytes of receipts a hand-in purges no further device. That is about 256 receipts.
const purgedAtOnce = 56 << 10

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

// forgetOld moves the devices that have changed nothing for DeviceTime to those that are gone. It frees their quota, and
// raises the horizon for unknown devices, so that none of their changes is applied again.
//
// If the time has jumped since the last sweep, a silo's clock may be wrong. Then it forgets nothing, and adds the jump to
// skipped, so that no device ages by it. touched is a time without those jumps, and touched+skipped is comparable with now.
func (d *devices) forgetOld(now int64) {
	since := now - d.times.swept
	d.times.swept = now
	if max(since, -since) > jumpTime {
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
			d.usage.charge(r.owner, -o.bytes, -o.denied)
			d.times.horizon = max(d.times.horizon, o.born)
		}

		d.all.remove(r.deviceKey)
		d.usage.add(r.owner, -1, -DeviceSize)
	}

	d.gone = append(gone, d.gone...)
	slices.SortFunc(d.gone, func(a, b deviceRecord) int { return a.compare(b.deviceKey) })
}

// purgeSome purges the first devices that are gone.
func (d *devices) purgeSome() {
	for room := int64(purgedAtOnce); room > 0 && len(d.gone) > 0; {
		first := d.gone[0]
		for _, o := range first.openings {
			room -= o.bytes
		}
		d.purge(first.deviceKey)
	}
}

// purge replaces the receipts of a device by its tombstone, if it is gone.
func (d *devices) purge(k deviceKey) (wasGone bool) {
	at, is := d.gone.find(k)
	if !is {
		return false
	}

	d.putTombstone(k.stateKey(), d.tombstoneOf(k))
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

// withTombstones returns the states in memory as they are when all devices that are gone are purged. So the stream of a
// snapshot is the same however far purging has come. A checkpoint, whose rows are nil, keeps the gone devices instead.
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
