package emit

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/check"
	"github.com/martinelli-go/martinelli/codegen/internal/load"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file has two parts. The first prints the schema table, the description of a package's stored and sent data that
// check.Model.Schema has built, as a Go literal in the function GrainSchema. Zero fields are left out: the helpers return "" for
// them. The second part, from storedCodec on, prints the codecs of stored types that have migrations. Such a codec wraps that of
// the oldest version in one wire.Migrated for each step.
//
// Package wire documents the fields of the table. The field Is holds a category, such as "grain" or "variable". Was holds
// earlier names. Back is the number of earlier versions in which a value is also written.

// writeSchema writes the function that returns the package's schema table.
func (e *emitter) writeSchema(s *wire.Schema) {
	w := e.wire()
	usageNote := "Shared does not call it, so pages do not link it."
	if e.m.Queried() {
		usageNote = "Shared calls it, because the package imports grains/query."
	}

	e.p("// %s describes what the package stores and sends. %s", e.declare(e.m.SchemaFunc()), usageNote)
	e.p("func %s() *%s.Schema {\nreturn &%[2]s.Schema{\nPackage: %q,", e.m.SchemaFunc(), w, s.Package)
	var imports []string
	for _, p := range e.m.Imports() {
		imports = append(imports, e.use(p.Path(), p.Name())+"."+load.SchemaFunc+"()")
	}

	if e.m.Queried() { // Package graintest uses this entry to detect that Shared includes the schema.
		imports = append(imports, fmt.Sprintf("{Package: %q}", load.QueryPath))
	}

	errors := slices.DeleteFunc(slices.Clone(s.Errors), func(f wire.FieldSchema) bool { // leave out the errors that build constraints exclude from this file
		return !slices.ContainsFunc(e.m.Errors, func(d *check.ErrorDef) bool { return d.Number == f.Number })
	})
	for _, field := range []string{
		listField("Imports", "*"+w+".Schema", imports),
		e.kindSchemas(s.Kinds),
		e.interfaceSchemas(s.Interfaces),
		e.fieldSchemas("Errors", errors),
	} {
		if field != "" {
			e.p("%s,", field)
		}
	}

	writeMessageConverters(e, s)
	e.p("Types: map[string]%s.TypeSchema{", w)

	for _, name := range slices.Sorted(maps.Keys(s.Types)) {
		t := s.Types[name]
		e.p("%q: %s,", name, compositeLiteral(keyedField("Class", t.Class),
			keyedField("Len", t.Len), sliceField("Of", t.Of), e.fieldSchemas("Fields", t.Fields)))
	}

	e.p("},\n}\n}\n")
}

func (e *emitter) kindSchemas(kinds []wire.KindSchema) string {
	var all []string
	for _, k := range kinds {
		var parts []string
		for _, p := range k.Parts {
			parts = append(parts, compositeLiteral(
				keyedField("Is", p.Is), keyedField("Number", p.Number), keyedField("Name", p.Name), sliceField("Was", p.Was), sliceField("Retired", p.Retired),
				sliceField("Types", p.Types), keyedField("Back", p.Back), e.constantSchemas(p.Constants),
			))
		}

		all = append(all, compositeLiteral(keyedField("Name", k.Name), keyedField("Is", k.Is), keyedField("Paged", k.Paged),
			keyedField("Key", k.Key), sliceField("KeyFields", k.KeyFields), listField("Parts", e.wire()+".PartSchema", parts)))
	}

	return listField("Kinds", e.wire()+".KindSchema", all)
}

func (e *emitter) interfaceSchemas(interfaces []wire.InterfaceSchema) string {
	var all []string
	for _, i := range interfaces {
		var methods []string
		for _, m := range i.Methods {
			methods = append(methods, compositeLiteral(keyedField("Number", m.Number), keyedField("Name", m.Name), sliceField("Was", m.Was),
				e.traitsField(check.Traits(m.Traits)), keyedField("Result", m.Result), e.fieldSchemas("Args", m.Args)))
		}

		all = append(all, compositeLiteral(keyedField("Name", i.Name), keyedField("Is", i.Is), keyedField("Ref", i.Ref), keyedField("Key", i.Key),
			sliceField("KeyFields", i.KeyFields), listField("Methods", e.wire()+".MethodSchema", methods)))
	}

	return listField("Interfaces", e.wire()+".InterfaceSchema", all)
}

