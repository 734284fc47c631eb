package commit

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
)

// This file writes and reads the snapshot records of devices. The stream of a Snapshot contains every receipt as a record, and
// omits the expired devices. A Checkpoint has the receipts in its files, so its records also carry the expired devices, and the
// byte counts that a restore would otherwise add up from the receipts.

// capturedDevices is the devices part of a snapshot.
type capturedDevices struct {
	all     capturedTable[deviceKey, device]
	expired expiredDevices
	rows    CapturedRows // nil in a checkpoint
	times   deviceTimes
}

func (d *devices) capture() capturedDevices {
	return capturedDevices{all: d.all.capture(), expired: d.expired, times: d.times}
}

func (d *devices) release() { d.all.release() }

//pb:message Times deviceTimes append=body 1=latest 2=swept 3=horizon 4=skipped
//pb:message Opening incarnation 1=name 2=createdAt 3=touched 4=shared 21=bytes 22=denied

//pb:options append=body 1=owner,omitzero,get=decodeOwner 2=id 3=horizon 4=incarnations 21=isExpired
type deviceRecord struct {
	deviceKey
	device
	isExpired bool // the device is expired; only checkpoints contain this flag and the byte counts of incarnations
}

//pb:options decode=decodeReceiptRecord 1=Variable.Kind 2=Variable.Key 3=owner,omitzero,get=decodeOwner 4=Opening
type receiptRecord struct {
	receiptKey
	device  uint64  `pb:"5"`
	receipt Receipt `pb:"6,omitempty"`
}

func (d *capturedDevices) write(e *recordWriter) {
	e.record(recTimes, d.times.body)
	all := maps.Collect(d.all.all)
	for _, k := range slices.SortedFunc(maps.Keys(all), deviceKey.compare) {
		dev := all[k]
		if d.rows != nil { // a stream has no byte counts: earlier releases read it, and readReceipt adds them up
			dev.incarnations = slices.Clone(dev.incarnations)
			for i := range dev.incarnations {
				dev.incarnations[i].bytes = 0
				dev.incarnations[i].denied = 0
			}
		}

		e.record(recDevice, deviceRecord{k, dev, false}.body)
	}

	if d.rows == nil {
		for _, r := range d.expired {
			e.record(recDevice, r.body)
		}
		return
	}

	err := d.rows.Scan(receiptRow, "", func(_, row string) bool { // also reports a store that failed in withTombstones
		if r := receiptOf(row); !d.expired.has(r.deviceKey()) {
			e.record(recReceipt, func(b []byte) []byte { return append(b, row...) })
		}
		return e.err == nil
	})

	e.err = cmp.Or(e.err, err)
}

func (d *devices) readTimes(b []byte) error { return consumeTimes(b, &d.times) }

func (d *devices) readDevice(b []byte) error {
	var r deviceRecord
	err := consumeDeviceRecord(b, &r)
	if r.isExpired {
		d.expired = append(d.expired, r)
		return err
	}

	d.put(r.deviceKey, r.device)
	for _, o := range r.incarnations {
		d.usage.charge(r.owner, o.bytes, o.denied)
	}

	return err
}

func (d *devices) readReceipt(b []byte) error {
	r, err := decodeReceiptRecord(b)
	k := r.receiptKey
	if err != nil {
		return err
	}

	dev, _ := d.all.get(deviceKey{k.owner, r.device})
	index := dev.find(k.Opening)
	if index < 0 {
		return fmt.Errorf("%w: a receipt of %v without its opening", errMalformed, k.Variable)
	}

	d.chargeReceipt(k.owner, &dev.incarnations[index], k.Variable, r.receipt.beganRefused())
	d.putReceipt(r, true)
	return nil
}
