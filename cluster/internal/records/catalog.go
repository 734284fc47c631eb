package records

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/internal/builds"
	"github.com/martinelli-go/martinelli/cluster/internal/schema"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// This file builds a catalog from the schemas that the cluster remembers (package builds). The catalog finds a kind or a
// state by the name that an administrator types, and has the type of each version of each part, by which values become JSON.

// Catalog has the kinds that store something. It is only read, by any number of goroutines.
type Catalog struct{ kinds map[string]*Kind }

// Kind is a grain, a variable or a saga.
type Kind struct {
	// Schema is the newest that a silo runs, or else the last that has run.
	Schema schema.Kind
	// Parts are those of all schemas that have run, so also those that the application has dropped.
	Parts []*Part

	running bool   // the last build of some silo has it
	shownBy string // a hash of its schemas: it changes whenever the JSON of a stored value may
}

// Part is what a kind stores under one name or number, in all its versions.
type Part struct {
	wire.PartSchema
	types   map[uint32]*transcode.Type // by version
	hasMaps bool                       // a type of its kind has a map, so its JSON must be sorted
}

// NewCatalog returns the catalog of a cluster.
func NewCatalog(known builds.Known) *Catalog {
	c := &Catalog{map[string]*Kind{}}
	for name, history := range known.Kinds {
		var gone, running []schema.Kind
		for _, id := range history.Schemas {
			if isRunning(known, name, id) {
				running = append(running, known.Schemas[id])
			} else {
				gone = append(gone, known.Schemas[id])
			}
		}

		if all := append(gone, running...); len(all) > 0 {
			c.kinds[name] = NewKind(all...)
			described, _ := marshal(all) // they were read from JSON
			c.kinds[name].shownBy = TagOf(described)
			c.kinds[name].running = len(running) > 0
		}
	}

	return c
}

func isRunning(known builds.Known, kind, id string) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(known.Builds)), func(b map[string]string) bool { return b[kind] == id })
}

// NewKind returns a kind that has had some schemas. A later one overrules an earlier one.
func NewKind(schemas ...schema.Kind) *Kind {
	k := &Kind{Schema: schemas[len(schemas)-1]}
	for _, s := range schemas {
		types := unhidden(s.Types)
		hasMaps := slices.ContainsFunc(slices.Collect(maps.Values(types)), func(t wire.TypeSchema) bool { return t.Class == "map" })
		for _, described := range s.Parts {
			p := k.part(func(p *Part) bool { return builds.PartName(p.PartSchema) == builds.PartName(described) })
			if p == nil {
				p = &Part{types: map[uint32]*transcode.Type{}}
				k.Parts = append(k.Parts, p)
			}

			p.PartSchema = described
			p.hasMaps = p.hasMaps || hasMaps

			for at, name := range described.Types {
				if name != "" {
					p.types[uint32(at+1)] = typeOf(types, described.Types[:at+1])
				}
			}
		}
	}

	return k
}

// observerRef is the type that JSON shows as null. Under another name it is a struct like any other.
const observerRef, plainObserverRef = "github.com/martinelli-go/martinelli/grains/wire.ObserverRef", "observer"

// unhidden returns types of which JSON leaves nothing out. Otherwise a value would lose that when it is read and put back.
func unhidden(types map[string]wire.TypeSchema) map[string]wire.TypeSchema {
	plain := func(name string) string {
		if name == observerRef {
			return plainObserverRef
		}
		return name
	}

	all := map[string]wire.TypeSchema{}
	for name, t := range types {
		t.Of, t.Fields = slices.Clone(t.Of), slices.Clone(t.Fields)
		if t.Class == "reference" {
			t.Class = transcode.ReferenceWithKind
		}

		for i := range t.Of {
			t.Of[i] = plain(t.Of[i])
		}

		for i := range t.Fields {
			f := &t.Fields[i]
			f.Type = plain(f.Type)
			if f.JSON == transcode.Hidden {
				f.JSON = ""
			}
		}

		all[plain(name)] = t
	}

	return all
}

