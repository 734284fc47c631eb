package check

import (
	"fmt"
	"go/token"
	"go/types"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/lock"
)

// This file locks all that a cluster stores under a name: states, subscriptions, variables, streams, views, processes and
// sagas. Model.Number calls the numberer's methods here. Each gets a section of the lock file, describes what is stored as
// values of type numbered, and lets assignNumbers (numbers.go) compare them with the file. The file begins with helpers that
// say which types are stored and which are sent. That decides which changes of a struct are allowed.

const (
	orMigrate = ", or write a //grain:migrate function from the old stored type to a new struct"
	// A struct may lie deep inside of what is stored.
	orMigrateAround = ", or write a //grain:migrate function for the whole stored value: " +
		"copy each old struct from there down to this one under a new name, with //grain:was above it"
	orMove = ", or declare a variable with another name, and carry the data over with dataflow.Move"
)

// migratedTypes returns the types of the stored values that migrations may convert.
func (m *Model) migratedTypes() (all []*Type) {
	for _, i := range m.Impls {
		for _, s := range i.States {
			all = append(all, s.Stored())
		}
	}

	for _, s := range m.Streams {
		all = append(all, s.Elem)
	}

	for _, s := range m.Sagas {
		all = append(all, s.Data)
	}

	for _, s := range m.Signals {
		all = append(all, s.Value)
	}

	for _, v := range m.Variables {
		if !v.MergesFields {
			all = append(all, v.Values())
		}
	}

	for _, one := range m.Migrations {
		all = append(all, one.From)
	}

	return all
}

// variableTypes returns the types that variables and lattices hold.
func (m *Model) variableTypes() (all []*Type) {
	for _, l := range m.allLattices() {
		all = append(all, l.types()...)
	}
	return all
}

// storedCallTypes returns the types in the calls of durable and reminder methods. Call it after the methods are numbered,
// which sets wasStored.
func (m *Model) storedCallTypes() (all []*Type) {
	for _, i := range m.Interfaces {
		for _, method := range i.Methods {
			if method.isStored() {
				all = append(all, method.types()...)
			}
		}
	}

	return all
}

// sentTypes returns the types that calls carry.
func (m *Model) sentTypes() (all []*Type) {
	for _, i := range slices.Concat(m.Interfaces, m.Observers) {
		for _, method := range i.Methods {
			all = append(all, method.types()...)
		}
	}

	for _, r := range m.Rooms {
		all = append(all, r.Value)
	}

	for _, e := range m.Errors {
		all = append(all, e.Type)
	}

	return all
}

// reach returns some types, and all that they are made of.
func reach(roots []*Type) map[*Type]bool {
	all := map[*Type]bool{}
	for roots = slices.Clone(roots); len(roots) > 0; roots = roots[1:] {
		if t := roots[0]; t != nil && !all[t] {
			all[t] = true
			roots = append(roots, parts(t)...)
		}
	}

	return all
}

// Stored is the type of what a state keeps. A journal keeps its events: its state is folded from them.
func (s *State) Stored() *Type {
	if s.Event != nil {
		return s.Event
	}
	return s.Type
}

// isStored says whether calls of the method wait in the ledger.
func (m *Method) isStored() bool { return m.Durable || m.Reminder || m.wasStored }

// isStoredCall is isStored for a method's entry in the lock file.
func isStoredCall(e *lock.Entry) bool {
	traits := strings.Fields(e.Traits)
	return e.Stored || slices.Contains(traits, "durable") || slices.Contains(traits, "reminder")
}

// Class returns the name of the function that declares the variable, such as "Set", "Map" or "Of".
func (v *Variable) Class() string {
	return strings.TrimSuffix(strings.TrimSuffix(v.Func, "By"), "Kind")
}

// Value returns the variable's type as a lattice that has the name of its class.
func (v *Variable) Value() *Lattice {
	l := &Lattice{name: v.Class()}
	if v.MergesFields {
		l.name = mergingMap
	}

	for _, t := range v.Codecs {
		l.Args = append(l.Args, t)
	}

	for _, part := range v.Lattices {
		l.Args = append(l.Args, part)
	}

	return l
}

