package versions

import (
	"fmt"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/internal/schema"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A struct of lattices is a variable whose fields are each a CRDT (a lattice). A path identifies such a field by its field
// numbers. Only a build that has a field can apply a change to it. So the ledger accepts such a change only when all silos have
// the field. Members list their fields in their metadata (view.Member.Versions). Nothing is known about members that list none.

const (
	// fieldPairPrefix is the prefix of the numbered name-value pairs that list a member's fields.
	fieldPairPrefix = "fields-"
	// allFieldsPair is the pair that holds a single hash of all fields, if listing them would need more than maxFieldPairs.
	allFieldsPair = fieldPairPrefix + "all"
	maxFieldPairs = 3
)

func fieldHash(kind, path string) string { return view.ShortHash(kind + "\n" + path) }

// OfFields returns the name-value pairs that advertise the fields of the variables among kinds.
func OfFields(kinds map[string]wire.Kind) (pairs []view.Pair) {
	var hashes []string
	for name, k := range kinds {
		if l, ok := structLatticeOf(k); ok {
			for _, path := range l.Fields() {
				hashes = append(hashes, fieldHash(name, path))
			}
		}
	}

	slices.Sort(hashes)
	if len(hashes) > maxFieldPairs*hashesInPair {
		return []view.Pair{{Name: allFieldsPair, Value: KindsHash(hashes)}}
	}

	for part := range slices.Chunk(hashes, hashesInPair) {
		pairs = append(pairs, view.Pair{Name: fmt.Sprint(fieldPairPrefix, len(pairs)), Value: strings.Join(part, "")})
	}

	return pairs
}

// structLatticeOf returns the lattice of a variable that has a struct of lattices.
func structLatticeOf(k wire.Kind) (wire.BuildLattice, bool) {
	if k.Variable() == nil {
		return nil, false
	}
	l, ok := k.Variable().Lattice.(wire.BuildLattice)
	return l, ok && len(l.Fields()) > 0
}

// fieldList is the fields that a member advertises: either the concatenated hashes of the fields, or a single hash of all of
// them.
type fieldList struct{ hashes, all string }

func fieldsOf(m *view.Member) (l fieldList) {
	for _, p := range m.Versions {
		if p.Name == allFieldsPair {
			l.all = p.Value
		} else if strings.HasPrefix(p.Name, fieldPairPrefix) {
			l.hashes += p.Value
		}
	}

	return l
}

func (l fieldList) has(hash string) bool {
	for i := 0; i+view.HashText <= len(l.hashes); i += view.HashText {
		if l.hashes[i:i+view.HashText] == hash {
			return true
		}
	}

	return false
}

// fieldsDiffer reports whether members advertise different fields.
func fieldsDiffer(t *view.Table) bool {
	var first fieldList
	for i := range t.Members {
		switch l := fieldsOf(&t.Members[i]); {
		// Skip the members that list no fields, and those that are neither live nor voters.
		case l == fieldList{} || !t.Members[i].Alive() && !t.Members[i].Voter:
		case first == fieldList{}:
			first = l
		case l != first:
			return true
		}
	}

	return false
}

// findField reports whether at least one member is certain to have a field, and returns the addresses of the members that may
// lack it.
func findField(t *view.Table, kind, path string) (found bool, lacking []string) {
	for i := range t.Members {
		m := &t.Members[i]
		switch l := fieldsOf(m); {
		case l == fieldList{} || !m.Alive() && !m.Voter:
		case l.has(fieldHash(kind, path)):
			found = true
		default:
			lacking = append(lacking, m.Addr)
		}
	}

	return found, lacking
}

// sharedFields returns the fields of a variable that this build has, and that no member is known to lack.
func sharedFields(t *view.Table, k wire.Kind) []string {
	l, ok := structLatticeOf(k)
	if !ok {
		return nil
	}

	return slices.DeleteFunc(slices.Clone(l.Fields()), func(path string) bool {
		return slices.ContainsFunc(t.Members, func(m view.Member) bool {
			listed := fieldsOf(&m)
			return (m.Alive() || m.Voter) && listed.hashes != "" && !listed.has(fieldHash(k.Name(), path))
		})
	})
}

// MayApply returns nil if the ledger may accept an operation that originates in this cluster, and otherwise a
// *wire.NotEverywhere.
func (s *Builds) MayApply(variable wire.ID, op []byte) error {
	k := s.Kinds[variable.Kind()]
	l, ok := structLatticeOf(k)
	if !ok {
		return nil
	}

	changed := l.Changes(op)
	if err := s.checkMembers(variable, l, changed); err != nil || !k.Variable().Global {
		return err
	}

	return s.checkRegions(variable, changed)
}

// MayJoin is like [Builds.MayApply], for a delta from another region. It does not check the builds of other regions.
func (s *Builds) MayJoin(variable wire.ID, delta []byte) error {
	l, ok := structLatticeOf(s.Kinds[variable.Kind()])
	if !ok {
		return nil
	}
	return s.checkMembers(variable, l, l.Changes(delta))
}

// checkMembers refuses a change of a field that the build of a member lacks.
func (s *Builds) checkMembers(variable wire.ID, l wire.BuildLattice, changed []string) error {
	for _, path := range changed {
		// This silo's own build lacks the field. The ledger would refuse the change now, but a silo that replays the entry after
		// its upgrade would apply it.
		if !slices.Contains(l.Fields(), path) {
			return &wire.NotEverywhere{Variable: fieldName(variable, path), Silos: []string{s.Self.Addr}}
		}
	}

	t := s.Self.Views.Current()
	if t == nil || !fieldsDiffer(t) {
		return nil
	}

	// hasSummary is set if a member has too many fields to list, and advertises only a single hash of all of them.
	hasSummary := slices.ContainsFunc(t.Members, func(m view.Member) bool { return fieldsOf(&m).all != "" })
	for _, path := range changed {
		// A member that advertises only a single hash counts as lacking the field. So while members differ, no field may change.
		if found, lacking := findField(t, variable.Kind(), path); (found || hasSummary) && len(lacking) > 0 {
			return &wire.NotEverywhere{Variable: fieldName(variable, path), Silos: lacking}
		}
	}

	return nil
}

func fieldName(variable wire.ID, path string) string {
	return fmt.Sprintf("%s (field %s)", variable.Kind(), path[1:])
}

// hasField reports whether a struct of lattices in a schema has a field with the number that the path ends with.
func hasField(k schema.Kind, path string) bool {
	for _, t := range k.Types {
		endsPath := func(f wire.FieldSchema) bool { return strings.HasSuffix(path, fmt.Sprint("/", f.Number)) }
		if t.Class == "lattice" && slices.ContainsFunc(t.Fields, endsPath) {
			return true
		}
	}

	return false
}

// checkMissingFields returns an error that halts the ledger if a change touches a field that this build lacks and another build
// has had, because that build has applied the change. A change to a field that no build has had is refused by all builds, and
// does not halt the ledger. t is nil until the first view has arrived.
func checkMissingFields(t *view.Table, schemasOf func(kind string) []schema.Kind, variable wire.ID, ownFields, changed []string) error {
	for _, path := range changed {
		if slices.Contains(ownFields, path) {
			continue
		}

		existed := slices.ContainsFunc(schemasOf(variable.Kind()), func(k schema.Kind) bool { return hasField(k, path) })
		if !existed && t != nil {
			existed, _ = findField(t, variable.Kind(), path)
		}

		if existed {
			return &commit.Unknown{Variable: fieldName(variable, path)}
		}
	}

	return nil
}
