package commit

import (
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file has the quotas of devices. Silos read the [Usage] of a principal to decide what they append, and no result of an entry
// depends on it. Only maxDenied is applied by the ledger itself.

// Usage is what the ledger keeps for the devices of an owner.
type Usage struct{ Devices, Bytes int64 }

// DeviceSize is about how many bytes a device takes without its receipts.
const DeviceSize = 256

// ReceiptSize is about how many bytes a receipt for a variable takes.
func ReceiptSize(v wire.ID) int64 { return 192 + int64(len(v.Kind())+len(v.Key())) }

// maxDenied bounds, for one principal, the bytes of receipts that began with a refusal.
const maxDenied = 1 << 20

// deniedSize is about what a receipt with a refusal takes.
func deniedSize(v wire.ID) int { return len(v.Kind()) + len(v.Key()) + 2*MaxReason }

// usages counts what the ledger keeps for each owner of devices. It follows from the devices and their receipts, so no snapshot
// has it.
type usages struct {
	of     map[Owner]Usage // of those that have any
	bytes  int64           // of all
	denied map[Owner]int64 // see maxDenied
}

func newUsages() *usages { return &usages{of: map[Owner]Usage{}, denied: map[Owner]int64{}} }

func (u *usages) add(o Owner, devices, bytes int64) {
	u.bytes += bytes
	one := u.of[o]
	u.of[o] = (Usage{one.Devices + devices, one.Bytes + bytes})

	if u.of[o] == (Usage{}) {
		delete(u.of, o)
	}
}

// charge counts bytes of receipts, and those of them that began with a refusal.
func (u *usages) charge(o Owner, bytes, denied int64) {
	u.add(o, 0, bytes)
	u.denied[o] += denied
	if u.denied[o] == 0 {
		delete(u.denied, o)
	}
}

// hasRoomForRefusal says whether an owner may get another receipt that begins with a refusal.
func (u *usages) hasRoomForRefusal(o Owner) bool { return u.denied[o] < maxDenied }

func (u *usages) owners() []Owner { return slices.Collect(maps.Keys(u.of)) }

func (u *usages) hasDevices(o Owner) bool { return u.of[o].Devices != 0 }

// Usage returns that of an owner, and the bytes of all owners.
func (l *Ledger) Usage(o Owner) (u Usage, all int64) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.usage.of[o], l.usage.bytes
}

// Frees tells the quota check how much room a hand-in would free. newest is the newest opening of the handing device among
// the changes. If a change of that opening gets a receipt, the ledger forgets receipts of older openings, of at least so
// many bytes.
func (l *Ledger) Frees(in HandIn) (newest Opening, bytes int64) {
	named := map[crdt.Actor]bool{}
	oldest := int64(0)
	for _, c := range in.Changes {
		if c.Opening.Device != in.Device {
			continue
		}

		if len(named) == 0 {
			newest = c.Opening
			oldest = c.Opening.Born
		} else if c.Opening.Born > newest.Born {
			newest = c.Opening
		}

		named[c.Opening.Name] = true
		oldest = min(oldest, c.Opening.Born)
	}

	l.mu.RLock()
	defer l.mu.RUnlock()

	d, _ := l.devices.all.get(deviceKey{in.Owner, in.Device})
	count := len(d.openings)
	if d.find(newest.Name) < 0 {
		count++
	}

	// This predicts devices.update, which drops the oldest openings while prunes says so. It stops at an opening that the
	// hand-in names, or that is no older than one of those, because the hand-in itself may make that opening needed.
	for i, o := range d.openings {
		if named[o.name] || o.born >= oldest || !l.devices.prunes(&in, in.Device, o, count-i) {
			break
		}
		bytes += o.bytes
	}

	return newest, bytes
}
