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

// This file has the shape of variables that are made of other lattices: an ORMap, or a struct of lattices. It walks the
// schema of the type, and uses the shapes of the plain types for the parts. To show a variable, it joins and shows each
// part. To write one, it reads the state, makes a draft for each part that the body names, and sends them as one operation.
// ormap.go has the values of ORMaps, and marshal.go the lattices for which JSON has no form.

// composed is the shape of the variables that ORMap and Of declare. Each part looks like a variable of its type. A write
// reads the state, and makes one draft of all its changes, as Handle.Mutate does.
type composed struct{ class string }

// structOfLattices is the class of a struct that is marked as a lattice.
const structOfLattices = "lattice"

// leastState is the encoding of each of these lattices when it is empty: only the version.
func leastState() []byte { return new(crdt.Counter).Append(nil) }

func (s composed) root(v *variable) *transcode.Type {
	if s.class == "Of" {
		return v.types[0]
	}
	return &transcode.Type{Lattice: s.class, Of: v.types}
}

// plainPart returns the shape of a lattice without parts, and what makes the draft of its write. Both are nil if JSON has no
// form for it.
func plainPart(class string) (Shape, func(*write) []byte) {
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
		return shape, shape.operation // These are drafts anyway.
	}

	return nil, nil
}

func shownParts(t *transcode.Type) []transcode.Field {
	return slices.DeleteFunc(slices.Clone(t.Fields), func(f transcode.Field) bool { return f.Name == transcode.Hidden })
}

// typeWithoutJSON names a type in a lattice for which JSON has no form, or returns "".
func typeWithoutJSON(t *transcode.Type) (name string) {
	if shape, _ := plainPart(t.Lattice); shape == nil && t.Lattice != structOfLattices && t.Lattice != "ORMap" {
		return t.Name
	}

	for _, f := range shownParts(t) {
		name = cmp.Or(name, typeWithoutJSON(f.Type))
	}

	return name
}

// within returns a copy of the variable whose types are those of one of its parts.
func (v *variable) within(part *transcode.Type) *variable {
	inner := *v
	inner.types = part.Of
	inner.mergesFields = part.MergesFields

	if part.MergesFields {
		inner.shape = MergingMap
	}

	return &inner
}

// stateOf returns the state of a field of a struct.
func (all *fields) stateOf(f transcode.Field) []byte {
	if state := all.take(protowire.Number(f.Number)).content(0); state != "" {
		return []byte(state)
	}
	return leastState()
}

func (s composed) open(v *variable, c *contents) joiner {
	object := v.lattice.New()
	root := s.root(v)
	show := func(state []byte) ([]byte, error) { return v.show(root, state) }
	if typeWithoutJSON(root) != "" {
		show = func([]byte) ([]byte, error) { return v.marshal(root, object) }
	}

	return func(delta []byte) error {
		if _, err := object.Join(delta); err != nil {
			return err
		}

		state := object.State()
		json, err := show(state)
		c.value, c.bytes = string(json), 2*len(state) // The state may keep removed keys, which the value does not show.

		return err
	}
}

// Show returns the join of some states of a variable as JSON. It needs only the schema of its type.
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

	return new(variable).show(t, states...)
}

// show returns the join of some states of a part as JSON.
func (v *variable) show(t *transcode.Type, states ...[]byte) ([]byte, error) {
	v = v.within(t)
	switch t.Lattice {
	case structOfLattices:
		return v.showStruct(t, states)
	case "ORMap":
		return v.showORMap(states)
	}

	c := newContents()
	shape, _ := plainPart(t.Lattice)
	join := shape.open(v, &c)
	for _, state := range states {
		if err := join(state); err != nil {
			return nil, err
		}
	}

	return c.all(), nil
}

func (v *variable) showORMap(states [][]byte) ([]byte, error) {
	var all *crdt.ORMap[string, *dotStore]
	for _, state := range states {
		switch m, err := v.orMapCodec().Decode(state); {
		case err != nil:
			return nil, err
		case all == nil:
			all = m
		default:
			all.Join(m)
		}
	}

	return v.showEntries(all.Values()), nil
}

