package view

import (
	"cmp"
	"fmt"
	"slices"
)

// Run names one incarnation of a silo: its store, which outlives the process, and the incarnation's number. A later
// incarnation of a store has the greater number.
type Run struct {
	ID          SiloID `pb:"1,max=maxName"`
	Incarnation uint64 `pb:"2"`
}

// IsZero says whether r names nothing.
func (r Run) IsZero() bool { return r == Run{} }

func (r Run) String() string { return fmt.Sprintf("%s#%d", r.ID, r.Incarnation) }

func (r Run) compare(o Run) int {
	return cmp.Or(cmp.Compare(r.ID, o.ID), cmp.Compare(r.Incarnation, o.Incarnation))
}

// State is the stage of an incarnation's life.
type State uint8

const (
	// Joining is a silo that was let in and does not serve yet.
	Joining State = iota + 1
	// Active is a silo that holds slots, or will be given some.
	Active
	// Leaving is a silo that releases its slots and gets no more.
	Leaving
	// Dead is an incarnation that ended: it left, or it was removed. It holds nothing and cannot come back; a
	// later incarnation of the same store can.
	Dead
)

func (s State) String() string {
	switch s {
	case Joining:
		return "joining"
	case Active:
		return "active"
	case Leaving:
		return "leaving"
	case Dead:
		return "dead"
	}

	return fmt.Sprintf("State(%d)", uint8(s))
}

// Pair is a name with a value, a label or a version.
//
//pb:options 1=Name 2=Value
type Pair struct{ Name, Value string }

// Member is one silo as a view sees it: its newest incarnation.
//
//pb:options check=.check 5=Labels 6=Versions
type Member struct {
	Run   `pb:"inline"`
	State State  `pb:"7,max=Dead"`
	Addr  string `pb:"3"`
	// Kinds are the kinds that it hosts, sorted: grains, operators, processes.
	Kinds []string `pb:"4"`
	// Labels and Versions are sorted by name. Versions show its build and its settings: see "Terms" in the package comment.
	Labels, Versions []Pair
	// Voter says that its store votes in the membership log. It is a report for people and tools: the log's
	// own configuration decides.
	Voter bool `pb:"8"`
	// Since is the number of the view in which it came to its State.
	Since uint64 `pb:"9"`

	seat seat `pb:"10"`
}

// seat is a small number that stands for an incarnation in the rows of a table. The Registry counts them from 1, and never
// gives one twice. 0 is nobody.
type seat uint32

// Hosts says whether the member hosts a kind.
func (m *Member) Hosts(kind string) bool {
	_, ok := slices.BinarySearch(m.Kinds, kind)
	return ok
}

// Alive says that the incarnation has not ended as far as the view knows.
func (m *Member) Alive() bool { return m.State != Dead }

const (
	maxMembers = 1 << 10 // that are alive
	maxDead    = 1 << 7  // that are remembered besides voters
	maxVoters  = 1 << 6  // far more than there are
	maxKinds   = 1 << 10 // of one member
	maxPairs   = 1 << 6  // labels or versions of one member
	maxName    = 1 << 8  // bytes of an id, an address, a kind, a label
)

// MaxVersions is how many versions a member can show.
const MaxVersions = maxPairs

// normal returns m with sorted lists, its own, or says what is wrong with it.
func (m Member) normal() (Member, error) {
	m.Kinds = slices.Compact(slices.Sorted(slices.Values(m.Kinds)))
	m.Labels, m.Versions = sortedPairs(m.Labels), sortedPairs(m.Versions)
	return m, m.check()
}

func sortedPairs(p []Pair) []Pair {
	return slices.SortedFunc(slices.Values(p), func(a, b Pair) int { return cmp.Compare(a.Name, b.Name) })
}

// check says what is wrong with a member that somebody sent.
func (m *Member) check() error {
	tooLong := func(s string) bool { return len(s) > maxName }

	// The -1 makes equal names count as out of order, so duplicates are refused. The same holds for the kinds below.
	rising := func(p []Pair) bool {
		return slices.IsSortedFunc(p, func(a, b Pair) int { return cmp.Or(cmp.Compare(a.Name, b.Name), -1) })
	}

	switch {
	case m.ID == "" || tooLong(string(m.ID)):
		return fmt.Errorf("membership: a member whose store id has %d bytes: want 1 to %d", len(m.ID), maxName)
	case m.Incarnation == 0:
		return fmt.Errorf("membership: member %s has no incarnation", m.ID)
	case tooLong(m.Addr):
		return fmt.Errorf("membership: member %s: an address of %d bytes: at most %d", m.ID, len(m.Addr), maxName)
	case len(m.Kinds) > maxKinds:
		return fmt.Errorf("membership: member %s hosts %d kinds: at most %d", m.ID, len(m.Kinds), maxKinds)
	case slices.ContainsFunc(m.Kinds, tooLong):
		return fmt.Errorf("membership: member %s: a kind's name is longer than %d bytes", m.ID, maxName)
	case !slices.IsSortedFunc(m.Kinds, func(a, b string) int { return cmp.Or(cmp.Compare(a, b), -1) }):
		return fmt.Errorf("membership: member %s: kinds are not sorted, or one is there twice", m.ID)
	}

	for what, pairs := range map[string][]Pair{"labels": m.Labels, "versions": m.Versions} {
		if len(pairs) > maxPairs {
			return fmt.Errorf("membership: member %s has %d %s: at most %d", m.ID, len(pairs), what, maxPairs)
		}
		if !rising(pairs) {
			return fmt.Errorf("membership: member %s: %s are not sorted, or one is there twice", m.ID, what)
		}
		if slices.ContainsFunc(pairs, func(p Pair) bool { return tooLong(p.Name) || tooLong(p.Value) }) {
			return fmt.Errorf("membership: member %s: one of its %s is longer than %d bytes", m.ID, what, maxName)
		}
	}

	return nil
}
