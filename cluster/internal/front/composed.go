package front

import (
	"cmp"
	"maps"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// This file implements the Shape (the JSON adapter) of variables that are composed of other lattices: an ORMap, or a struct of
// lattices. It walks the schema of the type, and uses the Shapes of the basic types for the parts. To render a variable as JSON,
// it joins and renders each part. To write a variable, it reads the state, creates a draft (a change whose dots a replica assigns
// later) for each part that the body names, and sends the drafts as one operation. ormap.go handles the values of ORMaps, and
// marshal.go handles the lattices that have no JSON form.

// composed is the Shape of the variables that ORMap and Of declare. Each part looks like a variable of its type. A write reads
// the state, and creates one draft of all its changes, as Handle.Mutate does.
type composed struct{ class string }

// structOfLattices is the class of a struct that is marked as a lattice.
const structOfLattices = "lattice"

// emptyState returns the encoding that all these lattices have when they are empty, which consists only of the version.
func emptyState() []byte { return new(crdt.Counter).Append(nil) }

func (s composed) root(v *variable) *transcode.Type {
	if s.class == "Of" {
		return v.types[0]
	}
	return &transcode.Type{Lattice: s.class, Of: v.types}
}

// leafPart returns the Shape of a lattice that has no parts, and the function that creates the draft of a write to it. Both are
// nil if the lattice has no JSON form.
func leafPart(class string) (Shape, func(*write) []byte) {
	switch class {
	case "Set":
		return Set, draftSet
	case "RWSet":
		return RWSet, draftRWSet
	case "RegisterMap":
		return Map, draftMap
	case "Counter":
		return Counter, draftCounter
	case "GCounter":
		return GCounter, draftGCounter
	case "Register":
		return Register, draftRegister
	case "GSet", "BoundedCounter", "MVRegister", "EWFlag", "DWFlag", "Text", "List", "MovableList":
		shape := AllShapes()[class]
		return shape, shape.operation // The operations of these types are already drafts.
	}

	return nil, nil
}

// visibleFields returns the fields of a struct, except those with the tag json:"-".
func visibleFields(t *transcode.Type) []transcode.Field {
	return slices.DeleteFunc(slices.Clone(t.Fields), func(f transcode.Field) bool { return f.Name == transcode.Hidden })
}

// typeWithoutJSON returns the name of a type within a lattice that has no JSON form, or "" if there is none.
func typeWithoutJSON(t *transcode.Type) (name string) {
	if shape, _ := leafPart(t.Lattice); shape == nil && t.Lattice != structOfLattices && t.Lattice != "ORMap" {
		return t.Name
	}

	for _, f := range visibleFields(t) {
		name = cmp.Or(name, typeWithoutJSON(f.Type))
	}

	return name
}

// forPart returns a copy of the variable that has the types of one of its parts.
func (v *variable) forPart(part *transcode.Type) *variable {
	inner := *v
	inner.types = part.Of
	inner.mergesFields = part.MergesFields

	if part.MergesFields {
		inner.shape = MergingMap
	}

	return &inner
}

// stateOf returns the state of a field of a struct.
func (fs *fields) stateOf(f transcode.Field) []byte {
	if state := fs.take(protowire.Number(f.Number)).content(0); state != "" {
		return []byte(state)
	}
	return emptyState()
}

func (s composed) open(v *variable, c *contents) joiner {
	object := v.lattice.New()
	root := s.root(v)
	render := func(state []byte) ([]byte, error) { return v.render(root, state) }
	if typeWithoutJSON(root) != "" {
		render = func([]byte) ([]byte, error) { return v.marshal(root, object) }
	}

	return func(delta []byte) error {
		if _, err := object.Join(delta); err != nil {
			return err
		}

		state := object.State()
		json, err := render(state)
		c.value, c.bytes = string(json), 2*len(state) // The state may keep removed keys, which the value does not show.

		return err
	}
}

// Show joins states of a variable, and renders the result as JSON. It needs only the schema of the variable's type.
func Show(t *transcode.Type, states ...[]byte) ([]byte, error) {
	switch t.Lattice {
	case "Of":
		t = t.Of[0]
	case "Map":
		t = &transcode.Type{Lattice: "RegisterMap", Of: t.Of, MergesFields: t.MergesFields}
	}

	if name := typeWithoutJSON(t); name != "" {
		return nil, Refuse(Unsupported, "it has a %s, which only the application can show", name)
	}

	return new(variable).render(t, states...)
}

// render joins states of a part, and returns the result as JSON.
func (v *variable) render(t *transcode.Type, states ...[]byte) ([]byte, error) {
	v = v.forPart(t)
	switch t.Lattice {
	case structOfLattices:
		return v.renderStruct(t, states)
	case "ORMap":
		return v.renderORMap(states)
	}

	c := newContents()
	shape, _ := leafPart(t.Lattice)
	join := shape.open(v, &c)
	for _, state := range states {
		if err := join(state); err != nil {
			return nil, err
		}
	}

	return c.all(), nil
}

func (v *variable) renderORMap(states [][]byte) ([]byte, error) {
	var joined *crdt.ORMap[string, *dotStore]
	for _, state := range states {
		switch m, err := v.orMapCodec().Decode(state); {
		case err != nil:
			return nil, err
		case joined == nil:
			joined = m
		default:
			joined.Join(m)
		}
	}

	return v.renderEntries(joined.Values()), nil
}

func (v *variable) renderStruct(t *transcode.Type, states [][]byte) ([]byte, error) {
	structs := make([]fields, len(states))
	for i, state := range states {
		structs[i] = splitFields(string(state))
	}

	var o Object
	for _, f := range visibleFields(t) {
		parts := make([][]byte, len(states))
		for i := range structs {
			parts[i] = structs[i].stateOf(f)
		}

		json, err := v.render(f.Type, parts...)
		if err != nil {
			return nil, err
		}

		o = o.Raw(f.Name, json)
	}

	if o == nil {
		return []byte("{}"), nil
	}

	return o.End(), nil
}

// operation reads the state, and returns one draft for all parts.
func (s composed) operation(w *write) []byte {
	root := s.root(w.variable)
	if name := typeWithoutJSON(root); name != "" {
		w.fail(Refuse(Unsupported, "JSON cannot change variable %s, which has a %s. Serve a method of a grain that calls its Mutate", w.id.Kind(), name))
		return nil
	}

	before, readErr := w.state(w.ctx)
	if readErr != nil { // The body is still parsed, because the request may repeat an earlier one.
		before = emptyState()
	}

	w.variable = w.forPart(root)
	draft := w.draft(root, before)
	w.stateErr = cmp.Or(readErr, w.stateErr)

	if draft == nil { // The idempotency key must be used up anyway, because in a later state a repeated request might change something.
		return emptyState()
	}

	return draft
}

// draft returns the draft of a write to a part whose state is before. It may be nil if nothing changes.
func (w *write) draft(t *transcode.Type, before []byte) []byte {
	w.before = before
	switch t.Lattice {
	case structOfLattices:
		return w.draftStruct(t)
	case "ORMap":
		return w.draftORMap()
	}

	_, draft := leafPart(t.Lattice)
	return draft(w)
}

func (w *write) draftStruct(t *transcode.Type) []byte {
	for _, name := range slices.Sorted(maps.Keys(w.members)) { // Fields have the same alternative names as in any other struct.
		if at := t.FieldIndex(name); at >= 0 && w.members[t.Fields[at].Name] == nil {
			w.members[t.Fields[at].Name] = w.members[name]
			delete(w.members, name)
		}
	}

	draft := emptyState()
	states := splitFields(string(w.before))
	for _, f := range visibleFields(t) {
		json := w.member(f.Name)
		if json == nil || string(json) == null {
			continue
		}

		w.canonical = wire.AppendUint(w.canonical, 3, f.Number) // Field numbers ensure that a build with more fields computes the same bytes.
		w.withPart(f.Name, f.Type, json, func(part *write) {
			if change := part.draft(f.Type, states.stateOf(f)); len(change) > len(emptyState()) {
				draft = wire.AppendBytes(draft, protowire.Number(f.Number), change)
			}
		})
	}

	return draft
}

// withPart calls change with a nested write for a part of the body, and then copies that write's errors, canonical form and effect
// to w. The canonical form of a body identifies a request that is repeated with an idempotency key. The effect says what applying
// the write twice would do: Counts means that it would count twice.
func (w *write) withPart(path string, t *transcode.Type, json []byte, change func(*write)) {
	part := &write{variable: w.forPart(t), ctx: w.ctx, dotGenerator: w.dotGenerator, members: w.object(path, json)}
	change(part)
	w.fail(prefixErrorPath(path, part.check()))
	w.appendCanonical(string(part.canonical))
	w.effect, w.stateErr, w.ambiguityErr = max(w.effect, part.effect), cmp.Or(w.stateErr,
		part.stateErr), cmp.Or(w.ambiguityErr, prefixErrorPath(path, part.ambiguityErr))
}

// prefixErrorPath prepends path to the field that an error names.
func prefixErrorPath(path string, err error) error {
	if err == nil {
		return nil
	}

	p := Explain(err)
	if p.Field != "" {
		p.Field = path + "." + p.Field
		p.Detail = path + "." + p.Detail
	}

	return p
}

// The following functions create the drafts for parts whose own Shapes send an operation that a replica completes. Inside a
// composed variable the change must be a draft, which is computed here from the state that was read.
func draftSet(w *write) []byte {
	op, _ := w.setOp()
	return encodeDraft(w, crdt.SetCodec(w.keyCodec()), func(s *crdt.Set[string], dotGenerator *crdt.Minter) *crdt.Set[string] {
		w.checkPartialAmong(s.All())
		return s.Prepare(op).Effect(dotGenerator)
	})
}

func draftRWSet(w *write) []byte {
	op, _ := w.setOp()
	return encodeDraft(w, crdt.RWSetCodec(w.keyCodec()), func(s *crdt.RWSet[string], dotGenerator *crdt.Minter) *crdt.RWSet[string] {
		w.checkPartialAmong(s.All())
		return s.Prepare(crdt.RWSetOp[string](op)).Effect(dotGenerator)
	})
}

func draftMap(w *write) []byte {
	op := w.mapOp()
	codec := crdt.RegisterMapCodec(w.keyCodec(), verbatim)
	return encodeDraft(w, codec, func(m *crdt.RegisterMap[string, string], dotGenerator *crdt.Minter) *crdt.RegisterMap[string, string] {
		draft, last := crdt.EmptyState(codec), map[string]string{} // All writes of a draft have the same timestamp, so only the last write to each key is kept.
		for _, set := range op.Set {
			last[set.Key] = set.Value
		}

		for _, removal := range op.Remove {
			if _, setAgain := last[removal.Key]; !setAgain {
				draft.Join(m.Remove(crdt.DraftTime, dotGenerator.Actor, removal.Key))
			}
		}

		for key, value := range last {
			draft.Join(m.Set(crdt.DraftTime, dotGenerator.Actor, key, value))
		}

		return draft
	})
}

func draftCounter(w *write) []byte {
	w.effect = Counts
	return new(crdt.Counter).Add(w.dotGenerator.Actor, w.integer("increment")).Append(nil)
}

func draftGCounter(w *write) []byte {
	w.effect = Counts
	return new(crdt.GCounter).Add(w.dotGenerator.Actor, w.amount("increment")).Append(nil)
}

func draftRegister(w *write) []byte {
	codec := crdt.RegisterCodec(verbatim)
	return codec.Append(nil, crdt.EmptyState(codec).Set(crdt.DraftTime, w.dotGenerator.Actor, w.registerValue()))
}