// allLattices returns the types of all variables and fields of lattices, and the lattices inside of them.
func (m *Model) allLattices() (all []*Lattice) {
	for _, v := range m.Variables {
		all = append(all, v.Value())
	}

	for _, l := range m.Lattices {
		for _, f := range l.Fields {
			all = append(all, f.Lattice)
		}
	}

	for i := 0; i < len(all); i++ {
		for _, a := range all[i].Args {
			if part, ok := a.(*Lattice); ok {
				all = append(all, part)
			}
		}
	}

	return all
}

// types returns the elements, keys and values in a lattice's shape, in order.
func (l *Lattice) types() (all []*Type) {
	for _, a := range l.Args {
		switch a := a.(type) {
		case *Type:
			all = append(all, a)
		case *Lattice:
			all = append(all, a.types()...)
		}
	}

	return all
}

// ordered says of each integer in a lattice's shape whether it is the value of a MaxRegister or a MinRegister.
func (l *Lattice) ordered() (all []bool) {
	for _, a := range l.Args {
		switch a := a.(type) {
		case *Type:
			all = append(all, slices.Repeat([]bool{crdtLattices[l.name] == "o"}, len(bitsOf(a)))...)
		case *Lattice:
			all = append(all, a.ordered()...)
		}
	}

	return all
}

// states numbers the states of an implementation.
func (n *numberer) states(i *Impl) {
	if len(i.States) == 0 && !n.f.Has("state "+i.ClusterKind) {
		return
	}

	s := n.f.Section("state " + i.ClusterKind)
	of := i.interfaceName() + "."
	var all []numbered
	for _, state := range i.States {
		v := &versioned{t: state.Stored(), history: &state.History, called: of + state.Name}
		switch {
		case state.Event != nil:
			v.before, v.after = "journal of ", " to "+n.m.Types.Shape(state.Type)
		case state.Durable: // stored in another form
			v.before = "saved "
		}

		one := n.ofVersions(v, state.Pos, state.Name, another("state", state.Name))
		one.was = state.Was
		one.number = &state.Number
		all = append(all, one)
	}

	if n.assignNumbers(s, "state "+i.Name+".", all) {
		n.reportRemoved(i.Pos, s, "state", of, nil)
	}
}

// ofVersions returns what is locked of a value that migrations may convert. v (migrate.go) has its type, the History to fill
// in, and the texts that surround the type in its shape. So a txn.State, a grains.State and a journal of one type have
// different shapes, and a change between them is refused.
func (n *numberer) ofVersions(v *versioned, pos token.Pos, name, fix string) numbered {
	return numbered{pos: pos, name: name, shape: v.shape(n.m.Types, v.t), bits: bitsOf(v.t), fix: fix, otherFixes: orMigrate, versioned: v}
}

func (i *Impl) interfaceName() string { return types.Unalias(i.Iface).(*types.Named).Obj().Name() }

// subscriptions locks the methods that receive events. A method's position in its stream is stored under its first name.
func (n *numberer) subscriptions(i *Impl) {
	if len(i.Receives) == 0 && !n.f.Has("subscriptions "+i.ClusterKind) {
		return
	}

	s := n.f.Section("subscriptions " + i.ClusterKind)
	of := i.interfaceName() + "."
	var all []numbered
	for _, r := range i.Receives {
		if n.f.Format < lock.Format && r.Was != "" { // such a file has no subscriptions, so trust the //grain:was
			_, _ = s.Take(r.Was, r.DeclaredName)
		}

		fix := fmt.Sprintf("give the method for the new stream another name, and write //grain:dropped subscription %s%s", of, r.Method)
		all = append(all, numbered{
			pos:        r.Pos,
			name:       r.Method,
			was:        r.Was,
			shape:      r.DeclaredName,
			fix:        fix,
			misrenamed: lock.RenameWords(r.DeclaredName, n.renamedTypes),
		})
	}

	if !n.assignNumbers(s, "the stream of "+i.Name+".", all) {
		return
	}

	n.reportRemoved(i.Pos, s, "subscription", of, nil)
	methods := map[string]string{} // by first name
	for _, r := range i.Receives {
		r.First = r.Method
		if e := s.Entry(r.Method); e != nil && len(e.Was) > 0 {
			r.First = e.Was[0]
		}
		if other, taken := methods[r.First]; taken {
			n.report(r.Pos, "the methods %s and %s of %s both had the name %s first, so they would share one position in a stream: "+
				"give the new one another name", other, r.Method, i.Name, r.First)
		}

		methods[r.First] = r.Method
	}
}

