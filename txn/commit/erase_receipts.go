//go:build !martinelli_page

package commit

import (
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file contains the methods of devices that remove names and texts from receipts for an [Erase].

// redactReceipts moves the receipts of a deleted variable to its hashed name (see hashedName). They cannot be dropped, because a
// device may still ask whether a group was applied.
func (d *devices) redactReceipts(kind string, variable Tag) {
	rows := d.rows.CaptureRows()
	defer rows.Release()

	eachReceipt(rows, variable.rows(), func(r receiptRecord) {
		if r.Variable.Kind() == kind { // another region may have named the tag of a local variable
			d.redactReceipt(r)
		}
	})
}

// redactReceipt removes a receipt, and stores it again under the hashed name of its variable, with generic reasons. The quota
// charge for a receipt depends on the length of the name, so the old charge is refunded first. If the device is expired, it is
// purged instead, because a tombstone contains only hashes of names.
func (d *devices) redactReceipt(r receiptRecord) {
	dev, known := d.all.get(r.deviceKey())
	if !known {
		d.purge(r.deviceKey())
		return
	}

	dev.incarnations = slices.Clone(dev.incarnations) // a snapshot may be reading them
	defer d.all.put(r.deviceKey(), dev)

	o, refused := &dev.incarnations[dev.find(r.Opening)], r.receipt.beganRefused()
	size, denied := ReceiptSize(r.Variable), int64(0)
	if refused {
		denied = int64(deniedSize(r.Variable))
	}

	o.bytes = o.bytes - size
	o.denied = o.denied - denied
	d.usage.charge(r.owner, -size, -denied)
	d.removeReceipt(r)

	r.Variable = hashedName(r.Variable)

	// If a live receipt already has the hashed name, a device has made that name up. The existing receipt is kept.
	if other, exists := d.receipt(r.receiptKey); exists && !d.purge(other.deviceKey()) {
		return
	}

	for i := range r.receipt.Refusals {
		r.receipt.Refusals[i].Reason = wire.ErrDeleted.Error()
	}

	d.chargeReceipt(r.owner, o, r.Variable, refused)
	d.putReceipt(r, true) // true: new, so its index rows are written too
}

// eraseBatchSize is how many receipts one Erase examines. No transaction can commit in the meantime.
const eraseBatchSize = 4096

// dropReasons replaces the reasons of denials (refusals with CauseDenied) with the generic reason, in the receipts starting at
// the name from. It returns the name at which to continue, or "" at the end.
func (d *devices) dropReasons(from string) (next string) {
	for len(d.expired) > 0 { // replicas may differ in how far they have purged, but next must be the same on all of them
		d.purge(d.expired[0].deviceKey)
	}

	rows := d.rows.CaptureRows()
	defer rows.Release()

	genericReason := wire.ErrDenied.Error()
	remaining := eraseBatchSize
	_ = rows.Scan(receiptRow, from, func(key, row string) bool { // a failure halts the ledger
		remaining--
		if remaining < 0 {
			next = key[len(receiptRow):]
			return false
		}

		r := receiptOf(row)
		changed := false
		for i, refusal := range r.receipt.Refusals {
			if refusal.Cause == CauseDenied && refusal.Reason != genericReason {
				r.receipt.Refusals[i].Reason = genericReason
				changed = true
			}
		}

		if changed {
			d.putReceipt(r, false)
		}

		return true
	})

	return next
}
