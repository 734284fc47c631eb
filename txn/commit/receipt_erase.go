//go:build !martinelli_page

package commit

import (
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file has the methods of devices that take names and texts out of receipts, for an [Erase].

// hideReceipts moves the receipts of a deleted variable under its hidden name. They cannot be dropped, because a device may still
// ask whether a group was applied.
func (d *devices) hideReceipts(kind string, variable Tag) {
	rows := d.rows.CaptureRows()
	defer rows.Release()

	eachReceipt(rows, variable.rows(), func(r receiptRecord) {
		if r.Variable.Kind() == kind { // another region may have named the tag of a local variable
			d.hideReceipt(r)
		}
	})
}

// hideReceipt removes a receipt, and stores it again under the hidden name of its variable, with plain reasons. The charge
// for a receipt depends on the length of the name, so the old one is taken back first. If the device is gone, it is purged
// instead: a tombstone has only hashes of names.
func (d *devices) hideReceipt(r receiptRecord) {
	of, known := d.all.get(r.deviceKey())
	if !known {
		d.purge(r.deviceKey())
		return
	}

	of.openings = slices.Clone(of.openings) // a snapshot may be reading them
	defer d.all.put(r.deviceKey(), of)

	o, refused := &of.openings[of.find(r.Opening)], r.receipt.beganRefused()
	size, denied := ReceiptSize(r.Variable), int64(0)
	if refused {
		denied = int64(deniedSize(r.Variable))
	}

	o.bytes = o.bytes - size
	o.denied = o.denied - denied
	d.usage.charge(r.owner, -size, -denied)
	d.removeReceipt(r)

	r.Variable = hiddenName(r.Variable)

	// A live receipt has the hidden name already, because a device has made that name up. That receipt stays.
	if other, taken := d.receipt(r.receiptKey); taken && !d.purge(other.deviceKey()) {
		return
	}

	for i := range r.receipt.Refusals {
		r.receipt.Refusals[i].Reason = wire.ErrDeleted.Error()
	}

	d.chargeReceipt(r.owner, o, r.Variable, refused)
	d.putReceipt(r, true) // true: new, so its index rows are written too
}

// receiptsAtOnce is how many receipts one Erase looks at. No block commits meanwhile.
const receiptsAtOnce = 4096

// dropReasons gives denials the plain reason, in the receipts from a name on. It returns where to go on, or "".
func (d *devices) dropReasons(from string) (next string) {
	for len(d.gone) > 0 { // replicas may differ in how far they have purged, and next must be the same at all
		d.purge(d.gone[0].deviceKey)
	}

	rows := d.rows.CaptureRows()
	defer rows.Release()

	plain := wire.ErrDenied.Error()
	left := receiptsAtOnce
	_ = rows.Scan(receiptRow, from, func(key, row string) bool { // a failure halts the ledger
		left--
		if left < 0 {
			next = key[len(receiptRow):]
			return false
		}

		r := receiptOf(row)
		changed := false
		for i, refusal := range r.receipt.Refusals {
			if refusal.Cause == CauseDenied && refusal.Reason != plain {
				r.receipt.Refusals[i].Reason = plain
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
