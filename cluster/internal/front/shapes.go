package front

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"strconv"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// This file implements the Shapes (the JSON adapters) of the basic types of variables: sets, maps, counters, registers and flags.
// Each has two methods. open serves reads and watches: it joins deltas into a state, and keeps the JSON in a contents value
// (contents.go) in sync with that state. operation serves writes: it takes the members of the body from a write (write.go), and
// encodes the operation for the engine.
//
// operation also sets write.effect if the write is not idempotent: Counts if a repetition would count twice, and Spends if it would
// also use up a replica's rights to a bounded counter. A draft is a change whose dots a replica assigns later.

// Shape converts the variables of one type to and from JSON. It works on states whose elements stay encoded, so that a web page
// needs only one copy of the code for all element types.
type Shape interface {
	// open returns a function that joins deltas into a new state, and keeps c in sync with that state.
	open(v *variable, c *contents) joiner
	// operation returns the encoded operation of a write; nil if it changes nothing.
	operation(w *write) []byte
}

type joiner = func(delta []byte) error

// Shapes maps the names of types to their Shapes. A web page links only the Shapes that it lists.
type Shapes map[string]Shape

// The Shapes.
var (
	Set            set
	RWSet          rwSet
	GSet           gSet
	Map            registerMap
	MergingMap     mergingMap
	Counter        counter
	GCounter       gCounter
	BoundedCounter boundedCounter
	Register       register
	MVRegister     mvRegister
	EWFlag         ewFlag
	DWFlag         dwFlag
	Text           sequence[*crdt.Text, textAdapter]
	List           sequence[plainList, listAdapter]
	MovableList    sequence[movableList, movableAdapter]
)

// AllShapes returns a Shape for every type.
func AllShapes() Shapes {
	return Shapes{
		"Set": Set, "RWSet": RWSet, "GSet": GSet, "Map": Map, "Counter": Counter, "GCounter": GCounter, "BoundedCounter": BoundedCounter,
		"Register": Register, "MVRegister": MVRegister, "EWFlag": EWFlag, "DWFlag": DWFlag, "MergingMap": MergingMap,
		"Text": Text, "List": List, "MovableList": MovableList, "ORMap": composed{"ORMap"}, "Of": composed{"Of"},
	}
}

// verbatim is the codec of elements that stay encoded: the string is the encoding.
var verbatim = crdt.StringCodec[string]()

// newJoiner returns a joiner that has its own state.
func newJoiner[L crdt.Lattice[L]](codec crdt.Codec[L], join func(state, delta L)) joiner {
	state := crdt.EmptyState(codec)
	join(state, crdt.EmptyState(codec))

	return func(b []byte) error {
		delta, err := codec.Decode(b)
		if err == nil {
			join(state, delta)
		}
		return err
	}
}

// newValueJoiner is like newJoiner, for a type whose JSON is a single value.
func newValueJoiner[L crdt.Lattice[L]](c *contents, codec crdt.Codec[L], value func(L) []byte) joiner {
	return newJoiner(codec, func(state, delta L) {
		state.Join(delta)
		c.value = string(value(state))
	})
}

// stateBefore returns the state before a write. It reads the variable only once.
func stateBefore[L any](w *write, codec crdt.Codec[L]) (state L, err error) {
	if w.before == nil {
		w.before, err = w.state(w.ctx)
		if err != nil {
			return state, err
		}
	}

	return codec.Decode(w.before)
}

// encodeDraft returns the operation of a change that depends on the state: it reads the state, and encodes the draft that the
// function change returns.
func encodeDraft[L crdt.Lattice[L]](w *write, codec crdt.Codec[L], change func(L, *crdt.Minter) L) []byte {
	if w.check() != nil {
		return nil
	}

	state, err := stateBefore(w, codec)
	w.stateErr = err
	if err != nil {
		return nil
	}

	return codec.Append([]byte{}, change(state, w.dotGenerator))
}

type set struct{}

func (set) open(v *variable, c *contents) joiner {
	return newJoiner(crdt.SetCodec(verbatim), func(state, delta *crdt.Set[string]) {
		state.JoinTrace(delta,
			func(e string, _ crdt.Dot) { c.add(v.element(e), +1) },
			func(e string, _ crdt.Dot) { c.add(v.element(e), -1) })
	})
}

func (set) operation(w *write) []byte {
	if op, nonEmpty := w.setOp(); nonEmpty {
		checkPartial(w, crdt.SetCodec(verbatim), (*crdt.Set[string]).All)
		return crdt.AppendSetOp(nil, op, verbatim)
	}
	return nil
}

