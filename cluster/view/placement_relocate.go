package view

import (
	"cmp"
	"fmt"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
)

// This file records which kinds have been moved to the leaders of their ledgers because of their transactions. Package
// cluster/silo/internal/attract decides on such moves. These kinds are placed like kinds with //grain:place ledger (placement_with_ledger.go).
//
// The kinds of one Relocate get a pool (an array of slots) of their own, and keep it when they are spread again. Returning to
// their previous pool would raise its fencing tokens (pools_raised_tokens.go), which would end the activations of all its other
// kinds.

// Relocate places kinds with their ledgers, or spreads them over the silos again. The outcome is Outdated unless View is the
// newest view, and Unknown if one of the kinds has no host. In both cases nothing moves. It requires [RelocateFormat].
//
//pb:options append=append decode=decodeRelocate
type Relocate struct {
	View       uint64   `pb:"1"`
	Kinds      []string `pb:"2,limit=maxKinds"`
	WithLedger bool     `pb:"3"`
	Motive     Motive   `pb:"4"`
	// Leader is the silo that leads the only ledger. The kinds go there, which saves a handover, unless [Table.WantedLeader]
	// names another silo.
	Leader SiloID `pb:"5,max=maxName"`
}

// RelocateFormat is the [Format] of the builds that support Relocate.
const RelocateFormat = 8

func (Relocate) tag() protowire.Number { return tagRelocate }

// Relocation is the last [Relocate] of one kind.
type Relocation struct {
	Kind       string `pb:"1,max=maxName"`
	WithLedger bool   `pb:"2"`
	Motive     Motive `pb:"3"`
	Since      uint64 `pb:"4"` // the number of the view that the command created
}

// Motive is the reason why kinds were relocated. It is informational, and has no effect on the placement.
type Motive uint32

// The numeric values of these constants are stored, so they must not change.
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

// FixedVersion returns the metadata entry with which a member advertises that kinds must not be relocated because of their
// transactions (silo.Config.FixedPlacement).
func FixedVersion() Pair { return Pair{"fixed-placement", "1"} }

// FixesPlacement reports whether a live member advertises [FixedVersion].
func (t *Table) FixesPlacement() bool {
	return slices.ContainsFunc(t.Members, func(m Member) bool { return m.Alive() && slices.Contains(m.Versions, FixedVersion()) })
}

// Relocations lists the kinds that have ever been relocated, sorted by name. The caller must not modify the list.
func (t *Table) Relocations() []Relocation { return t.relocations }

// CurrentRelocations is like Relocations, but omits kinds that were spread again and have since been given //grain:place ledger.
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

func (c *pendingView) relocate(command Relocate) Outcome {
	before := c.registry.table
	if command.View != before.Number || c.membersChanged || c.rowsChanged {
		return Outdated
	}

	if slices.ContainsFunc(command.Kinds, func(kind string) bool { return before.kinds[kind] == nil }) {
		return Unknown
	}

	relocations := slices.Clone(before.relocations)
	for _, kind := range command.Kinds {
		if before.Relocation(kind).WithLedger == command.WithLedger {
			continue
		}

		i, found := findRelocation(relocations, kind)
		if !found {
			relocations = slices.Insert(relocations, i, Relocation{})
		}
		relocations[i] = Relocation{Kind: kind, WithLedger: command.WithLedger, Motive: command.Motive, Since: c.table.Number}
	}

	switch {
	case slices.Equal(relocations, before.relocations):
		return Already
	case len(relocations) > maxKinds:
		return Full
	}

	// Kinds that are already placed with the ledger must not follow the new kinds to another silo.
	if leader, known := before.Member(cmp.Or(before.WantedLeader(), command.Leader)); known {
		c.leader = leader.memberNumber
	}

	c.editMembers() // causes the targets to be recomputed
	c.table.relocations = relocations

	return Done
}

// forgetRelocations drops the relocations of kinds that no member hosts any more, whose pools are gone too.
func (t *Table) forgetRelocations(hosts map[string]string) {
	t.relocations = slices.DeleteFunc(slices.Clone(t.relocations), func(r Relocation) bool { return hosts[r.Kind] == "" })
}

// checkRelocations rejects a list that is not strictly sorted, because Relocation uses binary search.
func (t *Table) checkRelocations() error {
	for i, r := range t.relocations {
		if i > 0 && t.relocations[i-1].Kind >= r.Kind {
			return fmt.Errorf("relocations are not sorted at %.40q", r.Kind)
		}
	}

	return nil
}
