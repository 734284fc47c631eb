package view

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A grouping (//grain:group) puts the grains of one tenant into one slot, and so on one silo and in one ledger: only a part of
// the key is hashed. Members advertise the groupings of their kinds in metadata entries, and Table.index collects them for
// Table.Slot.

// With these metadata entries every node can find the slot and the ledger of a grouped grain, even a client or a silo whose build
// lacks the kind. Silos ensure that a kind never changes its grouping.
const (
	// groupingName is the name prefix of the metadata entries that list groupings. A number follows the prefix. Each kind is
	// encoded as its hash and one letter.
	groupingName = "grouped-"
	groupingSize = HashText + 1
	// groupedPerEntry is how many kinds fit into one metadata entry.
	groupedPerEntry = 25
	// MaxGrouped is the maximum number of grouped kinds that a member can advertise.
	MaxGrouped = 4 * groupedPerEntry
	// GroupingFormat is the [Format] of the builds that support groups. Older builds would look for a grain's state in the wrong
	// ledger.
	GroupingFormat = 6
)

// SlotIn returns the slot of a grain whose kind has the grouping g.
func SlotIn(id wire.ID, g wire.Grouping) int {
	if g == wire.Ungrouped {
		return Slot(id)
	}
	return int(mix(xxh3.HashString(g.Of(id.Key())), 0) % Slots)
}

// Slot returns the slot of a grain, an operator or a process, according to the groupings that the members advertise. The table
// may be nil.
func (t *Table) Slot(id wire.ID) int {
	if t == nil {
		return Slot(id)
	}
	return SlotIn(id, t.groupings[id.Kind()])
}

// Knows reports whether a member hosts a kind, or has done so. Otherwise the table cannot tell how the kind is grouped.
func (t *Table) Knows(kind string) bool {
	return t != nil && (t.kinds[kind] != nil || slices.ContainsFunc(t.Members, func(m Member) bool { return m.Hosts(kind) }))
}

// GroupingVersions returns the metadata entries with which a member advertises the groupings of its kinds. A wire.Grouping is the
// number of the key's field that names the tenant, or -1 for the whole key. It is written as one character: 'A' plus that number.
func GroupingVersions(kinds map[string]wire.Kind) (pairs []Pair) {
	var all []string
	for _, name := range slices.Sorted(maps.Keys(kinds)) {
		if g := kinds[name].Grouping(); g != wire.Ungrouped {
			all = append(all, ShortHash(name)+string(rune('A'+g)))
		}
	}

	for part := range slices.Chunk(all, groupedPerEntry) {
		pairs = append(pairs, Pair{fmt.Sprint(groupingName, len(pairs)), strings.Join(part, "")})
	}

	return pairs
}

// Groupings returns the grouping of each grouped kind that the member hosts.
func (m *Member) Groupings() map[string]wire.Grouping {
	byHash := map[string]wire.Grouping{}
	for _, v := range m.Versions {
		for offset := 0; strings.HasPrefix(v.Name, groupingName) && offset+groupingSize <= len(v.Value); offset += groupingSize {
			byHash[v.Value[offset:offset+HashText]] = wire.Grouping(v.Value[offset+HashText]) - 'A'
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
