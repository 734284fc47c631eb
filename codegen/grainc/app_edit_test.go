package main

import (
	"fmt"
	"slices"
)

// The cells of the manual's table.
const (
	cellAllowed = "allowed"
	cellRefused = "refused"
	cellMigrate = "`migrate`"
	cellMove    = "`Move`"
	cellNone    = "–"
)

// columns are the sorts that each column of the table speaks of.
var columns = map[string][]string{
	"state": {txnState, savedState}, "journal's events": {journalSort}, "stored call": {callSort}, "variable": {variableSort},
	"view": {viewSort}, "stream's events": {streamSort}, "saga's data": {sagaSort, signalSort},
}

// draft is an app while one of its things is edited.
type draft struct {
	drawer
	t *thing
	// careful says that the edit goes the way that the manual names. Cell is what the table says of it, "" for nothing.
	careful bool
	cell    string
	// mayBeRefused says that the manual does not promise that the edit is accepted, even if it is careful.
	mayBeRefused bool
	// last says that no further edit may follow before grainc runs.
	last bool
}

// edit is one kind of change. Apply returns false, and may spoil the app, where it does not fit the thing.
type edit struct {
	name, row string // the row of the table, if it is not the name
	apply     func(*draft) bool
	// alone says that it is the only edit of its run: together with others it could be a change that no tool can see.
	alone bool
	// since2 says that a lock file of format 1 lacks what is needed to check it.
	since2 bool
}

const keyRow = "change the key's type, or the order of its fields"

var edits = []edit{
	{name: "add a field", apply: (*draft).addField},
	{name: "reorder fields", apply: (*draft).reorderFields},
	{name: "rename a field", apply: (*draft).renameField},
	{name: "remove a field", apply: (*draft).removeField},
	{name: "rename the struct", apply: (*draft).renameStruct},
	{name: "widen an integer", apply: (*draft).widen},
	{name: "narrow an integer", apply: (*draft).narrow, since2: true},
	{name: "change a field's type", apply: (*draft).retypeField},
	{name: "change the whole type", apply: (*draft).retype},
	{name: "change the key's type", row: keyRow, apply: (*draft).retypeKey},
	{name: "reorder the key", row: keyRow, apply: (*draft).reorderKey, since2: true},
	{name: "rename it in Go", apply: (*draft).renameThing},
	{name: "change its name in quotes", apply: (*draft).requote},
	{name: "rename the grain's interface", apply: (*draft).renameGrain},
	{name: "rename the package", apply: (*draft).renamePackage},
	{name: "change its function", apply: (*draft).changeFunction},
	{name: "add one", apply: (*draft).addOne},
	{name: "remove it", apply: (*draft).remove},

	{name: "reorder declarations", apply: (*draft).reorderDeclarations},
	{name: "remove the grain", apply: (*draft).removeGrain, alone: true},
	{name: "remove the way back", apply: (*draft).removeWayBack},
	{name: "remove a migration", apply: (*draft).removeMigration, alone: true},
	{name: "migrate events that are text", apply: (*draft).migrateText, alone: true},
	{name: "change its sort", apply: (*draft).changeSort},
	{name: "subscribe to another stream", apply: (*draft).resubscribe},
	{name: "reorder arguments", apply: (*draft).reorderArguments, alone: true, since2: true},
	{name: "swap the names of fields", apply: (*draft).swapFields, alone: true},
	{name: "swap the names of things", apply: (*draft).swapThings, alone: true, since2: true},
	{name: "pass on the name of a field", apply: (*draft).passOnName, alone: true},
	{name: "declare it again", apply: (*draft).revive, alone: true},
}

func (e edit) rowName() string {
	if e.row != "" {
		return e.row
	}
	return e.name
}

// rename gives another name, and says what it was if the edit is careful.
func (d *draft) rename(n *naming, name string) {
	n.now = name
	n.was = ""
	if d.careful {
		n.was = n.locked
	}
}

// someRecord returns a struct at any depth of the thing, nil if it has none.
func (d *draft) someRecord() *record {
	if all := d.reach(d.t.slots, nil); len(all) > 0 {
		return pick(d.r, all)
	}
	return nil
}

// someField returns a field that fits, at any depth; with slots also the place of the value itself.
func (d *draft) someField(slots bool, fits func(*member) bool) (*record, *member) {
	var owners []*record
	var found []*member
	add := func(r *record, members []member) {
		for i := range members {
			if fits(&members[i]) {
				owners, found = append(owners, r), append(found, &members[i])
			}
		}
	}

	if slots {
		add(nil, d.t.slots)
	}

	for _, r := range d.reach(d.t.slots, nil) {
		add(r, r.members)
	}

	if len(found) == 0 {
		return nil, nil
	}

	at := d.r.IntN(len(found))
	return owners[at], found[at]
}

