package device

import (
	"slices"
	"sort"

	"github.com/martinelli-go/martinelli/cluster/internal/friend"
	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// The other components of Friends keep their per-variable state in a sharedVariable, which is called c throughout. This file
// looks up those records, stores their statements, and uses a statement's receipts to tell which changes the base contains. It
// also extends an operation with the ledger's names for the dots of friends that it has observed (translated).
//
// See doc.go for the terms that this file uses.

// sharedSet contains what the device knows about each shared variable besides its base: the statement, and the layer of changes
// from friends.
type sharedSet struct {
	*env
	openings     *openings
	logs         *changeLogs
	ranges       *ranges
	visibleState *visibleState
	dueWork      *dueWork
	identity     *identity

	byID  map[wire.ID]*sharedVariable
	byTag map[commit.Tag]*sharedVariable
}

// sharedVariable is what Friends knows about one variable. The components of Friends share these records. Each group of fields
// begins with the type whose comment explains it.
type sharedVariable struct {
	id  wire.ID
	tag commit.Tag // stands for the id where friends must not learn the id

	// See statements.
	signed           friend.Stated     // the statement in its signed encoding, with its state
	statement        *friend.Statement // nil if the variable has none
	unknownChanges   bool              // the base may contain changes that the statement does not cover
	next             *pendingStatement // a newer statement, which waits until the bases reach the silo's cut
	outdated         bool              // the silo has sent something since a statement was last requested
	requestInFlight  bool              // that request has no answer yet
	since            int               // the tick since which the variable has waited for a statement
	retry            int               // the tick before which no statement is requested again
	timedOut         bool              // the wait took too long, so the base advances without a statement
	statementsNeeded int               // how many statements must arrive before the device knows whether the silos have an abandoned change
	noStatement      string            // why the silo issues no statement

	// See relay.
	layer          []member // the changes from friends that the statement does not cover, in order
	relayedUnit    bool     // a friend's unit contains a change of this variable, perhaps a processed one
	logNeedsFriend bool     // a change in the log has observed a change in the layer

	removals []*removal // removals that may have missed an addition; see the type removals
}

// get returns a shared variable, and adds it to the set if it is new.
func (ss *sharedSet) get(id wire.ID) *sharedVariable {
	c := ss.byID[id]
	if c == nil {
		c = &sharedVariable{id: id, tag: ss.tagOf(id)}
		ss.byID[id], ss.byTag[c.tag] = c, c
	}

	return c
}

func (ss *sharedSet) tagOf(id wire.ID) commit.Tag {
	if c := ss.byID[id]; c != nil {
		return c.tag
	}
	return friend.TagOf(ss.identity.scheme, id)
}

func (ss *sharedSet) sorted() []*sharedVariable {
	result := make([]*sharedVariable, 0, len(ss.byID))
	for _, c := range ss.byID {
		result = append(result, c)
	}

	sort.Slice(result, func(i, j int) bool { return compareIDs(result[i].id, result[j].id) < 0 })
	return result
}

// sequenceOf returns the id of the sequence of c, a change made by owner.
func (ss *sharedSet) sequenceOf(owner commit.Owner, c *commit.Change) sequenceID {
	return sequenceID{ss.tagOf(c.Variable), ss.identity.alias(owner, c.Opening.Name)}
}

// receipt returns the statement's receipt for an alias, or an empty receipt if there is none. c may be nil.
func (c *sharedVariable) receipt(alias crdt.Actor) commit.Receipt {
	if c != nil && c.statement != nil {
		receipts := c.statement.Receipts
		if i := sort.Search(len(receipts), func(i int) bool { return receipts[i].Alias >= alias }); i < len(receipts) && receipts[i].Alias == alias {
			return receipts[i].Receipt
		}
	}

	return commit.Receipt{}
}

// lineage returns the lineage of the statement: the history of the ledger that it comes from. c may be nil.
func (c *sharedVariable) lineage() grant.Lineage {
	if c == nil || c.statement == nil {
		return nil
	}
	return c.statement.Lineage
}

// keepsStatement reports whether the device keeps a statement for v, which may be nil. It does so while the variable is held and
// shared. After Unshare it continues as long as something needs the statement's receipts: a friend's unit, a local change that
// may have observed such a unit, or an unfinished removal.
func (ss *sharedSet) keepsStatement(v *variable) bool {
	if v == nil || !v.requested {
		return false
	}
	if c := ss.byID[v.id]; c != nil && (c.relayedUnit || (c.statementsNeeded > 0 || c.next != nil) && len(v.log) > 0) { // it may no longer be shared
		return true
	}
	if ss.byID[v.id] != nil && slices.ContainsFunc(ss.logs.drafts, func(e *entry) bool { return e.Variable == v.id }) {
		return true // a draft may need the names in the statement
	}

	return slices.ContainsFunc(ss.identity.stored.Shares, func(s friend.Share) bool { return s.Scope.Covers(v.id) }) || ss.mayNeedFollowUp(v)
}

// knowsBaseChanges reports whether the device knows which changes the base of v contains.
func (ss *sharedSet) knowsBaseChanges(v *variable) bool {
	c := ss.byID[v.id]
	return c.lineage() != nil && !c.unknownChanges || isEmpty(v)
}

// isNew reports whether a variable is unknown to the device, but lies under a prefix that the device holds.
func (ss *sharedSet) isNew(id wire.ID) bool {
	v := ss.vars.byID[id]
	return (v == nil || !v.requested && !v.accessDenied) && ss.ranges.covering(id) != nil && ss.vars.lattice(id) != nil
}

// inBase reports whether the statement covers a change.
func (ss *sharedSet) inBase(mem member) bool {
	return mem.Number <= ss.byID[mem.Variable].receipt(mem.sequence.alias).Count
}

// outcome reports whether a change of this principal is processed, and whether it is refused, according to the statement of its
// variable.
func (ss *sharedSet) outcome(c *commit.Change) (processed, refused bool) {
	sharedVariable := ss.byID[c.Variable]
	if sharedVariable == nil {
		return false, false
	}

	r := sharedVariable.receipt(ss.identity.alias(ss.identity.owner, c.Opening.Name))
	_, refused = r.Refused(c.Number)
	return c.Number <= r.Count, refused
}

func (ss *sharedSet) logNeedsFriend(v *variable) bool { return ss.get(v.id).logNeedsFriend }

func statementKey(id wire.ID) string { return statementPrefix + metadataKey(id)[1:] }

func (ss *sharedSet) loadStatement(value []byte) error {
	stated, err := friend.DecodeStated(value)
	if err != nil {
		return err
	}

	s, err := friend.DecodeStatement(grant.Body(stated.Statement))
	if err == nil {
		c := ss.get(s.Variable)
		c.signed = stated
		c.statement = s
	}

	return err
}

// storeStatement stores the statement. If unknownChanges is set, it deletes the statement instead, so that the device does not
// rely on it after a restart.
func (ss *sharedSet) storeStatement(c *sharedVariable) {
	if !c.unknownChanges {
		ss.out.store(statementKey(c.id), c.signed.Append(nil))
	} else if c.statement != nil {
		ss.out.store(statementKey(c.id), nil)
	}
}

// dropStatement drops the statement of c, and abandons the changes in its layer. Without the statement, the device cannot tell
// which of them the base contains.
func (ss *sharedSet) dropStatement(c *sharedVariable) {
	for _, mem := range c.layer {
		mem.unit.abandoned = true
	}

	if c.statement != nil {
		ss.out.store(statementKey(c.id), nil)
	}

	c.signed = friend.Stated{}
	c.statement = nil
	ss.dueWork.sweepLater()
}

// forget drops everything that Friends knows about a variable.
func (ss *sharedSet) forget(c *sharedVariable) {
	ss.dropStatement(c)
	ss.dropRemovals(c)
	delete(ss.byID, c.id)
	delete(ss.byTag, c.tag)
}

// baseCoveredBy reports whether state contains the whole base of v.
func (v *variable) baseCoveredBy(state []byte) bool { return v.covers(state, v.baseState().State()) }

// covers reports whether state contains the whole delta.
func (v *variable) covers(state, delta []byte) bool {
	whole := v.empty()
	_, err := whole.Join(state)
	return err == nil && whole.Covers(delta)
}

// onlyInStatement reports whether the statement has ledger names for dots of this principal that the variable's own receipts lack.
func (ss *sharedSet) onlyInStatement(v *variable, run crdt.Run) bool {
	if !run.Actor.IsOpening() {
		return false
	}

	statementReceipt := ss.byID[v.id].receipt(ss.identity.alias(ss.identity.owner, run.Actor))
	own := findReceipt(v.receipts, run.Actor)
	return run.From <= statementReceipt.Dots && (own == nil || own.Dots < statementReceipt.Dots)
}

// observed returns the dots that an operation has observed. Unless all is set, it returns only the dots of devices.
func (v *variable) observed(op []byte, all bool) (runs []crdt.Run) {
	_, _ = v.renamed(op, func(r crdt.Run, _ func(crdt.Run)) { // the ledger refuses what cannot be decoded
		if all || r.Actor.OnDevice() {
			runs = append(runs, r)
		}
	})

	return runs
}

// forSilo returns an operation from a log in the form in which it is pushed. It adds the ledger's names from the statement that
// waits for the cut, because the cut may be waiting for this very change. The entry in the log must not get those names yet,
// because friends accept no change that has observed more than the signed state.
func (ss *sharedSet) forSilo(v *variable, op []byte) []byte {
	c := ss.byID[v.id]
	if c == nil || c.next == nil {
		return op
	}
	return c.latest().translated(v, func() wire.Copyable { return c.latestState(v) }, op)
}

// translated returns op so that it observes each dot of a friend under the ledger's name too, as far as the statement knows
// that name. c may be nil.
//
// A friend may have signed two changes under one number, and the ledger may have accepted the one that the device has not shown.
// The ledger's dots then belong to other elements, and silos would refuse an operation that removes those. So if op names its
// elements, only the dots that the base has for these elements are added.
func (c *sharedVariable) translated(v *variable, base func() wire.Copyable, op []byte) []byte {
	processed := func(r crdt.Run) bool { return !r.Actor.IsOpening() && r.From <= c.receipt(r.Actor).Dots }
	if c.lineage() == nil || !slices.ContainsFunc(v.observed(op, false), processed) {
		return op
	}

	// allowed contains the ledger dots that may be added: all of them, unless op names its elements.
	allowed := []crdt.Run{{Actor: commit.Actor, From: 1, To: 1 << 62}}
	if v.identifiesByValue(op) {
		prepared, _ := base().Prepare(0, op) // cannot fail: identifiesByValue has just prepared op
		allowed = v.observed(prepared, true)
	}

	renamed, err := v.renamed(op, func(run crdt.Run, each func(crdt.Run)) {
		r := c.receipt(run.Actor)
		_ = r.Became(run, commit.Actor, func(ledgerDot crdt.Run) {
			for _, allowedRun := range allowed {
				if from, to := max(ledgerDot.From, allowedRun.From), min(ledgerDot.To, allowedRun.To); allowedRun.Actor == ledgerDot.Actor && from <= to {
					each(crdt.Run{Actor: ledgerDot.Actor, From: from, To: to})
				}
			}
		})

		each(run) // the ledger ignores an alias, and some types cannot decode an operation that has observed nothing
	})
	if err != nil { // the ledger refuses what cannot be decoded
		return op
	}

	return renamed
}