func (e *emitter) fieldSchemas(name string, fields []wire.FieldSchema) string {
	var all []string
	for _, f := range fields {
		all = append(all, compositeLiteral(
			keyedField("Number", f.Number), keyedField("Name", f.Name), keyedField("Type", f.Type), sliceField("Was", f.Was), sliceField("Retired", f.Retired),
			keyedField("JSON", f.JSON), e.constantSchemas(f.Constants),
		))
	}

	return listField(name, e.wire()+".FieldSchema", all)
}

func (e *emitter) constantSchemas(constants []wire.Constant) string {
	var all []string
	for _, c := range constants {
		all = append(all, compositeLiteral(keyedField("Name", c.Name), keyedField("Value", c.Value)))
	}

	return listField("Constants", e.wire()+".Constant", all)
}

// traitsField writes the field Traits of a literal; "" for none.
func (e *emitter) traitsField(t check.Traits) string {
	if t == (check.Traits{}) {
		return ""
	}
	return fmt.Sprintf("Traits: %s.Traits{%s: true}", e.wire(), strings.Join(t.Names(), ": true, "))
}

// compositeLiteral writes a composite literal of the fields that are not "".
func compositeLiteral(fields ...string) string {
	return "{" + strings.Join(slices.DeleteFunc(fields, func(f string) bool { return f == "" }), ", ") + "}"
}

// keyedField writes a field of a literal; "" for the zero value.
func keyedField[T ~string | ~uint32 | ~int64 | ~bool](name string, v T) string {
	if v == *new(T) {
		return ""
	}
	if _, isNumber := any(v).(uint32); isNumber { // %#v would write it in hexadecimal
		return fmt.Sprintf("%s: %v", name, v)
	}

	return fmt.Sprintf("%s: %#v", name, v)
}

func sliceField[T string | uint32](name string, all []T) string {
	if len(all) == 0 {
		return ""
	}
	return fmt.Sprintf("%s: %#v", name, all)
}

// listField writes a field that is a slice of literals, one on each line unless there is only one.
func listField(name, typ string, literals []string) string {
	switch len(literals) {
	case 0:
		return ""
	case 1:
		return fmt.Sprintf("%s: []%s{%s}", name, typ, literals[0])
	}

	return fmt.Sprintf("%s: []%s{\n%s,\n}", name, typ, strings.Join(literals, ",\n"))
}

// storedCodec returns an expression for the codec of a stored type, which reads its earlier versions too. If the oldest
// migrations were removed with //grain:dropped, wire.Since specifies at which version the chain begins. Equal chains share one
// variable.
func (e *emitter) storedCodec(t *check.Type, h check.History) string {
	if len(h.Steps) == 0 && h.Oldest <= 1 {
		return e.codec(t)
	}

	version := h.Oldest
	oldest := t
	if len(h.Steps) > 0 {
		oldest = h.Steps[0].From
	}

	value := e.codec(oldest)
	if version > 1 {
		value = fmt.Sprintf("%s.Since(%d, %s)", e.wire(), version, value)
	}

	for _, step := range h.Steps {
		back := "nil"
		version++
		if step.Back != nil {
			back = step.Back.Name()
		}

		value = fmt.Sprintf("%s.Migrated(%d, %s, %s, %s, %s)", e.wire(), version, value, e.codec(step.To), step.Func.Name(), back)
	}

	index := slices.Index(e.migratedCodecExprs, value)
	if index < 0 {
		index, e.migratedCodecExprs = len(e.migratedCodecExprs), append(e.migratedCodecExprs, value)
	}

	return e.declare(migratedName(index))
}

// valueCodec is like storedCodec, for the values of a variable, and the elements of a view. wire.Converted makes all replicas
// encode a migrated value identically. wire.WithoutNaN refuses to decode a value with a NaN.
func (e *emitter) valueCodec(t *check.Type, h check.History) string {
	codec := e.storedCodec(t, h)
	if len(h.Steps) > 0 {
		codec = e.wire() + ".Converted(" + codec + ")"
	}
	if t.HasFloats() {
		codec = e.wire() + ".WithoutNaN(" + codec + ")"
	}

	return codec
}

func migratedName(index int) string { return fmt.Sprint("migratedCodec", index+1) }

// writeMigratedCodecs writes the variables that storedCodec has named.
func (e *emitter) writeMigratedCodecs() {
	for index, value := range e.migratedCodecExprs {
		e.p("var %s = %s\n", migratedName(index), value)
	}
}
