//go:build !martinelli_page

package commit

import (
	"crypto/sha256"
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// TagOf returns the tag of a variable.
func TagOf(id wire.ID) Tag {
	sum := sha256.Sum256(Tagged(id))
	return Tag(sum[:])
}

// Receipts returns those of all principals for the variable of a tag, in no order.
func (l *Ledger) Receipts(tag Tag) []Owned {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.receipts(tag)
}

func (l *Ledger) receipts(tag Tag) (all []Owned) {
	d := &l.devices
	rows := d.rows.CaptureRows()
	defer rows.Release()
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

// Tap collects the deltas of some variables after the position that it returns, up to so many bytes. They bring a replica's state
// of any position in between to exactly that of the receipts. The caller must call end, once.
func (l *Ledger) Tap(variables []wire.ID, room int) (after uint64, end func() Tapped) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.taps == nil {
		l.taps = map[wire.ID][]*tap{}
	}
	t, generation := &tap{map[wire.ID]*Trace{}, room}, l.generation
	for _, id := range variables {
		if t.traces[id] == nil {
			t.traces[id], l.taps[id] = &Trace{}, append(l.taps[id], t)
		}
	}
	return l.pos, func() Tapped {
		l.mu.Lock()
		defer l.mu.Unlock()
		for _, id := range variables {
			if l.taps[id] = slices.DeleteFunc(l.taps[id], func(other *tap) bool { return other == t }); len(l.taps[id]) == 0 {
				delete(l.taps, id)
			}
		}
		if l.generation != generation {
			return Tapped{Position: l.pos}
		}
		for id, trace := range t.traces {
			tag := TagOf(id)
			trace.Receipts, trace.Ties = l.receipts(tag), l.ties(tag)
		}
		if l.storeErr() != nil { // receipts may be missing
			return Tapped{Position: l.pos}
		}
		return Tapped{l.pos, t.traces}
	}
}
