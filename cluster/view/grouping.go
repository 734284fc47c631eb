package view

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A grouping (//grain:group) puts the grains of one tenant into one slot, and so on one silo and in one ledger: only a part
// of the key is hashed. Members publish the groupings of their kinds as versions, and Table.index collects them for
// Table.Slot.

// With these versions every node finds the slot and the ledger of such a grain, also a client, or a silo whose build lacks
// the kind. Silos see to it that a kind never changes its grouping.
const (
	// groupingName is the name of the versions that say it, before a number. Each kind is its hash, and a letter.
	groupingName = "grouped-"
	groupingSize = HashText + 1
	// groupedInPair is how many kinds fit one version.
	groupedInPair = 25
	// MaxGrouped is how many grouped kinds a member can show.
	MaxGrouped = 4 * groupedInPair
	// GroupingFormat is the [Format] of the builds that know groups. Others would look for a grain's state in the wrong ledger.
	GroupingFormat = 6
)

// SlotIn is the slot of a grain whose kind has a grouping.
func SlotIn(id wire.ID, g wire.Grouping) int {
	if g == wire.Ungrouped {
		return Slot(id)
	}
	return int(mix(xxh3.HashString(g.Of(id.Key())), 0) % Slots)
}

// Slot is the slot of a grain, an operator or a process, by the groupings that the members show. The table may be nil.
func (t *Table) Slot(id wire.ID) int {
	if t == nil {
		return Slot(id)
	}
	return SlotIn(id, t.groupings[id.Kind()])
}

// Knows says whether a member hosts a kind, or has done so. Otherwise the table cannot tell how it is grouped.
func (t *Table) Knows(kind string) bool {
	return t != nil && (t.kinds[kind] != nil || slices.ContainsFunc(t.Members, func(m Member) bool { return m.Hosts(kind) }))
}

// GroupingVersions are the versions by which a member shows the groupings among its kinds. A wire.Grouping is the number of
// the key's field that names the tenant, or -1 for the whole key. It is written as one character: 'A' plus that number.
func GroupingVersions(kinds map[string]wire.Kind) (pairs []Pair) {
	var all []string
	for _, name := range slices.Sorted(maps.Keys(kinds)) {
		if g := kinds[name].Grouping(); g != wire.Ungrouped {
			all = append(all, ShortHash(name)+string(rune('A'+g)))
		}
	}

	for part := range slices.Chunk(all, groupedInPair) {
		pairs = append(pairs, Pair{fmt.Sprint(groupingName, len(pairs)), strings.Join(part, "")})
	}

	return pairs
}

// Groupings returns those of the grouped kinds that the member hosts.
func (m *Member) Groupings() map[string]wire.Grouping {
	byHash := map[string]wire.Grouping{}
	for _, v := range m.Versions {
		for at := 0; strings.HasPrefix(v.Name, groupingName) && at+groupingSize <= len(v.Value); at += groupingSize {
			byHash[v.Value[at:at+HashText]] = wire.Grouping(v.Value[at+HashText]) - 'A'
		}
	}

	if len(byHash) == 0 {
		return nil
	}

	byKind := map[string]wire.Grouping{}
	for _, kind := range m.Kinds {
		if g, ok := byHash[ShortHash(kind)]; ok {
			byKind[kind] = g
		}
	}

	return byKind
}

func (t *Table) indexGroupings() {
	t.groupings = nil
	for i := range t.Members {
		if own := t.Members[i].Groupings(); t.groupings == nil {
			t.groupings = own
		} else {
			maps.Copy(t.groupings, own)
		}
	}
}
