package check

import (
	"fmt"
	"go/types"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
	"github.com/martinelli-go/martinelli/codegen/internal/lock"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// This file makes the schema table, a wire.Schema: a description, as data, of all that a package stores and sends. grainc
// calls Model.Schema after Model.Number, and package emit prints the result as the function GrainSchema. Silos read it to
// convert values to and from JSON, and to show stored values. The table refers to types by name. The describer adds a type
// to table.Types when it first meets it, and returns that name. A struct is named as in the lock file. Scalars have fixed
// names, such as "int32", and no entry.
//
// A kind in the table is anything with a name in the cluster, also a variable or a view. Its parts are the places where it
// stores values, such as a state or the calls of a durable method. A part lists the type of each version. Was has earlier
// names, and Retired the numbers of removed entries that had the name.

// Schema returns the table of what the package stores and sends, without its Imports. f is the lock file that Number has
// updated.
func (m *Model) Schema(f *lock.File) *wire.Schema {
	d := describer{m, f, &wire.Schema{Package: m.Package.Path, Types: map[string]wire.TypeSchema{}}}
	for _, i := range m.Impls {
		d.grain(i)
	}

	for _, v := range m.Variables {
		d.kind(v.DeclaredName, wire.IsVariable, v.Key, d.variable(v))
	}

	for _, s := range m.Streams {
		d.kind(s.DeclaredName, wire.IsStream, s.Key, d.versions(wire.PartSchema{Is: wire.IsEvent}, s.Elem, s.History))
	}

	for _, n := range m.Nodes {
		d.kind(n.DeclaredName, wire.IsView, nil, wire.PartSchema{Is: wire.IsValue, Types: []string{d.typ(n.Elem)}})
		d.table.Kinds[len(d.table.Kinds)-1].Paged = n.Paged
	}

	for _, r := range m.Rules {
		d.kind(r.DeclaredName, wire.IsProcess, nil)
	}

	for _, s := range m.Sagas {
		parts := []wire.PartSchema{d.versions(wire.PartSchema{Is: wire.IsData}, s.Data, s.History)}

		// Signals are declared apart from sagas, so each saga lists all of the package.
		for _, signal := range m.Signals {
			parts = append(parts, d.versions(wire.PartSchema{Is: wire.IsSignal, Name: signal.DeclaredName}, signal.Value, signal.History))
		}

		d.kind("saga:"+s.DeclaredName, wire.IsSaga, types.Typ[types.String], parts...)
	}

	for _, i := range m.Interfaces {
		d.iface("interface ", i, wire.InterfaceSchema{Name: i.Kind, Is: wire.IsGrain, Ref: i.Name, Key: keyForm(i.Key), KeyFields: keyFields(i.Key)})
	}

	for _, o := range m.Observers {
		d.iface("observer ", o, wire.InterfaceSchema{Name: o.Kind, Is: wire.IsObserver, Ref: o.Name + "Ref"})
	}

	for _, r := range m.Rooms {
		d.room(r)
	}

	for _, f := range m.FileStores {
		d.fileStore(f)
	}

	for _, e := range m.Errors {
		d.table.Errors = append(d.table.Errors, wire.FieldSchema{Number: e.Number, Name: e.JSON, Type: d.typ(e.Type)})
	}

	return d.table
}

// Imports returns the other packages whose interfaces this one implements or sends references to, if they have a schema table.
func (m *Model) Imports() (all []*types.Package) {
	add := func(t types.Type) {
		p := types.Unalias(t).(*types.Named).Obj().Pkg()
		if exportsSchema(p) && p != m.Package.Types && !slices.Contains(all, p) {
			all = append(all, p)
		}
	}

	for _, i := range m.Impls {
		add(i.Iface)
	}

	for t := range reach(m.sentTypes()) {
		if t.Class == Ref || t.Observer() != nil {
			add(t.Go)
		}
	}

	slices.SortFunc(all, func(a, b *types.Package) int { return strings.Compare(a.Path(), b.Path()) })
	return all
}

// exportsSchema says whether a package has the generated GrainSchema, and not something of its own with that name.
func exportsSchema(p *types.Package) bool {
	f, ok := p.Scope().Lookup(load.SchemaFunc).(*types.Func)
	return ok && types.TypeString(f.Type(), nil) == "func() *"+wirePath+".Schema"
}

// SchemaFunc names the function that returns the schema table. A package that uses the usual name itself gets an unexported one.
func (m *Model) SchemaFunc() string {
	if p := m.Package.Types; p.Scope().Lookup(load.SchemaFunc) != nil && !exportsSchema(p) {
		return "grainSchema"
	}
	return load.SchemaFunc
}

// Queried says whether Shared has the schema, which a query at run time needs. Only a package that imports grains/query pays for it.
func (m *Model) Queried() bool {
	isQuery := func(p *types.Package) bool { return p.Path() == load.QueryPath }
	return len(m.Variables)+len(m.Nodes) > 0 && slices.ContainsFunc(m.Package.Types.Imports(), isQuery)
}

// describer fills the schema table from a numbered model and its lock file.
type describer struct {
	m     *Model
	f     *lock.File
	table *wire.Schema
}

// kind adds a kind of grains, a variable, a view or the like. parts describe what it stores. key is nil if it has none.
func (d describer) kind(name string, is wire.Sort, key types.Type, parts ...wire.PartSchema) {
	k := wire.KindSchema{Name: name, Is: is, KeyFields: keyFields(key), Parts: parts}
	if key != nil {
		k.Key = keyForm(key)
	}
	d.table.Kinds = append(d.table.Kinds, k)
}

// field describes what has a number in a section: a field, a state or a method.
func (d describer) field(title, name, typ string) wire.FieldSchema {
	s := d.f.Peek(title)
	e := s.Entry(name)
	return wire.FieldSchema{Number: e.Number, Name: name, Type: typ, Was: e.Was, Retired: s.RetiredAs(name)}
}

// named gives a field its name in JSON.
func named(f wire.FieldSchema, json string) wire.FieldSchema {
	if json != transcode.DefaultName(f.Name, f.Was) {
		f.JSON = json
	}
	return f
}

func (d describer) iface(section string, i *Interface, s wire.InterfaceSchema) {
	for _, m := range i.Methods {
		method := wire.MethodSchema{Number: m.Number, Name: m.Name, Was: d.f.Peek(section + i.Name).Entry(m.Name).Was, Result: d.typ(m.Result)}
		method.Traits = wire.Traits(m.Traits)

		for at, p := range m.Params {
			if p.Name == "" || p.Name == "_" {
				p.Name = m.JSON[at]
			}
			arg := wire.FieldSchema{Number: uint32(at + 1), Name: p.Name, Type: d.typ(p.Type), Constants: d.m.constants(p.Type)}
			method.Args = append(method.Args, named(arg, m.JSON[at]))
		}

		s.Methods = append(s.Methods, method)
	}

	d.table.Interfaces = append(d.table.Interfaces, s)
}

// part describes the entry name of a section as a part of a kind, without its types.
func (d describer) part(is wire.Sort, title, name string) wire.PartSchema {
	f := d.field(title, name, "")
	return wire.PartSchema{Is: is, Number: f.Number, Name: name, Was: f.Was, Retired: f.Retired}
}

func (d describer) grain(i *Impl) {
	var parts []wire.PartSchema
	for _, s := range i.States {
		p := d.part(wire.IsTxnState, "state "+i.ClusterKind, s.Name)
		switch {
		case s.Event != nil:
			p.Is = wire.IsJournal
		case s.Durable:
			p.Is = wire.IsState
		}

		parts = append(parts, d.versions(p, s.Stored(), s.History))
	}

	if i.Local != nil {
		for _, m := range i.Local.Methods {
			p := d.part(wire.IsMethod, "interface "+i.Local.Name, m.Name)
			if m.isStored() {
				p.Is = wire.IsCall
				p.Types = []string{d.made("(", ", ", ")", wire.TypeSchema{Class: "arguments"}, m.types()...)}
			}

			parts = append(parts, p)
		}
	}

	d.kind(i.ClusterKind, wire.IsGrain, i.Key, parts...)
}

// variable describes the value of a variable: its whole type, in each version.
func (d describer) variable(v *Variable) wire.PartSchema {
	p := wire.PartSchema{Is: wire.IsValue, Back: v.History.Back()}
	for _, step := range v.History.Steps {
		// Value makes a new Lattice each time. Migrations change only its last argument, the type of the values.
		earlier := v.Value()
		earlier.Args[len(earlier.Args)-1] = step.From
		p.Types = append(p.Types, d.lattice(earlier))
	}
	p.Types = append(p.Types, d.lattice(v.Value()))

	if args := v.Value().Args; len(args) > 0 {
		values, _ := args[len(args)-1].(*Type) // It is nil for a lattice.
		p.Constants = d.m.constants(values)
	}

	return p
}

// versions gives a part the types of all its versions, the oldest first. A version that was dropped has "".
func (d describer) versions(p wire.PartSchema, t *Type, h History) wire.PartSchema {
	p.Types = make([]string, h.Oldest-1)
	p.Back = h.Back()

	for _, step := range h.Steps {
		p.Types = append(p.Types, d.typ(step.From))
	}

	p.Types = append(p.Types, d.typ(t))
	p.Constants = d.m.constants(t)
	return p
}

// typ adds t to the table, and returns its name there. It returns "" for nil, which is the name of no type.
func (d describer) typ(t *Type) string {
	if t == nil {
		return ""
	}
	if !t.isNamedInLock() {
		return d.unfolded(t)
	}

	name := d.m.Types.Title(t)
	if _, known := d.table.Types[name]; known {
		return name
	}

	s := wire.TypeSchema{Class: "struct"}
	d.table.Types[name] = s // it may contain itself
	if t.Class != Struct {
		s = d.table.Types[d.unfolded(t)]
	}

	for _, f := range t.Fields {
		field := d.field("struct "+name, f.Name, d.typ(f.Type))
		field.Constants = d.m.constants(f.Type)
		s.Fields = append(s.Fields, named(field, f.JSON))
	}

	d.table.Types[name] = s
	return name
}

// unfolded is typ, but describes the structure of a named recursive type.
func (d describer) unfolded(t *Type) string {
	switch t.Class {
	case Int:
		return fmt.Sprint("int", t.Bits())
	case Uint:
		return fmt.Sprint("uint", t.Bits())
	case ByteArray:
		return d.made(fmt.Sprintf("[%d]byte", t.Len), "", "", wire.TypeSchema{Class: "bytes", Len: t.Len})
	case Text:
		return "string"
	case Binary:
		return "bytes"
	case Proto:
		return d.made(d.m.Types.Shape(t), "", "", wire.TypeSchema{Class: "proto"})
	case Ref:
		return d.made(d.m.Types.Shape(t), "", "", wire.TypeSchema{Class: "reference"})
	case Pointer:
		return d.made("*", "", "", wire.TypeSchema{Class: "pointer"}, t.Elem)
	case Slice:
		return d.made("[]", "", "", wire.TypeSchema{Class: "slice"}, t.Elem)
	case Array:
		return d.made(fmt.Sprintf("[%d]", t.Len), "", "", wire.TypeSchema{Class: "array", Len: t.Len}, t.Elem)
	case Map:
		return d.made("map[", "]", "", wire.TypeSchema{Class: "map"}, t.Key, t.Elem)
	case Entry:
		return d.made("entry[", ",", "]", wire.TypeSchema{Class: "entry"}, t.Key, t.Elem)
	case Pair:
		return d.made("pair[", ",", "]", wire.TypeSchema{Class: "pair"}, t.Key, t.Elem)
	}

	return d.m.Types.Shape(t)
}

// made adds a type that is made of the types of, and returns its name. That is their names, with before, between and after
// around them.
func (d describer) made(before, between, after string, s wire.TypeSchema, of ...*Type) string {
	for _, t := range of {
		s.Of = append(s.Of, d.typ(t))
	}

	name := before + strings.Join(s.Of, between) + after
	d.table.Types[name] = s
	return name
}

// lattice is typ for a lattice. The names of the framework's lattices begin with "crdt.", so that no struct has them.
func (d describer) lattice(l *Lattice) string {
	name := "crdt." + l.name
	s := wire.TypeSchema{Class: l.name}
	switch {
	case l.Struct != nil:
		name = "*" + l.name
		s.Class = "lattice"
		for _, f := range l.Struct.Fields {
			s.Fields = append(s.Fields, named(d.field("lattice "+l.name, f.Name, d.lattice(f.Lattice)), f.JSON))
		}
	case l.isOwn():
		name = "*" + l.name
		s.Class = "own"
	}

	for _, a := range l.Args {
		switch a := a.(type) {
		case *Type:
			s.Of = append(s.Of, d.typ(a))
		case *Lattice:
			s.Of = append(s.Of, d.lattice(a))
		}
	}

	if len(s.Of) > 0 {
		name += "[" + strings.Join(s.Of, ",") + "]"
	}

	d.table.Types[name] = s
	return name
}
