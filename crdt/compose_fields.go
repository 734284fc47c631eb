package crdt

import (
	"fmt"
	"slices"
	"strings"
)

// Builds may differ in the fields of a struct with a Layout. This file lists the fields that a type has, and those that a draft (a
// delta without a replica id yet) changes. Each silo publishes the first list in the cluster's membership table, so that the
// ledger accepts a change to a field only when all silos have it. compose_opaque.go stores the deltas of fields that this build
// lacks.

// UnknownField means that a draft changes a field of a struct that this build does not have. Only a build that has the field can
// apply the draft.
type UnknownField struct {
	Struct string
	Number int
}

// Error names the field, and says what to do.
func (e *UnknownField) Error() string {
	return fmt.Sprintf("crdt: the change is of field %d of %s, which this build does not have: make it at a replica whose build has the field",
		e.Number, e.Struct)
}

// Fields returns the fields of all structs with a [Layout] in the type L, sorted. A field's path is the same in all builds:
// "/3/2" is field 2 of the struct in field 3.
func Fields[L Lattice[L]]() []string {
	var none L
	return fieldsOf(none, true)
}

// ChangedFields returns the paths of the fields that are not empty in a draft, including fields that this build lacks.
func ChangedFields[L Lattice[L]](draft L) []string { return fieldsOf(draft, false) }

func fieldsOf[L Lattice[L]](l L, all bool) []string {
	var paths []string
	walkFields(l, fieldWalk{all: all, found: &paths})
	slices.Sort(paths)
	return slices.Compact(paths)
}

// fieldWalk visits the fields of the structs in a composition.
type fieldWalk struct {
	path  string
	all   bool // also visit empty fields
	found *[]string
}

// maxFieldDepth ends the walk through a type that contains itself.
const maxFieldDepth = 8

// into returns the walk for the nested field with the given number, which is appended to the path.
func (w fieldWalk) into(number int) fieldWalk {
	w.path = fmt.Sprintf("%s/%d", w.path, number)
	return w
}

// walkFields visits a part. It reaches a type from another package through that type's Effect, as closePart does.
func walkFields[L Lattice[L]](part L, w fieldWalk) {
	if !w.all && part.IsEmpty() || strings.Count(w.path, "/") > maxFieldDepth {
		return
	}

	if p, ok := any(part).(interface{ walkFields(fieldWalk) }); ok {
		p.walkFields(w)
	} else if op, ok := any(orEmpty(part)).(Operation[L]); ok {
		var none L
		_, _ = op.Effect(&Minter{Actor: draftActor, draft: true, options: effectOptions{checkOnly: true, walk: &gapWalk{fields: &w}}}, none.Clone())
	}
}

// The numbers that these methods pass to into are the protobuf field numbers of the parts of Pair, LexPair and GMap.
func (p *Pair[A, B]) walkFields(w fieldWalk) {
	walkFields(p.First(), w.into(2))
	walkFields(p.Second(), w.into(3))
}

func (p *LexPair[A, B]) walkFields(w fieldWalk) {
	walkFields(p.First(), w.into(2))
	walkFields(p.Second(), w.into(3))
}

func (m *GMap[K, L]) walkFields(w fieldWalk) {
	w = w.into(2)
	if w.all { // the map may be empty, so visit the type of its values
		var none L
		walkFields(none, w)
	}

	for _, v := range m.entryMap().all {
		walkFields(v, w)
	}
}

func (l *Layout[S]) walkFields(s *S, w fieldWalk) {
	for _, f := range l.fields {
		if w.all || !f.isEmpty(s) {
			inner := w.into(int(f.num))
			*w.found = append(*w.found, inner.path)
			f.walkFields(s, inner)
		}
	}

	for _, p := range l.sideTable.get(s) { // the fields that this build lacks
		*w.found = append(*w.found, w.into(int(p.field)).path)
	}
}
