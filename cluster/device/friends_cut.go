package device

import (
	"slices"

	"github.com/martinelli-go/martinelli/cluster/internal/friend"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A statement is of one variable, so it may have a part of a group. That of a silo therefore waits for the step in which all bases
// move (cut.go). For those of friends see friends_row.go.

// coming is a statement that is checked, and not taken yet.
type coming struct {
	friend.Stated
	statement *friend.Statement
	joined    wire.Copyable // see latestState
	torn      bool          // it waits in a row for the rest of a group
}

// isNews says whether a statement has something that a state lacks.
func (c *coming) isNews(to wire.Copyable) bool { return len(c.State) > 0 && !to.Covers(c.State) }

// latest returns what c will know when it has taken the statement that waits. c may be nil.
func (c *common) latest() *common {
	if c == nil || c.next == nil || c.statement != nil && c.statement.Version().After(c.next.statement.Version()) {
		return c
	}
	return &common{id: c.id, stated: c.next.Stated, statement: c.next.statement}
}

// takeOfSilo takes a statement of the silo, or lets it wait. It says false if the statement has overtaken the silo's cut.
func (f *Friends) takeOfSilo(v *variable, next *coming) bool {
	m, c := f.m, f.common(v.id)
	mayTear := m.meta.grouped.Has(v.id) && !v.dormant && !m.config.faults.noCuts.On() && (!v.complete || next.isNews(v.baseState()))
	switch {
	case mayTear && (!m.current(v) || next.isNews(m.joinStaged(v, v.base))):
		return false
	case mayTear && m.behind():
		if c.next = next; f.desk.waitsSince == 0 {
			f.desk.waitsSince = f.ticks + 1
		}
	default:
		c.next = nil
		f.takeStatement(v, Silo, next.Stated, next.statement)
	}
	return true
}

// lags is false if a statement has all that the silo has sent. Its receipts say which changes that contains.
func (f *Friends) lags(v *variable) bool {
	c := f.commons[v.id]
	if c.lapsed {
		return v.inDoubt(true)
	}
	if !v.complete && c.next == nil {
		return true
	}
	state := c.latestState(v)
	return slices.ContainsFunc(slices.Concat(v.early, v.staged), func(d []byte) bool { return len(d) > 0 && !state.Covers(d) })
}

// latestState returns the base with the statement that waits.
func (c *common) latestState(v *variable) wire.Copyable {
	if c.next == nil || len(c.next.State) == 0 {
		return v.baseState()
	}
	if c.next.joined == nil {
		c.next.joined = v.baseState().Clone()
		_, _ = c.next.joined.Join(c.next.State) // taking it reports what cannot be read
	}
	return c.next.joined
}

func (f *Friends) moved() {
	if f.m.behind() || f.desk.link != f.m.silo {
		return
	}
	f.desk.waitsSince = 0
	for _, c := range f.sorted() {
		if v, next := f.m.variables[c.id], c.next; next != nil {
			c.next, v.arrived = nil, v.arrived && !c.outdated && !c.asking // a busy variable may never settle
			f.takeStatement(v, Silo, next.Stated, next.statement)
			f.m.settle(v)
		}
	}
}

// hurryCut lets bases move without statements, if news keeps coming faster than those.
func (f *Friends) hurryCut(waiting []*common) {
	if d := &f.desk; d.waitsSince != 0 && f.ticks-d.waitsSince > lapseTicks && f.m.served() {
		for _, c := range waiting {
			f.lapse(c)
		}
	}
}

// namesCome says that the statement which waits has all changes of friends that a change of a log has observed.
func (f *Friends) namesCome(c *common, one member) bool {
	lacks := func(in insertion) bool {
		return in.by.parcel.ofFriend() && in.by.Number > c.latest().receipt(in.by.strand.alias).Count
	}
	if c.next == nil || slices.ContainsFunc(f.foundations(one), lacks) {
		return false
	}
	return !slices.ContainsFunc(f.m.variables[c.id].observed(one.Op, false), func(run crdt.Run) bool {
		return slices.ContainsFunc(f.strands[strand{one.strand.variable, run.Actor}], func(of member) bool {
			return of.parcel.ofFriend() && of.After < run.To && of.Number > c.latest().receipt(run.Actor).Count
		})
	})
}

// keepWhole stores a group of the logs with its signature, while statements have only a part of it. The next run could not sign
// the rest, and carries it like a friend's.
func (f *Friends) keepWhole(p *parcel, waits bool) {
	partly := waits && slices.ContainsFunc(p.members, func(one member) bool { return one.entry.left })
	if p.kept && !partly {
		f.m.store(p.key(), nil)
	}
	if p.kept || !partly || slices.ContainsFunc(p.members, func(one member) bool { return !f.m.Asked(one.Variable) }) {
		return
	}
	if f.sign(p, f.m.Now()); p.Signed != nil {
		p.kept = true
		f.storeParcel(p)
	}
}
