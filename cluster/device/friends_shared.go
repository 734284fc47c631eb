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

// The other parts of Friends keep their state of a variable in its sharedVariable, which is called c throughout. This file
// finds those records, stores their statements, and answers from a statement's receipts which changes the base contains. It
// also gives an operation the ledger's names for the dots of friends that it has observed (translated).

// sharedSet has what the device knows of each shared variable beside its base: the statement, and the layer of friends' changes.
type sharedSet struct {
	*env
	openings *openings
	logs     *changeLogs
	ranges   *ranges
	display  *display
	dueWork  *dueWork
	identity *identity

	byID  map[wire.ID]*sharedVariable
	byTag map[commit.Tag]*sharedVariable
}

// sharedVariable is what Friends knows of one variable. The parts of Friends share these records. Each paragraph of fields names the
// part that explains it.
type sharedVariable struct {
	id  wire.ID
	tag commit.Tag // stands for the id where friends must not learn that

	// See statements.
	stated      friend.Stated     // the statement as it was signed, with its state
	statement   *friend.Statement // nil if it has none
	unaccounted bool              // the base may contain changes that the statement does not count
	next        *pendingStatement // a later statement, which waits for the silo's cut
	outdated    bool              // the silo has sent something since a statement was last asked for
	asking      bool              // that request has no answer yet
	since       int               // the tick from which it has waited for a statement
	retry       int               // the tick before which none is asked for again
	timedOut    bool              // it has waited for too long, so its base moves without a statement
	doubts      int               // how many statements must come before the device knows if the silos have a change that it has given up
	noStatement string            // why the silo gives no statement

	// See carrier.
	layer          []member // the changes of friends that the statement does not count, in order
	carried        bool     // a friend's unit has a change of it, perhaps a counted one
	logNeedsFriend bool     // a change in its log has observed one of the layer

	removals []*removal // that may have missed an addition; see removals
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
	all := make([]*sharedVariable, 0, len(ss.byID))
	for _, c := range ss.byID {
		all = append(all, c)
	}

	sort.Slice(all, func(i, j int) bool { return compareIDs(all[i].id, all[j].id) < 0 })
	return all
}

// sequenceOf returns the sequence of a change of an owner.
func (ss *sharedSet) sequenceOf(owner commit.Owner, c *commit.Change) sequenceID {
	return sequenceID{ss.tagOf(c.Variable), ss.identity.alias(owner, c.Opening.Name)}
}

