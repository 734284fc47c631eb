package check

import (
	"errors"
	"fmt"
	"go/token"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
	"github.com/martinelli-go/martinelli/codegen/internal/lock"
)

// This file has Model.Number, the second pass, which grainc calls after Check has found no errors. It first applies the
// renames to the lock file (renames.go). Then, for each section, it lists what the source declares as values of type
// numbered, and passes them to assignNumbers. That keeps the number of a known name, gives a new name a new number, and
// reports a changed shape or a narrower integer. At the end Number reports what the lock file has and the source lacks
// (dropped.go).

// Number gives everything its number from the lock file f, which it brings up to date in memory. previous is the code that
// was generated last, or "". If there are problems other than warnings, use neither the numbers nor f.
func (m *Model) Number(f *lock.File, previous string) []load.Problem {
	n := numberer{m: m, f: f, servedJSON: strings.Contains(previous, "func "+load.SchemaFunc+"(")}

	// The order matters. group and place must see which sections the file had, before others are made. Renames come before
	// anything is looked up by name. Methods come before types, because a stored call makes its types stored. Orphans can be
	// told only after all sections are marked, and the hashes need all numbers.
	if f.Format < lock.Format {
		n.upgrade(previous)
	}

	for _, i := range m.Impls {
		n.group(i)
		n.place(i)
	}

	n.moveMessages()
	n.renameSections()
	n.likelyRenames = n.guessRenames()

	for _, i := range m.Interfaces {
		n.iface(i)
	}

	for _, o := range m.Observers {
		n.observer(o)
	}

	n.migrated, n.inVariables, n.sent = reach(m.migratedTypes()), reach(m.variableTypes()), reach(m.sentTypes())
	n.stored = reach(slices.Concat(m.migratedTypes(), m.variableTypes(), m.storedCallTypes()))

	for _, t := range m.Types.All {
		n.namedType(t)
	}

	for _, l := range m.Lattices {
		n.lattice(l)
	}

	for _, i := range m.Impls {
		n.states(i)
		n.subscriptions(i)
	}

	n.shared()
	n.rooms()
	n.fileStores()
	n.sagas()
	n.errors()
	n.reportOrphans()
	n.reportUnusedMigrations()

	if !n.failed() {
		m.checker.folds()
		for _, i := range m.Interfaces {
			s := f.Section("interface " + i.Name)
			i.Fingerprint = m.fingerprint(i)
			if s.Lineage == 0 {
				s.Lineage = i.Fingerprint
			}

			i.Lineage = s.Lineage
			s.Version = i.Version
		}
	}

	slices.SortStableFunc(n.problems, func(a, b load.Problem) int { return a.Pos.Offset - b.Pos.Offset })
	return n.problems
}

// numberer is the state of Model.Number.
type numberer struct {
	m        *Model
	f        *lock.File
	problems []load.Problem
	// likelyRenames are structs and interfaces that were most likely renamed without a comment: new names by old ones.
	likelyRenames map[string]string
	// stored are the types that are part of something stored, sent those that are part of a call. All others are derived.
	stored, sent map[*Type]bool
	// migrated are the stored types that a migration can change. inVariables are those that variables hold.
	migrated, inVariables map[*Type]bool
	// renamedTypes are the types that renameSections has renamed in all locked shapes: new names by old ones.
	renamedTypes map[string]string
	// lost are the kinds whose loss has been reported.
	lost []string
	// servedJSON says that the previous code had names in JSON, so clients may depend on them.
	servedJSON bool
}

// numbered is one declaration that gets an entry in a section of the lock file, with the advice for reports about it.
type numbered struct {
	pos              token.Pos
	name, was, shape string
	bits             []int   // the widths of the integers in shape
	ordered          []bool  // of each of bits: replicas compare the integer, so all must be able to decode it
	fix              string  // what to advise if the shape has changed
	otherFixes       string  // other fixes, which also serve a narrower integer: ", or …"
	number           *uint32 // where the number goes; may be nil
	// misrenamed is shape after renamedTypes were applied to words in it that are no names of the application's types, such
	// as Set or the name of a stream. Renaming replaces words blindly, so a locked shape that equals misrenamed has not
	// changed, and is restored.
	misrenamed string
	// method is the name by which a changed signature is accepted, "" for what is no method.
	method string
	// onlySent says that values travel in calls, and are not stored.
	onlySent bool
	// derived says that no value outlives a build, so the shape may change.
	derived bool
	// versioned is set if migrations may change the shape.
	versioned *versioned
}

