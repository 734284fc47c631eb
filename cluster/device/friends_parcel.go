package device

import (
	"slices"
	"sort"

	"github.com/martinelli-go/martinelli/cluster/internal/friend"
	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// parcel is a change or a group: a friend's, or one in the logs. The device signs the latter when a friend is to get it.
type parcel struct {
	members []member
	order   uint64 // in which the device has shown them
	place   uint64
	beyond  []excess // of what was signed
	sized   bool     // beyond is known
	kept    bool     // see keepWhole
	friend.Carried

	sequences  [][]crdt.Footprint // of its first members; see Friends.sequences
	waitsUntil int                // a tick; see awaitsReturned

	*friend.Opened // nil for one in the logs; the rest is about a friend's
	owner          commit.Owner
	turn           uint64
	unknown        map[commit.Tag]bool // variables of its needs that the device lacked when it came. Silos judge those
	counted        bool                // the silo has said so, and the next statements will
	gone           bool                // it leaves in the next sift
}

func (p *parcel) ofFriend() bool { return p.Opened != nil }

// member is one change of a parcel.
type member struct {
	*commit.Change
	parcel *parcel
	entry  *entry // nil for a friend's
	strand strand
}

// strand is a sequence as friends name it.
type strand struct {
	variable commit.Tag
	alias    crdt.Actor
}

// shelf is the parcels of a device.
type shelf struct {
	parcels  []*parcel // by order
	orders   uint64
	progress uint64 // counts what may make a parcel fit that did not
	unsifted bool
	declined map[strand]decline

	// sift makes these anew.
	strands  map[strand][]member // that no statement counts, by number
	wrapping map[*entry]*parcel
	bytes    map[commit.Owner]int
	total    int
	amounts  map[commit.Owner]uint64 // see maxAmounts

	insertions map[writer][]insertion // of the strands, by their ends
}

// decline is a change that the silo has not taken from this device. Friends cannot bring it back: in this run if it is final, and
// otherwise in this session.
type decline struct {
	number uint64
	final  bool
}

const (
	// What the change of a friend counts beside its bytes: more in a variable that no silo has stated, which takes one of MaxHeld.
	changeCost, unstatedCost = 256, 4 << 10
	// maxDeclined bounds shelf.declined, and maxAliases Friends.aliases between two sifts.
	maxDeclined, maxAliases = 4096, 4096
)

func newShelf() shelf {
	return shelf{
		declined: map[strand]decline{}, strands: map[strand][]member{}, wrapping: map[*entry]*parcel{}, bytes: map[commit.Owner]int{},
		amounts: map[commit.Owner]uint64{}, insertions: map[writer][]insertion{},
	}
}

func (f *Friends) alias(owner commit.Owner, opening crdt.Actor) crdt.Actor {
	if owner != f.owner {
		return friend.Alias(f.config.Scheme, owner, opening)
	}
	alias := f.aliases[opening]
	if alias == 0 {
		alias = friend.Alias(f.config.Scheme, owner, opening)
		f.aliases[opening], f.aliases[alias] = alias, opening
	}
	return alias
}

func (f *Friends) strandOf(owner commit.Owner, c *commit.Change) strand {
	return strand{f.tagOf(c.Variable), f.alias(owner, c.Opening.Name)}
}

func (f *Friends) shelve(p *parcel) {
	f.orders++
	p.order, f.parcels = f.orders, append(f.parcels, p)
}

// thread adds a change to its strand. A change of another device of this principal can come twice: in a parcel, and to a log.
func (f *Friends) thread(one member) {
	all := f.strands[one.strand]
	f.strands[one.strand] = slices.Insert(all, sort.Search(len(all), func(i int) bool { return all[i].Number > one.Number }), one)
	f.noteInsertions(one)
}

// find returns the first change of a strand that is far enough. Its parcel is nil if there is none.
func (f *Friends) find(s strand, far func(member) bool) member {
	all := f.strands[s]
	if i := sort.Search(len(all), func(i int) bool { return far(all[i]) }); i < len(all) {
		return all[i]
	}
	return member{}
}

// reach returns the last number and the last dot that the device has of a strand.
func (f *Friends) reach(c *common, s strand) (number, dots uint64) {
	r := c.receipt(s.alias)
	number, dots = r.Count, r.Dots
	if all := f.strands[s]; len(all) > 0 {
		number, dots = max(number, all[len(all)-1].Number), max(dots, all[len(all)-1].Last)
	}
	if name := f.aliases[s.alias]; name != 0 && c != nil && f.m.variables[c.id] != nil {
		if own := find(f.m.variables[c.id].receipts, name); own != nil { // a peer's base may be ahead of the statement
			number, dots = max(number, own.Count), max(dots, own.Dots)
		}
	}
	return number, dots
}

func (f *Friends) logged(v *variable, e *entry) {
	if !f.started {
		return
	}
	var p *parcel
	if n := len(f.parcels); n > 0 && !f.parcels[n-1].ofFriend() {
		p = f.parcels[n-1]
	}
	if p == nil || !e.Group.Follows(p.members[len(p.members)-1].Group) {
		p = &parcel{place: e.place}
		f.shelve(p)
	}
	one := member{&e.Change, p, e, f.strandOf(f.owner, &e.Change)}
	p.members, f.wrapping[e] = append(p.members, one), p
	f.thread(one)
	f.translate(v, e) // a statement may have come while it was being stored
	if v.ofFriends == 0 {
		return
	}
	c := f.common(v.id)
	if c.tied = c.tied || f.observesFriend(one); !e.own && f.bytes[f.owner] > 0 {
		v.rebuild() // the layer may have shown it
	}
}

// sign signs a parcel in the logs, unless friends must not get it.
func (f *Friends) sign(p *parcel, now int64) {
	body := friend.Parcel{Certificate: f.identity.Certificate}
	var used []int
	for _, one := range p.members {
		at := f.judge.Allows(f.grants, one.Variable, true, now)
		if at < 0 || one.Refusal != 0 || one.entry.hidden || len(f.m.variables[one.Variable].back) > 0 || !f.ownedBy(one, f.owner) {
			return
		}
		if !slices.Contains(used, at) {
			used, body.Grants = append(used, at), append(body.Grants, f.signed[at])
		}
		body.Changes, body.Bases = append(body.Changes, *one.Change), append(body.Bases, f.commons[one.Variable].lineage().Head())
	}
	body.Needs, body.Past = f.needs(p), (&Past{Marks: f.m.meta.marks}).Append(nil)
	f.locate(&body)
	b := body.Append(nil)
	if !friend.IsUnit(body.Changes) || len(body.Needs) > friend.MaxNeeds || len(b)+grant.SignatureSize > friend.MaxParcel {
		return
	}
	p.Signed, p.beyond, p.sized = f.credentials.Seal(grant.OfParcel, b), f.excesses(p, body.Needs), true
	for _, one := range p.members {
		if one.entry.exposed = true; !one.entry.left {
			f.m.noteAhead(one.entry, 0)
		}
	}
}

// unsign has the parcels in the logs signed anew, because their grants or their needs have changed.
func (f *Friends) unsign() {
	for _, p := range f.parcels {
		if !p.ofFriend() {
			p.Signed = nil
		}
	}
}

// open reads a friend's parcel, without a check of who has made it.
func (f *Friends) open(c friend.Carried) (*parcel, error) {
	opened, err := friend.Open(c.Signed)
	if err != nil {
		return nil, err
	}
	p := &parcel{Carried: c, Opened: &opened, unknown: map[commit.Tag]bool{}, owner: friend.OwnerOf(f.config.Scheme, opened.Author.Principal)}
	for i := range p.Changes {
		c := &p.Changes[i]
		p.members = append(p.members, member{c, p, nil, strand{f.tagOf(c.Variable), friend.Alias(f.config.Scheme, p.owner, c.Opening.Name)}})
	}
	return p, nil
}

func (p *parcel) key() string { return string(friendsPrefix) + placeKey(carriedPrefix, p.place) }

func (f *Friends) storeParcel(p *parcel) { f.m.store(p.key(), p.Carried.Append(nil)) }

func (f *Friends) loadParcel(place uint64, value []byte) error {
	carried, err := friend.DecodeCarried(value)
	if err != nil {
		return err
	}
	p, err := f.open(carried)
	if err == nil {
		p.place, f.m.last = place, max(f.m.last, place)
		f.shelve(p)
	}
	return err
}

// hasAll says that a parcel brings nothing new.
func (f *Friends) hasAll(p *parcel) bool {
	return !slices.ContainsFunc(p.members, func(one member) bool {
		number, _ := f.reach(f.commons[one.Variable], one.strand)
		return one.Number > number
	})
}

// continues says whether each change of a friend's parcel is counted, or is the next of its strand.
func (f *Friends) continues(p *parcel) bool {
	for i, one := range p.members {
		c := f.commons[one.Variable]
		r := c.receipt(one.strand.alias)
		if _, refused := r.Refused(one.Number); refused {
			return false
		}
		number, dots := f.reach(c, one.strand)
		if one.Number <= r.Count || p.owner == f.owner && one.Number <= number {
			continue
		}
		for _, earlier := range p.members[:i] {
			if earlier.strand == one.strand && earlier.Number > number {
				number, dots = earlier.Number, earlier.Last
			}
		}
		if one.Number != number+1 || one.After != dots {
			return false
		}
	}
	return true
}

func (f *Friends) cost(p *parcel) int {
	cost := len(p.Signed)
	for _, one := range p.members {
		if cost += changeCost; one.Number == 1 && f.commons[one.Variable].lineage() == nil {
			cost += unstatedCost
		}
	}
	return cost
}

// wants says whether the device can show a friend's parcel now, and has room for it.
func (f *Friends) wants(p *parcel, now int64) bool {
	for i, one := range p.members {
		v := f.m.variables[one.Variable]
		shown := f.isNew(one.Variable) || f.m.unreadable(v) == nil && f.accounted(v)
		based := f.judge.Passes(friend.ParcelNeeds, f.commons[one.Variable].lineage().Has(p.Bases[i]))
		if !shown || !based || !f.granted(one.Variable, now) || f.declined[one.strand].number == one.Number {
			return false
		}
	}
	cost := f.cost(p)
	return f.total+cost <= f.config.MaxBytes && f.bytes[p.owner]+cost <= f.config.MaxBytes/4 && f.continues(p) && f.met(p)
}

// accept shows and stores a friend's parcel that has passed all checks.
func (f *Friends) accept(p *parcel) {
	m := f.m
	for _, one := range p.members {
		if f.isNew(one.Variable) {
			m.Presume(one.Variable)
		}
		if m.unreadable(m.variables[one.Variable]) != nil { // the device holds as many as it may
			return
		}
	}
	m.last++
	m.turns++
	p.place, p.turn = m.last, m.turns
	f.shelve(p)
	f.storeParcel(p)
	f.lay(p, func(v *variable, one member) {
		if len(f.commons[v.id].removals) > 0 {
			v.rebuild()
		} else if v.shown != nil || v.trail != nil {
			m.apart(v)
			v.trail.add(v.join(f.effect(v, one)))
		}
		v.ofFriends, m.ofFriends = v.ofFriends+1, m.ofFriends+1
		m.changed(v)
	})
	f.progress, f.desk.loaded = f.progress+1, true
}

// lay adds the changes of a friend's parcel that no statement counts to their layers. It calls before with each.
func (f *Friends) lay(p *parcel, before func(*variable, member)) {
	for _, one := range p.members {
		c := f.common(one.Variable)
		if c.carried = true; !f.inBase(one) {
			before(f.m.variables[c.id], one)
			c.layer = append(c.layer, one)
			f.thread(one)
		}
	}
	cost := f.cost(p)
	f.bytes[p.owner], f.total = f.bytes[p.owner]+cost, f.total+cost
	if p.Amount > 0 {
		f.amounts[p.owner] += p.Amount
	}
}

func (f *Friends) inBase(one member) bool {
	return one.Number <= f.commons[one.Variable].receipt(one.strand.alias).Count
}

// giveUp drops some parcels of friends, and with them those that need them.
func (f *Friends) giveUp(which func(*parcel) bool) {
	for _, p := range f.parcels {
		if p.ofFriend() && which(p) {
			p.gone, f.unsifted = true, true
		}
	}
}

// stays says whether the device goes on carrying a friend's parcel.
func (f *Friends) stays(p *parcel) bool {
	waits := false
	for _, one := range p.members {
		if v := f.m.variables[one.Variable]; v == nil || !v.complete {
			return false
		}
		waits = waits || !f.inBase(one)
	}
	return waits && !p.gone && f.continues(p) && (p.counted || f.met(p)) && !f.overreaches(p)
}

// sift takes out the parcels that are over, and makes the layers and the indexes of the rest anew.
func (f *Friends) sift() {
	clear(f.strands)
	clear(f.insertions)
	clear(f.wrapping)
	clear(f.bytes)
	clear(f.amounts)
	if f.total = 0; len(f.aliases) > maxAliases {
		clear(f.aliases)
	}
	for _, c := range f.commons {
		c.layer, c.carried = nil, false
	}
	f.parcels = slices.DeleteFunc(f.parcels, func(p *parcel) bool { return !p.ofFriend() && !f.rethread(p) })
	before := len(f.parcels)
	f.parcels = slices.DeleteFunc(f.parcels, func(p *parcel) bool {
		switch {
		case !p.ofFriend():
		case f.stays(p):
			f.lay(p, func(*variable, member) {})
		default:
			f.discard(p)
			return true
		}
		return false
	})
	for _, c := range f.sorted() {
		f.relayer(c)
	}
	if f.unsifted, f.desk.loaded = false, true; len(f.parcels) == before {
		return
	}
	f.unsign()
	if f.progress++; len(f.m.peers) > 0 { // changes may have been kept from them
		for _, v := range f.m.those(func(v *variable) bool { return len(v.log) > 0 }) {
			f.m.shareLog(v)
		}
	}
}

func (f *Friends) discard(p *parcel) {
	f.m.store(p.key(), nil)
	for _, one := range p.members {
		if f.inBase(one) {
			continue
		}
		if c := f.commons[one.Variable]; c != nil && (c.tied || len(f.m.drafts) > 0) {
			f.doubt(c.id)
		}
		for _, l := range f.links { // its author may sign it anew, without the need that was given up
			l.missed = true
		}
	}
}

// rethread indexes the changes of a parcel that are still in their logs, and says whether there are any.
func (f *Friends) rethread(p *parcel) (waits bool) {
	for i := range p.members {
		if one := &p.members[i]; !one.entry.left {
			one.strand, f.wrapping[one.entry], waits = f.strandOf(f.owner, one.Change), p, true
			f.thread(*one)
		}
	}
	f.signAnew(p)
	f.keepWhole(p, waits)
	return waits
}

// relayer brings a variable in line with its layer, which a sift may have made thinner.
func (f *Friends) relayer(c *common) {
	m, v := f.m, f.m.variables[c.id]
	if v == nil {
		f.forget(c)
		return
	}
	if n := len(c.layer); n != v.ofFriends {
		v.ofFriends, m.ofFriends = n, m.ofFriends+n-v.ofFriends
		v.rebuild()
		m.changed(v)
	}
	if len(c.removals) > 0 {
		f.reviewLater(c.id)
	}
	c.tied = v.ofFriends > 0 && slices.ContainsFunc(v.log, func(e *entry) bool { return f.observesFriend(f.memberOf(e)) })
	if !f.follows(v) {
		f.forget(c)
		m.settle(v)
	}
}

func (f *Friends) memberOf(e *entry) member {
	return member{&e.Change, f.wrapping[e], e, f.strandOf(f.owner, &e.Change)}
}

func (f *Friends) ties(v *variable) bool { return f.common(v.id).tied }

func (f *Friends) carries(mark uint64) bool {
	return slices.ContainsFunc(f.parcels, func(p *parcel) bool { return p.ofFriend() && p.turn <= mark })
}