// setOp reads the members "remove" and "add". The removals get a mask, with which a replica also removes the elements that differ
// only in fields that the client cannot see (mask.go). The caller of setOp then refuses ambiguous removals (partial.go).
func (w *write) setOp() (op crdt.SetOp[string], nonEmpty bool) {
	op.Remove = w.withMask(w.elements("remove", false))
	op.Add = w.elements("add", true)
	return op, len(op.Add)+len(op.Remove) > 0
}

type rwSet struct{}

func (rwSet) open(v *variable, c *contents) joiner {
	return newJoiner(crdt.RWSetCodec(verbatim), func(state, delta *crdt.RWSet[string]) {
		state.JoinTrace(delta, func(e string) { c.add(v.element(e), +1) }, func(e string) { c.add(v.element(e), -1) })
	})
}

func (rwSet) operation(w *write) []byte {
	if op, nonEmpty := w.setOp(); nonEmpty {
		checkPartial(w, crdt.RWSetCodec(verbatim), (*crdt.RWSet[string]).All)
		return crdt.AppendRWSetOp(nil, crdt.RWSetOp[string](op), verbatim)
	}
	return nil
}

type gSet struct{}

func (gSet) open(v *variable, c *contents) joiner {
	return newJoiner(crdt.GSetCodec(verbatim), func(state, delta *crdt.GSet[string]) {
		state.JoinTrace(delta, func(e string) { c.add(v.element(e), +1) })
	})
}

func (gSet) operation(w *write) []byte {
	if added := w.elements("add", true); len(added) > 0 {
		return crdt.NewGSet(verbatim).Add(added...).Append(nil, verbatim)
	}
	return nil
}

type registerMap struct{}

func (registerMap) open(v *variable, c *contents) joiner {
	// A migration that ranges over a Go map may return a different result on each call. An entry must be removed with the same
	// JSON that it was added with, so the JSON is cached.
	type converted struct {
		json  string
		count int // 2 while an entry is overwritten with the same value
	}

	migrated := map[[2]string]converted{}
	add := func(key, value string, n int) {
		if !v.types[1].IsEarlier([]byte(value)) {
			c.add(v.entry(key, value), n)
			return
		}

		stored := [2]string{key, value}
		e, known := migrated[stored]
		if !known {
			e.json = v.entry(key, value)
		}

		c.add(e.json, n)
		e.count += n
		if e.count > 0 {
			migrated[stored] = e
		} else {
			delete(migrated, stored)
		}
	}

	return newJoiner(v.mapCodec(v.keyCodec()), func(state, delta *crdt.RegisterMap[string, string]) {
		state.JoinTrace(delta, func(key, value string) { add(key, value, +1) }, func(key, value string) { add(key, value, -1) })
	})
}

func (registerMap) operation(w *write) []byte {
	if w.members["update"] != nil {
		w.fail(Wrong("update", "%s does not merge by field. Use put with the whole value, or declare a map with variable.MergeFields", w.id.Kind()))
	}

	if op := w.mapOp(); len(op.Set)+len(op.Remove) > 0 {
		return crdt.AppendRegisterMapOp(nil, op, verbatim, verbatim)
	}

	return nil
}

func (w *write) mapOp() (op crdt.RegisterMapOp[string, string]) {
	deleted := w.elements("delete", false)
	for _, key := range w.withMask(deleted) {
		op.Remove = append(op.Remove, crdt.RegisterMapRemove[string]{Key: key})
	}

	w.each("put", func(path string, json []byte) {
		key, json := w.parseEntry(path, json)
		value := w.encode(1, path+".value", json)
		op.Set = append(op.Set, crdt.RegisterMapSet[string, string]{Key: key, Value: value})
	})

	checkPartial(w, w.mapCodec(verbatim), func(m *crdt.RegisterMap[string, string]) iter.Seq[string] {
		return maps.Keys(maps.Collect(m.All()))
	})

	if len(op.Set) > 0 {
		// A new value inherits the fields of other builds from the old value (unknown.go), unless the same write deletes its key.
		before, _ := stateToInheritFrom(w, w.types[1], w.mapCodec(w.keyCodec()))
		slices.Sort(deleted)

		for i, set := range op.Set {
			_, isDeleted := slices.BinarySearch(deleted, set.Key)
			if old, exists := before.Get(set.Key); exists && !isDeleted {
				op.Set[i].Value = inheritStored(w.types[1], set.Value, old)
			}
		}
	}

	return op
}

type counter struct{}

