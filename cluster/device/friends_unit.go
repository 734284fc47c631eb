package device

import (
	"maps"
	"slices"
	"sort"

	"github.com/martinelli-go/martinelli/cluster/internal/friend"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// unitIndex keeps one list of all pending changes: those in the logs (addEntry), and those from friends (relay.accept). The
// other components ask it how much of a sequence the device has, and whether a unit continues that sequence. To drop a friend's
// unit, they only mark it as abandoned. The next relay.sweep removes it and rebuilds the indexes.
//
// See doc.go for the terms that this file uses.

// unit is what friends sign, send and push as a whole: one change, or one group. Its signed form is a friend.Unit.
//
// A unit either comes from a friend or is local, which means that it consists of entries in this device's logs. The device signs
// a local unit when it is about to send it to a friend.
type unit struct {
	members        []member
	order          uint64         // the order in which the device has shown the units
	position       uint64         // in the store
	uncovered      []uncoveredRun // the dots that it has observed beyond its signed dependencies
	uncoveredKnown bool           // uncovered has been computed
	persisted      bool           // see relay.persistPartialGroup
	// Carried is the part of a unit that is stored. Its field Signed is the signed encoding.
	friend.Carried

	footprints [][]crdt.Footprint // cached for its first members; see unitIndex.footprints
	waitsUntil int                // a tick; see unitIndex.awaitsReacquired

	*friend.Opened // nil for a local unit; the remaining fields apply only to a friend's unit
	owner          commit.Owner
	ordinal        uint64
	unknown        map[commit.Tag]bool // variables of its dependencies that the device lacked when it arrived; silos check those dependencies
	processed      bool                // the silo has reported it as processed; it is kept until statements contain it
	abandoned      bool                // the next sweep removes it
}

func (u *unit) fromFriend() bool { return u.Opened != nil }

func (u *unit) key() string {
	return string(friendsPrefix) + numberedKey(relayedUnitPrefix, u.position)
}

// member is one change of a unit.
type member struct {
	*commit.Change
	unit     *unit
	entry    *entry // nil for a friend's change
	sequence sequenceID
}

// sequenceID identifies a sequence among friends.
type sequenceID struct {
	variable commit.Tag
	alias    crdt.Actor
}

// unitIndex contains all pending units in the order in which the device has shown them, and indexes their changes by sequence.
type unitIndex struct {
	*env
	logs     *changeLogs
	dueWork  *dueWork
	identity *identity
	shared   *sharedSet

	all       []*unit // by order
	lastOrder uint64  // the last unit.order that was assigned
	declined  map[sequenceID]decline

	// Each sweep rebuilds these.
	bySequence map[sequenceID][]member    // the changes that no statement covers, by number
	byEntry    map[*entry]*unit           // the local units
	insertions map[textWriter][]insertion // what the pending changes insert into texts, sorted by the ends of the runs
}

// decline records a friend's change that the silo has not accepted from this device. The device does not accept the change from
// friends again until the next start if final is set, and otherwise until the session ends.
type decline struct {
	number uint64
	final  bool
}

// maxDeclined bounds unitIndex.declined.
const maxDeclined = 4096

// add appends a unit. Its changes are not indexed yet.
func (us *unitIndex) add(u *unit) {
	us.lastOrder++
	u.order, us.all = us.lastOrder, append(us.all, u)
}

// addEntry makes a new log entry a member of a new unit, or of the unit of its group.
func (us *unitIndex) addEntry(e *entry) member {
	var u *unit
	if n := len(us.all); n > 0 && !us.all[n-1].fromFriend() {
		u = us.all[n-1]
	}

	if u == nil || !e.Group.Follows(u.members[len(u.members)-1].Group) {
		u = &unit{position: e.position}
		us.add(u)
	}

	mem := member{&e.Change, u, e, us.shared.sequenceOf(us.identity.owner, &e.Change)}
	u.members = append(u.members, mem)
	us.index(mem)

	return mem
}

// index adds a change to the indexes. A change from another device of this principal can be added twice: once from a friend, and
// once from a log.
func (us *unitIndex) index(mem member) {
	members := us.bySequence[mem.sequence]
	us.bySequence[mem.sequence] = slices.Insert(members, sort.Search(len(members), func(i int) bool { return members[i].Number > mem.Number }), mem)
	if mem.entry != nil {
		us.byEntry[mem.entry] = mem.unit
	}

	us.noteInsertions(mem)
}

func (us *unitIndex) clearIndexes() {
	clear(us.bySequence)
	clear(us.insertions)
	clear(us.byEntry)
}

// remove removes the units for which obsolete returns true.
func (us *unitIndex) remove(obsolete func(*unit) bool) { us.all = slices.DeleteFunc(us.all, obsolete) }

// sortLoaded sorts the units by their positions in the store.
func (us *unitIndex) sortLoaded() {
	sort.SliceStable(us.all, func(i, j int) bool { return us.all[i].position < us.all[j].position })
	for i, u := range us.all {
		u.order = uint64(i + 1)
	}
	us.lastOrder = uint64(len(us.all))
}

// find returns the first change of a sequence for which reached returns true. reached must be true for all later changes too. If
// there is no such change, the result's unit is nil.
func (us *unitIndex) find(s sequenceID, reached func(member) bool) member {
	members := us.bySequence[s]
	if i := sort.Search(len(members), func(i int) bool { return reached(members[i]) }); i < len(members) {
		return members[i]
	}
	return member{}
}

func (us *unitIndex) memberOf(e *entry) member {
	return member{&e.Change, us.byEntry[e], e, us.shared.sequenceOf(us.identity.owner, &e.Change)}
}

// lastKnown returns the last number and the last dot of a sequence that the device has.
func (us *unitIndex) lastKnown(c *sharedVariable, s sequenceID) (number, dots uint64) {
	r := c.receipt(s.alias)
	number = r.Count
	dots = r.Dots
	if members := us.bySequence[s]; len(members) > 0 {
		number = max(number, members[len(members)-1].Number)
		dots = max(dots, members[len(members)-1].Last)
	}

	if name := us.identity.aliases[s.alias]; name != 0 && c != nil && us.vars.byID[c.id] != nil {
		if own := findReceipt(us.vars.byID[c.id].receipts, name); own != nil { // a peer's base may be ahead of the statement
			number = max(number, own.Count)
			dots = max(dots, own.Dots)
		}
	}

	return number, dots
}

// hasAll reports whether the device already has all changes of a unit.
func (us *unitIndex) hasAll(u *unit) bool {
	return !slices.ContainsFunc(u.members, func(mem member) bool {
		number, _ := us.lastKnown(us.shared.byID[mem.Variable], mem.sequence)
		return mem.Number > number
	})
}

// continuesSequences reports whether each change of a friend's unit is either processed, or is the next in its sequence by both
// its number and its first dot. So a layer has no gaps, and no two of its changes share a dot. A change that the statement lists
// as refused fails the check. A change of this principal may be one that the device already has from a peer.
func (us *unitIndex) continuesSequences(u *unit) bool {
	for i, mem := range u.members {
		c := us.shared.byID[mem.Variable]
		r := c.receipt(mem.sequence.alias)
		if _, refused := r.Refused(mem.Number); refused {
			return false
		}

		number, dots := us.lastKnown(c, mem.sequence)
		if mem.Number <= r.Count || u.owner == us.identity.owner && mem.Number <= number {
			continue
		}

		for _, earlier := range u.members[:i] {
			if earlier.sequence == mem.sequence && earlier.Number > number {
				number = earlier.Number
				dots = earlier.Last
			}
		}

		if mem.Number != number+1 || mem.After != dots {
			return false
		}
	}

	return true
}

// decodeUnit decodes a friend's unit without verifying its author.
func (us *unitIndex) decodeUnit(c friend.Carried) (*unit, error) {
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
	relayedUnit, err := friend.DecodeCarried(value)
	if err != nil {
		return err
	}

	u, err := us.decodeUnit(relayedUnit)
	if err == nil {
		u.position = position
		us.logs.notePosition(position)
		us.add(u)
	}

	return err
}

// unsign drops the signatures of the local units, so that they are signed again, because their grants or their dependencies have
// changed.
func (us *unitIndex) unsign() {
	for _, u := range us.all {
		if !u.fromFriend() {
			u.Signed = nil
		}
	}
}

// abandon marks the friends' units for which match returns true. The next sweep drops them, together with the units that depend on
// them.
func (us *unitIndex) abandon(match func(*unit) bool) {
	for _, u := range us.all {
		if u.fromFriend() && match(u) {
			u.abandoned = true
			us.dueWork.sweepLater()
		}
	}
}

// decline abandons a unit that the silo does not accept from this device. Its author still has it.
func (us *unitIndex) decline(u *unit, final bool) {
	if len(us.declined) >= maxDeclined {
		clear(us.declined)
	}

	// The ledger may have processed other changes under the numbers of a group's first changes, so record the first change that
	// no statement covers.
	first := u.members[max(0, slices.IndexFunc(u.members, func(mem member) bool { return !us.shared.inBase(mem) }))]
	// Only the lowest declined number of a sequence is kept, because continuesSequences rejects the later changes. A number that
	// the statement covers by now is replaced.
	if earlier := us.declined[first.sequence].number; earlier <= us.shared.byID[first.Variable].receipt(first.sequence.alias).Count || first.Number < earlier {
		us.declined[first.sequence] = decline{first.Number, final}
	}

	u.abandoned = true
	us.dueWork.sweepLater()
}

// forgetDeclines forgets the declines that last for one session.
func (us *unitIndex) forgetDeclines() {
	maps.DeleteFunc(us.declined, func(_ sequenceID, d decline) bool { return !d.final })
}

// overtakes reports whether pushing u now would overtake an earlier change that u follows or depends on, and that the device has
// yet to push. inRequest contains the units in the same request, which are not overtaken.
func (us *unitIndex) overtakes(u *unit, inRequest map[*unit]bool) bool {
	isUnpushed := func(s sequenceID, number uint64) bool {
		earlier := us.find(s, func(mem member) bool { return mem.Number >= number })
		if earlier.unit == nil || earlier.Number != number || earlier.unit.order >= u.order {
			return false
		}
		if earlier.entry != nil {
			return !earlier.entry.done
		}

		return !earlier.unit.processed && !inRequest[earlier.unit]
	}

	return slices.ContainsFunc(u.members, func(mem member) bool { return isUnpushed(mem.sequence, mem.Number-1) }) ||
		slices.ContainsFunc(u.Needs, func(n friend.Need) bool { return isUnpushed(sequenceID{n.Variable, n.Alias}, n.Number) })
}
