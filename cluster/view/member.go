package view

import (
	"cmp"
	"fmt"
	"slices"
)

// Run identifies one incarnation of a silo: its store, which outlives the process, and the incarnation's number. A later
// incarnation of a store has the greater number.
type Run struct {
	ID          SiloID `pb:"1,max=maxName"`
	Incarnation uint64 `pb:"2"`
}

// IsZero reports whether r is the zero Run, which identifies no incarnation.
func (r Run) IsZero() bool { return r == Run{} }

func (r Run) String() string { return fmt.Sprintf("%s#%d", r.ID, r.Incarnation) }

func (r Run) compare(o Run) int {
	return cmp.Or(cmp.Compare(r.ID, o.ID), cmp.Compare(r.Incarnation, o.Incarnation))
}

// State is the stage of an incarnation's lifecycle.
type State uint8

const (
	// Joining is a silo that has been admitted but does not serve yet.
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

// Pair is a name with a value. It represents a label, or a metadata entry of Member.Versions.
//
//pb:options 1=Name 2=Value
type Pair struct{ Name, Value string }

// Member describes one silo in a view, by its newest incarnation.
//
//pb:options check=.check 5=Labels 6=Versions
type Member struct {
	Run   `pb:"inline"`
	State State  `pb:"7,max=Dead"`
	Addr  string `pb:"3"`
	// Kinds are the kinds that it hosts, sorted: grains, operators, processes.
	Kinds []string `pb:"4"`
	// Labels and Versions are sorted by name. Versions are the metadata entries, which advertise its build and its settings: see
	// "Terms" in the package comment.
	Labels, Versions []Pair
	// Voter reports whether its store votes in the membership log. It is informational, for administrators and tools. The log's
	// own configuration is authoritative.
	Voter bool `pb:"8"`
	// Since is the number of the view in which it entered its State.
	Since uint64 `pb:"9"`

	memberNumber memberNumber `pb:"10"`
}

// memberNumber is a small integer that identifies an incarnation in the rows of a table. The Registry assigns them from 1 upwards, and
// never reuses one. 0 means no incarnation.
type memberNumber uint32

// Hosts reports whether the member hosts a kind.
func (m *Member) Hosts(kind string) bool {
	_, ok := slices.BinarySearch(m.Kinds, kind)
	return ok
}

// Alive reports whether the incarnation has not ended, according to the view.
func (m *Member) Alive() bool { return m.State != Dead }

const (
	maxMembers = 1 << 10 // live members
	maxDead    = 1 << 7  // dead members that stay listed, not counting voters
	maxVoters  = 1 << 6  // far more than a cluster ever has
	maxKinds   = 1 << 10 // kinds of one member
	maxPairs   = 1 << 6  // labels, or metadata entries, of one member
	maxName    = 1 << 8  // bytes of an id, an address, a kind, a label
)

// MaxVersions is the maximum number of metadata entries that a member can advertise.
const MaxVersions = maxPairs

// normalize returns m with sorted copies of its lists, and an error if m is invalid.
func (m Member) normalize() (Member, error) {
	m.Kinds = slices.Compact(slices.Sorted(slices.Values(m.Kinds)))
	m.Labels, m.Versions = sortedPairs(m.Labels), sortedPairs(m.Versions)
	return m, m.check()
}

func sortedPairs(p []Pair) []Pair {
	return slices.SortedFunc(slices.Values(p), func(a, b Pair) int { return cmp.Compare(a.Name, b.Name) })
}

// check validates a member that was received from another node.
func (m *Member) check() error {
	tooLong := func(s string) bool { return len(s) > maxName }

	// The -1 makes equal names count as out of order, so duplicates are refused. The same holds for the kinds below.
	isAscending := func(p []Pair) bool {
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

	for field, pairs := range map[string][]Pair{"labels": m.Labels, "versions": m.Versions} {
		if len(pairs) > maxPairs {
			return fmt.Errorf("membership: member %s has %d %s: at most %d", m.ID, len(pairs), field, maxPairs)
		}
		if !isAscending(pairs) {
			return fmt.Errorf("membership: member %s: %s are not sorted, or one is there twice", m.ID, field)
		}
		if slices.ContainsFunc(pairs, func(p Pair) bool { return tooLong(p.Name) || tooLong(p.Value) }) {
			return fmt.Errorf("membership: member %s: one of its %s is longer than %d bytes", m.ID, field, maxName)
		}
	}

	return nil
}
