package check

import (
	"fmt"
	"go/token"
	"go/types"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/lock"
)

// This file records in the lock file everything that a cluster stores under a name: states, subscriptions, variables, streams,
// views, processes and sagas. Model.Number calls the lockFileUpdater's methods here. Each method gets a section of the lock file,
// describes what is stored as entrySpec values, and lets assignNumbers (numbers.go) compare them with the file. The file begins
// with helpers that determine which types are stored and which are sent. That decides which changes of a struct are allowed.
//
// To lock something is to record it in that file, so that an incompatible change is rejected later. A shape is the text by which
// the lock file describes the encoding of a type, such as "map[string]Order". A lattice is a CRDT type.

const (
	orMigrate = ", or write a //grain:migrate function from the old stored type to a new struct"
	// The changed struct may be nested deep inside the stored value.
	orMigrateEnclosing = ", or write a //grain:migrate function for the whole stored value: " +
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

	for _, migration := range m.Migrations {
		all = append(all, migration.From)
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

// reachableTypes returns the root types, and all types that they contain at any depth.
func reachableTypes(roots []*Type) map[*Type]bool {
	all := map[*Type]bool{}
	for roots = slices.Clone(roots); len(roots) > 0; roots = roots[1:] {
		if t := roots[0]; t != nil && !all[t] {
			all[t] = true
			roots = append(roots, parts(t)...)
		}
	}

	return all
}

// Stored returns the type that a state stores. A journal stores its events: its method Fold computes its state from them.
func (s *State) Stored() *Type {
	if s.Event != nil {
		return s.Event
	}
	return s.Type
}

// isStored reports whether calls of the method are stored in the ledger until they run.
func (m *Method) isStored() bool { return m.Durable || m.Reminder || m.wasStored }

// isStoredCall is like isStored, for a method's entry in the lock file.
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

// allLattices returns the types of all variables and fields of lattices, and the lattices inside them.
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

// ordered reports, for each integer in a lattice's shape, whether it is the value of a MaxRegister or a MinRegister.
func (l *Lattice) ordered() (all []bool) {
	for _, a := range l.Args {
		switch a := a.(type) {
		case *Type:
			all = append(all, slices.Repeat([]bool{crdtLattices[l.name] == "o"}, len(integerWidths(a)))...)
		case *Lattice:
			all = append(all, a.ordered()...)
		}
	}

	return all
}

// numberStates numbers the states of an implementation.
func (n *lockFileUpdater) numberStates(i *Impl) {
	if len(i.States) == 0 && !n.f.Has("state "+i.ClusterKind) {
		return
	}

	s := n.f.Section("state " + i.ClusterKind)
	prefix := i.interfaceName() + "."
	var specs []entrySpec
	for _, state := range i.States {
		v := &versionedValue{typ: state.Stored(), history: &state.History, dropName: prefix + state.Name}
		switch {
		case state.Event != nil:
			v.shapePrefix, v.shapeSuffix = "journal of ", " to "+n.m.Types.Shape(state.Type)
		case state.Durable: // a grains.State is not stored like a txn.State
			v.shapePrefix = "saved "
		}

		spec := n.versionedSpec(v, state.Pos, state.Name, addAnotherFix("state", state.Name))
		spec.formerName = state.Was
		spec.number = &state.Number
		specs = append(specs, spec)
	}

	if n.assignNumbers(s, "state "+i.Name+".", specs) {
		n.reportRemoved(i.Pos, s, "state", prefix, nil)
	}
}

// versionedSpec returns the entrySpec of a value that migrations may convert. v (migrate.go) has its type, the History to fill
// in, and the texts that surround the type in its shape. So a txn.State, a grains.State and a journal of one type have different
// shapes, and a change between them is rejected.
func (n *lockFileUpdater) versionedSpec(v *versionedValue, pos token.Pos, name, fix string) entrySpec {
	return entrySpec{pos: pos, name: name, shape: v.shape(n.m.Types, v.typ), bits: integerWidths(v.typ), fix: fix, otherFixes: orMigrate, versioned: v}
}

func (i *Impl) interfaceName() string { return types.Unalias(i.Iface).(*types.Named).Obj().Name() }

// lockSubscriptions locks the methods that receive events. How far a method has read its stream is stored under the method's
// original name.
func (n *lockFileUpdater) lockSubscriptions(i *Impl) {
	if len(i.Receives) == 0 && !n.f.Has("subscriptions "+i.ClusterKind) {
		return
	}

	s := n.f.Section("subscriptions " + i.ClusterKind)
	prefix := i.interfaceName() + "."
	var specs []entrySpec
	for _, r := range i.Receives {
		if n.f.Format < lock.Format && r.Was != "" { // such a file has no subscriptions, so trust the //grain:was
			_, _ = s.Take(r.Was, r.DeclaredName) // creates the entry under the old name
		}

		fix := fmt.Sprintf("give the method for the new stream another name, and write //grain:dropped subscription %s%s", prefix, r.Method)
		specs = append(specs, entrySpec{
			pos:             r.Pos,
			name:            r.Method,
			formerName:      r.Was,
			shape:           r.DeclaredName,
			fix:             fix,
			misrenamedShape: lock.RenameWords(r.DeclaredName, n.renamedTypes),
		})
	}

	if !n.assignNumbers(s, "the stream of "+i.Name+".", specs) {
		return
	}

	n.reportRemoved(i.Pos, s, "subscription", prefix, nil)
	methods := map[string]string{} // current method names, by original name
	for _, r := range i.Receives {
		r.First = r.Method
		if e := s.Entry(r.Method); e != nil && len(e.Was) > 0 {
			r.First = e.Was[0]
		}
		if other, taken := methods[r.First]; taken {
			n.reportBreaksData(r.Pos, "the methods %s and %s of %s both had the name %s first, so they would share one position in a stream: "+
				"give the new one another name", other, r.Method, i.Name, r.First)
		}

		methods[r.First] = r.Method
	}
}

// lockSharedKinds locks variables, streams, views and processes.
func (n *lockFileUpdater) lockSharedKinds() {
	for _, v := range n.m.Variables {
		n.lockVariable(v)
	}

	for _, stream := range n.m.Streams {
		s := n.f.Section("stream " + stream.DeclaredName)
		const fix = "declare a stream with another name"
		n.lockKey(stream.Pos, s, stream.Key, fix)
		v := &versionedValue{typ: stream.Elem, history: &stream.History, dropName: stream.DeclaredName}
		n.assignNumbers(s, "stream "+stream.DeclaredName+": its ", []entrySpec{n.versionedSpec(v, stream.Pos, "event", fix)})
		n.checkRawEvents(stream)
	}

	for _, node := range n.m.Nodes {
		element := entrySpec{pos: node.Pos, name: "element", shape: n.m.Types.Shape(node.Elem), transient: true}
		n.assignNumbers(n.f.Section("view "+node.DeclaredName), "", []entrySpec{element})
	}

	for _, r := range n.m.Rules {
		// The section has no entries. It is kept so that the removal of the process is noticed.
		n.f.Section("process " + r.DeclaredName).KeepEmpty = true
	}
}

// lockVariable locks the key and the type of a variable, and whether it is global. The values of a map, a register or a list may
// be migrated, but only with a reverse migration, and not if the map has variable.MergeFields.
func (n *lockFileUpdater) lockVariable(v *Variable) {
	s := n.f.Section("variable " + v.DeclaredName)
	value := v.Value()
	n.lockGlobal(v, s)
	n.lockKey(v.Pos, s, v.Key, "declare a variable with another name beside it")

	if n.changesMergeFields(v, s) {
		return
	}

	spec := entrySpec{
		pos: v.Pos, name: "value", shape: n.m.Types.LatticeShape(value, nil), bits: integerWidths(value.types()...), ordered: value.ordered(),
		fix: "keep the type", otherFixes: orMove,
		misrenamedShape: n.m.Types.LatticeShape(value, n.renamedTypes),
	}

	if t := v.Values(); t != nil {
		// Migrations convert only the values. In "Map[string,Order]", prefix is "Map[string,". If that part has changed, no
		// migration helps, and the advice leaves it out.
		prefix := strings.TrimSuffix(spec.shape, n.m.Types.Shape(t)+"]")
		spec.versioned = &versionedValue{
			typ:            t,
			history:        &v.History,
			shapePrefix:    prefix,
			shapeSuffix:    "]",
			dropName:       v.DeclaredName,
			prefixIntegers: len(spec.bits) - len(integerWidths(t)),
			neverRewritten: true,
		}

		if locked := s.Entry(spec.name); locked != nil && strings.HasPrefix(locked.Shape, prefix) && !v.MergesFields {
			spec.otherFixes = orMigrate + orMove
		}
	}

	n.assignNumbers(s, "variable "+v.DeclaredName+": its ", []entrySpec{spec})
	for _, step := range v.History.Steps {
		if v.MergesFields {
			n.reportBreaksData(step.Func.Pos(), "%s migrates the values of variable %s, which merge by field, so there is no whole value to convert: "+
				"add, rename or drop fields instead%s", step.Func.Name(), v.DeclaredName, orMove)
		} else if step.Back == nil {
			n.reportBreaksData(step.Func.Pos(), "%s migrates the values of variable %s, which old silos and devices must go on reading: "+
				"write a //grain:migrate back function from %s to %s", step.Func.Name(),
				v.DeclaredName, n.m.Types.typeString(step.To.Go), n.m.Types.typeString(step.From.Go))
		}
	}

	n.warnOfMissingMigration(v)
}

// checkRawEvents rejects migrations of events that are strings or bytes. These are stored as they are, without a version
// number.
func (n *lockFileUpdater) checkRawEvents(s *Stream) {
	for _, step := range s.History.Steps {
		if isRawEvent(step.From) || isRawEvent(step.To) {
			n.reportBreaksData(step.Func.Pos(), "%s migrates the events of stream %s from or to a text or bytes, which are stored without a version: "+
				"declare a stream with another name", step.Func.Name(), s.DeclaredName)
		}
	}
}

func isRawEvent(t *Type) bool { return t.Class == String || t.Class == Bytes }

// lockKey locks the key of a family of variables or of a stream. A single variable or stream has no key.
func (n *lockFileUpdater) lockKey(pos token.Pos, s *lock.Section, key types.Type, fix string) {
	keyType := ""
	if key != nil {
		keyType = keyShape(key)
	}

	// A section without entries is new, and accepts any key.
	if len(s.Entries) > 0 && s.Key != keyType {
		n.reportBreaksData(pos, "%s had %s and now has %s, so what is stored would not be found: keep the key, or %s (or, "+
			"if nothing was ever stored, delete its section in %s)", s.Title, keyText(s.Key), keyText(keyType), fix, lock.Name)
		return
	}

	s.Key = keyType
	n.lockKeyFields(pos, s.Title, s, key)
}

func keyText(keyType string) string {
	if keyType == "" {
		return "no key"
	}
	return "keys of type " + keyType
}

// lockKeyFields locks the order of the fields of a struct key, because a key is stored as the sequence of their values.
func (n *lockFileUpdater) lockKeyFields(pos token.Pos, owner string, s *lock.Section, key types.Type) {
	fields := keyFields(key)
	if reordered(s.KeyFields, fields) {
		n.reportBreaksData(pos, "the key of %s had the fields %s and now has %s, so each key would find another one's data: keep the order",
			owner, strings.Join(s.KeyFields, ", "), strings.Join(fields, ", "))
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

// lockSagas locks what the runs of sagas store: the types of their data and signals, and the steps of each version.
func (n *lockFileUpdater) lockSagas() {
	for _, s := range n.m.Sagas {
		data := &versionedValue{typ: s.Data, history: &s.History, dropName: "saga:" + s.DeclaredName}
		specs := []entrySpec{n.versionedSpec(data, s.Pos, "data", "declare a saga with another name")}
		section := n.f.Section("saga " + s.DeclaredName)
		for _, v := range s.Versions {
			name := fmt.Sprint("version", v.Number)
			fix := fmt.Sprintf("give the new steps .Version(%d), and say with .Finishes(%d, …) or .Moves(%d, …) what becomes of unfinished runs",
				v.Number+1, v.Number, v.Number)
			if locked := section.Entry(name); locked != nil {
				fix = renamedStepsAdvice(locked.Shape, v.Steps) + fix
			} else if v.OnlyCompared {
				continue
			}

			specs = append(specs, entrySpec{pos: v.Pos, name: name, shape: v.Steps, fix: fix, misrenamedShape: lock.RenameWords(v.Steps, n.renamedTypes)})
		}

		n.assignNumbers(section, "saga "+s.DeclaredName+": ", specs)
	}

	for _, s := range n.m.Signals {
		value := &versionedValue{typ: s.Value, history: &s.History, dropName: "signal:" + s.DeclaredName}
		n.assignNumbers(n.f.Section("signal "+s.DeclaredName), "signal "+s.DeclaredName+": ",
			[]entrySpec{n.versionedSpec(value, s.Pos, "value", "declare a signal with another name")})
	}
}

// renamedStepsAdvice returns the advice on steps that may have been renamed, or "". Both lists have the form "(call pay, step
// ship)". Under a new version, runs would mistake a renamed step for a new one, and execute it again.
func renamedStepsAdvice(locked, declared string) (advice string) {
	oldSteps := strings.Split(strings.Trim(locked, "()"), ", ")
	newSteps := strings.Split(strings.Trim(declared, "()"), ", ")
	added := slices.DeleteFunc(slices.Clone(newSteps), func(step string) bool { return slices.Contains(oldSteps, step) })
	for _, oldStep := range oldSteps {
		kind, oldName, _ := strings.Cut(oldStep, " ")
		i := slices.IndexFunc(added, func(step string) bool { return strings.HasPrefix(step, kind+" ") })

		// An Await step is named after its signal, and "back to pay" is not a step.
		if i < 0 || kind == "await" || kind == "back" || slices.Contains(newSteps, oldStep) {
			continue
		}

		advice += fmt.Sprintf("if %s is the renamed %s, add .Named(%q) to it; ", strings.TrimPrefix(added[i], kind+" "), oldName, oldName)
		added = slices.Delete(added, i, i+1)
	}

	if advice != "" {
		advice += "else "
	}

	return advice
}
