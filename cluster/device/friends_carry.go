package device

import (
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/internal/friend"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// askToApply hands in the oldest parcels of friends.
func (f *Friends) askToApply() *Ask {
	d := &f.desk
	if !d.loaded || f.m.ofFriends == 0 {
		return nil
	}
	a, size := &Ask{}, 0
	going := map[*parcel]bool{}
	for _, p := range f.parcels {
		if len(a.parcels) == friend.MaxBatch || size >= friend.BatchBytes {
			break
		}
		if p.ofFriend() && !p.counted && f.ticks >= d.putOff[p.owner] && !f.overtakes(p, going) {
			a.parcels, a.Request.Parcels = append(a.parcels, p), append(a.Request.Parcels, p.Signed)
			going[p], size = true, size+len(p.Signed)
		}
	}
	if d.loaded = len(a.parcels) > 0; !d.loaded {
		return nil
	}
	return a
}

// overtakes says whether a parcel needs a change that the device has yet to hand in.
func (f *Friends) overtakes(p *parcel, going map[*parcel]bool) bool {
	behind := func(s strand, number uint64) bool {
		before := f.find(s, func(one member) bool { return one.Number >= number })
		if before.parcel == nil || before.Number != number || before.parcel.order >= p.order {
			return false
		}
		if before.entry != nil {
			return !before.entry.done
		}
		return !before.parcel.counted && !going[before.parcel]
	}
	return slices.ContainsFunc(p.members, func(one member) bool { return behind(one.strand, one.Number-1) }) ||
		slices.ContainsFunc(p.Needs, func(n friend.Need) bool { return behind(strand{n.Variable, n.Alias}, n.Number) })
}

func (f *Friends) takeVerdicts(a *Ask, results []friend.Result) {
	var late []commit.Owner
	for i, p := range a.parcels {
		switch result := results[i]; result.Outcome {
		case friend.Done:
			p.counted = true
			for _, one := range p.members {
				f.outdate(one.Variable)
			}
		case friend.Never:
			f.decline(p, true)
		case friend.Later:
			if !slices.Contains(late, p.owner) {
				late, f.desk.why = append(late, p.owner), fmt.Sprintf("a change of %q waits: %s", p.Author.Principal, result.Reason)
			}
		}
	}
	if f.unsifted {
		f.sift()
	}
	for _, owner := range late {
		f.putOff(owner, f.ticks-a.tick+retryTicks)
	}
	if !slices.ContainsFunc(f.parcels, func(p *parcel) bool { return p.ofFriend() && !p.counted && !p.gone }) {
		f.desk.why = ""
		clear(f.desk.putOff)
	}
}

func (f *Friends) whyWaiting() string { return f.desk.why }

// putOff counts some ticks against all changes of an author that wait. So many of them hold nothing up for longer than one does.
func (f *Friends) putOff(owner commit.Owner, ticks int) {
	f.desk.putOff[owner] = f.ticks + retryTicks
	var oldest *parcel
	for _, p := range f.parcels {
		if !p.ofFriend() || p.owner != owner || p.counted {
			continue
		}
		if p.Waited += ticks; oldest == nil {
			oldest = p
			f.storeParcel(p) // the device may never run for that long at a time
		}
		if oldest.Waited >= patienceTicks {
			f.decline(p, false)
		}
	}
}

// decline gives up a parcel that the silo does not take from this device. Its author still has it.
func (f *Friends) decline(p *parcel, final bool) {
	if len(f.declined) >= maxDeclined {
		clear(f.declined)
	}
	// The ledger may have counted other versions of the first changes of a group.
	first := p.members[max(0, slices.IndexFunc(p.members, func(one member) bool { return !f.inBase(one) }))]
	if earlier := f.declined[first.strand].number; earlier <= f.commons[first.Variable].receipt(first.strand.alias).Count || first.Number < earlier {
		f.declined[first.strand] = decline{first.Number, final}
	}
	p.gone, f.unsifted = true, true
}