func isLoose(m *member) bool { return !m.pinned }

func (d *draft) addField() bool {
	r := d.someRecord()
	if r != nil {
		d.addMember(r, 1)
	}
	return r != nil
}

func (d *draft) reorderFields() bool {
	r := d.someRecord()
	if r != nil {
		slices.Reverse(r.members)
	}
	return r != nil && len(r.members) > 1
}

func (d *draft) renameField() bool {
	_, m := d.someField(false, func(*member) bool { return true })
	if m != nil {
		d.rename(&m.naming, d.name("F"))
	}
	return m != nil
}

func (d *draft) removeField() bool {
	r, m := d.someField(false, isLoose)
	if m == nil || len(r.members) == 1 {
		return false
	}

	id := m.id
	if d.careful && m.locked != "" {
		r.dropped, d.givenUp[id] = append(r.dropped, m.locked), true
	}

	r.members = slices.DeleteFunc(r.members, func(m member) bool { return m.id == id })
	return true
}

func (d *draft) renameStruct() bool {
	r := d.someRecord()
	if r == nil {
		return false
	}

	name := d.name("S")

	// The lock file calls lattices by names that a struct may have too.
	if like := pick(d.r, []string{"Set", "Counter", "Register"}); d.one(2) && !d.once[like] {
		name = like
		d.once[like] = true
	}

	d.rename(&r.naming, name)
	return true
}

// resize changes the bits of an integer by a factor.
func (d *draft) resize(factor float64) bool {
	resized := func(m *member) string {
		sign, bits := integerOf(m.typ.scalar)
		return fmt.Sprint(sign, int(float64(bits)*factor))
	}

	r, m := d.someField(true, func(m *member) bool { return slices.Contains(flatScalars, resized(m)) })
	if m == nil {
		return false
	}

	m.typ.scalar = resized(m)
	d.mayBeRefused = d.mayBeRefused || factor < 1 && d.sharesWithStored(r)
	return true
}

// sharesWithStored reports whether a view's struct is bound by the stricter rules of something else.
func (d *draft) sharesWithStored(r *record) bool {
	return d.t.sort == viewSort && r != nil && d.isStored(r)
}

func (d *draft) widen() bool { return d.resize(2) }

func (d *draft) narrow() bool { return d.makeWay(false) && d.resize(0.5) }

func (d *draft) retypeField() bool {
	if d.someRecord() == nil || !d.makeWay(false) {
		return false
	}

	r, m := d.someField(false, isLoose)
	switch {
	case m == nil:
		return false
	case d.careful && d.cell == cellMigrate:
		m.typ.around = append([]string{"*"}, m.typ.around...) // the same in JSON, so carry converts it
	default:
		m.typ = d.otherType(m.typ, r.flat)
	}

	d.mayBeRefused = d.mayBeRefused || d.sharesWithStored(r)
	return true
}

func (d *draft) retype() bool {
	if len(d.t.slots) == 0 || !d.makeWay(true) {
		return false
	}

	if m := &d.t.slots[d.r.IntN(len(d.t.slots))]; !d.careful || d.cell != cellMigrate {
		m.typ = d.otherType(m.typ, d.t.isFlat())
	}

	return true
}

// makeWay prepares a change that the table does not allow as it is. It leaves the thing that is to be changed in d.t.
func (d *draft) makeWay(whole bool) bool {
	switch {
	case !d.careful || d.cell == cellAllowed:
		return true
	case d.cell == cellMigrate:
		return !d.isText() && d.migrate(whole)
	}

	beside := d.t.clone()
	beside.id, beside.naming, beside.steps, beside.removedSteps, beside.plain = d.id(), naming{now: d.name("T")}, nil, 0, false
	if beside.called != "" {
		beside.called = d.name("t")
	}

	copies := map[int]int{}
	for i := range beside.slots {
		beside.slots[i].typ = d.copyType(beside.slots[i].typ, copies, false)
	}

	d.things, d.t = append(d.things, beside), beside
	return true
}

func (d *draft) isText() bool {
	return d.t.sort == streamSort && slices.Contains([]string{"string", "[]byte"}, d.text(d.t.slots[0].typ))
}

