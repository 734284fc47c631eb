package commit

import (
	"cmp"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// No result of an entry depends on what is here. Silos use it to decide what they append.

// Usage is what the ledger keeps for the devices of an owner.
type Usage struct{ Devices, Bytes int64 }

// DeviceSize is about how many bytes a device takes without its receipts.
const DeviceSize = 256

// ReceiptSize is about how many bytes a receipt for a variable takes.
func ReceiptSize(v wire.ID) int64 { return 192 + int64(len(v.Kind())+len(v.Key())) }

// usages has the usage of each owner that has any. The zero value is ready.
type usages struct {
	of    map[Owner]Usage
	bytes int64 // of all
}

func (u *usages) add(o Owner, devices, bytes int64) {
	if u.of == nil {
		u.of = map[Owner]Usage{}
	}
	u.bytes += bytes
	one := u.of[o]
	if u.of[o] = (Usage{one.Devices + devices, one.Bytes + bytes}); u.of[o] == (Usage{}) {
		delete(u.of, o)
	}
}

// charge counts bytes of receipts, and those of them that began with a refusal.
func (d *devices) charge(o Owner, bytes, denied int64) {
	d.usage.add(o, 0, bytes)
	if d.denied[o] += denied; d.denied[o] == 0 {
		delete(d.denied, o)
	}
}

// chargeReceipt counts a new receipt of an opening.
func (d *devices) chargeReceipt(owner Owner, o *opening, v wire.ID, refused bool) {
	var denied int64
	if refused {
		denied = int64(deniedSize(v))
	}
	o.bytes, o.denied = o.bytes+ReceiptSize(v), o.denied+denied
	d.charge(owner, ReceiptSize(v), denied)
}

// put stores a device.
func (d *devices) put(k deviceKey, one device) {
	if _, known := d.all.get(k); !known {
		d.usage.add(k.owner, 1, DeviceSize)
	}
	d.all.put(k, one)
}

// Usage returns that of an owner, and the bytes of all owners.
func (l *Ledger) Usage(o Owner) (u Usage, all int64) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.devices.usage.of[o], l.devices.usage.bytes
}

// HasDevice says whether the ledger remembers a device.
func (l *Ledger) HasDevice(o Owner, id uint64) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	_, known := l.devices.all.get(deviceKey{o, id})
	return known
}

// Frees returns the newest opening by which the device of a hand-in has made changes. If one of these gets a receipt, the ledger
// forgets older receipts of at least so many bytes.
func (l *Ledger) Frees(in HandIn) (newest Opening, bytes int64) {
	named, oldest := map[crdt.Actor]bool{}, int64(0)
	for _, c := range in.Changes {
		if c.Opening.Device != in.Device {
			continue
		}
		if len(named) == 0 {
			newest, oldest = c.Opening, c.Opening.Born
		} else if c.Opening.Born > newest.Born {
			newest = c.Opening
		}
		named[c.Opening.Name], oldest = true, min(oldest, c.Opening.Born)
	}
	l.mu.RLock()
	defer l.mu.RUnlock()
	d, _ := l.devices.all.get(deviceKey{in.Owner, in.Device})
	h, count := handing{HandIn: in, ledger: l}, len(d.openings)
	if d.find(newest.Name) < 0 {
		count++
	}
	for i, o := range d.openings {
		if named[o.name] || o.born >= oldest || !h.prunes(in.Device, o, count-i) { // the hand-in itself may make one needed
			break
		}
		bytes += o.bytes
	}
	return newest, bytes
}

// Keeps returns what the ledger keeps to make the next delta of a variable, and its position. The bytes must not be changed.
func (l *Ledger) Keeps(variable wire.ID) (own []byte, pos uint64) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	own, _ = l.own.get(variable)
	return own, l.pos
}

// Displaces says whether a question about an id would make the ledger forget earlier ids of its number.
func (l *Ledger) Displaces(id ID) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	c, known := l.clients.get(id.Client)
	return known && id.Seq > c.horizon+uint64(l.config.Window)
}

// numbered is a client with its number.
type numbered struct {
	n uint64
	client
}

// byQuiet puts those first that were quiet for longest.
func byQuiet(a, b numbered) int {
	return cmp.Or(cmp.Compare(a.touched, b.touched), cmp.Compare(a.n, b.n))
}

// crowdsFirst returns the clients that have outcomes. The last few of each owner come after all others.
func crowdsFirst(all []numbered, few int) (first []numbered) {
	left := map[Owner]int{}
	for _, c := range all {
		left[c.owner] += min(c.records, 1)
	}
	var last []numbered
	for _, c := range all {
		switch {
		case c.records == 0:
		case left[c.owner] > few:
			first = append(first, c)
			left[c.owner]--
		default:
			last = append(last, c)
		}
	}
	return append(first, last...)
}
