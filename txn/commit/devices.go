package commit

import (
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file bounds what the ledger remembers about devices, without ever applying a change twice. An incarnation lasts from one
// opening of a device's database to the next ([Opening]). A push calls copyOf for each device that it names, changes the copy,
// and stores it with update. To forget an incarnation, the ledger drops its receipts and raises a horizon to the incarnation's
// start time. The ledger accepts no change from an unknown incarnation that began at or before the horizon, because it cannot
// tell whether it has already applied that change. All modifications in this file happen while an entry is being applied.

// devices remembers which changes of devices the ledger has processed, so that none takes effect twice. Devices and their
// incarnations are in memory. The receipts are stored as rows (devices_receipt_rows.go). A device that is forgotten leaves a
// tombstone (devices_expiry.go, devices_tombstone.go).
type devices struct {
	usage *usages // is updated on every addition and removal

	all     *table[deviceKey, device]
	expired expiredDevices
	rows    Rows          // hold the receipts
	records systemRecords // hold the tombstones
	times   deviceTimes
}

// newDevices keeps the receipts in memory if rows is nil.
func newDevices(rows Rows, records systemRecords, usage *usages) *devices {
	if rows == nil {
		rows = newMemoryRows()
	}
	return &devices{usage: usage, all: newTable[deviceKey, device](), rows: rows, records: records}
}

const (
	// minIncarnations is how many incarnations of a device are remembered even if the device has received the answers to their
	// changes, because a copy of its database may lack the answers. maxIncarnations is the hard limit.
	minIncarnations, maxIncarnations = 8, 1024
	// sharedRetention is how long the ledger remembers an incarnation that changes of peers may refer to.
	sharedRetention = int64(30 * 24 * time.Hour)
	// DeviceTime is how long a device is remembered after its last change.
	DeviceTime = 400 * 24 * time.Hour
	// sweepInterval is how often the ledger looks for devices that have been inactive for DeviceTime.
	sweepInterval = int64(24 * time.Hour)
	// maxClockStep is the longest time between two such scans (sweeps) that is trusted. A longer step may come from a silo with a
	// wrong clock.
	maxClockStep = 30 * sweepInterval
)

type deviceKey struct {
	owner Owner
	id    uint64
}

type receiptKey struct {
	owner Owner
	Sequence
}

// device is what the ledger remembers about a device. It is copied before it is changed, because a snapshot may be reading it.
type device struct {
	// horizon is the latest Opening.Born among the forgotten incarnations. An unknown incarnation that began after it is new.
	horizon      int64
	incarnations []incarnation // sorted by createdAt
}

// incarnation is what the ledger remembers of a device's incarnation ([Opening]).
type incarnation struct {
	name               crdt.Actor
	createdAt, touched int64 // createdAt is Opening.Born, the start time; touched is the time of the last push, from deviceTimes.adjusted
	shared             bool
	bytes, denied      int64 // quota used by its receipts: see chargeReceipt
}

func (d *device) find(name crdt.Actor) int {
	return slices.IndexFunc(d.incarnations, func(o incarnation) bool { return o.name == name })
}

// put stores a device.
func (d *devices) put(k deviceKey, dev device) {
	if _, known := d.all.get(k); !known {
		d.usage.add(k.owner, 1, DeviceSize)
	}
	d.all.put(k, dev)
}

// copyOf returns a copy of a device for a push to change. An unknown device starts with the common horizon of all forgotten
// devices.
func (d *devices) copyOf(k deviceKey) *device {
	d.purge(k) // an expired device first gets its tombstone, and is then treated as unknown
	dev, known := d.all.get(k)
	dev.incarnations = slices.Clone(dev.incarnations)

	if !known {
		dev.horizon = d.times.horizon
	}

	return &dev
}

// update stores a copy that a push has changed. It forgets the oldest incarnations if the device has received their answers.
func (d *devices) update(push *HandIn, id uint64, dev *device) {
	k := deviceKey{push.Owner, id}
	d.noteFirstHorizon(k, dev.horizon)

	for len(dev.incarnations) > 0 && d.shouldPrune(push, id, dev.incarnations[0], len(dev.incarnations)) {
		o := dev.incarnations[0]
		d.usage.charge(push.Owner, -o.bytes, -o.denied)
		d.removeReceipts(k, o)
		dev.horizon = max(dev.horizon, o.createdAt)
		dev.incarnations = dev.incarnations[1:]
	}

	d.put(k, *dev)
}

// shouldPrune reports whether a push makes the ledger forget o, the oldest of the numIncarnations incarnations of device id. The
// incarnation is still needed if another device is pushing, if the device lacks the incarnation's answers (it has those of the
// incarnations that began before push.Open), or if changes of peers may refer to the incarnation.
func (d *devices) shouldPrune(push *HandIn, id uint64, o incarnation, numIncarnations int) bool {
	needed := id != push.Device || o.createdAt >= push.Open || o.shared && d.times.adjusted(push.Now)-o.touched < sharedRetention
	return numIncarnations > minIncarnations && (!needed || numIncarnations > maxIncarnations)
}

// chargeReceipt charges a new receipt to its incarnation and its owner's quota. refused is true if the receipt's first change was
// refused.
func (d *devices) chargeReceipt(owner Owner, o *incarnation, v wire.ID, refused bool) {
	var denied int64
	if refused {
		denied = int64(deniedSize(v))
	}

	o.bytes = o.bytes + ReceiptSize(v)
	o.denied = o.denied + denied
	d.usage.charge(owner, ReceiptSize(v), denied)
}

// deviceTimes is the ledger's notion of time. The ledger has no clock, so all times come from [HandIn.Now], in nanoseconds since
// 1970.
type deviceTimes struct {
	latest  int64 // the last result of nextMaxTimestamp
	swept   int64 // when the ledger last looked for inactive devices
	horizon int64 // the horizon of all devices that are not remembered
	skipped int64 // the sum of the clock jumps that were longer than maxClockStep
}

// adjusted returns now minus the clock jumps that were longer than maxClockStep.
func (t *deviceTimes) adjusted(now int64) int64 { return now - t.skipped }

// nextMaxTimestamp returns the greatest timestamp that the next change of a device may have. The bound increases with each call,
// so writes that are clamped to it keep their order. It is slightly ahead of now, because a write must win over the writes that
// it has observed, even if they came from a silo with a fast clock. If the previous bound is a minute or more ahead, it came from
// a wrong clock, and is ignored.
func (t *deviceTimes) nextMaxTimestamp(now int64) int64 {
	bound := now + int64(crdt.DefaultMaxDrift)
	if t.latest >= bound && t.latest-bound < int64(time.Minute) {
		bound = t.latest + 1
	}

	t.latest = bound
	return bound
}

// HasDevice reports whether the ledger remembers a device.
func (l *Ledger) HasDevice(o Owner, id uint64) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	_, known := l.devices.all.get(deviceKey{o, id})
	return known
}

// Counted reports whether the ledger remembers that it has applied or refused a change of a sequence.
func (l *Ledger) Counted(owner Owner, s Sequence) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()

	if l.deleted.at(s.Variable) != 0 {
		s.Variable = hashedName(s.Variable)
	}

	_, found := l.devices.liveReceipt(receiptKey{owner, s})
	return found
}

// Became translates a run (a range) of a device's dots as a push would, and calls each with the corresponding runs of the ledger's
// dots. It returns ErrNameLost if the ledger has not processed the changes that created the dots, or no longer knows the mapping.
// each must not call the ledger.
func (l *Ledger) Became(owner Owner, variable wire.ID, run crdt.Run, each func(crdt.Run)) error {
	if !run.Actor.IsOpening() {
		return nil
	}

	l.mu.RLock()
	defer l.mu.RUnlock()

	r, _ := l.devices.liveReceipt(receiptKey{owner, Sequence{run.Actor, variable}})
	return r.receipt.Became(run, Actor, each)
}
