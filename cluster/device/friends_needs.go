package device

import (
	"bytes"
	"cmp"
	"slices"
	"sort"

	"github.com/martinelli-go/martinelli/cluster/internal/friend"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// causes returns the waiting changes of other strands whose dots a change of a log has observed.
func (f *Friends) causes(one member) (all []member) {
	v := f.m.variables[one.Variable]
	if v == nil {
		return nil
	}
	for _, run := range v.observed(one.Op, false) {
		s := strand{one.strand.variable, run.Actor}
		if run.Actor.IsOpening() {
			s.alias = f.alias(f.owner, run.Actor)
		}
		if changes := f.strands[s]; s != one.strand && len(changes) > 0 && run.To > changes[0].After {
			to := min(run.To, changes[len(changes)-1].Last)
			all = append(all, f.find(s, func(c member) bool { return c.Last >= to }))
		}
	}
	for _, in := range f.foundations(one) {
		if in.by.strand != one.strand {
			all = append(all, in.by)
		}
	}
	return all
}

// observesFriend says whether a change of a log has observed one in the layer.
func (f *Friends) observesFriend(one member) bool {
	if slices.ContainsFunc(f.foundations(one), func(in insertion) bool { return in.by.parcel.ofFriend() }) {
		return true
	}
	return slices.ContainsFunc(f.m.variables[one.Variable].observed(one.Op, false), func(run crdt.Run) bool {
		return slices.ContainsFunc(f.strands[strand{one.strand.variable, run.Actor}], func(c member) bool {
			return c.parcel.ofFriend() && c.After < run.To && c.Last >= run.From
		})
	})
}

// needs returns those of a parcel in the logs: what it has observed, and for a group all that the device had shown.
func (f *Friends) needs(p *parcel) (needs []friend.Need) {
	var all []member
	for _, one := range p.members {
		all = append(all, f.causes(one)...)
	}
	if p.members[0].Grouped() {
		for _, changes := range f.strands {
			if n := sort.Search(len(changes), func(i int) bool { return changes[i].parcel.order >= p.order }); n > 0 {
				all = append(all, changes[n-1])
			}
		}
	}
	sort.Slice(all, func(i, j int) bool {
		a, b := all[i], all[j]
		return cmp.Or(bytes.Compare(a.strand.variable[:], b.strand.variable[:]), cmp.Compare(a.strand.alias, b.strand.alias), cmp.Compare(b.Number, a.Number)) < 0
	})
	for i, one := range all {
		if one.parcel != p && (i == 0 || one.strand != all[i-1].strand) {
			needs = append(needs, friend.Need{Variable: one.strand.variable, Alias: one.strand.alias, Number: one.Number, Dots: one.Last})
		}
	}
	return f.withCounted(p, needs)
}

// locate says in which shares the needs of a group are. A friend may have one in a range, and not have heard of its key.
func (f *Friends) locate(body *friend.Parcel) {
	if !body.Changes[0].Grouped() {
		return
	}
	for i, n := range body.Needs {
		changes := f.strands[strand{n.Variable, n.Alias}]
		if len(changes) == 0 { // it is of a variable of the group
			continue
		}
		locator := f.locator(changes[0].Variable)
		at := slices.IndexFunc(body.Locators, func(l []byte) bool { return bytes.Equal(l, locator) })
		if at < 0 && locator != nil {
			at, body.Locators = len(body.Locators), append(body.Locators, locator)
		}
		body.Needs[i].Locator = uint64(at + 1)
	}
}

// locator returns that of the narrowest share with a variable; nil if there is none.
func (f *Friends) locator(id wire.ID) (longest []byte) {
	for _, s := range f.identity.Shares {
		if s.Scope.Covers(id) && len(s.Veil.Locator) > len(longest) {
			longest = s.Veil.Locator
		}
	}
	return longest
}

// rangeTest returns a function that says whether a locator of a parcel overlaps with a range that the device shares. It looks at
// each once, because that takes a hash for each range.
func (f *Friends) rangeTest(p *parcel) func(locator uint64) bool {
	known := map[uint64]bool{0: false}
	return func(n uint64) bool {
		if _, is := known[n]; !is && n <= uint64(len(p.Locators)) {
			known[n] = slices.ContainsFunc(f.identity.Shares, func(s friend.Share) bool { return s.Overlaps(f.config.Scheme, p.Locators[n-1]) })
		}
		return known[n]
	}
}

// met says whether the device has what a friend's parcel needs, of the variables that it shares.
func (f *Friends) met(p *parcel) bool {
	inRange := f.rangeTest(p)
	return f.judge.Passes(friend.ParcelNeeds, !slices.ContainsFunc(p.Needs, func(n friend.Need) bool {
		c := f.tagged[n.Variable]
		if i := slices.IndexFunc(p.members, func(one member) bool { return one.strand.variable == n.Variable }); i >= 0 {
			c = f.commons[p.members[i].Variable]
		} else if p.unknown[n.Variable] || c == nil && !inRange(n.Locator) {
			p.unknown[n.Variable] = true
			return false
		}
		number, _ := f.reach(c, strand{n.Variable, n.Alias})
		return number < n.Number
	}))
}

// withCounted adds the changes that a parcel has observed by their aliases, and that the device has in its statements by now.
func (f *Friends) withCounted(p *parcel, needs []friend.Need) []friend.Need {
	for _, e := range f.excesses(p, needs) {
		r := f.tagged[e.variable].receipt(e.Actor)
		if !friend.Overreaches(e.Run, e.seen, r) {
			continue
		}
		needs = slices.DeleteFunc(needs, func(n friend.Need) bool { return n.Variable == e.variable && n.Alias == e.Actor })
		needs = append(needs, friend.Need{Variable: e.variable, Alias: e.Actor, Number: r.Count, Dots: r.Dots})
	}
	return needs
}

// excess is a run of an alias that a parcel has observed, and that goes beyond its needs.
type excess struct {
	crdt.Run
	variable commit.Tag
	seen     uint64
}

func (f *Friends) excesses(p *parcel, needs []friend.Need) (all []excess) {
	for _, one := range p.members {
		for _, run := range (&variable{lattice: f.m.lattice(one.Variable)}).observed(one.Op, false) {
			if seen := friend.Seen(needs, one.strand.variable, run.Actor); !run.Actor.IsOpening() && run.To > seen {
				all = append(all, excess{run, one.strand.variable, seen})
			}
		}
	}
	return all
}

// overreaches is friend.Overreaches for a signed parcel and the device's statements. No silo would take that parcel.
func (f *Friends) overreaches(p *parcel) bool {
	if !p.sized {
		p.beyond, p.sized = f.excesses(p, p.Needs), true
	}
	return !f.judge.Passes(friend.ParcelReach, !slices.ContainsFunc(p.beyond, func(e excess) bool {
		return friend.Overreaches(e.Run, e.seen, f.tagged[e.variable].receipt(e.Actor))
	}))
}

// signAnew sends a parcel of the logs again if friends have to drop it, with those that follow it.
func (f *Friends) signAnew(p *parcel) {
	if len(p.beyond) == 0 || !f.overreaches(p) {
		return
	}
	p.Signed, p.beyond = nil, nil
	for _, l := range f.links {
		clear(l.numbers)
		l.looked = 0
	}
}
