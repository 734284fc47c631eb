package front

import (
	"fmt"
	"iter"
	"maps"
	"slices"
	"strconv"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// This file renders and writes ORMaps, for composed.go. The types of package crdt are generic, and here the type of a map's
// values is known only from its schema, at run time. So dotStore wraps any of the five types of values, and the functions switch
// on the name of the lattice. A value may itself be a map.

// dotStore is a crdt.DotStore whose type is known only from the schema: a value of an ORMap, at any depth.
type dotStore struct {
	typed interface { // nil if the store has no dots
		NumDots() int
		Dots() iter.Seq[crdt.Dot]
		Drop(crdt.Dot)
	}
}

type (
	setStore   = *crdt.SetStore[string]
	valueStore = *crdt.ValueStore[string]
	mapStore   = *crdt.MapStore[string, *dotStore]
)

// storeAs returns the typed store that s wraps, or nil.
func storeAs[S crdt.DotStore[S]](s *dotStore) (typed S) {
	if s != nil {
		typed, _ = s.typed.(S)
	}
	return typed
}

func (*dotStore) New() *dotStore    { return new(dotStore) }
func (s *dotStore) Drop(d crdt.Dot) { s.typed.Drop(d) }
func (s *dotStore) String() string  { return fmt.Sprint(s.NumDots(), " dots") }

func (s *dotStore) NumDots() int {
	if s == nil || s.typed == nil {
		return 0
	}
	return s.typed.NumDots()
}

func (s *dotStore) Dots() iter.Seq[crdt.Dot] {
	if s.NumDots() == 0 {
		return func(func(crdt.Dot) bool) {}
	}
	return s.typed.Dots()
}

func (s *dotStore) Take(from *dotStore, d, newDot crdt.Dot) {
	switch from := from.typed.(type) {
	case setStore:
		takeDot(s, from, d, newDot)
	case valueStore:
		takeDot(s, from, d, newDot)
	case *crdt.CounterStore:
		takeDot(s, from, d, newDot)
	case *crdt.FlagStore:
		takeDot(s, from, d, newDot)
	case mapStore:
		takeDot(s, from, d, newDot)
	}
}

func takeDot[S crdt.DotStore[S]](s *dotStore, from S, d, newDot crdt.Dot) {
	if s.typed == nil {
		s.typed = from.New()
	}
	storeAs[S](s).Take(from, d, newDot)
}

func untypedChange[S crdt.DotStore[S]](c crdt.Change[S]) crdt.Change[*dotStore] {
	return crdt.Change[*dotStore]{Context: c.Context, Live: &dotStore{c.Live}}
}

func untypedCodec[S crdt.DotStore[S]](c crdt.Codec[S]) crdt.Codec[*dotStore] {
	return crdt.Codec[*dotStore]{
		Append: func(b []byte, s *dotStore) []byte { return c.Append(b, storeAs[S](s)) },
		Decode: func(b []byte) (*dotStore, error) {
			typed, err := c.Decode(b)
			return &dotStore{typed}, err
		},
	}
}

func (v *variable) orMapCodec() crdt.Codec[*crdt.ORMap[string, *dotStore]] {
	return crdt.ORMapCodec(v.keyCodec(), v.storeCodec(v.types[1]))
}

func (v *variable) storeCodec(t *transcode.Type) crdt.Codec[*dotStore] {
	v = v.forPart(t)
	switch t.Lattice {
	case "SetStore":
		return untypedCodec(crdt.SetStoreCodec(v.keyCodec()))
	case "ValueStore":
		return untypedCodec(crdt.ValueStoreCodec(verbatim))
	case "CounterStore":
		return untypedCodec(crdt.CounterStoreCodec())
	case "FlagStore":
		return untypedCodec(crdt.FlagStoreCodec())
	}

	return untypedCodec(crdt.MapStoreCodec(v.keyCodec(), v.storeCodec(v.types[1])))
}

func (v *variable) renderEntries(m mapStore) []byte {
	var entries []string
	values := v.forPart(v.types[1])
	for key, value := range m.All() {
		key = v.element(key)
		if key != "" {
			entries = append(entries, string(Object{}.Raw("key", []byte(key)).Raw("value", values.renderStore(value)).End()))
		}
	}

	slices.Sort(entries)
	return array(entries)
}

func (v *variable) renderStore(s *dotStore) []byte {
	switch typed := s.typed.(type) {
	case setStore:
		return v.renderDistinct(typed.All())
	case valueStore:
		return v.renderDistinct(typed.All())
	case *crdt.CounterStore:
		return transcode.AppendInteger(nil, typed.Value())
	case *crdt.FlagStore:
		return strconv.AppendBool(nil, typed.Enabled())
	}

	return v.renderEntries(storeAs[mapStore](s))
}

// draftORMap returns the draft of a write: a change whose dots a replica assigns later. That is also the encoding of its
// crdt.ORMapOp.
func (w *write) draftORMap() []byte {
	codec := w.orMapCodec()
	m, err := stateBefore(w, codec)
	if err != nil {
		w.fail(err)
		return nil
	}

	return codec.Append(nil, m.Apply(w.changeEntries(m.Values())))
}

// changeEntries reads the members "delete" and "update", and returns the change that they make to a map. A crdt.Change has the
// new dots with their values (Live), and a Context with those dots and the dots that it removes. So the changes of all keys are
// combined by taking the union of both parts. Each change is computed from the state before the write.
func (w *write) changeEntries(m mapStore) crdt.Change[mapStore] {
	combined := m.Remove(w.elements("delete", false)...)
	updated := map[string]bool{}
	combined.Live = m.New()

	// Refuse the removals that are ambiguous because they omit fields (partial.go).
	if len(w.partial) > 0 {
		w.checkPartialAmong(maps.Keys(maps.Collect(m.All())))
	}

	w.each("update", func(path string, json []byte) {
		key, value := w.parseEntry(path, json)
		if updated[key] { // The second change would not observe the first.
			w.fail(Wrong(path+".key", "the key comes twice. Put its changes into one entry"))
		}

		updated[key] = true
		w.withPart(path+".value", w.types[1], value, func(part *write) {
			keyChange := m.Update(key, func(s *dotStore) crdt.Change[*dotStore] { return part.changeStore(w.types[1], s) })
			for run := range keyChange.Context.Runs() {
				combined.Context.AddRun(run)
			}

			for d := range keyChange.Live.Dots() {
				combined.Live.Take(keyChange.Live, d, d)
			}
		})
	})

	return combined
}

func (w *write) changeStore(t *transcode.Type, s *dotStore) crdt.Change[*dotStore] {
	switch t.Lattice {
	case "SetStore":
		op, _ := w.setOp()
		w.checkPartialAmong(storeAs[setStore](s).All())
		return untypedChange(storeAs[setStore](s).Apply(w.dotGenerator, op))
	case "ValueStore":
		values := storeAs[valueStore](s)
		return untypedChange(values.Set(w.dotGenerator, w.inheritFromOneOf(w.encode(0, "set", w.setMember()), values.All())))
	case "CounterStore":
		w.effect = Counts // applying the write twice would count twice
		return untypedChange(storeAs[*crdt.CounterStore](s).Add(w.dotGenerator, w.integer("increment")))
	case "FlagStore":
		if w.flagValue() {
			return untypedChange(storeAs[*crdt.FlagStore](s).Enable(w.dotGenerator))
		}
		return untypedChange(storeAs[*crdt.FlagStore](s).Disable())
	}

	return untypedChange(w.changeEntries(storeAs[mapStore](s)))
}