// migrate gives the thing a new version: with copies of its structs, or with a struct around the whole value.
func (d *draft) migrate(wrap bool) bool {
	slot := &d.t.slots[0]
	step := migration{from: slot.typ, back: d.one(2)}
	if wrap || slot.typ.record == 0 {
		value := member{id: d.id(), naming: naming{now: d.name("F")}, typ: slot.typ, pinned: true}
		r := &record{id: d.id(), naming: naming{now: d.name("S")}, members: []member{value}}
		d.records, step.to, step.wraps = append(d.records, r), valueType{record: r.id}, value.id
	} else {
		step.to = d.copyType(slot.typ, map[int]int{}, true)
	}

	slot.typ, d.t.steps, d.last = step.to, append(d.t.steps, step), true
	return d.t.locked != ""
}

// copyType copies all structs of a type, with their fields in reverse. With takesNames the old structs get other names.
func (d *draft) copyType(t valueType, copies map[int]int, takesNames bool) valueType {
	if t.record != 0 && copies[t.record] == 0 {
		old := d.record(t.record)
		r := &record{id: d.id(), naming: naming{now: d.name("S")}, flat: old.flat && !takesNames, keeps: old.keeps}
		d.records, copies[old.id] = append(d.records, r), r.id

		if takesNames {
			r.now = old.now
			d.rename(&old.naming, d.name("Old"))
		}

		for _, m := range slices.Backward(old.members) {
			r.members = append(r.members, member{id: m.id, naming: naming{now: m.now}, typ: d.copyType(m.typ, copies, takesNames), pinned: m.pinned})
		}
	}

	t.record = copies[t.record]
	return t
}

func (d *draft) migrateText() bool {
	d.mayBeRefused = true
	return d.isText() && d.migrate(true)
}

func (d *draft) removeWayBack() bool {
	at := slices.IndexFunc(d.t.steps, func(step migration) bool { return step.back })
	if at >= 0 {
		d.t.steps[at].back = false
	}
	return at >= 0
}

func (d *draft) removeMigration() bool {
	if d.t.removedSteps == len(d.t.steps) {
		return false
	}

	d.t.removedSteps++
	d.t.droppedStep = d.careful
	if d.careful {
		d.givenUp[d.t.steps[d.t.removedSteps-1].to.record] = true
	}

	return true
}

// newKey returns the key to change. A careful edit leaves the thing alone, and declares another.
func (d *draft) newKey() *keyType {
	if d.t.grain == 0 && d.t.sort != variableSort && d.t.sort != streamSort || !d.makeWay(false) {
		return nil
	}

	if d.careful && d.t.grain != 0 {
		key := *d.keyOf(d.t)
		key.parts = slices.Clone(key.parts)
		d.t.grain = d.addGrain(key).id
	}

	return d.keyOf(d.t)
}

func (d *draft) retypeKey() bool {
	k := d.newKey()
	if k == nil {
		return false
	}

	if next := map[string]string{"": "string", "string": "int64", "int64": "[16]byte"}[k.scalar]; next != "" && k.parts == nil {
		k.scalar = next
	} else {
		*k = keyType{parts: append(k.parts, d.keyPart())}
	}

	return true
}

func (d *draft) reorderKey() bool {
	k := d.newKey()
	if k != nil {
		slices.Reverse(k.parts)
	}
	return k != nil && len(k.parts) > 1
}

func (d *draft) renameThing() bool {
	d.rename(&d.t.naming, d.name("T"))
	if d.t.called != "" {
		d.t.was = "" // it is stored under its name in quotes
	}
	return true
}

func (d *draft) requote() bool {
	if d.t.called == "" || !d.makeWay(false) {
		return false
	}

	d.t.called = d.name("t")
	d.last = true
	return true
}

func (d *draft) renameGrain() bool {
	g := d.grain(d.t.grain)
	if g == nil {
		return false
	}

	d.rename(&g.naming, d.name("G"))
	if d.one(2) {
		g.was = "" // the kind is enough
	}
	if d.careful {
		g.kind = g.lockedKind
	}

	return true
}

func (d *draft) renamePackage() bool {
	d.pkg = d.name("shop")
	for _, g := range d.grains {
		if d.careful {
			g.kind = g.lockedKind
		}
	}

	return true
}

func (d *draft) changeFunction() bool {
	d.t.body++
	return slices.Contains([]string{journalSort, callSort, viewSort, sagaSort, processSort}, d.t.sort)
}

func (d *draft) addOne() bool {
	d.addThing(d.t.sort)
	return true
}

