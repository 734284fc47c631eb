package eval

import (
	"fmt"
	"strings"

	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// A query names a field by a path such as "address.city". parsePath resolves that against the row's type when the query is
// compiled, and path.valueIn then finds the field in each encoded row.

// path leads from a row to one of its fields, through structs and pointers.
type path struct {
	text     string
	steps    []*transcode.Field
	typ      *transcode.Type // the type of the field, without pointers
	nullable bool            // there is a pointer on the way
}

// parsePath parses the names of fields, joined by dots. Here and below, loc is the location of the JSON in the query.
func parsePath(loc string, json []byte, row *transcode.Type) (*path, error) {
	if json == nil {
		return nil, invalidQuery(loc, `it is missing. Name a field, or give "" for the whole row`)
	}

	text, err := transcode.Text(json)
	if err != nil {
		return nil, invalidQuery(loc, "%v", err)
	}

	p := &path{text: text}
	p.setType(row)
	if text == "" {
		return p, nil
	}

	for name := range strings.SplitSeq(text, ".") {
		f := fieldNamed(p.typ, name)
		if f == nil {
			return nil, invalidQuery(loc, "%s has no field %.100q in this build, or JSON leaves it out. %s", p.typ.Name, name, fieldNames(p.typ))
		}

		p.steps = append(p.steps, f)
		p.setType(f.Type)
	}

	return p, nil
}

// setType makes t, without its pointers, the type at the end of the path.
func (p *path) setType(t *transcode.Type) {
	for p.typ = t; p.typ.Class == transcode.Pointer; {
		p.typ = p.typ.Of[0]
		p.nullable = true
	}
}

func hasFields(t *transcode.Type) bool {
	return t.Class == transcode.Struct || t.Class == transcode.Entry
}

// fieldNamed returns a field that JSON shows, or nil. It prefers an exact JSON name, then an exact Go name, which package query
// writes, and then a looser match that FieldIndex has found.
func fieldNamed(t *transcode.Type, name string) *transcode.Field {
	index := t.FieldIndex(name)
	if index < 0 || t.Fields[index].Name != name {
		for i, f := range t.Fields {
			if name != "" && f.GoName() == name {
				index = i
			}
		}
	}

	if index < 0 || !hasFields(t) || t.Fields[index].Name == transcode.Hidden {
		return nil
	}

	return &t.Fields[index]
}

func fieldNames(t *transcode.Type) string {
	var names []string
	for _, f := range t.Fields {
		if hasFields(t) && f.Name != transcode.Hidden {
			names = append(names, f.Name)
		}
	}

	if names == nil {
		return "End the path before it"
	}

	return "Use one of: " + strings.Join(names, ", ")
}

// valueIn returns the field of a row, or null if a pointer on the way is nil.
func (p *path) valueIn(row value) value {
	v := row.target()
	for _, f := range p.steps {
		if v.typ == nil {
			break
		}
		v = v.field(f).target()
	}

	return v
}

// maxNesting bounds the depth of a type that is compared. A type that contains itself has no bound.
const maxNesting = 8

// checkOrdered refuses a type whose values have no order that a user would expect.
func checkOrdered(loc string, t *transcode.Type) error {
	if !isOrdered(t, maxNesting) {
		return invalidQuery(loc, `values of %s cannot be compared or ordered. Name a field inside, or use "contains" for a slice or a map`, t.Name)
	}
	return nil
}

func isOrdered(t *transcode.Type, depth int) bool {
	switch t.Class {
	case transcode.Slice, transcode.Map, transcode.Proto, transcode.ErrorValue, transcode.Observer:
		return false
	case transcode.Pointer, transcode.Array:
		return depth > 0 && isOrdered(t.Of[0], depth-1)
	}

	for _, f := range t.Fields {
		if f.Name != transcode.Hidden && (depth == 0 || !isOrdered(f.Type, depth-1)) {
			return false
		}
	}

	return true
}

func invalidQuery(loc, format string, args ...any) error {
	return &transcode.Error{Field: loc, Reason: fmt.Sprintf(format, args...)}
}