// typeOf returns the type of the last of some versions. The arguments of a stored call have no names, so they get their positions.
func typeOf(types map[string]wire.TypeSchema, versions []string) *transcode.Type {
	const name = "stored"
	s := &wire.Schema{Types: types}
	if t := types[versions[len(versions)-1]]; t.Class == "arguments" {
		method := wire.MethodSchema{}
		for at, of := range t.Of {
			method.Args = append(method.Args, wire.FieldSchema{Number: uint32(at + 1), Name: fmt.Sprint(at + 1), Type: of})
		}

		s.Interfaces = []wire.InterfaceSchema{{Name: name, Ref: name, Methods: []wire.MethodSchema{method}}}
		return transcode.New(s).Kind(name).Methods[0].Args
	}

	s.Kinds = []wire.KindSchema{{Name: name, Is: wire.IsVariable, Parts: []wire.PartSchema{{Is: wire.IsValue, Types: versions}}}}
	return transcode.New(s).Kind(name).Value
}

// Kinds returns those that can store something, by name.
func (c *Catalog) Kinds() (all []*Kind) {
	for _, name := range slices.Sorted(maps.Keys(c.kinds)) {
		if k := c.kinds[name]; k.Schema.Is == wire.IsGrain || k.Schema.Is == wire.IsVariable || k.Schema.Is == wire.IsSaga {
			all = append(all, k)
		}
	}

	return all
}

// Find returns a kind. Its name may be in any case, and may lack the package or "saga:", if no other kind has that name then.
func (c *Catalog) Find(name string) (*Kind, error) {
	if k := c.kinds[name]; k != nil && (k.Schema.Is == wire.IsGrain || k.Schema.Is == wire.IsVariable) {
		return k, nil
	}

	var found []*Kind
	var names []string
	for _, k := range c.Kinds() {
		full := k.Schema.Name
		if full == name {
			return k, nil
		}

		if strings.EqualFold(name, full) || strings.EqualFold(name, full[strings.LastIndexAny(full, ".:")+1:]) {
			found = append(found, k)
			names = append(names, full)
		}
	}

	switch len(found) {
	case 0:
		return nil, c.unknown(name)
	case 1:
		return found[0], nil
	}

	return nil, fmt.Errorf("%q may be %s: give the whole name", name, strings.Join(names, " or "))
}

// View returns the view that a name stands for: its exact name, perhaps after "view:". ok is false if Find knows a kind by
// that name.
func (c *Catalog) View(name string) (view string, ok bool) {
	_, err := c.Find(name)
	view = strings.TrimPrefix(name, "view:")
	return view, errors.Is(err, wire.ErrNoSuchKind) && c.hasView(view)
}

func (c *Catalog) hasView(name string) bool {
	k := c.kinds[name]
	return k != nil && k.running && k.Schema.Is == wire.IsView
}

// unknown returns the error for a name that Find does not know.
func (c *Catalog) unknown(name string) error {
	if c.hasView(name) {
		return noSuchKind(fmt.Sprintf("%s is a view, which stores nothing: siloctl get shows it, and its variables can be changed", name))
	}

	for _, full := range slices.Sorted(maps.Keys(c.kinds)) {
		if c.kinds[full].Schema.Is == wire.IsStream && strings.EqualFold(full, strings.TrimPrefix(name, StreamPrefix)) {
			return noSuchKind(fmt.Sprintf("%s is a stream, and its events are not shown here. Read them with Topic.Events, see those that have failed with "+
				"siloctl dead-letters, or delete them with siloctl erase %s%[1]s KEY", full, StreamPrefix))
		}
	}

	return noSuchKind(fmt.Sprintf("no grain, variable or saga is called %.100q. siloctl list shows all whose generated code has a schema, "+
		"and siloctl flow the views", name))
}

