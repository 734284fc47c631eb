package device

import (
	"strings"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// See doc.go for the terms that this file uses.

// cuts decides when the bases may advance, so that the application sees each group atomically.
//
// A group that the silos have applied comes back as separate deltas, one per variable. So a device keeps all its bases at one
// ledger position, which is called their cut. The bases contain every group up to that position, together with everything that
// the ledger applied before those groups. They contain nothing of a later group.
//
// A kind is grouped if any group has changed a variable of that kind. While the silo is at a later cut, its deltas of grouped
// kinds stay staged. When all bases can reach that cut, bases.followCut advances them in one step, and therefore in one write.
// Bases of other kinds may run ahead, because they contain no groups. For peers, see peers_cut.go.
type cuts struct {
	*env
	logs   *changeLogs
	ranges *ranges

	// These are reset with each session. The cut of the bases is meta.cut.
	siloCut     uint64    // the position of the silo's last Cut
	lastLagging *variable // the variable that last kept the bases from reaching that cut; canFollow checks it first
}

// Cut tells the receiver that the data sent so far contains all groups up to Position, and none after it. A silo or a peer sends
// it. It does not cover variables that the silo has reported as stale, has only named as keys of a prefix, or has not finished
// sending.
type Cut struct {
	Position uint64 `pb:"1"`
	// Grouped is the set of kinds that groups change. A silo omits it if it is unchanged since its last Cut.
	Grouped Kinds `pb:"2"`
	// Ranges are the receiver's prefixes for which a peer has sent all non-empty keys. Each is encoded by prefixKey.
	Ranges []string `pb:"3,limit=MaxPrefixes"`
	// Reach is the position of the last group that a peer's bases have received from friends. A group after Position is complete
	// only within the variables that the peer holds.
	Reach uint64 `pb:"4"`
}

// Kinds is a set of variable kinds, each enclosed in two zero bytes. A cluster only appends to its set, so the longer of two sets
// is the newer one.
type Kinds string

// Has reports whether the kind of a variable or a prefix is in the set.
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
	c.siloCut = 0
	c.lastLagging = nil
}

func (c *cuts) startOver() { c.meta.cut, c.meta.lastFriendGroup, c.meta.grouped = 0, 0, "" }

func (c *cuts) noteSilo(position uint64) { c.siloCut = position }

// noteBases stores the cut of the bases.
func (c *cuts) noteBases(position uint64) {
	c.meta.cut = position
	c.meta.store()
	c.out.wake()
}

// noteGrouped stores the kinds that groups change, and reports whether the set has grown.
func (c *cuts) noteGrouped(kinds Kinds) bool {
	if len(kinds) <= len(c.meta.grouped) {
		return false
	}

	c.meta.grouped = kinds
	c.meta.store()
	return true
}

// lastGroup returns the ledger position after which no base contains a group. The first copy of a variable must be at least that
// recent.
func (c *cuts) lastGroup() uint64 { return max(c.meta.cut, c.meta.lastFriendGroup) }

// noteFriendGroup records that a base has received, from friends, the group at the given ledger position.
func (c *cuts) noteFriendGroup(group uint64) {
	if group > c.lastGroup() {
		c.meta.lastFriendGroup = group
		c.meta.store()
	}
}

// behind reports whether the silo is at a later cut than the bases.
func (c *cuts) behind() bool { return c.silo.online() && c.siloCut > c.meta.cut }

// holdsBack reports whether the silo's data for v may contain part of a group whose other changes are missing from the other
// bases.
func (c *cuts) holdsBack(v *variable) bool {
	return (!c.silo.online() || c.behind()) && c.meta.grouped.Has(v.id) && v.hasUnmerged() && !c.config.faults.noCuts.On()
}

// includes reports whether v takes part in the cut, because the application would notice if v lacked its part of a group. That is
// the case if the application can read v, or can list the keys of a range in which v is new.
func (c *cuts) includes(v *variable) bool {
	return v.complete || v.newKey && c.ranges.includes(v.id) && !c.config.faults.lateKeys.On()
}

// lags reports whether v keeps the bases from advancing to the silo's cut. A variable that the silo will not send never does.
func (c *cuts) lags(v *variable) bool {
	switch {
	case !c.includes(v):
		return false
		// A fetch of v is due or in flight. The silo will not answer it if permission to read v has not been granted yet, or if the
		// silo's build lacks the kind.
	case !c.silo.isSubscribed(v):
		return !v.awaitsPermission && !c.vars.siloLacksKind(v.id)
		// v is shared with friends, and waits for a statement (a snapshot that a silo has signed).
	case c.friends.blocksBase(v):
		return c.friends.bases.lags(v)
	}

	// The staged deltas of v cannot be merged until a change that the ledger may have applied has been answered.
	return v.hasUnmerged() && v.inDoubt(true)
}

// lags reports whether the keys of a prefix keep the bases from advancing to the silo's cut. A group may have added a key. So if
// the application can list the keys of the prefix, the device needs the silo's complete list, unless the silo's build lacks the
// kind.
func (p *prefix) lags() bool {
	return p.confirmed != 0 && (!p.current || p.problem != nil && !p.siloLacksKind())
}

// canFollow reports whether the silo is at a later cut, and all bases can advance to it.
func (c *cuts) canFollow() bool {
	if !c.behind() || c.lastLagging != nil && c.lags(c.lastLagging) {
		return false
	}

	for _, p := range c.ranges.all {
		if p.lags() {
			return false
		}
	}

	for _, v := range c.vars.byID {
		if c.lags(v) {
			c.lastLagging = v
			return false
		}
	}

	return true
}

// lagReason returns the reason why the bases cannot follow the silo for now, or "" if they are about to.
func (c *cuts) lagReason() string {
	if !c.behind() {
		return ""
	}

	for _, p := range c.ranges.all {
		if p.current && p.lags() {
			return "the keys of " + p.id.Kind() + ": " + wire.WithoutFate(p.problem.Error()) // without a suffix such as "not executed"
		}
	}

	return c.logs.waitingReason()
}

// missingReason returns the reason why the silo does not serve v now, or why its data cannot be shown. It returns "" if no problem
// is known.
func (c *cuts) missingReason(v *variable) string {
	if v.waitReason == "" && v.fetchEnded && c.holdsBack(v) {
		if reason := c.lagReason(); reason != "" {
			return "a group of changes makes it wait for " + reason
		}
	}

	return v.waitReason
}
