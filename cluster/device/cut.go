package device

import (
	"strings"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// cuts decides when the bases may move, so that the application sees each group whole.
//
// A group that the silos have applied comes back as separate deltas, one for each variable. So a device keeps all its bases
// at one position of the ledger, which is called their cut. The bases have every group up to that position, with all that
// the ledger has applied before those groups. They have nothing of a later group.
//
// A kind is grouped if any group has changed a variable of it. While the silo is at a later cut, its deltas of grouped kinds
// stay staged. When all bases can reach that cut, bases.followCut moves them in one step, and so in one write. Bases of
// other kinds may go ahead, because no group is in them. For peers see peers_cut.go.
type cuts struct {
	*env
	logs   *changeLogs
	ranges *ranges

	// These are reset with each session. The cut of the bases is meta.cut.
	ofSilo  uint64    // the position of the silo's last Cut
	laggard *variable // the variable that last kept the bases from moving there; canFollow checks it first
}

// Cut tells the receiver that everything sent so far has all groups up to Position, and none after it. A silo or a peer
// sends it. It does not cover variables that the silo has called stale, has only listed, or has not finished sending.
type Cut struct {
	Position uint64 `pb:"1"`
	// Grouped are the kinds that groups change. A silo leaves them out if they are those of its last Cut.
	Grouped Kinds `pb:"2"`
	// Ranges are the receiver's prefixes for which a peer has sent all keys that hold something. Each is encoded by
	// prefixKey.
	Ranges []string `pb:"3,limit=MaxPrefixes"`
	// Reach is the position of the last group that friends have brought to a peer's bases. A group after Position is whole
	// only within the variables that the peer holds.
	Reach uint64 `pb:"4"`
}

// Kinds is a set of kinds of variables, each between two zero bytes. A cluster only appends to its set, so the longer of two
// is the newer.
type Kinds string

// Has says whether the kind of a variable or a prefix is in the set.
func (k Kinds) Has(id wire.ID) bool {
	return k != "" && strings.Contains(string(k), "\x00"+id.Kind()+"\x00")
}

// With returns the set with one more kind.
func (k Kinds) With(kind string) Kinds {
	if k.Has(wire.NewID(kind, "")) {
		return k
	}
	return k + Kinds("\x00"+kind+"\x00")
}

func (c *cuts) reset() {
	c.ofSilo = 0
	c.laggard = nil
}

func (c *cuts) startOver() { c.meta.cut, c.meta.reach, c.meta.grouped = 0, 0, "" }

func (c *cuts) noteSilo(position uint64) { c.ofSilo = position }

// noteBases stores the cut of the bases.
func (c *cuts) noteBases(position uint64) {
	c.meta.cut = position
	c.meta.store()
	c.out.wake()
}

// noteGrouped stores the kinds that groups change, and says whether they are more than before.
func (c *cuts) noteGrouped(kinds Kinds) bool {
	if len(kinds) <= len(c.meta.grouped) {
		return false
	}

	c.meta.grouped = kinds
	c.meta.store()
	return true
}

// lastGroup returns the position of the ledger after which no base has a group. The first copy of a variable must be at
// least that recent.
func (c *cuts) lastGroup() uint64 { return max(c.meta.cut, c.meta.reach) }

// noteReach stores that friends have brought a base the group at a position.
func (c *cuts) noteReach(group uint64) {
	if group > c.lastGroup() {
		c.meta.reach = group
		c.meta.store()
	}
}

// behind says that the silo is at a later cut than the bases.
func (c *cuts) behind() bool { return c.silo.online() && c.ofSilo > c.meta.cut }

// holdsBack says that what the silo has sent of a variable may have a part of a group whose rest the other bases lack.
func (c *cuts) holdsBack(v *variable) bool {
	return (!c.silo.online() || c.behind()) && c.meta.grouped.Has(v.id) && v.unsettled() && !c.config.faults.noCuts.On()
}

// includes says whether v takes part in the cut, because the application would notice if v lacked its part of a group. That
// is so if the application can read v, or can list the keys of a range in which v is new.
func (c *cuts) includes(v *variable) bool {
	return v.complete || v.newKey && c.ranges.includes(v.id) && !c.config.faults.lateKeys.On()
}

// lags says whether v keeps the bases from moving to the silo's cut. A variable that the silo will not send does not.
func (c *cuts) lags(v *variable) bool {
	switch {
	case !c.includes(v):
		return false
	// Its fetch is due or under way. The silo will not answer that if the right to read v is yet to come, or if its build
	// lacks the kind.
	case !c.silo.follows(v):
		return !v.awaitsRight && !c.vars.lacking(v.id)
	// It is shared, and waits for a statement.
	case c.friends.holdsBase(v):
		return c.friends.bases.lags(v)
	}

	// Its staged deltas cannot settle before a change has its answer.
	return v.unsettled() && v.inDoubt(true)
}

// lags says whether the keys of a prefix keep the bases from moving to the silo's cut. A group may have added a key. So a
// prefix whose keys the application can list must have the silo's whole list, unless the silo's build lacks its kind.
func (p *prefix) lags() bool {
	return p.confirmed != 0 && (!p.current || p.problem != nil && !p.lacking())
}

// canFollow says that the silo is at a later cut, and that all bases can move there.
func (c *cuts) canFollow() bool {
	if !c.behind() || c.laggard != nil && c.lags(c.laggard) {
		return false
	}

	for _, p := range c.ranges.all {
		if p.lags() {
			return false
		}
	}

	for _, v := range c.vars.byID {
		if c.lags(v) {
			c.laggard = v
			return false
		}
	}

	return true
}

// whyBehind says why the bases cannot follow the silo for now; "" if they are about to.
func (c *cuts) whyBehind() string {
	if !c.behind() {
		return ""
	}

	for _, p := range c.ranges.all {
		if p.current && p.lags() {
			return "the keys of " + p.id.Kind() + ": " + wire.WithoutFate(p.problem.Error())
		}
	}

	return c.logs.whyWaiting()
}

// whyMissing says why the silo does not serve a variable now, or why that cannot be shown; "" if nothing is known to be wrong.
func (c *cuts) whyMissing(v *variable) string {
	if v.waits == "" && v.arrived && c.holdsBack(v) {
		if why := c.whyBehind(); why != "" {
			return "a group of changes keeps it behind " + why
		}
	}

	return v.waits
}
