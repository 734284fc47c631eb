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
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.receipts(tag)
}

func (l *Ledger) receipts(tag Tag) (all []Owned) {
	d := &l.devices
	if d.index == nil {
		d.index = &receiptIndex{map[Tag][]receiptKey{}, TagOf}
		view[receiptKey, receipt]{d.receipts.base, d.receipts.over}.all(func(k receiptKey, _ receipt) bool {
			d.index.add(k)
			return true
		})
	}
	for _, k := range d.index.keys[tag] {
		r, _ := d.receipts.get(k)
		one := Owned{Owner: k.owner, Sequence: k.Sequence, Receipt: r.whole()}
		of, _ := d.all.get(deviceKey{k.owner, r.device})
		if i := of.find(k.Opening); i >= 0 {
			one.Shared = of.openings[i].shared && d.times.swept-d.times.skipped-of.openings[i].touched < sharedTime
		}
		all = append(all, one)
	}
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
		return Tapped{l.pos, t.traces}
	}
}
