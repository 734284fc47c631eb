package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// An app is the model of a package that stores things. Each thing, struct and field has an id, which edits carry over.
// The ids say what must be read back, so the tests need not trust the lock file.
type app struct {
	pkg     string
	records []*record
	grains  []*grainModel
	things  []*thing
	removed []*thing
	// once are the sorts that the app has ever had. What they need beside them stays.
	once map[string]bool
	// givenUp are the ids that were declared as dropped.
	givenUp map[int]bool
	drops   []string // what follows //grain:dropped
	more    string   // source
	lastID  int
	// untidy says that a //grain:was names something that is declared, so it must go before the next edit.
	untidy bool
}

// The sorts of things.
const (
	txnState     = "txn.State"
	savedState   = "grains.State"
	journalSort  = "journal"
	callSort     = "call"
	variableSort = "variable"
	viewSort     = "view"
	streamSort   = "stream"
	sagaSort     = "saga"
	signalSort   = "signal"
	latticeField = "lattice field"
	subscription = "subscription"
	processSort  = "process"
)

var allSorts = []string{
	txnState, savedState, journalSort, callSort, variableSort, viewSort, streamSort, sagaSort, signalSort, latticeField, subscription, processSort,
}

// naming is a name in Go. Locked is that of the last accepted build, "" for something new. Was is its directive.
type naming struct{ now, locked, was string }

// valueType is a scalar or a struct, inside of slices, arrays, maps and pointers.
type valueType struct {
	around []string
	scalar string
	record int
}

// member is a field, an argument, or the place of a thing's value.
type member struct {
	id int
	naming
	typ valueType
	// pinned says that the field holds the whole earlier version of a value.
	pinned bool
}

type record struct {
	id int
	naming
	members []member
	// flat says that values are comparable, and keeps that the struct embeds grains.Unknown.
	flat, keeps bool
	dropped     []string
}

// keyType is a scalar, a struct, or neither for a thing without keys.
type keyType struct {
	scalar string
	parts  []member
}

type grainModel struct {
	id int
	naming
	kind, lockedKind string
	key              keyType
	dropped          []string // formats of the interface's name
}

type thing struct {
	id   int
	sort string
	naming
	called string // its name in quotes
	grain  int
	key    keyType
	form   string // of a variable or a lattice, a format of its types; of a subscription, its stream
	slots  []member
	body   int  // a constant in its function
	plain  bool // a call that is no longer durable
	// steps lead from version 1 to the present one. The first few may have been removed.
	steps        []migration
	removedSteps int
	droppedStep  bool
	// revivals counts how often it was dropped and declared again.
	revivals int
}

type migration struct {
	from, to valueType
	back     bool
	wraps    int // the id of the field that gets the whole value, 0 for none
}

func (a *app) id() int {
	a.lastID++
	return a.lastID
}

// name returns a name that nothing has had.
func (a *app) name(prefix string) string { return fmt.Sprint(prefix, a.id()) }

func (a *app) record(id int) *record {
	return a.records[slices.IndexFunc(a.records, func(r *record) bool { return r.id == id })]
}

func (a *app) grain(id int) *grainModel {
	return first(a.grains, func(g *grainModel) bool { return g.id == id })
}

func (a *app) thing(id int) *thing { return first(a.things, func(t *thing) bool { return t.id == id }) }

func first[T any](all []*T, fits func(*T) bool) *T {
	if at := slices.IndexFunc(all, fits); at >= 0 {
		return all[at]
	}
	return nil
}

func (a *app) keyOf(t *thing) *keyType {
	if t.grain != 0 {
		return &a.grain(t.grain).key
	}
	return &t.key
}

// reach returns the structs that some members are made of.
func (a *app) reach(members []member, all []*record) []*record {
	for _, m := range members {
		if m.typ.record != 0 && !slices.Contains(all, a.record(m.typ.record)) {
			all = a.reach(a.record(m.typ.record).members, append(all, a.record(m.typ.record)))
		}
	}

	return all
}

