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

// This file builds a catalog from the schemas that the cluster remembers (package builds). The catalog finds a kind or a state by
// the name that an administrator types. It also has a type for each version of each part, which converts values to JSON.
//
// A kind is a declared type of grain, variable or saga. A part is what a kind stores under one name or number: a state, a journal,
// the arguments of a method, or a variable's value. To put a value is to replace it, as an administrator does.

// Catalog holds the kinds that store data. It is read-only, and safe for concurrent use.
type Catalog struct{ kinds map[string]*Kind }

// Kind is a grain, a variable or a saga.
type Kind struct {
	// Schema is the newest schema that a silo runs, or else the last one that has run.
	Schema schema.Kind
	// Parts has the parts of all schemas that have ever run, including parts that the application has dropped.
	Parts []*Part

	running    bool   // the latest build of some silo has this kind
	schemaHash string // changes whenever the JSON of a stored value may change
}

// Part is what a kind stores under one name or number, in all its versions.
type Part struct {
	wire.PartSchema
	types   map[uint32]*transcode.Type // by version
	hasMaps bool                       // some type of the kind contains a map, so the JSON must be sorted
}

// NewCatalog returns the catalog of a cluster.
func NewCatalog(known builds.Known) *Catalog {
	c := &Catalog{map[string]*Kind{}}
	for name, history := range known.Kinds {
		var retired, running []schema.Kind
		for _, id := range history.Schemas {
			if isRunning(known, name, id) {
				running = append(running, known.Schemas[id])
			} else {
				retired = append(retired, known.Schemas[id])
			}
		}

		if all := append(retired, running...); len(all) > 0 {
			c.kinds[name] = NewKind(all...)
			schemasJSON, _ := marshal(all) // cannot fail: the schemas were read from JSON
			c.kinds[name].schemaHash = TagOf(schemasJSON)
			c.kinds[name].running = len(running) > 0
		}
	}

	return c
}

func isRunning(known builds.Known, kind, id string) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(known.Builds)), func(b map[string]string) bool { return b[kind] == id })
}

// NewKind returns a kind with the given history of schemas. A later schema overrides an earlier one.
func NewKind(schemas ...schema.Kind) *Kind {
	k := &Kind{Schema: schemas[len(schemas)-1]}
	for _, s := range schemas {
		types := withHiddenFields(s.Types)
		hasMaps := slices.ContainsFunc(slices.Collect(maps.Values(types)), func(t wire.TypeSchema) bool { return t.Class == "map" })
		for _, described := range s.Parts {
			p := k.findPart(func(p *Part) bool { return builds.PartName(p.PartSchema) == builds.PartName(described) })
			if p == nil {
				p = &Part{types: map[uint32]*transcode.Type{}}
				k.Parts = append(k.Parts, p)
			}

			p.PartSchema = described
			p.hasMaps = p.hasMaps || hasMaps

			for i, name := range described.Types {
				if name != "" {
					p.types[uint32(i+1)] = typeOf(types, described.Types[:i+1])
				}
			}
		}
	}

	return k
}

// observerRef is the type that JSON shows as null. Under another name it is a struct like any other.
const observerRef, plainObserverRef = "github.com/martinelli-go/martinelli/grains/wire.ObserverRef", "observer"

// withHiddenFields returns a copy of the types whose JSON omits nothing, not even fields with the tag json:"-". Otherwise a value
// would lose its hidden data when it is read and put back.
func withHiddenFields(types map[string]wire.TypeSchema) map[string]wire.TypeSchema {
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

// typeOf returns the type of the last of the given versions. The arguments of a stored call have no names, so they are named by
// position.
func typeOf(types map[string]wire.TypeSchema, versions []string) *transcode.Type {
	const name = "stored"
	s := &wire.Schema{Types: types}
	if t := types[versions[len(versions)-1]]; t.Class == "arguments" {
		method := wire.MethodSchema{}
		for i, argType := range t.Of {
			method.Args = append(method.Args, wire.FieldSchema{Number: uint32(i + 1), Name: fmt.Sprint(i + 1), Type: argType})
		}

		s.Interfaces = []wire.InterfaceSchema{{Name: name, Ref: name, Methods: []wire.MethodSchema{method}}}
		return transcode.New(s).Kind(name).Methods[0].Args
	}

	s.Kinds = []wire.KindSchema{{Name: name, Is: wire.IsVariable, Parts: []wire.PartSchema{{Is: wire.IsValue, Types: versions}}}}
	return transcode.New(s).Kind(name).Value
}

// Kinds returns the kinds that can store data, sorted by name.
func (c *Catalog) Kinds() (all []*Kind) {
	for _, name := range slices.Sorted(maps.Keys(c.kinds)) {
		if k := c.kinds[name]; k.Schema.Is == wire.IsGrain || k.Schema.Is == wire.IsVariable || k.Schema.Is == wire.IsSaga {
			all = append(all, k)
		}
	}

	return all
}

// Find looks up a kind. The name is case-insensitive, and may omit the package or "saga:" if it stays unambiguous.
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
		return nil, c.unknownKindError(name)
	case 1:
		return found[0], nil
	}

	return nil, fmt.Errorf("%q may be %s: give the whole name", name, strings.Join(names, " or "))
}

