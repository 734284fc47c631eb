package main

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
)

var (
	flatScalars = []string{"bool", "string", "int8", "int16", "int32", "int64", "uint16", "uint32", "uint64"}
	allScalars  = append([]string{"float32", "float64", "[]byte", "time.Time"}, flatScalars...)

	latticeForms = []string{
		"Register[%s]", "Set[%s]", "TwoPhaseSet[%s]", "IVar[%s]", "RegisterMap[%s, %s]", "GMap[%s, *crdt.GSet[%s]]", "GCounter", "Text", "MovableList[%s]",
	}
	variableForms = []string{
		"Set[%s]", "GSet[%s]", "RWSet[%s]", "Register[%s]", "MVRegister[%s]", "Map[%s, %s]", "ORMap[%s, *crdt.SetStore[%s]]",
		"Of[*crdt.TwoPhaseSet[%s]]", "Of[*crdt.Graph[%s]]", "Of[*crdt.Pair[*crdt.IVar[%s], *crdt.Set[%s]]]",
		"Counter", "GCounter", "BoundedCounter", "EWFlag", "DWFlag", "Text", "List[%s]", "MovableList[%s]",
	}
)

// drawer adds random declarations to an app.
type drawer struct {
	*app
	r *rand.Rand
	// shares says that new types may use the structs that things have already.
	shares bool
}

func pick[T any](r *rand.Rand, all []T) T { return all[r.IntN(len(all))] }

func (d *drawer) one(n int) bool { return d.r.IntN(n) == 0 }

// randomApp returns an app with a thing of each of these sorts.
func randomApp(r *rand.Rand, sorts ...string) *app {
	d := &drawer{&app{pkg: "shop", once: map[string]bool{}, givenUp: map[int]bool{}}, r, true}
	for _, sort := range sorts {
		d.addThing(sort)
	}
	return d.app
}

func (t *thing) isFlat() bool {
	return t.sort == variableSort || t.sort == viewSort || t.sort == latticeField
}

func (d *drawer) addThing(sort string) *thing {
	t := &thing{id: d.id(), sort: sort, naming: naming{now: d.name("T")}}
	slots := 1
	switch sort {
	case txnState, savedState, journalSort:
		t.grain = d.someGrain().id
	case callSort:
		t.grain, slots = d.someGrain().id, 1+d.r.IntN(2)
	case variableSort:
		t.form, t.key = pick(d.r, variableForms), d.keyType(true)
	case streamSort:
		t.form, t.key = "Of[%s]", d.keyType(true)
	case latticeField:
		t.form = pick(d.r, latticeForms)
	case subscription:
		t.form = "News"
	case processSort:
		slots = 0
	}

	if t.form != "" {
		slots = strings.Count(t.form, "%s")
	}
	if t.grain == 0 && sort != latticeField && sort != subscription {
		t.called = d.name("t")
	}

	for range slots {
		t.slots = append(t.slots, member{id: d.id(), naming: naming{now: d.name("a")}, typ: d.valueType(t.isFlat(), 0)})
	}

	if sort == callSort && slots == 2 && d.one(2) {
		t.slots[1].typ = t.slots[0].typ
	}

	d.once[sort] = true
	d.things = slices.Insert(d.things, d.r.IntN(len(d.things)+1), t)
	return t
}

func (d *drawer) someGrain() *grainModel {
	if len(d.grains) > 0 && !d.one(4) {
		return pick(d.r, d.grains)
	}
	return d.addGrain(d.keyType(false))
}

func (d *drawer) addGrain(key keyType) *grainModel {
	g := &grainModel{id: d.id(), naming: naming{now: d.name("G")}, key: key}
	d.grains = append(d.grains, g)
	return g
}

func (d *drawer) keyType(optional bool) keyType {
	switch {
	case optional && d.one(2):
		return keyType{}
	case d.one(2):
		return keyType{parts: []member{d.keyPart(), d.keyPart()}}
	}

	return keyType{scalar: pick(d.r, []string{"string", "int64", "[16]byte"})}
}

func (d *drawer) keyPart() member {
	return member{id: d.id(), naming: naming{now: d.name("F")}, typ: valueType{scalar: pick(d.r, []string{"string", "string", "int64"})}}
}

// valueType returns a type that is so many structs deep in a value.
func (d *drawer) valueType(flat bool, depth int) (t valueType) {
	scalars := allScalars
	around := []string{"[]", "[2]", "*", "map[string]", "map[int32]"}
	if flat {
		scalars = flatScalars
		around = []string{"[2]"}
	}

	for len(t.around) < 2 && d.one(5) {
		t.around = append(t.around, pick(d.r, around))
	}

	if depth == 0 && d.one(4) || depth > 0 && !d.one(5) || depth > 1 {
		t.scalar = pick(d.r, scalars)
		return t
	}

	var held []*record
	for _, other := range d.things {
		held = d.reach(other.slots, held)
	}

	held = slices.DeleteFunc(held, func(r *record) bool { return flat && !r.flat })
	if d.shares && depth == 0 && len(held) > 0 && d.one(3) {
		t.record = pick(d.r, held).id
		return t
	}

	r := &record{id: d.id(), naming: naming{now: d.name("S")}, flat: flat, keeps: d.one(5)}
	d.records, t.record = append(d.records, r), r.id

	for range 2 + d.r.IntN(2) {
		d.addMember(r, depth+1)
	}

	if !flat && d.one(8) {
		r.members = append(r.members, member{id: d.id(), naming: naming{now: d.name("F")}, typ: valueType{around: []string{"[]"}, record: r.id}})
	}

	return t
}

func (d *drawer) addMember(r *record, depth int) {
	m := member{id: d.id(), naming: naming{now: d.name("F")}, typ: d.valueType(r.flat, depth)}
	r.members = slices.Insert(r.members, d.r.IntN(len(r.members)+1), m)
}

// otherType returns a type that is stored in another way than t.
func (d *drawer) otherType(t valueType, flat bool) valueType {
	for {
		if other := d.valueType(flat, 1); !storedAlike(t, other) {
			return other
		}
	}
}

// storedAlike reports whether two types differ in the width of an integer at most.
func storedAlike(a, b valueType) bool {
	signA, _ := integerOf(a.scalar)
	signB, _ := integerOf(b.scalar)
	return slices.Equal(a.around, b.around) && a.record == b.record && (a.scalar == b.scalar || signA != "" && signA == signB)
}

// integerOf returns "int" or "uint" and the bits of an integer type, and "" for any other.
func integerOf(scalar string) (sign string, bits int) {
	before, after, found := strings.Cut(scalar, "int")
	if !found {
		return "", 0
	}

	bits, _ = strconv.Atoi(after)
	return before + "int", bits
}