func (v *variable) showStruct(t *transcode.Type, states [][]byte) ([]byte, error) {
	structs := make([]fields, len(states))
	for i, state := range states {
		structs[i] = split(string(state))
	}

	var o Object
	for _, f := range shownParts(t) {
		parts := make([][]byte, len(states))
		for i := range structs {
			parts[i] = structs[i].stateOf(f)
		}

		json, err := v.show(f.Type, parts...)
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

// operation reads the state, and returns one draft for all parts. It expects no elements, so a socket reads the whole state
// before it sends the ack.
func (s composed) operation(w *write) []byte {
	root := s.root(w.variable)
	if name := typeWithoutJSON(root); name != "" {
		w.fail(Refuse(Unsupported, "JSON cannot change variable %s, which has a %s. Serve a method of a grain that calls its Mutate", w.id.Kind(), name))
		return nil
	}

	before, unread := w.state(w.ctx)
	if unread != nil { // The body is still read, because it may be that of a repetition.
		before = leastState()
	}

	w.variable = w.within(root)
	draft := w.draft(root, before)
	w.unread = cmp.Or(unread, w.unread)

	if draft == nil { // The idempotency key must be taken even so: in a later state a repetition might change something.
		return leastState()
	}

	return draft
}

// draft returns the draft of a write of a part, which has that state. It may be nil if nothing changes.
func (w *write) draft(t *transcode.Type, before []byte) []byte {
	w.before = before
	switch t.Lattice {
	case structOfLattices:
		return w.draftStruct(t)
	case "ORMap":
		return w.draftORMap()
	}

	_, draft := plainPart(t.Lattice)
	return draft(w)
}

func (w *write) draftStruct(t *transcode.Type) []byte {
	for _, name := range slices.Sorted(maps.Keys(w.members)) { // Fields go by the same other names as in any struct.
		if at := t.FieldIndex(name); at >= 0 && w.members[t.Fields[at].Name] == nil {
			w.members[t.Fields[at].Name] = w.members[name]
			delete(w.members, name)
		}
	}

	draft := leastState()
	states := split(string(w.before))
	for _, f := range shownParts(t) {
		json := w.member(f.Name)
		if json == nil || string(json) == null {
			continue
		}

		w.content = wire.AppendUint(w.content, 3, f.Number) // A build with more fields finds the same content.
		w.inside(f.Name, f.Type, json, func(part *write) {
			if change := part.draft(f.Type, states.stateOf(f)); len(change) > len(leastState()) {
				draft = wire.AppendBytes(draft, protowire.Number(f.Number), change)
			}
		})
	}

	return draft
}

// inside calls change with a write for a part of the body, and then copies that write's errors, content and effect to w.
func (w *write) inside(path string, t *transcode.Type, json []byte, change func(*write)) {
	part := &write{variable: w.within(t), ctx: w.ctx, as: w.as, members: w.object(path, json)}
	change(part)
	w.fail(below(path, part.check()))
	w.note(string(part.content))
	w.effect, w.unread, w.unclear = max(w.effect, part.effect), cmp.Or(w.unread, part.unread), cmp.Or(w.unclear, below(path, part.unclear))
}

// below puts a path before the field that an error names.
func below(path string, err error) error {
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

// These functions make the drafts of parts whose own shapes send an operation that a replica completes. Inside a composed
// variable the change must be a draft, made here on the state that was read.
func draftSet(w *write) []byte {
	op, _ := w.setOp()
	return drafted(w, crdt.SetCodec(w.keyCodec()), func(s *crdt.Set[string], as *crdt.Minter) *crdt.Set[string] {
		w.checkAmong(s.All())
		return s.Prepare(op).Effect(as)
	})
}

func draftRWSet(w *write) []byte {
	op, _ := w.setOp()
	return drafted(w, crdt.RWSetCodec(w.keyCodec()), func(s *crdt.RWSet[string], as *crdt.Minter) *crdt.RWSet[string] {
		w.checkAmong(s.All())
		return s.Prepare(crdt.RWSetOp[string](op)).Effect(as)
	})
}

func draftMap(w *write) []byte {
	op := w.mapOp()
	codec := crdt.RegisterMapCodec(w.keyCodec(), verbatim)
	return drafted(w, codec, func(m *crdt.RegisterMap[string, string], as *crdt.Minter) *crdt.RegisterMap[string, string] {
		draft, last := crdt.EmptyState(codec), map[string]string{} // All writes of a draft have one time, so each key gets one.
		for _, set := range op.Set {
			last[set.Key] = set.Value
		}

		for _, removal := range op.Remove {
			if _, setAgain := last[removal.Key]; !setAgain {
				draft.Join(m.Remove(crdt.DraftTime, as.Actor, removal.Key))
			}
		}

		for key, value := range last {
			draft.Join(m.Set(crdt.DraftTime, as.Actor, key, value))
		}

		return draft
	})
}

func draftCounter(w *write) []byte {
	w.effect = Counts
	return new(crdt.Counter).Add(w.as.Actor, w.integer("increment")).Append(nil)
}

func draftGCounter(w *write) []byte {
	w.effect = Counts
	return new(crdt.GCounter).Add(w.as.Actor, w.amount("increment")).Append(nil)
}

func draftRegister(w *write) []byte {
	codec := crdt.RegisterCodec(verbatim)
	return codec.Append(nil, crdt.EmptyState(codec).Set(crdt.DraftTime, w.as.Actor, w.registerValue()))
}
