package check

import (
	"go/types"
	"slices"
	"strconv"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/lock"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file handles //grain:group, which co-locates grains. Grains with the same value in one field of their keys, such as a
// tenant, share a silo and a ledger. "Group" means such a set of grains here. The checker reads the directive. The lockFileUpdater
// records it in the lock file and rejects a change, because builds that group differently would look for a grain on different
// silos.

// wholeKey is the argument of //grain:group for a key that is not a struct. The fields of a key are exported, so none has that
// name.
const wholeKey = "key"

// readGroup reads which part of a grain's key decides where the grain is placed. The results of //grain:worker and //grain:place
// must already be in m.
func (c *checker) readGroup(t *types.TypeName, m *Impl) {
	directive := c.directives.withArgument(t.Pos(), "group")
	if directive == nil {
		return
	}

	fields := keyFields(m.Key)

	// A wire.Grouping is the 1-based position of a field of the key. So an unknown name yields 0, which is wire.Ungrouped.
	switch field := wire.Grouping(slices.Index(fields, directive.arg) + 1); {
	case m.Workers > 0:
		c.report(directive.pos, "%s is a //grain:worker, which runs on the silo that calls it: remove that or //grain:group", m.Name)
	case m.PreferLocal || m.LeastLoadedOf > 0:
		c.report(directive.pos, "the first call chooses the silo of %s, so its group cannot: remove //grain:place or //grain:group", m.Name)
	case fields == nil && directive.arg == wholeKey:
		m.Group = wire.ByWholeKey
	case fields == nil:
		c.report(directive.pos, "//grain:group %s: the key of %s is not a struct, so all of it names the group: //grain:group %s",
			directive.arg, m.Name, wholeKey)
	case field == wire.Ungrouped:
		c.report(directive.pos, "//grain:group %s: the key of %s has no such field: name one of %s", directive.arg, m.Name, strings.Join(fields, ", "))
	case field > wire.MaxGrouping:
		c.report(directive.pos, "//grain:group %s: that is field %d of the key: name one of the first %d", directive.arg, field, wire.MaxGrouping)
	default:
		m.Group = field
	}
}

// lockGrouping rejects a change of a kind's //grain:group. It must be called before Model.Number has added the kind's other
// sections to the lock file: see wasPlaced.
func (n *lockFileUpdater) lockGrouping(i *Impl) {
	title := "group " + i.ClusterKind
	locked := wire.Ungrouped
	if n.f.Has(title) {
		for _, e := range n.f.Peek(title).Entries {
			field, _ := strconv.Atoi(e.Shape) // a line that was edited into a non-number counts as ungrouped
			locked = wire.Grouping(field)
		}
	}

	// Only a grouped kind has the section. Without it, the kind is new, or was placed without groups: wasPlaced distinguishes the
	// two.
	if (locked != wire.Ungrouped || n.wasPlaced(i)) && locked != i.Group {
		n.reportBreaksData(i.Pos, "grains of %s were placed %v and are now placed %v, so two builds would look for a grain on different silos, "+
			"and for its state in different ledgers: keep //grain:group as it was, and declare another interface for the new groups (or, "+
			"if no cluster has had these grains, delete their sections in %s)", i.Kind, locked, i.Group, lock.Name)
	} else if i.Group != wire.Ungrouped {
		n.assignNumbers(n.f.Section(title), "grouping ", []entrySpec{{pos: i.Pos, name: "field", shape: strconv.Itoa(int(i.Group)), fix: "restore it"}})
	}
}