// isStored reports whether anything but a view holds the struct.
func (a *app) isStored(r *record) bool {
	return slices.ContainsFunc(a.things, func(t *thing) bool {
		held := slices.Clone(t.slots)
		for _, step := range t.steps {
			held = append(held, member{typ: step.from})
		}
		return t.sort != viewSort && slices.Contains(a.reach(held, nil), r)
	})
}

func (t *thing) clone() *thing {
	c := *t
	c.slots, c.steps, c.key.parts = slices.Clone(t.slots), slices.Clone(t.steps), slices.Clone(t.key.parts)
	return &c
}

func (a *app) clone() *app {
	c := &app{
		pkg:     a.pkg,
		once:    maps.Clone(a.once),
		givenUp: maps.Clone(a.givenUp),
		drops:   slices.Clone(a.drops),
		removed: slices.Clone(a.removed),
		lastID:  a.lastID,
	}

	for _, r := range a.records {
		r := *r
		r.members, r.dropped = slices.Clone(r.members), slices.Clone(r.dropped)
		c.records = append(c.records, &r)
	}

	for _, g := range a.grains {
		g := *g
		g.key.parts, g.dropped = slices.Clone(g.key.parts), slices.Clone(g.dropped)
		c.grains = append(c.grains, &g)
	}

	for _, t := range a.things {
		c.things = append(c.things, t.clone())
	}

	return c
}

func (a *app) eachName(do func(*naming)) {
	for _, r := range a.records {
		do(&r.naming)
		for i := range r.members {
			do(&r.members[i].naming)
		}
	}

	for _, g := range a.grains {
		do(&g.naming)
	}

	for _, t := range a.things {
		do(&t.naming)
	}
}

// settle notes that grainc has accepted the app.
func (a *app) settle() {
	a.eachName(func(n *naming) { n.locked = n.now })
	for _, g := range a.grains {
		g.lockedKind = g.kind
		if g.kind == "" {
			g.lockedKind = a.pkg + "." + g.now
		}
	}
}

// tidy removes the directives that the manual says can go once grainc has run.
func (a *app) tidy() {
	a.eachName(func(n *naming) { n.was = "" })
	a.drops = nil

	for _, r := range a.records {
		r.dropped = nil
	}

	for _, g := range a.grains {
		g.dropped = nil
	}

	for _, t := range a.things {
		t.droppedStep = false
	}
}

func (a *app) text(t valueType) string {
	if t.record != 0 {
		return strings.Join(t.around, "") + a.record(t.record).now
	}
	return strings.Join(t.around, "") + t.scalar
}

// tag is what JSON calls a field. So values in JSON are the same under all names and orders of fields.
func tag(id int) string { return fmt.Sprint("f", id) }

// sourceWriter writes an app as Go.
type sourceWriter struct {
	*app
	strings.Builder
}

func (w *sourceWriter) p(format string, args ...any) { fmt.Fprintf(&w.Builder, format+"\n", args...) }

func (w *sourceWriter) directive(word, arg string) {
	if arg != "" {
		w.p("//grain:%s %s", word, arg)
	}
}

func (w *sourceWriter) drop(what string) { w.p("//grain:dropped %s\n", what) }

func (a *app) source() string {
	w := &sourceWriter{app: a}
	w.p("func carry(to, from any) {} // the test's program has the real one\n\n%s", a.more)

	for _, what := range a.drops {
		w.drop(what)
	}

	for _, r := range a.records {
		for _, name := range r.dropped {
			w.drop("field " + r.now + "." + name)
		}
		w.directive("was", r.was)
		w.structType(r.now, r.members, r.keeps)
	}

	for _, g := range a.grains {
		w.grainType(g)
	}

	for _, t := range a.things {
		w.declaration(t)
		w.migrations(t)
	}

	w.companions()
	return "package " + a.pkg + "\n" + importsOf(w.String()) + w.String()
}

