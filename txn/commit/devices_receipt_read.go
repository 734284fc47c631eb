//go:build !martinelli_page

package commit

import (
	"crypto/sha256"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file reads all receipts of a variable for the gateway, the part of a silo that serves devices. It forwards them to devices
// that share the variable with devices of other principals. The rows may be on disk, so they are read from a capture (a read-only,
// point-in-time copy), without the ledger's lock. Tap also collects the deltas that lie between a replica's state and those
// receipts: see devices_tap.go.

// TagOf returns the tag of a variable.
func TagOf(id wire.ID) Tag {
	sum := sha256.Sum256(Tagged(id))
	return Tag(sum[:])
}

// Receipts returns the receipts of all principals for the variable with the given tag, in no particular order. Some may be
// missing if the ledger has halted.
func (l *Ledger) Receipts(tag Tag) []Owned {
	var all []Owned
	l.mu.Lock()
	defer l.mu.Unlock()

	for {
		generation := l.generation
		l.readUnlocked(func(d capturedDevices, rows CapturedRows) { all = d.receiptsOf(rows, tag) })
		if l.generation == generation { // otherwise the store may have been closed during the read
			return all
		}
	}
}

// maxCopiedDevices bounds how many changed devices a read of receipts copies. These are the entries in table.overlay, which
// accumulate while other captures are open.
const maxCopiedDevices = 1024

// readUnlocked calls read with the receipts as they are now. The caller holds l.mu, which is released during read, so that Apply
// does not wait for the disk. The lock stays held if more than maxCopiedDevices changed devices would have to be copied.
func (l *Ledger) readUnlocked(read func(capturedDevices, CapturedRows)) {
	rows := l.devices.rows.CaptureRows()
	if all := l.devices.all; len(all.overlay) > maxCopiedDevices {
		defer rows.Release()
		read(capturedDevices{all: capturedTable[deviceKey, device]{all.base, all.overlay}, times: l.devices.times}, rows)
		return
	}

	d := l.devices.capture()
	defer l.devices.release() // releases the current devices, even if a restore replaces them
	l.mu.Unlock()
	defer l.mu.Lock()
	defer rows.Release()

	read(d, rows)
}

// receiptsOf returns the receipts for a variable, except those of expired devices. It sets Shared if peers may still have the
// changes, which means that the device incarnation was shared and has pushed within sharedRetention. The time of the last sweep
// is used as the current time.
func (d capturedDevices) receiptsOf(rows CapturedRows, tag Tag) (all []Owned) {
	eachReceipt(rows, tag.rows(), func(r receiptRecord) {
		dev, known := d.all.get(r.deviceKey())
		if !known {
			return
		}

		receiptInfo := Owned{Owner: r.owner, Sequence: r.Sequence, Receipt: r.receipt}
		if i := dev.find(r.Opening); i >= 0 {
			receiptInfo.Shared = dev.incarnations[i].shared && d.times.swept-d.times.skipped-dev.incarnations[i].touched < sharedRetention
		}

		all = append(all, receiptInfo)
	})

	return all
}

// Tap begins to collect the deltas of the given variables, up to maxBytes, and returns the current position. The caller then
// reads the variables at a replica, and calls end exactly once. end returns the deltas, receipts and dependencies. A state from
// any position between the two calls, joined with the deltas, is exactly the state that the receipts describe.
func (l *Ledger) Tap(variables []wire.ID, maxBytes int) (after uint64, end func() Tapped) {
	l.mu.Lock()
	defer l.mu.Unlock()

	t := l.taps.open(variables, maxBytes)
	generation := l.generation
	return l.progress.pos, func() Tapped {
		l.mu.Lock()
		defer l.mu.Unlock()

		l.taps.close(t, variables)
		if l.generation != generation {
			return Tapped{Position: l.progress.pos}
		}

		for id, result := range t.collected {
			result.Ties = l.groups.dependencies(TagOf(id))
		}

		pos := l.progress.pos
		l.readUnlocked(func(d capturedDevices, rows CapturedRows) {
			for id, result := range t.collected {
				result.Receipts = d.receiptsOf(rows, TagOf(id))
			}
		})

		if l.generation != generation || l.states.err() != nil { // receipts may be missing
			return Tapped{Position: l.progress.pos}
		}

		return Tapped{pos, t.collected}
	}
}