// shared locks variables, streams, views and processes.
func (n *numberer) shared() {
	for _, v := range n.m.Variables {
		n.variable(v)
	}

	for _, stream := range n.m.Streams {
		s := n.f.Section("stream " + stream.DeclaredName)
		const fix = "declare a stream with another name"
		n.key(stream.Pos, s, stream.Key, fix)
		v := &versioned{t: stream.Elem, history: &stream.History, called: stream.DeclaredName}
		n.assignNumbers(s, "stream "+stream.DeclaredName+": its ", []numbered{n.ofVersions(v, stream.Pos, "event", fix)})
		n.plainEvents(stream)
	}

	for _, node := range n.m.Nodes {
		element := numbered{pos: node.Pos, name: "element", shape: n.m.Types.Shape(node.Elem), derived: true}
		n.assignNumbers(n.f.Section("view "+node.DeclaredName), "", []numbered{element})
	}

	for _, r := range n.m.Rules {
		// The section has no entries. It is kept so that the removal of the process is noticed.
		n.f.Section("process " + r.DeclaredName).KeepEmpty = true
	}
}

// variable locks the key and the type of a variable, and whether it is global. The values of a map, a register or a list may
// be migrated, but only with a way back, and not if they merge by field.
func (n *numberer) variable(v *Variable) {
	s := n.f.Section("variable " + v.DeclaredName)
	value := v.Value()
	n.global(v, s)
	n.key(v.Pos, s, v.Key, "declare a variable with another name beside it")

	if n.switchesMerging(v, s) {
		return
	}

	one := numbered{
		pos: v.Pos, name: "value", shape: n.m.Types.LatticeShape(value, nil), bits: bitsOf(value.types()...), ordered: value.ordered(),
		fix: "keep the type", otherFixes: orMove,
		misrenamed: n.m.Types.LatticeShape(value, n.renamedTypes),
	}

	if t := v.Values(); t != nil {
		// Migrations convert only the values. In "Map[string,Order]", before is "Map[string,". If that part has changed, no
		// migration helps, and the advice leaves it out.
		before := strings.TrimSuffix(one.shape, n.m.Types.Shape(t)+"]")
		one.versioned = &versioned{
			t:              t,
			history:        &v.History,
			before:         before,
			after:          "]",
			called:         v.DeclaredName,
			bitsBefore:     len(one.bits) - len(bitsOf(t)),
			neverRewritten: true,
		}

		if locked := s.Entry(one.name); locked != nil && strings.HasPrefix(locked.Shape, before) && !v.MergesFields {
			one.otherFixes = orMigrate + orMove
		}
	}

	n.assignNumbers(s, "variable "+v.DeclaredName+": its ", []numbered{one})
	for _, step := range v.History.Steps {
		if v.MergesFields {
			n.report(step.Func.Pos(), "%s migrates the values of variable %s, which merge by field, so there is no whole value to convert: "+
				"add, rename or drop fields instead%s", step.Func.Name(), v.DeclaredName, orMove)
		} else if step.Back == nil {
			n.report(step.Func.Pos(), "%s migrates the values of variable %s, which old silos and devices must go on reading: "+
				"write a //grain:migrate back function from %s to %s", step.Func.Name(),
				v.DeclaredName, n.m.Types.show(step.To.Go), n.m.Types.show(step.From.Go))
		}
	}

	n.warnOfMissingMigration(v)
}

// plainEvents refuses migrations of events that are strings or bytes. These are stored as they are, without a version
// number.
func (n *numberer) plainEvents(s *Stream) {
	for _, step := range s.History.Steps {
		if isPlainEvent(step.From) || isPlainEvent(step.To) {
			n.report(step.Func.Pos(), "%s migrates the events of stream %s from or to a text or bytes, which are stored without a version: "+
				"declare a stream with another name", step.Func.Name(), s.DeclaredName)
		}
	}
}

func isPlainEvent(t *Type) bool { return t.Class == String || t.Class == Bytes }

