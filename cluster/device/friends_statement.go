package device

import (
	"bytes"
	"slices"
	"sort"

	"github.com/martinelli-go/martinelli/cluster/internal/friend"
	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// common is what Friends knows of a shared variable.
type common struct {
	id        wire.ID
	tag       commit.Tag
	loose     bool // the base may contain changes that the statement does not count
	stated    friend.Stated
	statement *friend.Statement // nil if it has none
	layer     []member          // the changes of friends that the statement does not count, in order
	carried   bool              // a friend's parcel has a change of it, perhaps a counted one
	tied      bool              // a change in its log has observed one of the layer

	outdated bool   // the silo has sent something since a statement was last asked for
	asking   bool   // that has no answer yet
	since    int    // the tick from which it has waited for one
	retry    int    // the tick before which it is not asked for again
	lapsed   bool   // it has waited for too long, so its base moves without
	doubts   int    // how many are to come before the device knows whether the silos have what it has given up
	unfit    string // why the silo gives none

	removals []*removal // that may have missed an addition
	next     *coming    // waits for the silo's cut
}

func (f *Friends) common(id wire.ID) *common {
	c := f.commons[id]
	if c == nil {
		c = &common{id: id, tag: f.tagOf(id)}
		f.commons[id], f.tagged[c.tag] = c, c
	}
	return c
}

func (f *Friends) tagOf(id wire.ID) commit.Tag {
	if c := f.commons[id]; c != nil {
		return c.tag
	}
	return friend.TagOf(f.config.Scheme, id)
}

func (f *Friends) sorted() []*common {
	all := make([]*common, 0, len(f.commons))
	for _, c := range f.commons {
		all = append(all, c)
	}
	sort.Slice(all, func(i, j int) bool { return compareIDs(all[i].id, all[j].id) < 0 })
	return all
}

// receipt returns that of an alias in the statement; an empty one if there is none. c may be nil.
func (c *common) receipt(alias crdt.Actor) commit.Receipt {
	if c != nil && c.statement != nil {
		all := c.statement.Receipts
		if i := sort.Search(len(all), func(i int) bool { return all[i].Alias >= alias }); i < len(all) && all[i].Alias == alias {
			return all[i].Receipt
		}
	}
	return commit.Receipt{}
}

// lineage returns that of the statement. c may be nil.
func (c *common) lineage() grant.Lineage {
	if c == nil || c.statement == nil {
		return nil
	}
	return c.statement.Lineage
}

// follows says whether the device keeps a statement of a variable, which may be nil.
func (f *Friends) follows(v *variable) bool {
	if v == nil || !v.asked {
		return false
	}
	if c := f.commons[v.id]; c != nil && (c.carried || (c.doubts > 0 || c.next != nil) && len(v.log) > 0) { // it may no longer be shared
		return true
	}
	if f.commons[v.id] != nil && slices.ContainsFunc(f.m.drafts, func(e *entry) bool { return e.Variable == v.id }) {
		return true // a change that waits for the store may need the names in the statement
	}
	return slices.ContainsFunc(f.identity.Shares, func(s friend.Share) bool { return s.Scope.Covers(v.id) }) || f.owesRemoval(v)
}

// accounted says that the device knows which changes the base of a variable contains.
func (f *Friends) accounted(v *variable) bool {
	c := f.commons[v.id]
	return c.lineage() != nil && !c.loose || isEmpty(v)
}

// baseMoved gives up the changes of friends if the base has moved without a statement: it may contain them now. The device takes
// none until the next statement.
func (f *Friends) baseMoved(v *variable, delta []byte) {
	c := f.commons[v.id]
	if c == nil || bytes.Equal(delta, c.stated.State) {
		return
	}
	if !c.loose && f.judge.Passes(friend.LooseBase, c.statement != nil && v.covers(c.stated.State, delta)) {
		return
	}
	for _, one := range c.layer {
		one.parcel.gone, f.unsifted = true, true
	}
	if !c.loose {
		c.loose = true
		f.storeStatement(c)
	}
	f.outdate(v.id)
}

// storeStatement stores none for a loose base, so that the next run does not rely on it.
func (f *Friends) storeStatement(c *common) {
	if !c.loose {
		f.m.store(statementKey(c.id), c.stated.Append(nil))
	} else if c.statement != nil {
		f.m.store(statementKey(c.id), nil)
	}
}

// within says whether a state has all of the base.
func (v *variable) within(state []byte) bool { return v.covers(state, v.baseState().State()) }

func (v *variable) covers(state, delta []byte) bool {
	whole := v.empty()
	_, err := whole.Join(state)
	return err == nil && whole.Covers(delta)
}

// isNew says that the device has not heard of a variable, and holds a prefix of it.
func (f *Friends) isNew(id wire.ID) bool {
	v := f.m.variables[id]
	return (v == nil || !v.asked && !v.barred) && f.m.covering(id) != nil && f.m.lattice(id) != nil
}

// granted says whether the device shares a variable, and still may.
func (f *Friends) granted(id wire.ID, now int64) bool {
	return f.judge.Allows(f.grants, id, false, now) >= 0
}

func (f *Friends) fate(c *commit.Change) (counted, refused bool) {
	common := f.commons[c.Variable]
	if common == nil {
		return false, false
	}
	r := common.receipt(f.alias(f.owner, c.Opening.Name))
	_, refused = r.Refused(c.Number)
	return c.Number <= r.Count, refused
}

func statementKey(id wire.ID) string { return statementsFrom + headerKey(id)[1:] }

func (f *Friends) loadStatement(value []byte) error {
	stated, err := friend.DecodeStated(value)
	if err != nil {
		return err
	}
	s, err := friend.DecodeStatement(grant.Body(stated.Statement))
	if err == nil {
		c := f.common(s.Variable)
		c.stated, c.statement = stated, s
	}
	return err
}

// dropStatement drops the layer too, of which nobody can tell any more what the base contains.
func (f *Friends) dropStatement(c *common) {
	for _, one := range c.layer {
		one.parcel.gone = true
	}
	if c.statement != nil {
		f.m.store(statementKey(c.id), nil)
	}
	c.stated, c.statement, f.unsifted = friend.Stated{}, nil, true
}

// forget drops all that Friends knows of a variable.
func (f *Friends) forget(c *common) {
	f.dropStatement(c)
	f.dropRemovals(c)
	delete(f.commons, c.id)
	delete(f.tagged, c.tag)
}

func (f *Friends) baseDropped(v *variable) {
	if c := f.commons[v.id]; c != nil {
		f.forget(c)
		for _, l := range f.links {
			l.missed = true
		}
	}
	f.m.ofFriends, v.ofFriends = f.m.ofFriends-v.ofFriends, 0
}

// takeStatement joins a state into the base, and takes the changes that it contains out of the log. Those of friends leave in the
// next sift, which comes before anything is stored or shown.
func (f *Friends) takeStatement(v *variable, from PeerID, stated friend.Stated, s *friend.Statement) {
	m, c := f.m, f.common(v.id)
	past, err := DecodePast(s.Past)
	if err != nil { // without its marks, nobody would notice if the cluster lost that state
		return
	}
	m.takeMarks(from, &past)
	if c.statement == nil || c.loose || m.unreadable(v) != nil { // its changes may have been passed over
		for _, l := range f.links {
			l.looked = 0
		}
	}
	overtaken := from == Silo && c.statement != nil && c.statement.Version().After(s.Version()) && c.lineage().Has(s.Head())
	c.loose = c.loose && c.outdated && !v.within(stated.State) // a silo states all that the base had when it was asked
	if !overtaken {
		own := *s // so it shares no memory with a message
		own.Hash, own.Past = slices.Clone(s.Hash), nil
		c.stated, c.statement = friend.Stated{Statement: slices.Clone(stated.Statement), State: slices.Clone(stated.State)}, &own
	}
	f.storeStatement(c)
	for _, l := range f.links {
		l.owes(v.id)
	}
	if at := min(s.At, m.Now()); at > v.confirmed {
		if m.unreadable(v) != nil {
			m.changed(v)
		}
		m.confirmOne(v, at)
	}
	var receipts []Receipt
	for _, e := range v.log {
		if r := c.receipt(f.alias(f.owner, e.Opening.Name)); r.Count > 0 && find(receipts, e.Opening.Name) == nil {
			receipts = append(receipts, Receipt{Opening: e.Opening.Name, Receipt: r})
		}
	}
	for _, e := range v.log {
		if r := find(receipts, e.Opening.Name); r != nil {
			f.conclude(v, e, &r.Receipt)
		}
	}
	m.absorb(v, nil, [][]byte{stated.State}, receipts, true, func(e *entry) bool {
		r := find(receipts, e.Opening.Name)
		return e.done && (e.Refusal != 0 || r != nil && e.Number <= r.Count)
	})
	for _, e := range v.log {
		f.translate(v, e)
		if e.found.Observed && slices.ContainsFunc(v.observed(e.Op, false), func(r crdt.Run) bool { return f.onlyStated(v, r) }) {
			v.rebuild()
			m.changed(v)
		}
	}
	f.unsifted, f.progress, m.out.Moved = true, f.progress+1, true
}

// onlyStated says that the statement has names for dots of this principal which the receipts of the variable lack.
func (f *Friends) onlyStated(v *variable, run crdt.Run) bool {
	if !run.Actor.IsOpening() {
		return false
	}
	stated, own := f.commons[v.id].receipt(f.alias(f.owner, run.Actor)), find(v.receipts, run.Actor)
	return run.From <= stated.Dots && (own == nil || own.Dots < stated.Dots)
}

// conclude notes what a statement says of an entry. One that was refused is only hidden: the silo's answer has the reason.
func (f *Friends) conclude(v *variable, e *entry, r *commit.Receipt) {
	switch _, refused := r.Refused(e.Number); {
	case e.done || refused && e.hidden:
	case !refused:
		f.m.conclude(e, r)
	case e.Grouped():
		f.m.hideGroup(e.Group.ID)
	default:
		e.hidden = true
		f.m.out.Records = append(f.m.out.Records, e.record())
		v.rebuild()
		f.m.changed(v)
	}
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

// translate gives a change of the log the names of the statement. It keeps the Sum.
func (f *Friends) translate(v *variable, e *entry) {
	op := f.commons[v.id].translated(v, v.baseState, e.Op)
	if bytes.Equal(op, e.Op) {
		return
	}
	if e.applied {
		f.m.appliedBytes += len(op) - len(e.Op)
	}
	f.m.bytes, e.Op = f.m.bytes+len(op)-len(e.Op), op
	f.m.out.Records = append(f.m.out.Records, e.record())
	v.rebuild()
	f.m.changed(v)
}

// forSilo also uses the statement that waits for the cut, which may wait for this very change. The log must not have those names
// yet: friends take no change that has observed more than the signed state.
func (f *Friends) forSilo(v *variable, op []byte) []byte {
	c := f.commons[v.id]
	if c == nil || c.next == nil {
		return op
	}
	return c.latest().translated(v, func() wire.Copyable { return c.latestState(v) }, op)
}

// translated has an operation observe the dots of friends under the names that the ledger has given them too. c may be nil.
//
// A friend may have signed two changes under one number, and the ledger may have taken the other. Its dots then belong to other
// elements, and silos would refuse an operation that removes those. So where the base can tell, only the right ones are kept.
func (c *common) translated(v *variable, base func() wire.Copyable, op []byte) []byte {
	counted := func(r crdt.Run) bool { return !r.Actor.IsOpening() && r.From <= c.receipt(r.Actor).Dots }
	if c.lineage() == nil || !slices.ContainsFunc(v.observed(op, false), counted) {
		return op
	}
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
