package commit

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// capturedDevices is what a snapshot has of devices.
type capturedDevices struct {
	all      view[deviceKey, device]
	receipts view[receiptKey, receipt]
	times    deviceTimes
}

func (d *devices) capture() capturedDevices {
	return capturedDevices{d.all.capture(), d.receipts.capture(), d.times}
}

func (d *devices) release() {
	d.all.release()
	d.receipts.release()
}

//pb:message Times deviceTimes append=body 1=latest 2=swept 3=horizon 4=skipped
//pb:message Opening opening 1=name 2=born 3=touched 4=shared

//pb:options append=body 1=owner,omitzero,get=decodeOwner 2=id 3=horizon 4=openings
type deviceRecord struct {
	deviceKey
	device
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
	for _, k := range slices.SortedFunc(maps.Keys(all), func(a, b deviceKey) int {
		return cmp.Or(cmp.Compare(a.id, b.id), bytes.Compare(a.owner[:], b.owner[:]))
	}) {
		e.record(recDevice, deviceRecord{k, all[k]}.body)
	}
	sorted := sortedByName(d.receipts.all, func(k receiptKey) wire.ID { return k.Variable }, func(a, b receiptKey) int {
		return cmp.Or(compareID(a.Variable, b.Variable), cmp.Compare(a.Opening, b.Opening), bytes.Compare(a.owner[:], b.owner[:]))
	})
	writeAll(e, recReceipt, sorted, func(b []byte, k receiptKey, r receipt) []byte {
		return putReceiptRecord(b, &receiptRecord{k, r.device, r.whole()})
	})
}

func (d *devices) readDevice(b []byte) error {
	var r deviceRecord
	err := takeDeviceRecord(b, &r)
	d.put(r.deviceKey, r.device)
	return err
}

func (d *devices) readReceipt(b []byte) error {
	r, err := decodeReceiptRecord(b)
	k := r.receiptKey
	if err != nil {
		return err
	}
	one, _ := d.all.get(deviceKey{k.owner, r.device})
	at := one.find(k.Opening)
	if at < 0 {
		return fmt.Errorf("%w: a receipt of %v without its opening", errMalformed, k.Variable)
	}
	one.openings[at].variables = append(one.openings[at].variables, k.Variable)
	d.usage.add(k.owner, 0, ReceiptSize(k.Variable))
	kept := keepReceipt(r.receipt, r.device)
	if d.receipts.put(k, kept); kept.beganRefused() {
		d.denied[k.owner] += deniedSize(k.Variable)
	}
	return nil
}
