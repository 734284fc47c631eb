package transcode

import (
	"slices"
	"strconv"
	"strings"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// New and Of turn the schemas that grainc generates into a Table. Callers look up a Kind and a Method by the names in a request,
// and get the Types that convert its arguments and its result. The resolver of type.go creates those Types.

// Table has the kinds and observer interfaces of some packages.
type Table struct {
	Kinds []*Kind

	byName map[string]*Kind
	byRef  map[string]*Kind // by the import path and name of the type of its references
	added  []string         // import paths
	base64 bool             // //grain:protojson is ignored
}

// Kind is a grain, an observer interface, a variable, a view, a stream or a saga.
type Kind struct {
	Name string
	Is   wire.Sort
	// Key and KeyFields are as in a wire.KindSchema.
	Key       string
	KeyFields []string
	Methods   []*Method
	// Value is a variable's CRDT type, a view's element, a stream's event or a saga's data.
	Value *Type
	// Paged reports whether a view is ordered. The elements of such a view are entries, each of a group's key and a row.
	Paged   bool
	Signals []Field
	// Errors lists the errors of the kind's package. A sentinel has no type.
	Errors []Field
}

// Method is a method of a grain or an observer.
type Method struct {
	Number uint32
	Name   string
	wire.Traits
	// Args and Result are never nil. The Result of an iterator is its element.
	Args, Result *Type

	formerNames []string
}

// New returns the table of some packages, and of the packages that they import.
func New(schemas ...*wire.Schema) *Table {
	t := &Table{byName: map[string]*Kind{}, byRef: map[string]*Kind{}}
	for _, s := range schemas {
		t.add(s)
	}
	return t
}

// Of returns the table of the packages of some kinds. It leaves out packages whose generated code describes only what is stored,
// and so has no JSON names.
func Of(kinds []wire.Kind) *Table { return tableOf(kinds, false) }

// Base64Of is like Of, but represents all protobuf messages as base64. Unlike their standard JSON, that preserves unknown fields.
func Base64Of(kinds []wire.Kind) *Table { return tableOf(kinds, true) }

func tableOf(kinds []wire.Kind, base64 bool) *Table {
	t := New()
	t.base64 = base64

	for _, k := range kinds {
		if s := k.Table(); s != nil && s.Package != "" {
			t.add(s)
		}
	}

	return t
}

// Kind returns the kind of that name, or nil.
func (t *Table) Kind(name string) *Kind { return t.byName[name] }

func (t *Table) add(s *wire.Schema) {
	if s.Package != "" && slices.Contains(t.added, s.Package) {
		return
	}

	t.added = append(t.added, s.Package)
	for _, imported := range s.Imports {
		t.add(imported)
	}

	r := resolver{t, s, map[string]*Type{}, make([]Field, len(s.Errors))}
	declare := func(k *Kind) *Kind {
		k.Errors, t.byName[k.Name], t.Kinds = r.errors, k, append(t.Kinds, k)
		return k
	}

	for _, i := range s.Interfaces { // first, because types refer to them
		t.byRef[s.Package+"."+i.Ref] = declare(&Kind{Name: i.Name, Is: i.Is, Key: i.Key, KeyFields: i.KeyFields})
	}

	for n, e := range s.Errors {
		r.errors[n] = (Field{Number: e.Number, Name: e.Name})
		if e.Type != "" {
			r.errors[n].Type = r.typ(e.Type)
		}
	}

	for _, i := range s.Interfaces {
		k := r.referredKind(i.Ref)
		for _, m := range i.Methods {
			args := &Type{Class: Arguments, Fields: r.fields(m.Args)}
			k.Methods = append(k.Methods, &Method{m.Number, m.Name, m.Traits, args, r.typ(m.Result), m.Was})
		}
	}

	for _, kindSchema := range s.Kinds {
		if kindSchema.Is == wire.IsGrain || kindSchema.Is == wire.IsProcess {
			continue
		}

		k := declare(&Kind{Name: kindSchema.Name, Is: kindSchema.Is, Key: kindSchema.Key, KeyFields: kindSchema.KeyFields, Paged: kindSchema.Paged})
		for _, p := range kindSchema.Parts {
			if p.Is == wire.IsSignal {
				k.Signals = append(k.Signals, Field{Name: p.Name, Type: r.partType(p)})
			} else {
				k.Value = r.partType(p)
			}
		}
	}
}

// Method returns the method that has or had that name, ignoring case. It returns nil if there is none.
func (k *Kind) Method(name string) *Method {
	for _, m := range k.Methods {
		if m.Name == name {
			return m
		}
	}

	var renamed *Method
	for _, m := range k.Methods {
		if matchesName(name, m.Name) {
			return m
		}

		if matchesName(name, m.formerNames...) {
			renamed = m
		}
	}

	return renamed
}

// Signal returns the type of a saga's signal, or nil.
func (k *Kind) Signal(name string) *Type {
	for _, s := range k.Signals {
		if s.Name == name {
			return s.Type
		}
	}

	return nil
}

// CheckKey returns a *wire.KeyError unless text is the text of a key. A single variable or stream has the empty key.
func (k *Kind) CheckKey(text string) error {
	switch {
	case k.Key == "" && text != "":
		return &wire.KeyError{Type: k.Name, Text: text, Reason: "it has no keys"}
	case !strings.HasPrefix(k.Key, "("):
		return checkKeyPart(k.Key, text)
	}

	partTypes := strings.Split(k.Key, " ")
	rest := text
	for n, typeName := range partTypes {
		end := endOfKeyPart(rest)
		if last := n == len(partTypes)-1; end < 0 || last != (end == len(rest)) {
			reason := "it must have " + strconv.Itoa(len(partTypes)) + ` parts, joined by commas. Write \ before a comma or a \ inside a part`
			return &wire.KeyError{Type: k.Key, Text: text, Reason: reason}
		}

		if err := checkKeyPart(strings.Trim(typeName, "()"), rest[:end]); err != nil {
			return err
		}

		rest = strings.TrimPrefix(rest[end:], ",")
	}

	return nil
}

func checkKeyPart(typeName, text string) (err error) {
	switch typeName {
	case "int64":
		_, err = wire.ParseInt64Key(text)
	case "bytes":
		_, err = wire.ParseBytesKey(text)
	}

	return err
}

// endOfKeyPart returns the length of the first part of a struct key, or -1 if it has a bad escape.
func endOfKeyPart(text string) int {
	for i := 0; i < len(text); i++ {
		switch text[i] {
		case ',':
			return i
		case '\\':
			i++
			if i == len(text) || text[i] != ',' && text[i] != '\\' {
				return -1
			}
		}
	}

	return len(text)
}
