package commit

import (
	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Tag stands for a variable where its name is not to be told. Two variables may have the same. Tags travel.
type Tag uint64

// TagOf returns the tag of a variable.
func TagOf(id wire.ID) Tag { return Tag(xxh3.HashStringSeed(id.Key(), xxh3.HashString(id.Kind()))) }

// Owned is a receipt with what it is for.
type Owned struct {
	Owner Owner
	Sequence
	Receipt
	// Shared says that other devices may still have its changes.
	Shared bool
}

// receiptIndex finds the receipts of a variable. It is nil until somebody asks, so only clusters with friends pay for it.
type receiptIndex map[Tag][]receiptKey

func (x receiptIndex) add(k receiptKey) {
	if x != nil {
		tag := TagOf(k.Variable)
		x[tag] = append(x[tag], k)
	}
}

// remove is cheap for the oldest receipts, which are the ones that the ledger forgets.
func (x receiptIndex) remove(k receiptKey) {
	if x == nil {
		return
	}
	tag := TagOf(k.Variable)
	all := x[tag]
	for i := range all {
		if all[i] == k {
			all[i] = all[0]
			if x[tag] = all[1:]; len(all) == 1 {
				delete(x, tag)
			}
			return
		}
	}
}

// Receipts returns those of all principals for the variables of a tag, in no order, and the position that they are of.
func (l *Ledger) Receipts(tag Tag) (all []Owned, position uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	d := &l.devices
	if d.index == nil {
		d.index = receiptIndex{}
		view[receiptKey, receipt]{d.receipts.base, d.receipts.over}.all(func(k receiptKey, _ receipt) bool {
			d.index.add(k)
			return true
		})
	}
	for _, k := range d.index[tag] {
		r, _ := d.receipts.get(k)
		one := Owned{Owner: k.owner, Sequence: k.Sequence, Receipt: r.whole()}
		of, _ := d.all.get(deviceKey{k.owner, r.device})
		if i := of.find(k.Opening); i >= 0 {
			one.Shared = of.openings[i].shared && d.times.swept-d.times.skipped-of.openings[i].touched < sharedTime
		}
		all = append(all, one)
	}
	return all, l.pos
}
