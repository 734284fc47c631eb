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

// This file builds the schema table, a wire.Schema: a description, as data, of all that a package stores and sends. grainc calls
// Model.Schema after Model.Number, and package emit prints the result as the function GrainSchema. Silos read it to convert
// values to and from JSON, and to show stored values. The table refers to types by name. The schemaBuilder adds a type to table.Types
// when it first encounters it, and returns that name. A struct is named as in the lock file. Scalars have fixed names, such as
// "int32", and no entry.
//
// A kind in the table is anything with a name in the cluster, including a variable or a view. Its parts are the places where it
// stores values, such as a state or the calls of a durable method. A part lists the type of each version. Was holds the former
// names, and Retired holds the numbers of removed entries that had the same name.

// Schema returns the table of what the package stores and sends, without its Imports. f is the lock file that Number has
// updated.
func (m *Model) Schema(f *lock.File) *wire.Schema {
	d := schemaBuilder{m, f, &wire.Schema{Package: m.Package.Path, Types: map[string]wire.TypeSchema{}}}
	for _, i := range m.Impls {
		d.addGrain(i)
	}

	for _, v := range m.Variables {
		d.addKind(v.DeclaredName, wire.IsVariable, v.Key, d.variablePart(v))
	}

	for _, s := range m.Streams {
		d.addKind(s.DeclaredName, wire.IsStream, s.Key, d.withVersions(wire.PartSchema{Is: wire.IsEvent}, s.Elem, s.History))
	}

	for _, n := range m.Nodes {
		d.addKind(n.DeclaredName, wire.IsView, nil, wire.PartSchema{Is: wire.IsValue, Types: []string{d.addType(n.Elem)}})
		d.table.Kinds[len(d.table.Kinds)-1].Paged = n.Paged
	}

	for _, r := range m.Rules {
		d.addKind(r.DeclaredName, wire.IsProcess, nil)
	}

	for _, s := range m.Sagas {
		parts := []wire.PartSchema{d.withVersions(wire.PartSchema{Is: wire.IsData}, s.Data, s.History)}

		// Signals are declared separately from sagas, so each saga lists all signals of the package.
		for _, signal := range m.Signals {
			parts = append(parts, d.withVersions(wire.PartSchema{Is: wire.IsSignal, Name: signal.DeclaredName}, signal.Value, signal.History))
		}

		d.addKind("saga:"+s.DeclaredName, wire.IsSaga, types.Typ[types.String], parts...)
	}

	for _, i := range m.Interfaces {
		d.addInterface("interface ", i, wire.InterfaceSchema{Name: i.Kind, Is: wire.IsGrain, Ref: i.Name, Key: keyShape(i.Key), KeyFields: keyFields(i.Key)})
	}

	for _, o := range m.Observers {
		d.addInterface("observer ", o, wire.InterfaceSchema{Name: o.Kind, Is: wire.IsObserver, Ref: o.Name + "Ref"})
	}

	for _, r := range m.Rooms {
		d.addRoom(r)
	}

	for _, f := range m.FileStores {
		d.addFileStore(f)
	}

	for _, e := range m.Errors {
		d.table.Errors = append(d.table.Errors, wire.FieldSchema{Number: e.Number, Name: e.JSON, Type: d.addType(e.Type)})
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

	for t := range reachableTypes(m.sentTypes()) {
		if t.Class == Ref || t.Observer() != nil {
			add(t.Go)
		}
	}

	slices.SortFunc(all, func(a, b *types.Package) int { return strings.Compare(a.Path(), b.Path()) })
	return all
}

// exportsSchema reports whether a package has the generated GrainSchema, and not something of its own with that name.
func exportsSchema(p *types.Package) bool {
	f, ok := p.Scope().Lookup(load.SchemaFunc).(*types.Func)
	return ok && types.TypeString(f.Type(), nil) == "func() *"+wirePath+".Schema"
}

// SchemaFunc names the function that returns the schema table. A package that declares the default name itself gets an unexported
// name.
func (m *Model) SchemaFunc() string {
	if p := m.Package.Types; p.Scope().Lookup(load.SchemaFunc) != nil && !exportsSchema(p) {
		return "grainSchema"
	}
	return load.SchemaFunc
}

// Queried reports whether the generated function Shared includes the schema, which queries need at run time. Only a package that
// imports grains/query pays that cost.
func (m *Model) Queried() bool {
	isQuery := func(p *types.Package) bool { return p.Path() == load.QueryPath }
	return len(m.Variables)+len(m.Nodes) > 0 && slices.ContainsFunc(m.Package.Types.Imports(), isQuery)
}

// schemaBuilder fills the schema table from a numbered model and its lock file.
type schemaBuilder struct {
	m     *Model
	f     *lock.File
	table *wire.Schema
}

// addKind adds a kind of grains, a variable, a view or the like. parts describe what it stores. key is nil if it has none.
func (d schemaBuilder) addKind(name string, category wire.Sort, key types.Type, parts ...wire.PartSchema) {
	k := wire.KindSchema{Name: name, Is: category, KeyFields: keyFields(key), Parts: parts}
	if key != nil {
		k.Key = keyShape(key)
	}
	d.table.Kinds = append(d.table.Kinds, k)
}

// fieldSchema describes a numbered entry of a section: a field, a state or a method.
func (d schemaBuilder) fieldSchema(title, name, typ string) wire.FieldSchema {
	s := d.f.Peek(title)
	e := s.Entry(name)
	return wire.FieldSchema{Number: e.Number, Name: name, Type: typ, Was: e.Was, Retired: s.RetiredAs(name)}
}

// withJSONName returns f with its JSON name set, unless that name is the default.
func withJSONName(f wire.FieldSchema, json string) wire.FieldSchema {
	if json != transcode.DefaultName(f.Name, f.Was) {
		f.JSON = json
	}
	return f
}

func (d schemaBuilder) addInterface(section string, i *Interface, s wire.InterfaceSchema) {
	for _, m := range i.Methods {
		method := wire.MethodSchema{Number: m.Number, Name: m.Name, Was: d.f.Peek(section + i.Name).Entry(m.Name).Was, Result: d.addType(m.Result)}
		method.Traits = wire.Traits(m.Traits)

		for pos, p := range m.Params {
			if p.Name == "" || p.Name == "_" {
				p.Name = m.JSON[pos]
			}
			arg := wire.FieldSchema{Number: uint32(pos + 1), Name: p.Name, Type: d.addType(p.Type), Constants: d.m.constantsOf(p.Type)}
			method.Args = append(method.Args, withJSONName(arg, m.JSON[pos]))
		}

		s.Methods = append(s.Methods, method)
	}

	d.table.Interfaces = append(d.table.Interfaces, s)
}

// partSchema describes the entry name of a section as a part of a kind, without its types.
func (d schemaBuilder) partSchema(category wire.Sort, title, name string) wire.PartSchema {
	f := d.fieldSchema(title, name, "")
	return wire.PartSchema{Is: category, Number: f.Number, Name: name, Was: f.Was, Retired: f.Retired}
}

func (d schemaBuilder) addGrain(i *Impl) {
	var parts []wire.PartSchema
	for _, s := range i.States {
		p := d.partSchema(wire.IsTxnState, "state "+i.ClusterKind, s.Name)
		switch {
		case s.Event != nil:
			p.Is = wire.IsJournal
		case s.Durable:
			p.Is = wire.IsState
		}

		parts = append(parts, d.withVersions(p, s.Stored(), s.History))
	}

	if i.Local != nil {
		for _, m := range i.Local.Methods {
			p := d.partSchema(wire.IsMethod, "interface "+i.Local.Name, m.Name)
			if m.isStored() {
				p.Is = wire.IsCall
				p.Types = []string{d.addComposite("(", ", ", ")", wire.TypeSchema{Class: "arguments"}, m.types()...)}
			}

			parts = append(parts, p)
		}
	}

	d.addKind(i.ClusterKind, wire.IsGrain, i.Key, parts...)
}

// variablePart describes the value of a variable: its whole type, in each version.
func (d schemaBuilder) variablePart(v *Variable) wire.PartSchema {
	p := wire.PartSchema{Is: wire.IsValue, Back: v.History.Back()}
	for _, step := range v.History.Steps {
		// Value returns a new Lattice each time. Migrations change only its last argument, the type of the values.
		earlier := v.Value()
		earlier.Args[len(earlier.Args)-1] = step.From
		p.Types = append(p.Types, d.addLattice(earlier))
	}
	p.Types = append(p.Types, d.addLattice(v.Value()))

	if args := v.Value().Args; len(args) > 0 {
		values, _ := args[len(args)-1].(*Type) // It is nil for a lattice.
		p.Constants = d.m.constantsOf(values)
	}

	return p
}

// withVersions returns p with the types of all its versions, oldest first. A version with //grain:dropped has the type "".
func (d schemaBuilder) withVersions(p wire.PartSchema, t *Type, h History) wire.PartSchema {
	p.Types = make([]string, h.Oldest-1)
	p.Back = h.Back()

	for _, step := range h.Steps {
		p.Types = append(p.Types, d.addType(step.From))
	}

	p.Types = append(p.Types, d.addType(t))
	p.Constants = d.m.constantsOf(t)
	return p
}

// addType adds t to the table, and returns its name there. For nil it returns "", which is not the name of any type.
func (d schemaBuilder) addType(t *Type) string {
	if t == nil {
		return ""
	}
	if !t.hasOwnLockSection() {
		return d.addTypeStructure(t)
	}

	name := d.m.Types.Title(t)
	if _, known := d.table.Types[name]; known {
		return name
	}

	s := wire.TypeSchema{Class: "struct"}
	d.table.Types[name] = s // it may contain itself
	if t.Class != Struct {
		s = d.table.Types[d.addTypeStructure(t)]
	}

	for _, f := range t.Fields {
		field := d.fieldSchema("struct "+name, f.Name, d.addType(f.Type))
		field.Constants = d.m.constantsOf(f.Type)
		s.Fields = append(s.Fields, withJSONName(field, f.JSON))
	}

	d.table.Types[name] = s
	return name
}

// addTypeStructure is like addType, but describes the structure of a named recursive type.
func (d schemaBuilder) addTypeStructure(t *Type) string {
	switch t.Class {
	case Int:
		return fmt.Sprint("int", t.Bits())
	case Uint:
		return fmt.Sprint("uint", t.Bits())
	case ByteArray:
		return d.addComposite(fmt.Sprintf("[%d]byte", t.Len), "", "", wire.TypeSchema{Class: "bytes", Len: t.Len})
	case Text:
		return "string"
	case Binary:
		return "bytes"
	case Proto:
		return d.addComposite(d.m.Types.Shape(t), "", "", wire.TypeSchema{Class: "proto"})
	case Ref:
		return d.addComposite(d.m.Types.Shape(t), "", "", wire.TypeSchema{Class: "reference"})
	case Pointer:
		return d.addComposite("*", "", "", wire.TypeSchema{Class: "pointer"}, t.Elem)
	case Slice:
		return d.addComposite("[]", "", "", wire.TypeSchema{Class: "slice"}, t.Elem)
	case Array:
		return d.addComposite(fmt.Sprintf("[%d]", t.Len), "", "", wire.TypeSchema{Class: "array", Len: t.Len}, t.Elem)
	case Map:
		return d.addComposite("map[", "]", "", wire.TypeSchema{Class: "map"}, t.Key, t.Elem)
	case Entry:
		return d.addComposite("entry[", ",", "]", wire.TypeSchema{Class: "entry"}, t.Key, t.Elem)
	case Pair:
		return d.addComposite("pair[", ",", "]", wire.TypeSchema{Class: "pair"}, t.Key, t.Elem)
	}

	return d.m.Types.Shape(t)
}

// addComposite adds a type that is composed of the given components, and returns its name. The name consists of the components'
// names, joined by separator and surrounded by prefix and suffix.
func (d schemaBuilder) addComposite(prefix, separator, suffix string, s wire.TypeSchema, components ...*Type) string {
	for _, t := range components {
		s.Of = append(s.Of, d.addType(t))
	}

	name := prefix + strings.Join(s.Of, separator) + suffix
	d.table.Types[name] = s
	return name
}

// addLattice is like addType, for a lattice (a CRDT type). The names of the framework's lattices begin with "crdt.", so that no
// struct has the same name.
func (d schemaBuilder) addLattice(l *Lattice) string {
	name := "crdt." + l.name
	s := wire.TypeSchema{Class: l.name}
	switch {
	case l.Struct != nil:
		name = "*" + l.name
		s.Class = "lattice"
		for _, f := range l.Struct.Fields {
			s.Fields = append(s.Fields, withJSONName(d.fieldSchema("lattice "+l.name, f.Name, d.addLattice(f.Lattice)), f.JSON))
		}
	case l.isUserDefined():
		name = "*" + l.name
		s.Class = "own"
	}

	for _, a := range l.Args {
		switch a := a.(type) {
		case *Type:
			s.Of = append(s.Of, d.addType(a))
		case *Lattice:
			s.Of = append(s.Of, d.addLattice(a))
		}
	}

	if len(s.Of) > 0 {
		name += "[" + strings.Join(s.Of, ",") + "]"
	}

	d.table.Types[name] = s
	return name
}