// importsOf returns the imports that some source needs.
func importsOf(source string) (lines string) {
	paths := []string{"context", "strconv", "time"}
	for _, path := range []string{"crdt", "crdt/flow", "grains", "grains/dataflow", "grains/stream", "grains/variable", "grains/wire", "txn"} {
		paths = append(paths, modulePath+path)
	}

	for _, path := range paths {
		name := path[strings.LastIndexByte(path, '/')+1:] + "."
		if strings.Count(source, name) > strings.Count(source, "data"+name) {
			lines += fmt.Sprintf("import %q\n", path)
		}
	}

	return lines + "\n"
}

func (w *sourceWriter) structType(name string, members []member, keeps bool) {
	w.p("type %s struct {", name)
	for _, m := range members {
		w.directive("was", m.was)
		w.p("%s %s `json:%q`", m.now, w.text(m.typ), tag(m.id))
	}

	if keeps {
		w.p("grains.Unknown `json:\"-\"`")
	}

	w.p("}\n")
}

// text returns the Go type of the keys of an owner; "" if it has none.
func (k keyType) text(owner int) string {
	if k.parts != nil {
		return fmt.Sprint("Key", owner)
	}
	return k.scalar
}

func (w *sourceWriter) keyType(k keyType, owner int) string {
	if k.parts != nil {
		w.structType(k.text(owner), k.parts, false)
	}
	return k.text(owner)
}

// each writes something for each thing of some sorts and a grain, below its directive.
func (w *sourceWriter) each(grain int, write func(*thing), sorts ...string) {
	for _, t := range w.things {
		if t.grain == grain && slices.Contains(sorts, t.sort) {
			w.directive("was", t.was)
			write(t)
		}
	}
}

func (w *sourceWriter) grainType(g *grainModel) {
	for _, format := range g.dropped {
		w.drop(fmt.Sprintf(format, g.now))
	}

	key := w.keyType(g.key, g.id)
	w.directive("was", g.was)
	w.directive("kind", g.kind)
	w.p("type %s interface {\ngrains.Keyed[%s]", g.now, key)

	w.each(g.id, func(t *thing) {
		if !t.plain {
			w.p("//grain:durable")
		}
		w.p("%s", w.signature(t))
	}, callSort)

	w.p("}\n\ntype impl%d struct {\ngrains.Implements[%s]", g.id, g.now)
	w.each(g.id, func(t *thing) {
		if t.sort == journalSort {
			w.p("%s grains.Journal[Sum%d, %s]", t.now, t.id, w.text(t.slots[0].typ))
			return
		}
		w.p("%s %s[%s]", t.now, t.sort, w.text(t.slots[0].typ))
	}, txnState, savedState, journalSort)

	w.p("}\n")
}

func (w *sourceWriter) signature(t *thing) string {
	text := t.now + "(ctx context.Context"
	for _, m := range t.slots {
		text += ", " + m.now + " " + w.text(m.typ)
	}
	return text + ") error"
}

func (w *sourceWriter) types(t *thing) (all []any) {
	for _, m := range t.slots {
		all = append(all, w.text(m.typ))
	}
	return all
}

