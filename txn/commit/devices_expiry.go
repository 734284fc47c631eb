package commit

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
)

// The ledger forgets a device that has changed nothing for DeviceTime, in two steps. Both run while a HandIn is being applied.
//
// First, the daily sweep (a scan of all devices) marks all inactive devices as expired, in memory only. Their receipts are
// ignored from then on. It marks all of them at once because earlier releases forget them in a single entry, and the results of
// later entries depend on that.
//
// Second, later pushes purge the expired devices, a few at a time, by replacing their receipts with a tombstone. A push always
// purges whole devices, including any expired device that it names. The progress of purging is not visible in any result,
// tombstone or snapshot stream.

// purgeBatchBytes is the size of purged receipts after which a push purges no further device. It corresponds to about 256
// receipts.
const purgeBatchBytes = 56 << 10

// expiredDevices holds the devices that are forgotten but not yet purged, sorted by key. It is never changed in place, because a
// snapshot may be reading it.
type expiredDevices []deviceRecord

func (k deviceKey) compare(o deviceKey) int {
	return cmp.Or(cmp.Compare(k.id, o.id), bytes.Compare(k.owner[:], o.owner[:]))
}

func (g expiredDevices) find(k deviceKey) (int, bool) {
	return slices.BinarySearchFunc(g, k, func(r deviceRecord, k deviceKey) int { return r.compare(k) })
}

func (g expiredDevices) has(k deviceKey) bool {
	_, found := g.find(k)
	return found
}

// expireInactive marks the devices that have changed nothing for DeviceTime as expired. It frees their quota, and raises the
// horizon for unknown devices (the start time up to which their incarnations count as forgotten), so that none of their changes is
// applied again.
//
// If the time has jumped since the last sweep, a silo's clock may be wrong. In that case expireInactive expires nothing, and adds
// the jump to deviceTimes.skipped, so that the jump does not age any device. incarnation.touched is a time without such jumps, and
// touched+skipped is comparable with now.
func (d *devices) expireInactive(now int64) {
	elapsed := now - d.times.swept
	d.times.swept = now
	if max(elapsed, -elapsed) > maxClockStep {
		d.times.skipped += elapsed
		return
	}

	cutoff := now - int64(DeviceTime)
	var expired expiredDevices
	capturedTable[deviceKey, device]{d.all.base, d.all.overlay}.all(func(k deviceKey, dev device) bool {
		if !slices.ContainsFunc(dev.incarnations, func(o incarnation) bool { return max(o.touched+d.times.skipped, o.createdAt) > cutoff }) {
			expired = append(expired, deviceRecord{k, dev, true})
		}
		return true
	})

	for _, r := range expired {
		for _, o := range r.incarnations {
			d.usage.charge(r.owner, -o.bytes, -o.denied)
			d.times.horizon = max(d.times.horizon, o.createdAt)
		}

		d.all.remove(r.deviceKey)
		d.usage.add(r.owner, -1, -DeviceSize)
	}

	d.expired = append(expired, d.expired...)
	slices.SortFunc(d.expired, func(a, b deviceRecord) int { return a.compare(b.deviceKey) })
}

// purgeSome purges the first few expired devices.
func (d *devices) purgeSome() {
	for budget := int64(purgeBatchBytes); budget > 0 && len(d.expired) > 0; {
		first := d.expired[0]
		for _, o := range first.incarnations {
			budget -= o.bytes
		}
		d.purge(first.deviceKey)
	}
}

// purge replaces the receipts of a device with its tombstone, if the device is expired.
func (d *devices) purge(k deviceKey) (wasExpired bool) {
	index, found := d.expired.find(k)
	if !found {
		return false
	}

	d.putTombstone(k.stateKey(), d.tombstoneOf(k))
	for _, o := range d.expired[index].incarnations {
		d.removeReceipts(k, o)
	}

	if index == 0 && len(d.expired) > 1 {
		d.expired = d.expired[1:]
	} else {
		d.expired = slices.Concat(d.expired[:index], d.expired[index+1:])
	}

	return true
}

// withTombstones returns the in-memory states as they would be after purging all expired devices. So the stream of a snapshot
// does not depend on the progress of purging. A checkpoint, whose rows are nil, stores the expired devices instead.
func (d *capturedDevices) withTombstones(states capturedTable[StateKey, state]) capturedTable[StateKey, state] {
	if d.rows == nil || len(d.expired) == 0 {
		return states
	}

	all := table[StateKey, state]{base: states.base, overlay: map[StateKey]change[state]{}}
	maps.Copy(all.overlay, states.overlay)

	for _, r := range d.expired {
		stored, _ := all.get(r.stateKey())
		t, _ := DecodeTombstone(stored.value)
		t = t.withHorizonOf(r.device).withCountsOf(r, d.rows)
		all.put(r.stateKey(), state{value: t.Append(nil)})
	}

	return capturedTable[StateKey, state]{all.base, all.overlay}
}
