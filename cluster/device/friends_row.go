package device

import (
	"fmt"
	"slices"
	"sort"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/friend"
	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A friend sends its statements in a row, and may leave any out. But each has the ties of its variable, under the silo's signature.
// The device takes, in one step, the most statements that leave no tied copy behind. The others wait in the row. They hold up
// nothing that a silo or another friend sends.

// collect keeps a friend's statement until its row has ended.
func (f *Friends) collect(l *friendLink, next *coming) {
	id := next.statement.Variable
	wanted := f.m.Asked(id) || f.isNew(id) && len(next.State) > 0
	if !wanted || !f.granted(id, f.m.Now()) || l.row[id] == nil && len(l.row) == MaxHeld {
		l.missed = true
		return
	}
	if l.row == nil {
		l.row = map[wire.ID]*coming{}
	}
	l.row[id] = next
}

// takeRow takes the statements of a friend that need not wait.
func (f *Friends) takeRow(l *friendLink) { f.takeAll(l, f.fitting(l, f.m.meta.cut)) }

func (f *Friends) takeAll(l *friendLink, all []*coming) {
	for _, next := range all {
		s := next.statement
		if f.movesBase(next) {
			f.m.noteGrouped(Kinds(s.Grouped))
			f.m.noteReach(s.Ties.Last())
		}
		f.takeStatement(f.m.variables[s.Variable], l.id, next.Stated, s)
		l.pass(s)
	}
}

// pass takes a statement out of the row, and notes that the other side has it.
func (l *friendLink) pass(s *friend.Statement) {
	if delete(l.row, s.Variable); l.statements != nil {
		l.statements[s.Variable] = s.Version()
	}
}

// movesBase says that a statement would change what the device can read.
func (f *Friends) movesBase(next *coming) bool {
	v := f.m.variables[next.statement.Variable]
	return f.m.unreadable(v) != nil || next.isNews(v.baseState())
}

// usable returns the statements of a row that the device could take, were it not for their ties. It drops those that it cannot use.
// A device that is served leaves news of grouped kinds to its silo, which has the variables that the friend lacks too.
func (f *Friends) usable(l *friendLink) (all []*coming) {
	for id, next := range l.row {
		grouped := f.m.meta.grouped.Has(id) || next.statement.Ties.Last() > 0
		if next.torn = false; !f.supersedes(next.statement) {
			l.pass(next.statement)
		} else if !grouped || !f.m.served() || !f.movesBase(next) {
			all = append(all, next)
		}
	}
	sort.Slice(all, func(i, j int) bool { return compareIDs(all[i].statement.Variable, all[j].statement.Variable) < 0 })
	for _, next := range all { // before any is judged, because one may take the place of another
		if id := next.statement.Variable; f.isNew(id) && len(next.State) > 0 { // anybody can get statements of keys that were never written
			f.m.Presume(id)
		}
	}
	return slices.DeleteFunc(all, func(next *coming) bool {
		if f.mayTake(next) {
			return false
		}
		delete(l.row, next.statement.Variable)
		l.missed = true
		return true
	})
}

// supersedes says that a statement is later than the device's, in the same history.
func (f *Friends) supersedes(s *friend.Statement) bool {
	c := f.commons[s.Variable]
	newer := c.lineage() == nil || s.Version().After(c.statement.Version())
	sameHistory := grant.Lineage(s.Lineage).Has(c.lineage().Head()) && grant.Lineage(s.Lineage).Agrees(f.judge.Bulletin.Lineage)
	return f.judge.Passes(friend.StatementOrder, newer && sameHistory)
}

func (f *Friends) mayTake(next *coming) bool {
	m, v := f.m, f.m.variables[next.statement.Variable]
	if v == nil || !v.asked || v.barred || !f.granted(v.id, m.Now()) {
		return false
	}
	tooEarly := !m.inCut(v) && m.meta.grouped.Has(v.id) && next.statement.Head().Position < m.lastGroup() // for a first copy
	return !tooEarly && (f.accounted(v) || v.within(next.State))
}

// fitting returns the statements of a row that show no part of a group, if all bases are at a cut or beyond.
func (f *Friends) fitting(l *friendLink, cut uint64) []*coming {
	if l.inRow || len(l.row) == 0 || f.Credentials() == nil {
		return nil
	}
	all := f.usable(l)
	t := tieCheck{Friends: f, cut: cut, row: map[wire.ID]*coming{}, leaning: map[*coming][]*coming{}}
	for _, next := range all {
		t.row[next.statement.Variable] = next
	}
	for _, next := range all {
		if !f.judge.Passes(friend.StatementTies, t.fits(next)) {
			t.tear(next)
		}
	}
	l.checked = len(t.byTag) + t.ties
	return slices.DeleteFunc(all, func(next *coming) bool { return next.torn })
}

// tieCheck holds the ties of some statements against the device's copies.
type tieCheck struct {
	*Friends
	cut     uint64
	row     map[wire.ID]*coming
	leaning map[*coming][]*coming    // the statements that fit only together with one
	byTag   map[commit.Tag]*variable // nil until a tie needs it
	ties    int                      // how many were looked at
}

// tear has a statement wait, with all that lean on it.
func (t *tieCheck) tear(next *coming) {
	if next.torn {
		return
	}
	next.torn = true
	for _, other := range t.leaning[next] {
		t.tear(other)
	}
}

// position returns that up to which a base has all groups.
func (t *tieCheck) position(id wire.ID) uint64 {
	return max(t.cut, t.commons[id].lineage().Head().Position)
}

func (t *tieCheck) fits(next *coming) bool {
	ties, has := &next.statement.Ties, t.position(next.statement.Variable)
	if ties.Last() <= has || !t.movesBase(next) {
		return true
	}
	t.ties += len(ties.All)
	return ties.Forgotten <= has && !slices.ContainsFunc(ties.All, func(tie commit.Tie) bool { return tie.Position > has && !t.holds(next, tie) })
}

// holds says that the application will not miss a group in the variable of a tie. What a silo is sending may be older than that
// group, so it counts as a copy.
func (t *tieCheck) holds(next *coming, tie commit.Tie) bool {
	m, v := t.m, t.variable(tie.Variable)
	if v == nil || !v.asked && !v.barred { // it may be a new key of a range: a tag does not tell
		return !slices.ContainsFunc(m.prefixes, func(p *prefix) bool {
			return (p.confirmed != 0 || m.silo != nil) && commit.FamilyOf(p.id.Kind()) == tie.Family
		})
	}
	if !v.asked || t.position(v.id) >= tie.Position {
		return true
	}
	other := t.row[v.id]
	if other == nil {
		return !m.inCut(v) && m.silo == nil
	}
	t.leaning[other] = append(t.leaning[other], next)
	return !other.torn && other.statement.Head().Position >= tie.Position && grant.Lineage(other.statement.Lineage).Agrees(next.statement.Lineage)
}

func (t *tieCheck) variable(tag commit.Tag) *variable {
	if t.byTag == nil {
		t.byTag = make(map[commit.Tag]*variable, len(t.m.variables))
		for id, v := range t.m.variables {
			t.byTag[t.tagOf(id)] = v
		}
	}
	return t.byTag[tag]
}

// endRow takes what it can of a row that has ended. The friend pays for what is left, because each of its messages has that
// looked at again.
func (f *Friends) endRow(l *friendLink) {
	if f.takeRow(l); len(l.row) == 0 {
		return
	}
	l.spent += time.Duration(l.checked) * reviewCostEach
	for _, next := range l.row {
		l.spent += time.Duration(len(next.State)) * byteCost
	}
	if l.peer { // its bases may have the rest
		f.readBacklogs()
		f.m.retryArrivals()
	}
}

// outdateTied asks for the statements without which no friend would take one of the silo. A group may have brought no news to their
// variables.
func (f *Friends) outdateTied(s *friend.Statement) {
	for _, tie := range s.Ties.All {
		if c := f.tagged[tie.Variable]; c.lineage() != nil && !c.asking && c.latest().lineage().Head().Position < tie.Position {
			f.outdate(c.id)
		}
	}
}

// whyTorn says which statement waits for its ties; "" if none does.
func (f *Friends) whyTorn() string {
	for _, l := range f.links {
		var first *wire.ID
		for id, next := range l.row {
			if next.torn && (first == nil || compareIDs(id, *first) < 0) {
				first = &id
			}
		}
		if first != nil {
			return fmt.Sprintf("a device of %q has a newer copy of %.300v, and has not sent all that groups may have changed with it. Go online, or share all variables of those groups", l.who.Principal, *first)
		}
	}
	return ""
}