func (w *sourceWriter) declaration(t *thing) {
	types := w.types(t)
	switch t.sort {
	case journalSort:
		w.p("type Sum%d struct{ N int }\nfunc (s Sum%[1]d) Fold(%s) Sum%[1]d { s.N += %[3]d; return s }\n", t.id, types[0], t.body)
	case callSort:
		w.p("func (*impl%d) %s { _ = %d; return nil }\n", t.grain, w.signature(t), t.body)
	case variableSort, streamSort:
		value := fmt.Sprintf("%s.%s(%q)", t.sort, fmt.Sprintf(t.form, types...), t.called)
		if key := w.keyType(t.key, t.id); key != "" {
			value = fmt.Sprintf("%s.By[%s](%s)", t.sort, key, value)
		}
		w.p("var %s = %s\n", t.now, value)
	case viewSort:
		w.p("var %s = flow.Map(%q, flow.From(Input), func(string) (v %s) { _ = %d; %sreturn v })\n", t.now, t.called, types[0], t.body, w.uses(t))
	case sagaSort:
		w.p("var %s = txn.Saga(%q, txn.Step(step%d, nil))", t.now, t.called, t.id)
		w.p("func step%d(context.Context, grains.Caller, *%s) error { _ = %d; return nil }\n", t.id, types[0], t.body)
	case signalSort:
		w.p("var %s = txn.Signal[%s](%q)\n", t.now, types[0], t.called)
	case processSort:
		w.p("var %s = dataflow.Process(%q, func(context.Context, *dataflow.Turn) error { _ = %d; return nil })\n", t.now, t.called, t.body)
	}
}

// uses returns statements that give each field of a view a meaning of its own, as a function that sets them would.
func (w *sourceWriter) uses(t *thing) (text string) {
	byID := map[int]string{}
	for _, r := range w.reach(t.slots, nil) {
		for _, m := range r.members {
			byID[m.id] += fmt.Sprintf("_, _ = %s{}.%s, %d; ", r.now, m.now, m.id)
		}
	}

	for _, id := range slices.Sorted(maps.Keys(byID)) {
		text += byID[id]
	}

	return text
}

func (w *sourceWriter) migrations(t *thing) {
	if t.droppedStep {
		of := map[string]string{streamSort: "", sagaSort: "saga:", signalSort: "signal:"}[t.sort] + t.called
		if t.grain != 0 {
			of = w.grain(t.grain).now + "." + t.now
		}

		for version := range t.removedSteps {
			w.drop(fmt.Sprintf("version %d of %s", version+1, of))
		}
	}

	for n, step := range t.steps {
		if n < t.removedSteps {
			continue
		}

		from := w.text(step.from)
		to := w.text(step.to)
		part := ""
		if step.wraps != 0 {
			members := w.record(step.to.record).members
			part = "." + members[slices.IndexFunc(members, func(m member) bool { return m.id == step.wraps })].now
		}

		w.p("//grain:migrate\nfunc up%d_%d(old %s) (v %s) { carry(&v%s, old); return v }\n", t.id, n, from, to, part)
		if step.back {
			w.p("//grain:migrate back\nfunc down%d_%d(v %s) (old %s) { carry(&old, v%s); return old }\n", t.id, n, to, from, part)
		}
	}
}

// companions writes what some sorts need beside them.
func (w *sourceWriter) companions() {
	if w.once[viewSort] {
		w.p(`var Input = variable.Set[string]("input")` + "\n")
	}
	if w.once[signalSort] {
		w.p(`var Waits = txn.Saga("waits", txn.Step(wait, nil))` + "\nfunc wait(context.Context, grains.Caller, *bool) error { return nil }\n")
	}

	if w.once[latticeField] {
		w.p(`var Cards = variable.Of[*Card]("card")` + "\n\n//crdt:lattice\ntype Card struct {\nVisits *crdt.Counter")
		w.each(0, func(t *thing) { w.p("%s *crdt.%s", t.now, fmt.Sprintf(t.form, w.types(t)...)) }, latticeField)
		w.p("}\n")
	}

	if w.once[subscription] {
		w.p(`var News, Sales = stream.Of[int]("news"), stream.Of[int]("sales")` + "\n")
		w.p("//grain:kind app.Listener\ntype Listener interface{ grains.Keyed[string] }\n\ntype listener struct{ grains.Implements[Listener] }\n")
		w.each(0, func(t *thing) {
			w.p("//grain:subscribe %s\nfunc (*listener) %s(context.Context, int, stream.Position) error { return nil }\n", t.form, t.now)
		}, subscription)
	}
}
