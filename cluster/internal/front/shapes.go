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

// This file has the shapes of the plain types of variables: sets, maps, counters, registers and flags. Each has two halves.
// open serves reads and watches: it joins deltas into a state, and keeps the JSON in a contents (contents.go) equal to that.
// operation serves writes: it takes the members of the body from a write (write.go), and encodes the operation for the
// engine.

// Shape is how the variables of one type look as JSON. It works on states whose elements stay encoded, so that a web page has
// the code once for all types of elements.
type Shape interface {
	// open returns what joins deltas into a new state, and keeps the contents equal to that.
	open(v *variable, c *contents) joiner
	// operation returns the encoded operation of a write; nil if it changes nothing.
	operation(w *write) []byte
}

type joiner = func(delta []byte) error

// Shapes are the shapes by the names of their types. A web page links only those that it names.
type Shapes map[string]Shape

// The shapes.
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
	Text           sequence[*crdt.Text, textForm]
	List           sequence[plainList, listForm]
	MovableList    sequence[movableList, movableForm]
)

// AllShapes returns a shape for every type.
func AllShapes() Shapes {
	return Shapes{
		"Set": Set, "RWSet": RWSet, "GSet": GSet, "Map": Map, "Counter": Counter, "GCounter": GCounter, "BoundedCounter": BoundedCounter,
		"Register": Register, "MVRegister": MVRegister, "EWFlag": EWFlag, "DWFlag": DWFlag, "MergingMap": MergingMap,
		"Text": Text, "List": List, "MovableList": MovableList, "ORMap": composed{"ORMap"}, "Of": composed{"Of"},
	}
}

// verbatim is the codec of elements that stay encoded: the string is the encoding.
var verbatim = crdt.StringCodec[string]()