// View returns the view that name refers to. The name must be exact, with an optional prefix "view:". ok is false if Find knows a
// kind by that name.
func (c *Catalog) View(name string) (view string, ok bool) {
	_, err := c.Find(name)
	view = strings.TrimPrefix(name, "view:")
	return view, errors.Is(err, wire.ErrNoSuchKind) && c.hasView(view)
}

func (c *Catalog) hasView(name string) bool {
	k := c.kinds[name]
	return k != nil && k.running && k.Schema.Is == wire.IsView
}

// unknownKindError returns the error for a name that Find does not know.
func (c *Catalog) unknownKindError(name string) error {
	if c.hasView(name) {
		return noSuchKindError(fmt.Sprintf("%s is a view, which stores nothing: siloctl get shows it, and its variables can be changed", name))
	}

	for _, full := range slices.Sorted(maps.Keys(c.kinds)) {
		if c.kinds[full].Schema.Is == wire.IsStream && strings.EqualFold(full, strings.TrimPrefix(name, StreamPrefix)) {
			return noSuchKindError(
				fmt.Sprintf("%s is a stream, and its events are not shown here. Read them with Topic.Events, see those that have failed with "+
					"siloctl dead-letters, or delete them with siloctl erase %s%[1]s KEY", full, StreamPrefix))
		}
	}

	return noSuchKindError(fmt.Sprintf("no grain, variable or saga is called %.100q. siloctl list shows all whose generated code has a schema, "+
		"and siloctl flow the views", name))
}

// noSuchKindError is a wire.ErrNoSuchKind with its own text.
type noSuchKindError string

func (n noSuchKindError) Error() string { return string(n) }

func (noSuchKindError) Unwrap() error { return wire.ErrNoSuchKind }

func (k *Kind) findPart(match func(*Part) bool) *Part {
	if i := slices.IndexFunc(k.Parts, match); i >= 0 {
		return k.Parts[i]
	}
	return nil
}

// States returns the txn.State and grains.State fields and the journals, including those that were dropped.
func (k *Kind) States() []*Part {
	return slices.DeleteFunc(slices.Clone(k.Parts), func(p *Part) bool { return !schema.IsState(p.PartSchema) })
}

// State returns a state of the current schema by its current or former name, ignoring case. The name may be empty if the kind has
// only one state besides its journals. For a set, a map or a register, State returns the value, which has no name.
func (k *Kind) State(name string) (*Part, error) {
	if k.Schema.Is == wire.IsVariable && name == "" {
		if p := k.findPart(isValue); p != nil && p.canBePut() {
			return p, nil
		}
		return nil, fmt.Errorf("variable %s is not a set, map or register, and only those can be put: change it with a method or a client", k.Schema.Name)
	}

	current := slices.DeleteFunc(k.States(), func(p *Part) bool {
		_, declared := k.Schema.Part(p.PartSchema)
		return !declared
	})

	if states := slices.DeleteFunc(slices.Clone(current), func(p *Part) bool { return p.Is == wire.IsJournal }); name == "" && len(states) == 1 {
		return states[0], nil
	}

	var names []string
	var similar *Part
	for _, p := range current {
		if p.Name == name || name == "" && len(current) == 1 {
			return p, nil
		}

		if slices.ContainsFunc(append([]string{p.Name}, p.Was...), func(other string) bool { return strings.EqualFold(name, other) }) {
			similar = p
		}

		names = append(names, p.Name)
	}

	switch {
	case similar != nil:
		return similar, nil
	case len(names) == 0:
		return nil, fmt.Errorf("%s %s has no txn.State and no grains.State", k.Schema.Is, k.Schema.Name)
	case name == "":
		return nil, fmt.Errorf("%s has several states: name one of %s with --state", k.Schema.Name, strings.Join(names, ", "))
	}

	return nil, fmt.Errorf("%s has no state %.100q: name one of %s", k.Schema.Name, name, strings.Join(names, ", "))
}

// CheckKey returns an error if key is not a valid key of the kind.
func (k *Kind) CheckKey(key string) error {
	return (&transcode.Kind{Name: k.Schema.Name, Key: k.Schema.Key}).CheckKey(key)
}

// Column is a leaf of a value: a field, or the whole value, that is not a struct.
type Column struct {
	// Path has the JSON names of the fields that lead to it. It is empty for a whole value.
	Path []string `json:"path,omitempty"`
	// Type is "text", "integer", "number", "boolean" or "time". For all other types it is "json".
	Type string `json:"type"`
}

// The types of columns.
const (
	Text, Integer, Number, Boolean, Time, JSON = "text", "integer", "number", "boolean", "time", "json"
)

// Columns returns the columns of the current version.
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
