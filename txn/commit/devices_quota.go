package commit

import (
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file implements the quotas of devices. Silos read the [Usage] of a principal to decide what they append, and the results
// of entries do not depend on it. The ledger itself enforces only maxDeniedBytes.

// Usage measures what the ledger stores for the devices of an owner.
type Usage struct{ Devices, Bytes int64 }

// DeviceSize is the approximate size of a device without its receipts, in bytes.
const DeviceSize = 256

// ReceiptSize returns the approximate size of a receipt for a variable, in bytes.
func ReceiptSize(v wire.ID) int64 { return 192 + int64(len(v.Kind())+len(v.Key())) }

// maxDeniedBytes bounds, for one principal, the bytes of receipts that began with a refusal.
const maxDeniedBytes = 1 << 20

// deniedSize returns the approximate size of a receipt with a refusal, in bytes.
func deniedSize(v wire.ID) int { return len(v.Kind()) + len(v.Key()) + 2*MaxReason }

// usages tracks the Usage of each owner of devices. It is derived from the devices and their receipts, so it is not part of
// snapshots.
type usages struct {
	byOwner map[Owner]Usage // only owners with non-zero usage
	bytes   int64           // the total of all owners
	denied  map[Owner]int64 // see maxDeniedBytes
}

func newUsages() *usages { return &usages{byOwner: map[Owner]Usage{}, denied: map[Owner]int64{}} }

func (u *usages) add(o Owner, devices, bytes int64) {
	u.bytes += bytes
	usage := u.byOwner[o]
	u.byOwner[o] = (Usage{usage.Devices + devices, usage.Bytes + bytes})

	if u.byOwner[o] == (Usage{}) {
		delete(u.byOwner, o)
	}
}

// charge adds bytes of receipts to an owner's usage. denied is the amount for receipts that began with a refusal.
func (u *usages) charge(o Owner, bytes, denied int64) {
	u.add(o, 0, bytes)
	u.denied[o] += denied
	if u.denied[o] == 0 {
		delete(u.denied, o)
	}
}

// hasQuotaForRefusal reports whether an owner may get another receipt that begins with a refusal.
func (u *usages) hasQuotaForRefusal(o Owner) bool { return u.denied[o] < maxDeniedBytes }

func (u *usages) owners() []Owner { return slices.Collect(maps.Keys(u.byOwner)) }

func (u *usages) hasDevices(o Owner) bool { return u.byOwner[o].Devices != 0 }

// Usage returns the usage of an owner, and the total bytes of all owners.
func (l *Ledger) Usage(o Owner) (u Usage, totalBytes int64) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.usage.byOwner[o], l.usage.bytes
}

// Frees returns how many bytes of quota a push would free. newest is the newest incarnation of the pushing device among the
// changes. If a change of that incarnation gets a receipt, the ledger forgets receipts of older incarnations that total at least
// bytes.
func (l *Ledger) Frees(push HandIn) (newest Opening, bytes int64) {
	named := map[crdt.Actor]bool{}
	oldest := int64(0)
	for _, c := range push.Changes {
		if c.Opening.Device != push.Device {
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

	d, _ := l.devices.all.get(deviceKey{push.Owner, push.Device})
	count := len(d.incarnations)
	if d.find(newest.Name) < 0 {
		count++
	}

	// This predicts devices.update, which drops the oldest incarnations while shouldPrune returns true. It stops at an
	// incarnation that the push names, or that is not older than all the named incarnations, because the push itself may make
	// that incarnation needed.
	for i, o := range d.incarnations {
		if named[o.name] || o.createdAt >= oldest || !l.devices.shouldPrune(&push, push.Device, o, count-i) {
			break
		}
		bytes += o.bytes
	}

	return newest, bytes
}
