//go:build !martinelli_page

package commit

import (
	"crypto/sha256"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file reads all receipts of a variable, for the gateway, which passes them on to devices that share the variable with
// friends. The rows may be on disk, so they are read from a capture, without the ledger's lock. Tap also collects the deltas
// that lie between a replica's state and those receipts: see tap.go.

// TagOf returns the tag of a variable.
func TagOf(id wire.ID) Tag {
	sum := sha256.Sum256(Tagged(id))
	return Tag(sum[:])
}

// Receipts returns those of all principals for the variable of a tag, in no order. Some may be missing if the ledger has halted.
func (l *Ledger) Receipts(tag Tag) []Owned {
	var all []Owned
	l.mu.Lock()
	defer l.mu.Unlock()

	for {
		generation := l.generation
		l.readUnlocked(func(d capturedDevices, rows CapturedRows) { all = d.receiptsOf(rows, tag) })
		if l.generation == generation { // else the store may have closed meanwhile
			return all
		}
	}
}

// mostCopied bounds the changed devices that a read of receipts copies. They pile up while other captures last.
const mostCopied = 1024

// readUnlocked lets read see the receipts as they are now. l.mu is held, but not during read, so Apply does not wait for the disk.
// It stays held if more than mostCopied changed devices would have to be copied.
func (l *Ledger) readUnlocked(read func(capturedDevices, CapturedRows)) {
	rows := l.devices.rows.CaptureRows()
	if all := l.devices.all; len(all.over) > mostCopied {
		defer rows.Release()
		read(capturedDevices{all: view[deviceKey, device]{all.base, all.over}, times: l.devices.times}, rows)
		return
	}

	d := l.devices.capture()
	defer l.devices.release() // these devices, even if a restore replaces them
	l.mu.Unlock()
	defer l.mu.Lock()
	defer rows.Release()

	read(d, rows)
}

// receiptsOf returns the receipts for a variable, without those of gone devices. Shared says that peers may still have the
// changes: the opening was shared, and has handed in within sharedTime. The last sweep stands for the present time.
func (d capturedDevices) receiptsOf(rows CapturedRows, tag Tag) (all []Owned) {
	eachReceipt(rows, tag.rows(), func(r receiptRecord) {
		of, known := d.all.get(r.deviceKey())
		if !known {
			return
		}

		one := Owned{Owner: r.owner, Sequence: r.Sequence, Receipt: r.receipt}
		if i := of.find(r.Opening); i >= 0 {
			one.Shared = of.openings[i].shared && d.times.swept-d.times.skipped-of.openings[i].touched < sharedTime
		}

		all = append(all, one)
	})

	return all
}

// Tap begins to collect the deltas of some variables, up to room bytes, and returns the present position. The caller then
// reads the variables at a replica, and calls end, exactly once. end returns the deltas, receipts and ties. A state from any
// position between the two calls, joined with the deltas, is exactly the state that the receipts describe.
func (l *Ledger) Tap(variables []wire.ID, room int) (after uint64, end func() Tapped) {
	l.mu.Lock()
	defer l.mu.Unlock()

	t := l.taps.open(variables, room)
	generation := l.generation
	return l.progress.pos, func() Tapped {
		l.mu.Lock()
		defer l.mu.Unlock()

		l.taps.close(t, variables)
		if l.generation != generation {
			return Tapped{Position: l.progress.pos}
		}

		for id, trace := range t.traces {
			trace.Ties = l.groups.ties(TagOf(id))
		}

		pos := l.progress.pos
		l.readUnlocked(func(d capturedDevices, rows CapturedRows) {
			for id, trace := range t.traces {
				trace.Receipts = d.receiptsOf(rows, TagOf(id))
			}
		})

		if l.generation != generation || l.states.err() != nil { // receipts may be missing
			return Tapped{Position: l.progress.pos}
		}

		return Tapped{pos, t.traces}
	}
}
