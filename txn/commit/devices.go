package commit

import (
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file bounds what the ledger remembers of devices, without ever applying a change twice. A hand-in takes copyOf each
// device that it names, changes the copy, and stores it by update. To forget an opening is to drop its receipts, and to
// raise a horizon to its birth. The ledger takes no change of an unknown opening that was born up to the horizon, because it
// cannot tell whether it has applied that change. All changes here happen while an entry is applied.

// devices remembers which changes of devices the ledger has counted, so that none takes effect twice. Each device and its
// openings are in memory. The receipts are rows (receipt_rows.go). A device that is forgotten leaves a tombstone (gone.go,
// tombstone.go).
type devices struct {
	usage *usages // is told of all that is added and removed

	all     *table[deviceKey, device]
	gone    goneDevices
	rows    Rows       // have the receipts
	records ownRecords // have the tombstones
	times   deviceTimes
}

// newDevices keeps the receipts in memory if rows is nil.
func newDevices(rows Rows, records ownRecords, usage *usages) *devices {
	if rows == nil {
		rows = newMemoryRows()
	}
	return &devices{usage: usage, all: newTable[deviceKey, device](), rows: rows, records: records}
}

const (
	// keptOpenings is how many openings of a device are remembered even if the device has their answers, because a copy of
	// its database may lack them. maxOpenings is the hard limit.
	keptOpenings, maxOpenings = 8, 1024
	// sharedTime is how long an opening is remembered to which changes of peers may refer.
	sharedTime = int64(30 * 24 * time.Hour)
	// DeviceTime is how long a device is remembered after its last change.
	DeviceTime = 400 * 24 * time.Hour
	// sweepTime is how often the ledger looks for devices that are older than that.
	sweepTime = int64(24 * time.Hour)
	// jumpTime is the longest step of time between two sweeps that counts. A longer one may come from a silo with a wrong clock.
	jumpTime = 30 * sweepTime
)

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
	// horizon is the latest Opening.Born among the forgotten openings. An unknown opening that was born after it is new.
	horizon  int64
	openings []opening // by birth
}

// opening is what the ledger remembers of an [Opening].
type opening struct {
	name          crdt.Actor
	born, touched int64 // touched is a time from deviceTimes.believed
	shared        bool
	bytes, denied int64 // of its receipts: see chargeReceipt
}

func (d *device) find(name crdt.Actor) int {
	return slices.IndexFunc(d.openings, func(o opening) bool { return o.name == name })
}

// put stores a device.
func (d *devices) put(k deviceKey, one device) {
	if _, known := d.all.get(k); !known {
		d.usage.add(k.owner, 1, DeviceSize)
	}
	d.all.put(k, one)
}

// copyOf returns a device for a hand-in to change. One that is not known begins at the horizon of all forgotten devices.
func (d *devices) copyOf(k deviceKey) *device {
	d.purge(k) // a gone device first gets its tombstone, and then counts as unknown
	one, known := d.all.get(k)
	one.openings = slices.Clone(one.openings)

	if !known {
		one.horizon = d.times.horizon
	}

	return &one
}

// update stores a copy that a hand-in has changed. It forgets the oldest openings, if the device has their answers.
func (d *devices) update(in *HandIn, id uint64, one *device) {
	k := deviceKey{in.Owner, id}
	d.noteFirstHorizon(k, one.horizon)

	for len(one.openings) > 0 && d.prunes(in, id, one.openings[0], len(one.openings)) {
		o := one.openings[0]
		d.usage.charge(in.Owner, -o.bytes, -o.denied)
		d.removeReceipts(k, o)
		one.horizon = max(one.horizon, o.born)
		one.openings = one.openings[1:]
	}

	d.put(k, *one)
}

// prunes says whether a hand-in makes the ledger forget o. o is the oldest opening of device id, and of is the number of
// that device's openings. The opening is still needed if another device hands in, if the device lacks its answers (it has
// those of the openings born before in.Open), or if changes of peers may refer to it.
func (d *devices) prunes(in *HandIn, id uint64, o opening, of int) bool {
	needed := id != in.Device || o.born >= in.Open || o.shared && d.times.believed(in.Now)-o.touched < sharedTime
	return of > keptOpenings && (!needed || of > maxOpenings)
}

// chargeReceipt counts a new receipt of an opening. refused says that its first change was refused.
func (d *devices) chargeReceipt(owner Owner, o *opening, v wire.ID, refused bool) {
	var denied int64
	if refused {
		denied = int64(deniedSize(v))
	}

	o.bytes = o.bytes + ReceiptSize(v)
	o.denied = o.denied + denied
	d.usage.charge(owner, ReceiptSize(v), denied)
}

// deviceTimes is what the ledger knows of time. It has no clock, so all comes from [HandIn.Now], in nanoseconds since 1970.
type deviceTimes struct {
	latest  int64 // the last result of next
	swept   int64 // when the ledger last looked for old devices
	horizon int64 // of devices that are not remembered
	skipped int64 // the sum of the jumps of time that were longer than jumpTime
}

// believed returns a time without the steps that were longer than jumpTime.
func (t *deviceTimes) believed(now int64) int64 { return now - t.skipped }

// next returns the greatest timestamp that the next change may have. The bound grows with each call, so writes that are cut
// down to it keep their order. It is a little ahead of now, because a write must win over what it has observed, even if that
// came from a silo with a fast clock. If the last bound is a minute or more ahead, it came from a wrong clock, and is
// ignored.
func (t *deviceTimes) next(now int64) int64 {
	bound := now + int64(crdt.DefaultMaxDrift)
	if t.latest >= bound && t.latest-bound < int64(time.Minute) {
		bound = t.latest + 1
	}

	t.latest = bound
	return bound
}

// HasDevice says whether the ledger remembers a device.
func (l *Ledger) HasDevice(o Owner, id uint64) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	_, known := l.devices.all.get(deviceKey{o, id})
	return known
}

// Counted says whether the ledger remembers that it has applied or refused a change of a sequence.
func (l *Ledger) Counted(owner Owner, s Sequence) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()

	if l.deleted.at(s.Variable) != 0 {
		s.Variable = hiddenName(s.Variable)
	}

	_, has := l.devices.liveReceipt(receiptKey{owner, s})
	return has
}

// Became calls each with the names that the ledger has given to dots of a device, as a hand-in would. The error is ErrNameLost if
// it has not counted the changes that made them, or no longer knows. each must not call the ledger.
func (l *Ledger) Became(owner Owner, variable wire.ID, run crdt.Run, each func(crdt.Run)) error {
	if !run.Actor.IsOpening() {
		return nil
	}

	l.mu.RLock()
	defer l.mu.RUnlock()

	r, _ := l.devices.liveReceipt(receiptKey{owner, Sequence{run.Actor, variable}})
	return r.receipt.Became(run, Actor, each)
}