// receipt returns the receipt of an alias in the statement; an empty one if there is none. c may be nil.
func (c *sharedVariable) receipt(alias crdt.Actor) commit.Receipt {
	if c != nil && c.statement != nil {
		all := c.statement.Receipts
		if i := sort.Search(len(all), func(i int) bool { return all[i].Alias >= alias }); i < len(all) && all[i].Alias == alias {
			return all[i].Receipt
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

// follows says whether the device keeps a statement of a variable, which may be nil. It does while the variable is held and
// shared. After Unshare it goes on while something needs the statement's receipts: a friend's unit, an own change that may
// have observed one, or an unfinished removal.
func (ss *sharedSet) follows(v *variable) bool {
	if v == nil || !v.asked {
		return false
	}
	if c := ss.byID[v.id]; c != nil && (c.carried || (c.doubts > 0 || c.next != nil) && len(v.log) > 0) { // it may no longer be shared
		return true
	}
	if ss.byID[v.id] != nil && slices.ContainsFunc(ss.logs.drafts, func(e *entry) bool { return e.Variable == v.id }) {
		return true // a change that waits for the store may need the names in the statement
	}

	return slices.ContainsFunc(ss.identity.stored.Shares, func(s friend.Share) bool { return s.Scope.Covers(v.id) }) || ss.owesRemoval(v)
}

// accounted says that the device knows which changes the base of a variable contains.
func (ss *sharedSet) accounted(v *variable) bool {
	c := ss.byID[v.id]
	return c.lineage() != nil && !c.unaccounted || isEmpty(v)
}

// isNew says that the device has not heard of a variable, and holds a prefix of it.
func (ss *sharedSet) isNew(id wire.ID) bool {
	v := ss.vars.byID[id]
	return (v == nil || !v.asked && !v.barred) && ss.ranges.covering(id) != nil && ss.vars.lattice(id) != nil
}

// inBase says that the statement counts a change.
func (ss *sharedSet) inBase(one member) bool {
	return one.Number <= ss.byID[one.Variable].receipt(one.sequence.alias).Count
}

// fate says what the statement of its variable knows of a change of this principal.
func (ss *sharedSet) fate(c *commit.Change) (counted, refused bool) {
	sharedVariable := ss.byID[c.Variable]
	if sharedVariable == nil {
		return false, false
	}

	r := sharedVariable.receipt(ss.identity.alias(ss.identity.owner, c.Opening.Name))
	_, refused = r.Refused(c.Number)
	return c.Number <= r.Count, refused
}

func (ss *sharedSet) logNeedsFriend(v *variable) bool { return ss.get(v.id).logNeedsFriend }

func statementKey(id wire.ID) string { return statementsFrom + headerKey(id)[1:] }

func (ss *sharedSet) loadStatement(value []byte) error {
	stated, err := friend.DecodeStated(value)
	if err != nil {
		return err
	}

	s, err := friend.DecodeStatement(grant.Body(stated.Statement))
	if err == nil {
		c := ss.get(s.Variable)
		c.stated = stated
		c.statement = s
	}

	return err
}

// storeStatement stores the statement. If the base is unaccounted it deletes it, so that the device does not rely on it after a restart.
func (ss *sharedSet) storeStatement(c *sharedVariable) {
	if !c.unaccounted {
		ss.out.store(statementKey(c.id), c.stated.Append(nil))
	} else if c.statement != nil {
		ss.out.store(statementKey(c.id), nil)
	}
}

// dropStatement drops the statement of c, and gives up the changes in its layer. Without the statement, the device cannot
// tell which of them the base contains.
func (ss *sharedSet) dropStatement(c *sharedVariable) {
	for _, one := range c.layer {
		one.unit.gone = true
	}

	if c.statement != nil {
		ss.out.store(statementKey(c.id), nil)
	}

	c.stated = friend.Stated{}
	c.statement = nil
	ss.dueWork.sweepLater()
}

// forget drops all that Friends knows of a variable.
func (ss *sharedSet) forget(c *sharedVariable) {
	ss.dropStatement(c)
	ss.dropRemovals(c)
	delete(ss.byID, c.id)
	delete(ss.byTag, c.tag)
}

// within says whether a state has all of the base.
func (v *variable) within(state []byte) bool { return v.covers(state, v.baseState().State()) }

// covers says whether a state has all of a delta.
func (v *variable) covers(state, delta []byte) bool {
	whole := v.empty()
	_, err := whole.Join(state)
	return err == nil && whole.Covers(delta)
}

// onlyStated says that the statement has names for dots of this principal which the receipts of the variable lack.
func (ss *sharedSet) onlyStated(v *variable, run crdt.Run) bool {
	if !run.Actor.IsOpening() {
		return false
	}

	stated := ss.byID[v.id].receipt(ss.identity.alias(ss.identity.owner, run.Actor))
	own := find(v.receipts, run.Actor)
	return run.From <= stated.Dots && (own == nil || own.Dots < stated.Dots)
}

// observed returns the dots that an operation has observed; only those of devices, unless all is set.
func (v *variable) observed(op []byte, all bool) (runs []crdt.Run) {
	_, _ = v.renamed(op, func(r crdt.Run, _ func(crdt.Run)) { // the ledger refuses what cannot be decoded
		if all || r.Actor.OnDevice() {
			runs = append(runs, r)
		}
	})

	return runs
}

// forSilo returns an operation of a log as it is handed in. It adds the ledger's names from the statement that waits for the
// cut, because the cut may be waiting for this very change. The entry in the log must not get those names yet: friends take
// no change that has observed more than the signed state.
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
// A friend may have signed two changes under one number, and the ledger may have taken the one that the device has not
// shown. The ledger's dots then belong to other elements, and silos would refuse an operation that removes those. So if op
// names its elements, only the dots that the base has for these elements are added.
func (c *sharedVariable) translated(v *variable, base func() wire.Copyable, op []byte) []byte {
	counted := func(r crdt.Run) bool { return !r.Actor.IsOpening() && r.From <= c.receipt(r.Actor).Dots }
	if c.lineage() == nil || !slices.ContainsFunc(v.observed(op, false), counted) {
		return op
	}

	// right is the dots of the ledger that may be added: all, unless op names its elements.
	right := []crdt.Run{{Actor: commit.Actor, From: 1, To: 1 << 62}}
	if v.byValue(op) {
		again, _ := base().Prepare(0, op) // byValue has just prepared it
		right = v.observed(again, true)
	}

	renamed, err := v.renamed(op, func(run crdt.Run, each func(crdt.Run)) {
		r := c.receipt(run.Actor)
		_ = r.Became(run, commit.Actor, func(became crdt.Run) {
			for _, within := range right {
				if from, to := max(became.From, within.From), min(became.To, within.To); within.Actor == became.Actor && from <= to {
					each(crdt.Run{Actor: became.Actor, From: from, To: to})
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
