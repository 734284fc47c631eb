package device

import (
	"maps"
	"slices"
	"sort"

	"github.com/martinelli-go/martinelli/cluster/internal/friend"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// unitIndex has one list of all changes that wait: those of the logs (addEntry), and those of friends (carrier.accept). The
// other parts ask it how far the device has come in a sequence, and whether a unit continues it. To drop a friend's unit
// they only mark it as gone. The next carrier.sweep removes it, and rebuilds the indexes.

// unit is what friends sign, send and hand in as a whole: one change, or one group. Signed, it is a friend.Unit.
//
// A unit is a friend's, or is made of entries of this device's logs. The device signs the latter when a friend is to get it.
type unit struct {
	members     []member
	order       uint64   // in which the device has shown the units
	position    uint64   // in the store
	beyond      []excess // what it has observed beyond the needs that were signed
	beyondKnown bool     // beyond is known
	kept        bool     // see carrier.keepWhole
	friend.Carried

	footprints [][]crdt.Footprint // of its first members; see unitIndex.footprints
	waitsUntil int                // a tick; see unitIndex.awaitsReturned

	*friend.Opened // nil for a unit of the logs; the remaining fields are about a friend's
	owner          commit.Owner
	turn           uint64
	unknown        map[commit.Tag]bool // variables of its needs that the device lacked when it came. Silos judge those
	counted        bool                // the silo has said that the ledger has counted it. It stays until statements have it
	gone           bool                // it leaves in the next sweep
}

func (u *unit) ofFriend() bool { return u.Opened != nil }

func (u *unit) key() string { return string(friendsPrefix) + numberedKey(carriedPrefix, u.position) }

// member is one change of a unit.
type member struct {
	*commit.Change
	unit     *unit
	entry    *entry // nil for a friend's
	sequence sequenceID
}

// sequenceID is a sequence as friends name it.
type sequenceID struct {
	variable commit.Tag
	alias    crdt.Actor
}

// unitIndex has all units that wait, in the order in which the device has shown them, and finds their changes by sequence.
type unitIndex struct {
	*env
	logs     *changeLogs
	dueWork  *dueWork
	identity *identity
	shared   *sharedSet

	all      []*unit // by order
	orders   uint64  // the last order that was given
	declined map[sequenceID]decline

	// Each sweep makes these anew.
	bySequence map[sequenceID][]member    // the changes that no statement counts, by number
	byEntry    map[*entry]*unit           // the units of the logs
	insertions map[textWriter][]insertion // what those changes insert into texts, by the ends of the runs
}

// decline is a friend's change that the silo has not taken from this device. The device does not accept it from friends
// again: until the next start if final is set, and otherwise until the session ends.
type decline struct {
	number uint64
	final  bool
}

// maxDeclined bounds unitIndex.declined.
const maxDeclined = 4096

// add appends a unit. Its changes are not indexed yet.
func (us *unitIndex) add(u *unit) {
	us.orders++
	u.order, us.all = us.orders, append(us.all, u)
}

// addEntry makes an entry that has joined a log a member of a new unit, or of the unit of its group.
func (us *unitIndex) addEntry(e *entry) member {
	var u *unit
	if n := len(us.all); n > 0 && !us.all[n-1].ofFriend() {
		u = us.all[n-1]
	}

	if u == nil || !e.Group.Follows(u.members[len(u.members)-1].Group) {
		u = &unit{position: e.position}
		us.add(u)
	}

	one := member{&e.Change, u, e, us.shared.sequenceOf(us.identity.owner, &e.Change)}
	u.members = append(u.members, one)
	us.index(one)

	return one
}

// index adds a change to the indexes. A change of another device of this principal can come twice: from a friend, and to a log.
func (us *unitIndex) index(one member) {
	all := us.bySequence[one.sequence]
	us.bySequence[one.sequence] = slices.Insert(all, sort.Search(len(all), func(i int) bool { return all[i].Number > one.Number }), one)
	if one.entry != nil {
		us.byEntry[one.entry] = one.unit
	}

	us.noteInsertions(one)
}

func (us *unitIndex) clearIndexes() {
	clear(us.bySequence)
	clear(us.insertions)
	clear(us.byEntry)
}

// remove takes the units out for which over says true.
func (us *unitIndex) remove(over func(*unit) bool) { us.all = slices.DeleteFunc(us.all, over) }

// sortLoaded brings the units into the order of the store.
func (us *unitIndex) sortLoaded() {
	sort.SliceStable(us.all, func(i, j int) bool { return us.all[i].position < us.all[j].position })
	for i, u := range us.all {
		u.order = uint64(i + 1)
	}
	us.orders = uint64(len(us.all))
}

// find returns the first change of a sequence for which far says true. far must be true for all later changes too. The
// result's unit is nil if there is none.
func (us *unitIndex) find(s sequenceID, far func(member) bool) member {
	all := us.bySequence[s]
	if i := sort.Search(len(all), func(i int) bool { return far(all[i]) }); i < len(all) {
		return all[i]
	}
	return member{}
}

func (us *unitIndex) memberOf(e *entry) member {
	return member{&e.Change, us.byEntry[e], e, us.shared.sequenceOf(us.identity.owner, &e.Change)}
}

// reach returns the last number and the last dot that the device has of a sequence.
func (us *unitIndex) reach(c *sharedVariable, s sequenceID) (number, dots uint64) {
	r := c.receipt(s.alias)
	number = r.Count
	dots = r.Dots
	if all := us.bySequence[s]; len(all) > 0 {
		number = max(number, all[len(all)-1].Number)
		dots = max(dots, all[len(all)-1].Last)
	}

	if name := us.identity.aliases[s.alias]; name != 0 && c != nil && us.vars.byID[c.id] != nil {
		if own := find(us.vars.byID[c.id].receipts, name); own != nil { // a peer's base may be ahead of the statement
			number = max(number, own.Count)
			dots = max(dots, own.Dots)
		}
	}

	return number, dots
}

// hasAll says that a unit brings nothing new.
func (us *unitIndex) hasAll(u *unit) bool {
	return !slices.ContainsFunc(u.members, func(one member) bool {
		number, _ := us.reach(us.shared.byID[one.Variable], one.sequence)
		return one.Number > number
	})
}

// continues says whether each change of a friend's unit is counted, or is the next of its sequence: by its number, and by
// its first dot. So a layer has no gaps, and no two of its changes share a dot. A change that the statement lists as refused
// fails. A change of this principal may be one that the device has already, from a peer.
func (us *unitIndex) continues(u *unit) bool {
	for i, one := range u.members {
		c := us.shared.byID[one.Variable]
		r := c.receipt(one.sequence.alias)
		if _, refused := r.Refused(one.Number); refused {
			return false
		}

		number, dots := us.reach(c, one.sequence)
		if one.Number <= r.Count || u.owner == us.identity.owner && one.Number <= number {
			continue
		}

		for _, earlier := range u.members[:i] {
			if earlier.sequence == one.sequence && earlier.Number > number {
				number = earlier.Number
				dots = earlier.Last
			}
		}

		if one.Number != number+1 || one.After != dots {
			return false
		}
	}

	return true
}

// open reads a friend's unit, without a check of who has made it.
func (us *unitIndex) open(c friend.Carried) (*unit, error) {
	opened, err := friend.Open(c.Signed)
	if err != nil {
		return nil, err
	}

	u := &unit{Carried: c, Opened: &opened, unknown: map[commit.Tag]bool{}, owner: friend.OwnerOf(us.identity.scheme, opened.Author.Principal)}
	for i := range u.Changes {
		c := &u.Changes[i]
		u.members = append(u.members, member{c, u, nil, sequenceID{us.shared.tagOf(c.Variable), friend.Alias(us.identity.scheme, u.owner, c.Opening.Name)}})
	}

	return u, nil
}

func (us *unitIndex) store(u *unit) { us.out.store(u.key(), u.Carried.Append(nil)) }

func (us *unitIndex) load(position uint64, value []byte) error {
	carried, err := friend.DecodeCarried(value)
	if err != nil {
		return err
	}

	u, err := us.open(carried)
	if err == nil {
		u.position = position
		us.logs.notePosition(position)
		us.add(u)
	}

	return err
}

// unsign has the units in the logs signed anew, because their grants or their needs have changed.
func (us *unitIndex) unsign() {
	for _, u := range us.all {
		if !u.ofFriend() {
			u.Signed = nil
		}
	}
}

// giveUp drops some units of friends, and with them those that need them.
func (us *unitIndex) giveUp(which func(*unit) bool) {
	for _, u := range us.all {
		if u.ofFriend() && which(u) {
			u.gone = true
			us.dueWork.sweepLater()
		}
	}
}

// decline gives up a unit that the silo does not take from this device. Its author still has it.
func (us *unitIndex) decline(u *unit, final bool) {
	if len(us.declined) >= maxDeclined {
		clear(us.declined)
	}

	// The ledger may have counted other versions of the first changes of a group.
	first := u.members[max(0, slices.IndexFunc(u.members, func(one member) bool { return !us.shared.inBase(one) }))]
	// A sequence keeps only its lowest declined number, because continues keeps the later changes out. A number that the
	// statement counts by now is replaced.
	if earlier := us.declined[first.sequence].number; earlier <= us.shared.byID[first.Variable].receipt(first.sequence.alias).Count || first.Number < earlier {
		us.declined[first.sequence] = decline{first.Number, final}
	}

	u.gone = true
	us.dueWork.sweepLater()
}

// forgetDeclines forgets the declines that hold for one session.
func (us *unitIndex) forgetDeclines() {
	maps.DeleteFunc(us.declined, func(_ sequenceID, d decline) bool { return !d.final })
}

// overtakes says whether handing in u now would pass an earlier change that u follows or needs, and that the device has yet
// to hand in. going has the units that are in the same request, which do not count.
func (us *unitIndex) overtakes(u *unit, going map[*unit]bool) bool {
	behind := func(s sequenceID, number uint64) bool {
		before := us.find(s, func(one member) bool { return one.Number >= number })
		if before.unit == nil || before.Number != number || before.unit.order >= u.order {
			return false
		}
		if before.entry != nil {
			return !before.entry.done
		}

		return !before.unit.counted && !going[before.unit]
	}

	return slices.ContainsFunc(u.members, func(one member) bool { return behind(one.sequence, one.Number-1) }) ||
		slices.ContainsFunc(u.Needs, func(n friend.Need) bool { return behind(sequenceID{n.Variable, n.Alias}, n.Number) })
}
