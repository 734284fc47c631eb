package check

import (
	"fmt"
	"go/token"
	"reflect"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/lock"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// This file assigns JSON names to fields, parameters and errors. Clients of the HTTP API depend on those names, so the lock file
// keeps them, and a rename in Go does not change them. Model.Number calls these methods for each section of the lock file, after
// its entries have their numbers. A JSON object passes arguments by name, but arrays, gRPC and other builds pass them by position.
// So parameters that change positions get a warning.
//
// The names that an entry of the lock file records (Entry.JSON) are called locked. A field has no locked name as long as its JSON
// name is the default, which transcode.DefaultName derives from the field's original Go name. A method also has Params, the latest
// Go names of its parameters, if those differ from the JSON names. A field with the tag "-" (transcode.Hidden) is omitted from
// JSON, but keeps its locked name. A declaration whose rename was rejected has no entry, and is skipped.

// jsonTag returns the JSON name in a field's tag, or "" if there is none.
func jsonTag(tag string) string {
	name, _, _ := strings.Cut(reflect.StructTag(tag).Get("json"), ",")
	return name
}

// jsonField is a field of a struct or of a CRDT struct (//crdt:lattice).
type jsonField struct {
	pos  token.Pos
	name string
	json *string // points at the name in its tag, which assignJSONNames replaces with its final name
}

// assignJSONNames assigns JSON names to the fields of a section, which must already be numbered. A tag takes precedence over the
// locked name, and the locked name over the default. If two fields would have the same name, the older field gets it.
func (n *lockFileUpdater) assignJSONNames(s *lock.Section, fields []jsonField) {
	fields = slices.DeleteFunc(fields, func(f jsonField) bool { return s.Entry(f.name) == nil })
	slices.SortFunc(fields, func(a, b jsonField) int { return int(s.Entry(a.name).Number) - int(s.Entry(b.name).Number) })
	var taken []string
	for _, f := range fields {
		e := s.Entry(f.name)
		defaultName := transcode.DefaultName(e.Name, e.Was)
		locked := defaultName
		if len(e.JSON) > 0 {
			locked = e.JSON[0]
		}

		name, tag := locked, *f.json
		if tag != "" && tag != transcode.Hidden {
			name = tag
		}

		name = uniqueName(name, taken)
		if name != locked && n.hadJSONNames && !e.IsNew() {
			n.warn(f.pos, "field %s of %s was %q in JSON and is now %q, so clients that read the old name will miss it: keep the name, unless there are none",
				f.name, s.Title, locked, name)
		}

		taken = append(taken, name)
		e.JSON = nil
		if name != defaultName {
			e.JSON = []string{name}
		}
		if tag != transcode.Hidden {
			*f.json = name
		}
	}
}

// assignJSONParams assigns JSON names to the parameters of the methods of a section. A parameter keeps its original name, even if
// it changes position.
func (n *lockFileUpdater) assignJSONParams(s *lock.Section, methods []*Method) {
	for _, m := range methods {
		e := s.Entry(m.Name)
		if e == nil {
			continue
		}

		var names []string
		for i, p := range m.Params {
			if p.Name == "" || p.Name == "_" {
				p.Name = fmt.Sprint("arg", i+1)
			}
			names = append(names, uniqueName(transcode.LowerCamel(p.Name), names))
		}

		// The counts of locked and of declared names differ if no names are locked yet, or if the signature has changed, which
		// assignNumbers has reported.
		m.JSON = names
		if len(e.JSON) == len(names) {
			positions := earlierPositions(e, names)
			n.checkPositions(s, m, positions)
			m.JSON = paramJSONNames(e.JSON, names, positions)
		}

		e.JSON = m.JSON
		e.Params = names
		if slices.Equal(m.JSON, names) {
			e.Params = nil
		}
	}
}

// earlierPositions returns the position that each parameter had in e. It finds a parameter by its latest Go name, or failing that
// by its JSON name. The position of a new name is -1.
func earlierPositions(e *lock.Entry, names []string) []int {
	positions := slices.Repeat([]int{-1}, len(names))
	for _, earlier := range [][]string{e.Params, e.JSON} {
		for i, name := range names {
			oldPos := slices.Index(earlier, name)
			if free := oldPos < len(names) && !slices.Contains(positions, oldPos); free && positions[i] < 0 {
				positions[i] = oldPos
			}
		}
	}

	return positions
}

func anyMoved(positions []int) bool {
	for i, oldPos := range positions {
		if oldPos >= 0 && oldPos != i {
			return true
		}
	}

	return false
}

// paramJSONNames returns the parameters' JSON names. If no parameter has moved, all keep their locked names. Otherwise there is
// no way to tell which old parameter a renamed one corresponds to. So it gets a name that no parameter had before, and old
// requests are rejected.
func paramJSONNames(locked, names []string, positions []int) (jsonNames []string) {
	if !anyMoved(positions) {
		return locked
	}

	for i, oldPos := range positions {
		if oldPos >= 0 {
			jsonNames = append(jsonNames, locked[oldPos])
		} else {
			jsonNames = append(jsonNames, uniqueName(names[i], slices.Concat(locked, jsonNames)))
		}
	}

	return jsonNames
}

// checkPositions warns of parameters that have changed positions. It also warns if two parameters with the same encoding
// (Types.Shape) have new names, which may hide a swap.
func (n *lockFileUpdater) checkPositions(s *lock.Section, m *Method, positions []int) {
	if anyMoved(positions) {
		if len(s.Entry(m.Name).Arguments) == 0 { // For a stored call it is an error.
			n.warn(m.Pos, "parameters of method %s of %s have changed places, so calls from another build, "+
				"by gRPC or with an array would have their arguments mixed up: keep the order, unless there are none", m.Name, s.Title)
		}
		return
	}

	renamed := map[string]string{} // the names of renamed parameters, by shape
	for i, p := range m.Params {
		if positions[i] >= 0 {
			continue
		}

		shape := n.m.Types.Shape(p.Type)
		if other, found := renamed[shape]; found {
			n.warn(m.Pos, "parameters %s and %s of method %s of %s both have new names, "+
				"and get the arguments that callers send for their places: check that they have not changed places, or rename one at a time",
				other, p.Name, m.Name, s.Title)
			return
		}

		renamed[shape] = p.Name
	}
}

// uniqueName returns name, with a number appended if the name is already taken.
func uniqueName(name string, taken []string) string {
	candidate := name
	for n := 2; slices.Contains(taken, candidate); n++ {
		candidate = fmt.Sprint(name, n)
	}
	return candidate
}

// assignJSONErrors derives the JSON name of each error from its package and its original name. A struct and the pointer to it
// share a name.
func (n *lockFileUpdater) assignJSONErrors(s *lock.Section) {
	var taken []string
	names := map[token.Pos]string{}
	for _, d := range slices.SortedFunc(slices.Values(n.m.Errors), func(a, b *ErrorDef) int { return int(a.Number) - int(b.Number) }) {
		e := s.Entry(d.Name)
		if e == nil {
			continue
		}

		switch {
		case len(e.JSON) > 0:
			d.JSON = e.JSON[0]
		case names[d.Pos] != "":
			d.JSON = names[d.Pos]
		default:
			d.JSON = uniqueName(n.m.Prefix+"."+strings.TrimPrefix(d.Name, "*"), taken)
		}

		e.JSON, names[d.Pos], taken = []string{d.JSON}, d.JSON, append(taken, d.JSON)
	}
}