// another returns the advice to leave a declaration as it was, and to add a second one.
func another(what, name string) string {
	return fmt.Sprintf("leave it as it was and add a %s under another name, say %s2", what, name)
}

// report refuses a change for the sake of stored data.
func (n *numberer) report(pos token.Pos, format string, args ...any) {
	n.refuse(load.BreaksData, pos, format, args...)
}

// mistake reports an error in a directive, a migration or the lock file.
func (n *numberer) mistake(pos token.Pos, format string, args ...any) {
	n.refuse(load.BreaksNothing, pos, format, args...)
}

func (n *numberer) refuse(breaks load.Breaks, pos token.Pos, format string, args ...any) {
	n.problems = append(n.problems, load.Problem{Pos: n.m.position(pos), Text: fmt.Sprintf(format, args...), Breaks: breaks})
}

// breaks returns what an incompatible change breaks.
func breaks(isStored bool) load.Breaks {
	if isStored {
		return load.BreaksData
	}
	return load.BreaksBuilds
}

func (n *numberer) warn(pos token.Pos, format string, args ...any) {
	n.problems = append(n.problems, load.Problem{Pos: n.m.position(pos), Text: fmt.Sprintf(format, args...), Warning: true})
}

func (n *numberer) failed() bool {
	return slices.ContainsFunc(n.problems, func(p load.Problem) bool { return !p.Warning })
}

// position returns where a problem is shown. A problem without a position is shown at the package clause of the first file.
func (m *Model) position(pos token.Pos) token.Position {
	if !pos.IsValid() && len(m.Package.Files) > 0 {
		pos = m.Package.Files[0].Package
	}
	return m.Fset.Position(pos)
}

// iface locks the kind and the key of an interface, and numbers its methods.
func (n *numberer) iface(i *Interface) {
	s := n.f.Section("interface " + i.Name)
	n.kind(s, i)
	key := keyForm(i.Key)
	if s.Key != "" && s.Key != key {
		n.refuse(breaks(n.hasStored(s, i.Kind)), i.Pos, "the key of %s was %s and is now %s, "+
			"so neither callers nor what is stored would find its grains: keep the key, "+
			"and declare another interface for grains with the new one (or, if there never were any, delete the section of %s in %s)",
			i.Name, s.Key, key, i.Name, lock.Name)
	}

	s.Key = key
	n.keyFields(i.Pos, i.Name, s, i.Key)
	if !n.assignNumbers(s, "method "+i.Name+".", n.methods(i)) {
		return
	}

	for _, method := range i.Methods {
		if e := s.Entry(method.Name); e != nil {
			n.arguments(i, method, e)

			// Calls that an earlier build has stored may still wait. So a method that was durable or a reminder stays
			// marked.
			method.wasStored = !method.Durable && !method.Reminder && isStoredCall(e)
			e.Stored = method.wasStored
			e.Traits = strings.Join(method.directives(), " ")
			if method.Ordered {
				e.Traits = "ordered"
			}
		}
	}

	n.jsonParams(s, i.Methods)
	n.reportRemoved(i.Pos, s, "method", i.Name+".", isStoredCall)
}

// arguments locks the order of the arguments of a stored call, by their names.
func (n *numberer) arguments(i *Interface, m *Method, e *lock.Entry) {
	// A method that is no longer durable keeps its locked arguments.
	if len(m.Params) < 2 || !m.Durable && len(e.Arguments) == 0 {
		return
	}

	var names []string
	for at, p := range m.Params {
		if p.Name == "" || p.Name == "_" {
			p.Name = fmt.Sprint(at + 1)
		}
		names = append(names, p.Name)
	}

	if reordered(e.Arguments, names) {
		n.report(m.Pos, "method %s.%s took (%s) and now takes (%s), so calls that wait would have their arguments mixed up: keep the order",
			i.Name, m.Name, strings.Join(e.Arguments, ", "), strings.Join(names, ", "))
	}

	e.Arguments = names
}