// noSuchKind is a wire.ErrNoSuchKind with its own text.
type noSuchKind string

func (n noSuchKind) Error() string { return string(n) }

func (noSuchKind) Unwrap() error { return wire.ErrNoSuchKind }

func (k *Kind) part(is func(*Part) bool) *Part {
	if at := slices.IndexFunc(k.Parts, is); at >= 0 {
		return k.Parts[at]
	}
	return nil
}

// States returns the txn.State and grains.State fields and the journals, also those that were dropped.
func (k *Kind) States() []*Part {
	return slices.DeleteFunc(slices.Clone(k.Parts), func(p *Part) bool { return !schema.IsState(p.PartSchema) })
}

// State returns a state of the present schema, by a name that it has or had, in any case. A kind with one state beside its
// journals needs no name. Of a set, a map or a register it returns the value, which has none.
func (k *Kind) State(name string) (*Part, error) {
	if k.Schema.Is == wire.IsVariable && name == "" {
		if p := k.part(isValue); p != nil && p.isCorrectable() {
			return p, nil
		}
		return nil, fmt.Errorf("variable %s is no set, map or register, and only those can be put: change it with a method or a client", k.Schema.Name)
	}

	present := slices.DeleteFunc(k.States(), func(p *Part) bool {
		_, has := k.Schema.Part(p.PartSchema)
		return !has
	})

	if states := slices.DeleteFunc(slices.Clone(present), func(p *Part) bool { return p.Is == wire.IsJournal }); name == "" && len(states) == 1 {
		return states[0], nil
	}

	var names []string
	var like *Part
	for _, p := range present {
		if p.Name == name || name == "" && len(present) == 1 {
			return p, nil
		}

		if slices.ContainsFunc(append([]string{p.Name}, p.Was...), func(other string) bool { return strings.EqualFold(name, other) }) {
			like = p
		}

		names = append(names, p.Name)
	}

	switch {
	case like != nil:
		return like, nil
	case len(names) == 0:
		return nil, fmt.Errorf("%s %s has no txn.State and no grains.State", k.Schema.Is, k.Schema.Name)
	case name == "":
		return nil, fmt.Errorf("%s has several states: name one of %s with --state", k.Schema.Name, strings.Join(names, ", "))
	}

	return nil, fmt.Errorf("%s has no state %.100q: name one of %s", k.Schema.Name, name, strings.Join(names, ", "))
}

// CheckKey says why a text is no key of the kind.
func (k *Kind) CheckKey(key string) error {
	return (&transcode.Kind{Name: k.Schema.Name, Key: k.Schema.Key}).CheckKey(key)
}

// Column is a part of a value that is no struct.
type Column struct {
	// Path has the JSON names of the fields that lead to it. It is empty for a whole value.
	Path []string `json:"path,omitempty"`
	// Type is "text", "integer", "number", "boolean" or "time". For all else it is "json".
	Type string `json:"type"`
}

// The types of columns.
const (
	Text, Integer, Number, Boolean, Time, JSON = "text", "integer", "number", "boolean", "time", "json"
)

// Columns returns those of the present version.
func (p *Part) Columns() []Column { return columns(nil, p.types[p.Version()]) }

func columns(path []string, t *transcode.Type) (all []Column) {
	typ := JSON
	switch t.Class {
	case transcode.String, transcode.Bytes, transcode.ByteArray:
		typ = Text
	case transcode.Int, transcode.Uint:
		typ = Integer
	case transcode.Float:
		typ = Number
	case transcode.Bool:
		typ = Boolean
	case transcode.Time:
		typ = Time
	case transcode.Struct:
		for _, f := range t.Fields {
			all = append(all, columns(append(slices.Clip(path), f.Name), f.Type)...)
		}
	}

	if len(all) == 0 {
		return []Column{{path, typ}}
	}

	return all
}