// key locks the key of a family of variables or of a stream. A single one has none.
func (n *numberer) key(pos token.Pos, s *lock.Section, key types.Type, fix string) {
	form := ""
	if key != nil {
		form = keyForm(key)
	}

	// A section without entries is new, and takes any key.
	if len(s.Entries) > 0 && s.Key != form {
		n.report(pos, "%s had %s and now has %s, so what is stored would not be found: keep the key, or %s (or, "+
			"if nothing was ever stored, delete its section in %s)", s.Title, keyText(s.Key), keyText(form), fix, lock.Name)
		return
	}

	s.Key = form
	n.keyFields(pos, s.Title, s, key)
}

func keyText(form string) string {
	if form == "" {
		return "no key"
	}
	return "keys of type " + form
}

// keyFields keeps the fields of a struct key in their order: a key is stored as their values, one after the other.
func (n *numberer) keyFields(pos token.Pos, of string, s *lock.Section, key types.Type) {
	fields := keyFields(key)
	if reordered(s.KeyFields, fields) {
		n.report(pos, "the key of %s had the fields %s and now has %s, so each key would find another one's data: keep the order",
			of, strings.Join(s.KeyFields, ", "), strings.Join(fields, ", "))
	}

	s.KeyFields = fields
}

// keyFields returns the names of the fields of a struct key, in order; nil for any other key.
func keyFields(key types.Type) (names []string) {
	if key == nil {
		return nil
	}

	s, isStruct := key.Underlying().(*types.Struct)
	if !isStruct {
		return nil
	}

	for f := range s.Fields() {
		inner := keyFields(f.Type())
		if inner == nil {
			names = append(names, f.Name())
		}

		for _, name := range inner {
			names = append(names, f.Name()+"."+name)
		}
	}

	return names
}

// sagas locks what runs store: the types of their data and signals, and the steps of each version.
func (n *numberer) sagas() {
	for _, s := range n.m.Sagas {
		data := &versioned{t: s.Data, history: &s.History, called: "saga:" + s.DeclaredName}
		all := []numbered{n.ofVersions(data, s.Pos, "data", "declare a saga with another name")}
		section := n.f.Section("saga " + s.DeclaredName)
		for _, v := range s.Versions {
			name := fmt.Sprint("version", v.Number)
			fix := fmt.Sprintf("give the new steps .Version(%d), and say with .Finishes(%d, …) or .Moves(%d, …) what becomes of unfinished runs",
				v.Number+1, v.Number, v.Number)
			if locked := section.Entry(name); locked != nil {
				fix = renamedSteps(locked.Shape, v.Steps) + fix
			} else if v.OnlyCompared {
				continue
			}

			all = append(all, numbered{pos: v.Pos, name: name, shape: v.Steps, fix: fix, misrenamed: lock.RenameWords(v.Steps, n.renamedTypes)})
		}

		n.assignNumbers(section, "saga "+s.DeclaredName+": ", all)
	}

	for _, s := range n.m.Signals {
		value := &versioned{t: s.Value, history: &s.History, called: "signal:" + s.DeclaredName}
		n.assignNumbers(n.f.Section("signal "+s.DeclaredName), "signal "+s.DeclaredName+": ",
			[]numbered{n.ofVersions(value, s.Pos, "value", "declare a signal with another name")})
	}
}

// renamedSteps returns the advice on steps that may have been renamed, or "". Both lists have the form "(call pay, step ship)".
// Under a new version, runs would take a renamed step for another one, and make it again.
func renamedSteps(locked, declared string) (advice string) {
	before := strings.Split(strings.Trim(locked, "()"), ", ")
	now := strings.Split(strings.Trim(declared, "()"), ", ")
	come := slices.DeleteFunc(slices.Clone(now), func(step string) bool { return slices.Contains(before, step) })
	for _, gone := range before {
		sort, old, _ := strings.Cut(gone, " ")
		i := slices.IndexFunc(come, func(step string) bool { return strings.HasPrefix(step, sort+" ") })

		// An Await has the name of its signal, and "back to pay" is no step.
		if i < 0 || sort == "await" || sort == "back" || slices.Contains(now, gone) {
			continue
		}

		advice += fmt.Sprintf("if %s is the renamed %s, add .Named(%q) to it; ", strings.TrimPrefix(come[i], sort+" "), old, old)
		come = slices.Delete(come, i, i+1)
	}

	if advice != "" {
		advice += "else "
	}

	return advice
}