// joining returns a joiner that has a state of its own.
func joining[L crdt.Lattice[L]](codec crdt.Codec[L], join func(state, delta L)) joiner {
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

// valued is joining for a type that shows one value.
func valued[L crdt.Lattice[L]](c *contents, codec crdt.Codec[L], value func(L) []byte) joiner {
	return joining(codec, func(state, delta L) {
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

// drafted returns the operation of a change that depends on the state: it reads the state, and encodes the draft that change
// returns.
func drafted[L crdt.Lattice[L]](w *write, codec crdt.Codec[L], change func(L, *crdt.Minter) L) []byte {
	if w.check() != nil {
		return nil
	}

	state, err := stateBefore(w, codec)
	w.unread = err
	if err != nil {
		return nil
	}

	return codec.Append([]byte{}, change(state, w.as))
}

type set struct{}

func (set) open(v *variable, c *contents) joiner {
	return joining(crdt.SetCodec(verbatim), func(state, delta *crdt.Set[string]) {
		state.JoinTrace(delta,
			func(e string, _ crdt.Dot) { c.add(v.element(e), +1) },
			func(e string, _ crdt.Dot) { c.add(v.element(e), -1) })
	})
}

func (set) operation(w *write) []byte {
	if op, some := w.setOp(); some {
		checkPartial(w, crdt.SetCodec(verbatim), (*crdt.Set[string]).All)
		return crdt.AppendSetOp(nil, op, verbatim)
	}
	return nil
}

// setOp reads the members remove and add. The removals get a mask, by which a replica also removes the elements that differ
// only in fields that the caller cannot see (mask.go). The caller then refuses ambiguous removals (partial.go).
func (w *write) setOp() (op crdt.SetOp[string], some bool) {
	op.Remove = w.withMask(w.elements("remove", false))
	op.Add = w.elements("add", true)
	return op, len(op.Add)+len(op.Remove) > 0
}

type rwSet struct{}

func (rwSet) open(v *variable, c *contents) joiner {
	return joining(crdt.RWSetCodec(verbatim), func(state, delta *crdt.RWSet[string]) {
		state.JoinTrace(delta, func(e string) { c.add(v.element(e), +1) }, func(e string) { c.add(v.element(e), -1) })
	})
}

func (rwSet) operation(w *write) []byte {
	if op, some := w.setOp(); some {
		checkPartial(w, crdt.RWSetCodec(verbatim), (*crdt.RWSet[string]).All)
		return crdt.AppendRWSetOp(nil, crdt.RWSetOp[string](op), verbatim)
	}
	return nil
}

type gSet struct{}

func (gSet) open(v *variable, c *contents) joiner {
	return joining(crdt.GSetCodec(verbatim), func(state, delta *crdt.GSet[string]) {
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
	// A migration that ranges over a Go map has another result at each call. An entry must leave with the JSON that it came with.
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

	return joining(v.mapCodec(v.keyCodec()), func(state, delta *crdt.RegisterMap[string, string]) {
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
		key, json := w.keyed(path, json)
		value := w.encode(1, path+".value", json)
		op.Set = append(op.Set, crdt.RegisterMapSet[string, string]{Key: key, Value: value})
	})

	checkPartial(w, w.mapCodec(verbatim), func(m *crdt.RegisterMap[string, string]) iter.Seq[string] {
		return maps.Keys(maps.Collect(m.All()))
	})

	if len(op.Set) > 0 {
		// A new value keeps the fields of other builds that the old one has (unknown.go), unless the same write deletes its
		// key.
		before, _ := replaced(w, w.types[1], w.mapCodec(w.keyCodec()))
		slices.Sort(deleted)

		for i, set := range op.Set {
			_, anew := slices.BinarySearch(deleted, set.Key)
			if old, has := before.Get(set.Key); has && !anew {
				op.Set[i].Value = succeed(w.types[1], set.Value, old)
			}
		}
	}

	return op
}

type counter struct{}

func (counter) open(_ *variable, c *contents) joiner {
	return valued(c, crdt.CodecOf(crdt.DecodeCounter), func(n *crdt.Counter) []byte { return transcode.AppendInteger(nil, n.Value()) })
}

func (counter) operation(w *write) []byte {
	w.effect = Counts
	return crdt.CounterOp{N: w.integer("increment")}.Append(nil)
}

type gCounter struct{}

func (gCounter) open(_ *variable, c *contents) joiner {
	return valued(c, crdt.CodecOf(crdt.DecodeGCounter), func(n *crdt.GCounter) []byte { return unsigned(n.Value()) })
}

func (gCounter) operation(w *write) []byte {
	w.effect = Counts
	return crdt.GCounterOp{N: w.amount("increment")}.Append(nil)
}

type boundedCounter struct{}

func (boundedCounter) open(_ *variable, c *contents) joiner {
	return valued(c, crdt.CodecOf(crdt.DecodeBoundedCounter), func(n *crdt.BoundedCounter) []byte { return unsigned(n.Value()) })
}

func (boundedCounter) operation(w *write) []byte {
	w.effect = Spends
	op := crdt.BoundedCounterOp{Inc: w.amount("increment"), Dec: w.amount("take")}
	rights := crdt.NewBoundedCounter()
	rights.Inc(1, op.Dec) // Made-up rights let the draft take the amount. The replica checks its real rights.
	draft, err := op.Effect(crdt.NewDraft().Actor, rights)
	w.fail(err)

	if err != nil || draft.IsEmpty() {
		return nil
	}

	return draft.Append(nil)
}

type register struct{}

func (register) open(v *variable, c *contents) joiner {
	return valued(c, crdt.RegisterCodec(verbatim), func(r *crdt.Register[string]) []byte {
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
	value := w.encode(0, "set", w.assigned())
	if before, ok := replaced(w, w.types[0], crdt.RegisterCodec(verbatim)); ok {
		old, _ := before.Get()
		value = succeed(w.types[0], value, old)
	}

	return value
}

type mvRegister struct{}

func (mvRegister) open(v *variable, c *contents) joiner {
	return valued(c, crdt.MVRegisterCodec(verbatim), func(r *crdt.MVRegister[string]) []byte { return v.distinct(r.All()) })
}

// distinct returns some elements as an array, in the order of their texts.
func (v *variable) distinct(elements iter.Seq[string]) []byte {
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
	value := w.encode(0, "set", w.assigned())
	return drafted(w, crdt.MVRegisterCodec(verbatim), func(r *crdt.MVRegister[string], as *crdt.Minter) *crdt.MVRegister[string] {
		return r.Set(as, w.succeeding(value, r.All()))
	})
}

type ewFlag struct{}

func (ewFlag) open(_ *variable, c *contents) joiner {
	return valued(c, crdt.CodecOf(crdt.DecodeEWFlag), func(f *crdt.EWFlag) []byte { return strconv.AppendBool(nil, f.On()) })
}

func (ewFlag) operation(w *write) []byte {
	change := func(f *crdt.EWFlag, _ *crdt.Minter) *crdt.EWFlag { return f.Disable() }
	if w.enables() {
		change = (*crdt.EWFlag).Enable
	}
	return drafted(w, crdt.CodecOf(crdt.DecodeEWFlag), change)
}

type dwFlag struct{}

func (dwFlag) open(_ *variable, c *contents) joiner {
	return valued(c, crdt.CodecOf(crdt.DecodeDWFlag), func(f *crdt.DWFlag) []byte { return strconv.AppendBool(nil, f.On()) })
}

func (dwFlag) operation(w *write) []byte {
	change := (*crdt.DWFlag).Disable
	if w.enables() {
		change = (*crdt.DWFlag).Enable
	}
	return drafted(w, crdt.CodecOf(crdt.DecodeDWFlag), change)
}