func (counter) open(_ *variable, c *contents) joiner {
	return newValueJoiner(c, crdt.CodecOf(crdt.DecodeCounter), func(n *crdt.Counter) []byte { return transcode.AppendInteger(nil, n.Value()) })
}

func (counter) operation(w *write) []byte {
	w.effect = Counts
	return crdt.CounterOp{N: w.integer("increment")}.Append(nil)
}

type gCounter struct{}

func (gCounter) open(_ *variable, c *contents) joiner {
	return newValueJoiner(c, crdt.CodecOf(crdt.DecodeGCounter), func(n *crdt.GCounter) []byte { return unsigned(n.Value()) })
}

func (gCounter) operation(w *write) []byte {
	w.effect = Counts
	return crdt.GCounterOp{N: w.amount("increment")}.Append(nil)
}

type boundedCounter struct{}

func (boundedCounter) open(_ *variable, c *contents) joiner {
	return newValueJoiner(c, crdt.CodecOf(crdt.DecodeBoundedCounter), func(n *crdt.BoundedCounter) []byte { return unsigned(n.Value()) })
}

func (boundedCounter) operation(w *write) []byte {
	w.effect = Spends
	op := crdt.BoundedCounterOp{Inc: w.amount("increment"), Dec: w.amount("take")}
	rights := crdt.NewBoundedCounter()
	rights.Inc(1, op.Dec) // Fictitious rights let the draft take the amount. The replica checks its real rights.
	draft, err := op.Effect(crdt.NewDraft().Actor, rights)
	w.fail(err)

	if err != nil || draft.IsEmpty() {
		return nil
	}

	return draft.Append(nil)
}

type register struct{}

func (register) open(v *variable, c *contents) joiner {
	return newValueJoiner(c, crdt.RegisterCodec(verbatim), func(r *crdt.Register[string]) []byte {
		if value, set := r.Get(); set {
			return []byte(cmp.Or(v.element(value), null))
		}
		return []byte(null)
	})
}

func (register) operation(w *write) []byte {
	return crdt.AppendRegisterOp([]byte{}, crdt.RegisterOp[string]{Value: w.registerValue()}, verbatim)
}

func (w *write) registerValue() string {
	value := w.encode(0, "set", w.setMember())
	if before, ok := stateToInheritFrom(w, w.types[0], crdt.RegisterCodec(verbatim)); ok {
		old, _ := before.Get()
		value = inheritStored(w.types[0], value, old)
	}

	return value
}

type mvRegister struct{}

func (mvRegister) open(v *variable, c *contents) joiner {
	return newValueJoiner(c, crdt.MVRegisterCodec(verbatim), func(r *crdt.MVRegister[string]) []byte { return v.renderDistinct(r.All()) })
}

// renderDistinct returns the distinct elements as a JSON array, sorted by their JSON.
func (v *variable) renderDistinct(elements iter.Seq[string]) []byte {
	var texts []string
	for e := range elements {
		if json := v.element(e); json != "" {
			texts = append(texts, json)
		}
	}

	slices.Sort(texts)
	return array(slices.Compact(texts))
}

func (mvRegister) operation(w *write) []byte {
	value := w.encode(0, "set", w.setMember())
	return encodeDraft(w, crdt.MVRegisterCodec(verbatim), func(r *crdt.MVRegister[string], dotGenerator *crdt.Minter) *crdt.MVRegister[string] {
		return r.Set(dotGenerator, w.inheritFromOneOf(value, r.All()))
	})
}

type ewFlag struct{}

func (ewFlag) open(_ *variable, c *contents) joiner {
	return newValueJoiner(c, crdt.CodecOf(crdt.DecodeEWFlag), func(f *crdt.EWFlag) []byte { return strconv.AppendBool(nil, f.On()) })
}

func (ewFlag) operation(w *write) []byte {
	change := func(f *crdt.EWFlag, _ *crdt.Minter) *crdt.EWFlag { return f.Disable() }
	if w.flagValue() {
		change = (*crdt.EWFlag).Enable
	}
	return encodeDraft(w, crdt.CodecOf(crdt.DecodeEWFlag), change)
}

type dwFlag struct{}

func (dwFlag) open(_ *variable, c *contents) joiner {
	return newValueJoiner(c, crdt.CodecOf(crdt.DecodeDWFlag), func(f *crdt.DWFlag) []byte { return strconv.AppendBool(nil, f.On()) })
}

func (dwFlag) operation(w *write) []byte {
	change := (*crdt.DWFlag).Disable
	if w.flagValue() {
		change = (*crdt.DWFlag).Enable
	}
	return encodeDraft(w, crdt.CodecOf(crdt.DecodeDWFlag), change)
}