// reordered says whether a name has different positions in two lists.
func reordered(before, after []string) bool {
	for i, name := range before {
		if at := slices.Index(after, name); at >= 0 && at != i {
			return true
		}
	}

	return false
}

// namedType numbers the fields of a struct. For any other named recursive type, it locks the definition.
func (n *numberer) namedType(t *Type) {
	title := n.m.Types.Title(t)
	derived := !n.stored[t] && !n.sent[t]
	if t.Class != Struct && t.isNamedInLock() {
		made := numbered{
			pos:        t.Pos,
			name:       "definition",
			shape:      n.m.Types.unfolded(t),
			bits:       bitsOf(t.Key, t.Elem),
			fix:        another("type", title),
			otherFixes: n.otherFixes(t),
			derived:    derived,
			onlySent:   !n.stored[t],
		}

		n.assignNumbers(n.f.Section("type "+title), "type "+title+": its ", []numbered{made})
	}

	if t.Class != Struct || len(t.Fields) == 0 && !n.f.Has("struct "+title) {
		return
	}

	var all []numbered
	var fields []jsonField
	for _, f := range t.Fields {
		fields = append(fields, jsonField{f.Pos, f.Name, &f.JSON})
		all = append(all, numbered{
			pos: f.Pos, name: f.Name, was: f.Was, shape: n.m.Types.Shape(f.Type), bits: bitsOf(f.Type), number: &f.Number, derived: derived,
			fix: another("field", f.Name), otherFixes: n.otherFixes(t), onlySent: !n.stored[t],
		})
	}

	s := n.f.Section("struct " + title)
	if n.assignNumbers(s, "field "+title+".", all) && n.stored[t] {
		n.reportRemoved(t.Pos, s, "field", title+".", nil)
	}

	n.jsonNames(s, fields)
}

// otherFixes returns the advice on how a stored value that contains t can change its type: by a migration, or by a move to
// another variable.
func (n *numberer) otherFixes(t *Type) (otherFixes string) {
	if n.migrated[t] {
		otherFixes += orMigrateAround
	}
	if n.inVariables[t] {
		otherFixes += orMove
	}

	return otherFixes
}

func (n *numberer) errors() {
	if len(n.m.Errors) == 0 && !n.f.Has("errors") {
		return
	}

	var all []numbered
	for _, e := range n.m.Errors {
		shape := "variable"
		if e.Type != nil {
			shape = "struct"
		}

		all = append(all, numbered{
			pos:      e.Pos,
			name:     e.Name,
			was:      e.Was,
			shape:    shape,
			fix:      "give the new error another name",
			number:   &e.Number,
			onlySent: true,
		})
	}

	s := n.f.Section("errors")
	n.assignNumbers(s, "error ", all)
	n.jsonErrors(s)
}

// lattice numbers the fields of a struct of lattices. None may go: replicas refuse states with fields that
// they do not know, rather than lose what is in them.
func (n *numberer) lattice(l *LatticeStruct) {
	s := n.f.Section("lattice " + l.Name)
	s.First = 2 // 1 is the version
	var all []numbered
	var fields []jsonField
	for _, field := range l.Fields {
		fields = append(fields, jsonField{field.Var.Pos(), field.Name, &field.JSON})
		all = append(all, numbered{
			pos: field.Var.Pos(), name: field.Name, was: field.Was, shape: n.m.Types.LatticeShape(field.Lattice, nil), bits: bitsOf(field.Lattice.types()...),
			ordered: field.Lattice.ordered(),
			fix:     another("field", field.Name), otherFixes: orMove, number: &field.Number, misrenamed: n.m.Types.LatticeShape(field.Lattice, n.renamedTypes),
		})
	}

	if !n.assignNumbers(s, "field "+l.Name+".", all) {
		return
	}

	n.jsonNames(s, fields)
	for _, gone := range s.Missing() {
		n.report(l.Type.Pos(),
			"field %s of the lattice %s is gone, so states that hold it could not be read: keep it, "+
				"or write //grain:was %s above what it is called now (or, if nothing was ever stored or sent, delete its line in %s)",
			gone.Name, l.Name, gone.Name, lock.Name)
	}

	slices.SortFunc(l.Fields, func(a, b *LatticeField) int { return int(a.Number) - int(b.Number) })
}

