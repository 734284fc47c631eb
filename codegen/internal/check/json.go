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

// This file gives fields, parameters and errors their names in JSON. Clients of the HTTP API depend on those names, so the
// lock file keeps them, and a rename in Go does not change them. Model.Number calls these methods for each section, after
// its entries have their numbers. A JSON object passes arguments by name, but arrays, gRPC and other builds pass them by
// position. So parameters that change positions get a warning.
//
// An entry of the lock file has the locked names (Entry.JSON). A field has none while the name is the default, which
// transcode.DefaultName makes from the field's first name in Go. A method also has Params, the last names of its parameters
// in Go, if those differ from JSON. A field with the tag "-" (transcode.Hidden) is left out of JSON, but keeps its locked
// name. A declaration has no entry if its rename was refused, and is skipped.

// jsonTag returns the name in a field's tag, "" for none.
func jsonTag(tag string) string {
	name, _, _ := strings.Cut(reflect.StructTag(tag).Get("json"), ",")
	return name
}

// jsonField is a field of a struct or of a lattice.
type jsonField struct {
	pos  token.Pos
	name string
	json *string // points at the name in its tag, which jsonNames replaces with its final name
}

// jsonNames names the fields of a section, which have their numbers. A tag wins over the locked name, and the locked name
// over the default. If two fields want one name, the older one gets it.
func (n *numberer) jsonNames(s *lock.Section, fields []jsonField) {
	fields = slices.DeleteFunc(fields, func(f jsonField) bool { return s.Entry(f.name) == nil })
	slices.SortFunc(fields, func(a, b jsonField) int { return int(s.Entry(a.name).Number) - int(s.Entry(b.name).Number) })
	var taken []string
	for _, f := range fields {
		e := s.Entry(f.name)
		usual := transcode.DefaultName(e.Name, e.Was)
		locked := usual
		if len(e.JSON) > 0 {
			locked = e.JSON[0]
		}

		name, tag := locked, *f.json
		if tag != "" && tag != transcode.Hidden {
			name = tag
		}

		name = unused(name, taken)
		if name != locked && n.servedJSON && !e.IsNew() {
			n.warn(f.pos, "field %s of %s was %q in JSON and is now %q, so clients that read the old name will miss it: keep the name, unless there are none",
				f.name, s.Title, locked, name)
		}

		taken = append(taken, name)
		e.JSON = nil
		if name != usual {
			e.JSON = []string{name}
		}
		if tag != transcode.Hidden {
			*f.json = name
		}
	}
}

// jsonParams names the parameters of the methods of a section. A parameter keeps its first name, wherever it moves.
func (n *numberer) jsonParams(s *lock.Section, methods []*Method) {
	for _, m := range methods {
		e := s.Entry(m.Name)
		if e == nil {
			continue
		}

		var names []string
		for at, p := range m.Params {
			if p.Name == "" || p.Name == "_" {
				p.Name = fmt.Sprint("arg", at+1)
			}
			names = append(names, unused(transcode.LowerCamel(p.Name), names))
		}

		// The counts differ if no names are locked yet, or if the signature has changed, which assignNumbers has reported.
		m.JSON = names
		if len(e.JSON) == len(names) {
			positions := earlierPositions(e, names)
			n.checkPositions(s, m, positions)
			m.JSON = keptNames(e.JSON, names, positions)
		}

		e.JSON = m.JSON
		e.Params = names
		if slices.Equal(m.JSON, names) {
			e.Params = nil
		}
	}
}

// earlierPositions returns the position that each parameter had in e. It finds a parameter by its last name in Go, or else
// by its name in JSON. A new name gives -1.
func earlierPositions(e *lock.Entry, names []string) []int {
	positions := slices.Repeat([]int{-1}, len(names))
	for _, earlier := range [][]string{e.Params, e.JSON} {
		for at, name := range names {
			was := slices.Index(earlier, name)
			if free := was < len(names) && !slices.Contains(positions, was); free && positions[at] < 0 {
				positions[at] = was
			}
		}
	}

	return positions
}

func someMoved(positions []int) bool {
	for at, was := range positions {
		if was >= 0 && was != at {
			return true
		}
	}

	return false
}

// keptNames returns the parameters' names in JSON. If no parameter has moved, all keep their locked names. Otherwise nothing
// says which parameter a renamed one was. So it gets a name that none had, and old requests are refused.
func keptNames(locked, names []string, positions []int) (kept []string) {
	if !someMoved(positions) {
		return locked
	}

	for at, was := range positions {
		if was >= 0 {
			kept = append(kept, locked[was])
		} else {
			kept = append(kept, unused(names[at], slices.Concat(locked, kept)))
		}
	}

	return kept
}

// checkPositions warns of parameters that have changed positions. It also warns if two of one shape have new names, which
// may hide a swap.
func (n *numberer) checkPositions(s *lock.Section, m *Method, positions []int) {
	if someMoved(positions) {
		if len(s.Entry(m.Name).Arguments) == 0 { // For a stored call it is an error.
			n.warn(m.Pos, "parameters of method %s of %s have changed places, so calls from another build, "+
				"by gRPC or with an array would have their arguments mixed up: keep the order, unless there are none", m.Name, s.Title)
		}
		return
	}

	renamed := map[string]string{} // by their shapes
	for at, p := range m.Params {
		if positions[at] >= 0 {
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

// unused returns a name, with a number behind it if it is taken.
func unused(name string, taken []string) string {
	free := name
	for n := 2; slices.Contains(taken, free); n++ {
		free = fmt.Sprint(name, n)
	}
	return free
}

// jsonErrors names each error by its package and its first name. A struct and the pointer to it share a name.
func (n *numberer) jsonErrors(s *lock.Section) {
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
			d.JSON = unused(n.m.Prefix+"."+strings.TrimPrefix(d.Name, "*"), taken)
		}

		e.JSON, names[d.Pos], taken = []string{d.JSON}, d.JSON, append(taken, d.JSON)
	}
}
