package view

import (
	"cmp"
	"fmt"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
)

// This file records which kinds have followed their transactions to their ledgers' leaders. Package
// cluster/silo/internal/attract decides that. Such kinds are placed like those with //grain:place ledger (gather.go).
//
// The kinds of one Relocate get a pool of their own, and keep it when they are spread again. Returning to their former pool
// would raise its fencing tokens (raised.go), which would end the activations of all its other kinds.

// Relocate places kinds with their ledgers, or spreads them again. It is Outdated unless View is the newest view, and Unknown
// if no member hosts one of the kinds. Then nothing moves. It requires [RelocateFormat].
//
//pb:options append=append decode=decodeRelocate
type Relocate struct {
	View       uint64   `pb:"1"`
	Kinds      []string `pb:"2,limit=maxKinds"`
	WithLedger bool     `pb:"3"`
	Motive     Motive   `pb:"4"`
	// Leader leads the only ledger. The kinds go there unless another silo is wanted as the leader, which saves a handover.
	Leader SiloID `pb:"5,max=maxName"`
}

// RelocateFormat is the [Format] of the builds that know Relocate.
const RelocateFormat = 8

func (Relocate) tag() protowire.Number { return tagRelocate }

// Relocation is the last [Relocate] of one kind.
type Relocation struct {
	Kind       string `pb:"1,max=maxName"`
	WithLedger bool   `pb:"2"`
	Motive     Motive `pb:"3"`
	Since      uint64 `pb:"4"` // the number of the view that the command has made
}

// Motive says why kinds were relocated. It is for people, and has no effect on the placement.
type Motive uint32

// The numbers of the motives are stored.
const (
	MotiveContention Motive = iota + 1
	MotiveLocality
	MotiveLeaderLoad
	MotiveMemory
	MotiveBuild
	MotiveFixed
)

// String returns a clause that can follow "because".
func (m Motive) String() string {
	switch m {
	case MotiveContention:
		return "transactions across silos kept aborting each other"
	case MotiveLocality:
		return "local calls lower the load of the busiest silo"
	case MotiveLeaderLoad:
		return "the leader had become the bottleneck"
	case MotiveMemory:
		return "the leader was short of memory"
	case MotiveBuild:
		return "a new build has added a field, an ordered method or a placement directive"
	case MotiveFixed:
		return "a silo has Config.FixedPlacement"
	}

	return fmt.Sprintf("of reason %d, which only a later release knows", uint32(m))
}

// FixedVersion is the version by which a member shows that placement must not follow transactions.
func FixedVersion() Pair { return Pair{"fixed-placement", "1"} }

// FixesPlacement reports whether a living member shows [FixedVersion].
func (t *Table) FixesPlacement() bool {
	return slices.ContainsFunc(t.Members, func(m Member) bool { return m.Alive() && slices.Contains(m.Versions, FixedVersion()) })
}

// Relocations lists the kinds that have ever been relocated, sorted by name. The caller must not modify the list.
func (t *Table) Relocations() []Relocation { return t.relocations }

// CurrentRelocations is Relocations without the kinds that were spread, and have since got //grain:place ledger.
func (t *Table) CurrentRelocations() []Relocation {
	return slices.DeleteFunc(slices.Clone(t.relocations), func(r Relocation) bool { return r.WithLedger != t.WithLedger(r.Kind) })
}

// Relocation returns the last relocation of a kind, or the zero value if there was none.
func (t *Table) Relocation(kind string) Relocation {
	i, found := findRelocation(t.relocations, kind)
	if !found {
		return Relocation{}
	}

	return t.relocations[i]
}

func findRelocation(all []Relocation, kind string) (int, bool) {
	return slices.BinarySearchFunc(all, kind, func(r Relocation, kind string) int { return cmp.Compare(r.Kind, kind) })
}

func (c *change) relocate(x Relocate) Outcome {
	before := c.registry.table
	if x.View != before.Number || c.members || c.rows {
		return Outdated
	}

	if slices.ContainsFunc(x.Kinds, func(kind string) bool { return before.kinds[kind] == nil }) {
		return Unknown
	}

	all := slices.Clone(before.relocations)
	for _, kind := range x.Kinds {
		if before.Relocation(kind).WithLedger == x.WithLedger {
			continue
		}

		i, found := findRelocation(all, kind)
		if !found {
			all = slices.Insert(all, i, Relocation{})
		}
		all[i] = Relocation{Kind: kind, WithLedger: x.WithLedger, Motive: x.Motive, Since: c.table.Number}
	}

	switch {
	case slices.Equal(all, before.relocations):
		return Already
	case len(all) > maxKinds:
		return Full
	}

	// Kinds that are with the ledger already must not follow the new ones to another silo.
	if leader, known := before.Member(cmp.Or(before.WantedLeader(), x.Leader)); known {
		c.leader = leader.seat
	}

	c.edit() // the targets are computed again
	c.table.relocations = all

	return Done
}

// forgetRelocations drops the relocations of kinds that no member hosts any more, whose pools are gone too.
func (t *Table) forgetRelocations(hosts map[string]string) {
	t.relocations = slices.DeleteFunc(slices.Clone(t.relocations), func(r Relocation) bool { return hosts[r.Kind] == "" })
}

// checkRelocations refuses a list in which Relocation could not search.
func (t *Table) checkRelocations() error {
	for i, r := range t.relocations {
		if i > 0 && t.relocations[i-1].Kind >= r.Kind {
			return fmt.Errorf("relocations are not sorted at %.40q", r.Kind)
		}
	}

	return nil
}