// assignNumbers applies the renames of all, the declarations of the section s, and gives each its number. what begins their
// names in reports. It returns false, and numbers nothing, if renames conflict so that names cannot be matched with entries.
func (n *numberer) assignNumbers(s *lock.Section, what string, all []numbered) bool {
	var renames []lock.Rename
	for _, one := range all {
		renames = append(renames, lock.Rename{Name: one.name, Was: one.was})
	}

	// told stays true if all errors are unknown old names. Then only those declarations are skipped.
	errs := s.Rename(renames)
	told := true
	for k, err := range errs {
		if err != nil {
			n.reportRenameError(all[k].pos, what, all[k].name, err)
			told = told && errors.As(err, new(*lock.Unknown))
		}
	}

	if !told {
		return false
	}

	for k, one := range all {
		if errs[k] != nil {
			continue
		}
		n.assignNumber(s, what, one)
	}

	return true
}

// assignNumber gives one declaration its number. It reports a changed shape or width, unless a migration covers the change
// or the value is derived.
func (n *numberer) assignNumber(s *lock.Section, what string, one numbered) {
	const unlessUnused = "(or, if nothing ever was, delete its line in " + lock.Name + ")"
	if one.versioned != nil {
		n.migrate(s, one)
	}

	locked := s.Entry(one.name)
	switch {
	case locked == nil: // a new name
	case one.method != "" && !isStoredCall(locked) && n.f.Format == lock.Format: // older files do not say which calls were stored
		// gRPC finds a method by its name, so a new number would not keep its old callers out.
		one.onlySent = true
		if !n.m.HasProto && !n.changeSignature(what, one, locked) {
			_, _ = s.Take(one.name, one.shape) // so that it does not count as removed
			return
		}
	case one.derived && one.number == nil: // no encoding has its number, so the entry is overwritten
		locked.Shape = one.shape
		locked.Bits = one.bits
	case one.derived:
		// The field gets another number: a dropped variable may still hold the struct, and may be declared again.
		if _, _, narrows := locked.Narrowed(one.bits); locked.Shape != one.shape || narrows && n.f.Format == lock.Format {
			locked.Retired = true
			locked = nil
		}
	case one.misrenamed != "" && locked.Shape == one.misrenamed:
		locked.Shape = one.shape
	}

	number, err := s.Take(one.name, one.shape)
	if one.number != nil {
		*one.number = number
	}

	e := s.Entry(one.name)
	if changed := (*lock.Changed)(nil); errors.As(err, &changed) {
		n.refuse(breaks(!one.onlySent), one.pos, "%s%s was %s and is now %s, so what was sent or stored before could not be read: %s %s",
			what, one.name, changed.Locked, changed.Declared, n.changeAdvice(changed, one.fix+one.otherFixes), unlessUnused)
		return
	}

	if n.f.Format < lock.Format { // such a file has neither widths nor earlier names
		e.Remember(one.was)
	} else if was, now, narrows := e.Narrowed(one.bits); locked == e && narrows {
		n.refuse(breaks(!one.onlySent), one.pos, "%s%s had an integer of %d bits, which now has %d, "+
			"so a larger value that was sent or stored before could not be read: keep the width%s %s", what, one.name, was, now, one.otherFixes, unlessUnused)
		return
	} else if locked != nil && widensOrdered(e, one) {
		n.report(one.pos, "%s%s has a wider integer in a MaxRegister or a MinRegister, which an old build could not compare: keep the width%s %s",
			what, one.name, one.otherFixes, unlessUnused)
		return
	}

	e.SetBits(one.bits)
}

// widensOrdered says whether an integer that replicas compare has more bits now than e has locked.
func widensOrdered(e *lock.Entry, one numbered) bool {
	for i, ordered := range one.ordered {
		if ordered && i < len(e.Bits) && e.Bits[i] < one.bits[i] {
			return true
		}
	}

	return false
}

// signature is what is locked of a method.
func (m *Model) signature(method *Method) string {
	var args []string
	for _, p := range method.Params {
		args = append(args, m.Types.Shape(p.Type))
	}

	text := "(" + strings.Join(args, ", ") + ")"
	if method.Stream {
		text += " stream"
	}
	if method.Result != nil {
		text += " " + m.Types.Shape(method.Result)
	}

	return text
}