func (d *draft) remove() bool {
	t := d.t
	d.things = slices.DeleteFunc(d.things, func(o *thing) bool { return o == t })
	d.mayBeRefused = t.sort == latticeField

	if !d.careful || t.locked == "" {
		return true
	}

	d.givenUp[t.id], d.removed = true, append(d.removed, t)
	switch g := d.grain(t.grain); {
	case t.sort == callSort:
		g.dropped = append(g.dropped, "method %s."+t.locked)
	case g != nil:
		g.dropped = append(g.dropped, "state %s."+t.locked)
	case t.sort == subscription:
		d.drops = append(d.drops, "subscription Listener."+t.locked)
	case t.sort != viewSort && t.sort != latticeField:
		d.drops = append(d.drops, t.sort+" "+t.called)
	}

	return true
}

func (d *draft) removeGrain() bool {
	g := d.grain(d.t.grain)
	if g == nil {
		return false
	}

	d.grains = slices.DeleteFunc(d.grains, func(o *grainModel) bool { return o == g })
	d.things = slices.DeleteFunc(d.things, func(t *thing) bool {
		d.givenUp[t.id] = d.givenUp[t.id] || d.careful && t.grain == g.id
		return t.grain == g.id
	})

	if d.careful {
		d.drops = append(d.drops, "kind "+g.lockedKind)
	}

	return true
}

// revive declares something that was dropped. A state or a call is a new one. Anything else finds its old data by its name.
func (d *draft) revive() bool {
	if len(d.removed) == 0 {
		return false
	}

	t := d.removed[len(d.removed)-1].clone()
	d.removed, d.things, d.mayBeRefused = d.removed[:len(d.removed)-1], append(d.things, t), true
	d.tidy()
	t.revivals++

	if t.grain != 0 {
		t.id = d.id()
		t.steps = nil
		t.removedSteps = 0
		t.plain = false
	}

	if !d.careful && len(t.slots) > 0 {
		t.slots[0].typ = d.otherType(t.slots[0].typ, t.isFlat())
	}

	return t.grain == 0 || d.grain(t.grain) != nil
}

func (d *draft) reorderDeclarations() bool {
	slices.Reverse(d.things)
	slices.Reverse(d.records)
	slices.Reverse(d.grains)
	return true
}

// changeSort stores the same values in another way.
func (d *draft) changeSort() bool {
	other := map[string]string{
		txnState: savedState, savedState: journalSort, journalSort: txnState,
		"Set[%s]": "Register[%s]", "GSet[%s]": "RWSet[%s]", "Counter": "GCounter", "EWFlag": "DWFlag", "List[%s]": "MovableList[%s]",
	}

	switch t := d.t; {
	case t.sort == callSort:
		t.plain = t.locked != "" && !t.plain
	case other[t.sort] != "":
		t.sort = other[t.sort]
	case other[t.form] != "":
		t.form = other[t.form]
	default:
		return false
	}

	d.mayBeRefused = true
	return true
}

func (d *draft) resubscribe() bool {
	d.t.form = "Sales"
	d.mayBeRefused = true
	return d.t.sort == subscription
}

func (d *draft) reorderArguments() bool {
	slices.Reverse(d.t.slots)
	d.mayBeRefused = true
	return d.t.sort == callSort && len(d.t.slots) > 1
}

// swap lets two things change names. If they are stored alike, only a directive shows it.
func (d *draft) swap(a, b *naming, alike bool) bool {
	d.tidy()
	nameA, nameB := a.now, b.now
	d.rename(a, nameB)
	d.rename(b, nameA)
	d.mayBeRefused = true

	return a != b && (d.careful || !alike)
}

func (d *draft) swapFields() bool {
	r, a := d.someField(false, isLoose)
	if a == nil {
		return false
	}

	b := &r.members[d.r.IntN(len(r.members))]
	return d.swap(&a.naming, &b.naming, storedAlike(a.typ, b.typ))
}

func (d *draft) swapThings() bool {
	a, b := d.t, pick(d.r, d.things)
	alike := slices.EqualFunc(a.slots, b.slots, func(x, y member) bool { return storedAlike(x.typ, y.typ) })
	if a.called != "" {
		a.called, b.called, d.careful = b.called, a.called, false
	}

	return a.sort == b.sort && a.grain == b.grain && d.swap(&a.naming, &b.naming, alike)
}

// passOnName renames a field, and gives its old name to another one.
func (d *draft) passOnName() bool {
	r, a := d.someField(false, isLoose)
	if a == nil {
		return false
	}

	b := &r.members[d.r.IntN(len(r.members))]
	d.tidy()
	name := a.now
	d.untidy = true
	d.rename(&a.naming, d.name("F"))
	d.rename(&b.naming, name)

	return a != b && (d.careful || !storedAlike(a.typ, b.typ))
}
