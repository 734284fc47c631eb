package commit

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/crdt"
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

// write writes the records:
//
//	times    1 latest  2 swept  3 horizon  4 skipped
//	device   1 owner  2 id  3 horizon  4 openings, repeated: 1 name  2 born  3 touched  4 shared
//	receipt  1 kind  2 key  3 owner  4 opening  5 device  6 receipt
func (d *capturedDevices) write(e *recordWriter) {
	e.record(recTimes, func(b []byte) []byte {
		b = appendNum(appendNum(b, 1, uint64(d.times.latest)), 2, uint64(d.times.swept))
		return appendNum(appendNum(b, 3, uint64(d.times.horizon)), 4, uint64(d.times.skipped))
	})
	all := maps.Collect(d.all.all)
	for _, k := range slices.SortedFunc(maps.Keys(all), func(a, b deviceKey) int {
		return cmp.Or(cmp.Compare(a.id, b.id), bytes.Compare(a.owner[:], b.owner[:]))
	}) {
		e.record(recDevice, func(b []byte) []byte {
			b = appendNum(appendNum(k.owner.append(b, 1), 2, k.id), 3, uint64(all[k].horizon))
			for _, o := range all[k].openings {
				b = wire.AppendElement(b, 4, o, func(b []byte, o opening) []byte {
					b = appendNum(appendNum(appendNum(b, 1, uint64(o.name)), 2, uint64(o.born)), 3, uint64(o.touched))
					return appendNum(b, 4, protowire.EncodeBool(o.shared))
				})
			}
			return b
		})
	}
	sorted := sortedByName(d.receipts.all, func(k receiptKey) wire.ID { return k.Variable }, func(a, b receiptKey) int {
		return cmp.Or(compareID(a.Variable, b.Variable), cmp.Compare(a.Opening, b.Opening), bytes.Compare(a.owner[:], b.owner[:]))
	})
	writeAll(e, recReceipt, sorted, func(b []byte, k receiptKey, r receipt) []byte {
		b = appendNum(appendNum(k.owner.append(appendVariable(b, k.Variable), 3), 4, uint64(k.Opening)), 5, r.device)
		whole := r.whole()
		return appendBytes(b, 6, whole.Append(nil))
	})
}

func (d *devices) readTimes(b []byte) error {
	return readNumbers(b, &d.times.latest, &d.times.swept, &d.times.horizon, &d.times.skipped)
}

// readNumbers reads a message whose fields, from 1 on, are numbers.
func readNumbers(b []byte, into ...*int64) error {
	return eachField(b, func(n protowire.Number, f field) error {
		if int(n) > len(into) {
			return unknownField(n, f)
		}
		*into[n-1] = int64(f.num)
		return nil
	})
}

func (d *devices) readDevice(b []byte) error {
	var k deviceKey
	var one device
	err := eachField(b, func(n protowire.Number, f field) (err error) {
		switch n {
		case 1:
			err = k.owner.decode(f)
		case 2:
			k.id = f.num
		case 3:
			one.horizon = int64(f.num)
		case 4:
			var o opening
			var name, shared int64
			err = readNumbers(f.bytes, &name, &o.born, &o.touched, &shared)
			o.name, o.shared = crdt.Actor(name), shared != 0
			one.openings = append(one.openings, o)
		default:
			err = unknownField(n, f)
		}
		return err
	})
	d.put(k, one)
	return err
}

func (d *devices) readReceipt(b []byte) error {
	var k receiptKey
	var r Receipt
	var device uint64
	err := eachField(b, func(n protowire.Number, f field) (err error) {
		switch n {
		case 1:
			k.Variable = wire.NewID(string(f.bytes), "")
		case 2:
			k.Variable = wire.NewID(k.Variable.Kind(), string(f.bytes))
		case 3:
			err = k.owner.decode(f)
		case 4:
			k.Opening = crdt.Actor(f.num)
		case 5:
			device = f.num
		case 6:
			r, err = DecodeReceipt(f.bytes)
		default:
			err = unknownField(n, f)
		}
		return err
	})
	if err != nil {
		return err
	}
	one, _ := d.all.get(deviceKey{k.owner, device})
	at := one.find(k.Opening)
	if at < 0 {
		return fmt.Errorf("%w: a receipt of %v without its opening", errMalformed, k.Variable)
	}
	one.openings[at].variables = append(one.openings[at].variables, k.Variable)
	d.usage.add(k.owner, 0, ReceiptSize(k.Variable))
	kept := keepReceipt(r, device)
	if d.receipts.put(k, kept); kept.beganRefused() {
		d.denied[k.owner] += deniedSize(k.Variable)
	}
	return nil
}
