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

// This file contains Model.Number, the second pass, which grainc calls after Check has found no errors. It first applies the
// renames to the lock file (renames.go). Then, for each section, it describes the declarations in the source as entrySpec values,
// and passes them to assignNumbers. That method keeps the number of a known name, assigns a new number to a new name, and reports
// a changed shape or a narrower integer. At the end, Number reports what is in the lock file but no longer in the source
// (dropped.go).
//
// To lock something is to record it in the lock file, so that an incompatible change is rejected later. A shape is the text by
// which the lock file describes the encoding of a type, such as "map[string]Order". A retired entry was removed from the source,
// and only reserves its number. A stored call is a call of a durable or reminder method.

// Number assigns all numbers from the lock file f, which it brings up to date in memory. previous is the code that was generated
// last, or "". If there are problems other than warnings, use neither the numbers nor f.
func (m *Model) Number(f *lock.File, previous string) []load.Problem {
	n := lockFileUpdater{m: m, f: f, hadJSONNames: strings.Contains(previous, "func "+load.SchemaFunc+"(")}

	// The order matters. lockGrouping and lockPlacement must see which sections the file had, before other sections are created.
	// Renames come before any lookup by name. Methods come before types, because the types of a stored call count as stored.
	// Orphans, the sections whose declaration was removed, can be detected only after all sections are marked, and the hashes
	// need all numbers.
	if f.Format < lock.Format {
		n.upgradeLockFile(previous)
	}

	for _, i := range m.Impls {
		n.lockGrouping(i)
		n.lockPlacement(i)
	}

	n.moveMessages()
	n.renameSections()
	n.likelyRenames = n.guessRenames()

	for _, i := range m.Interfaces {
		n.numberInterface(i)
	}

	for _, o := range m.Observers {
		n.numberObserver(o)
	}

	n.migrated, n.inVariables, n.sent = reachableTypes(m.migratedTypes()), reachableTypes(m.variableTypes()), reachableTypes(m.sentTypes())
	n.stored = reachableTypes(slices.Concat(m.migratedTypes(), m.variableTypes(), m.storedCallTypes()))

	for _, t := range m.Types.All {
		n.numberNamedType(t)
	}

	for _, l := range m.Lattices {
		n.numberLattice(l)
	}

	for _, i := range m.Impls {
		n.numberStates(i)
		n.lockSubscriptions(i)
	}

	n.lockSharedKinds()
	n.lockRooms()
	n.lockFileStores()
	n.lockSagas()
	n.numberErrors()
	n.reportOrphans()
	n.reportUnusedMigrations()

	if !n.failed() {
		m.checker.fingerprintFolds()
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

// lockFileUpdater is the state of Model.Number.
type lockFileUpdater struct {
	m        *Model
	f        *lock.File
	problems []load.Problem
	// likelyRenames maps old names to new names for the structs and interfaces that were most likely renamed without //grain:was.
	likelyRenames map[string]string
	// stored are the types that are part of something stored, and sent are the types that are part of a call. All others are
	// transient.
	stored, sent map[*Type]bool
	// migrated are the stored types that a migration can change. inVariables are those that variables hold.
	migrated, inVariables map[*Type]bool
	// renamedTypes maps old names to new names for the types that renameSections has renamed in all locked shapes.
	renamedTypes map[string]string
	// lostKinds are the kinds whose loss has been reported.
	lostKinds []string
	// hadJSONNames is true if the previously generated code had JSON names, so that clients may depend on them.
	hadJSONNames bool
}

// entrySpec describes one declaration that gets an entry in a section of the lock file, with the advice for error messages about
// it.
type entrySpec struct {
	pos                     token.Pos
	name, formerName, shape string
	bits                    []int   // the widths of the integers in shape
	ordered                 []bool  // for each element of bits: whether replicas compare the integer, so that all of them must be able to decode it
	fix                     string  // what to advise if the shape has changed
	otherFixes              string  // alternative advice, which also applies to a narrower integer: ", or …"
	number                  *uint32 // receives the assigned number; may be nil
	// misrenamedShape is shape after applying renamedTypes to words in it that are not names of the application's types, such as
	// Set or the name of a stream. Renaming replaces words blindly, so a locked shape that equals misrenamedShape has not really
	// changed, and is restored.
	misrenamedShape string
	// method is the name under which the user accepts a changed signature. It is "" if the declaration is not a method.
	method string
	// onlySent is true if values are sent in calls but never stored.
	onlySent bool
	// transient is true if no value outlives a build, so the shape may change.
	transient bool
	// versioned is set if migrations may change the shape.
	versioned *versionedValue
}

// addAnotherFix returns the advice to leave a declaration as it was, and to add a second one.
func addAnotherFix(noun, name string) string {
	return fmt.Sprintf("leave it as it was and add a %s under another name, say %s2", noun, name)
}

// reportBreaksData reports a change that is incompatible with stored data.
func (n *lockFileUpdater) reportBreaksData(pos token.Pos, format string, args ...any) {
	n.addError(load.BreaksData, pos, format, args...)
}

// reportInvalid reports an error in a directive, a migration or the lock file.
func (n *lockFileUpdater) reportInvalid(pos token.Pos, format string, args ...any) {
	n.addError(load.BreaksNothing, pos, format, args...)
}

func (n *lockFileUpdater) addError(breaks load.Breaks, pos token.Pos, format string, args ...any) {
	n.problems = append(n.problems, load.Problem{Pos: n.m.position(pos), Text: fmt.Sprintf(format, args...), Breaks: breaks})
}

// breakageOf returns what an incompatible change breaks: stored data, or only calls between builds.
func breakageOf(isStored bool) load.Breaks {
	if isStored {
		return load.BreaksData
	}
	return load.BreaksBuilds
}

func (n *lockFileUpdater) warn(pos token.Pos, format string, args ...any) {
	n.problems = append(n.problems, load.Problem{Pos: n.m.position(pos), Text: fmt.Sprintf(format, args...), Warning: true})
}

func (n *lockFileUpdater) failed() bool {
	return slices.ContainsFunc(n.problems, func(p load.Problem) bool { return !p.Warning })
}

// position returns where a problem is shown. A problem without a position is shown at the package clause of the first file.
func (m *Model) position(pos token.Pos) token.Position {
	if !pos.IsValid() && len(m.Package.Files) > 0 {
		pos = m.Package.Files[0].Package
	}
	return m.Fset.Position(pos)
}

// numberInterface locks the kind and the key of an interface, and numbers its methods.
func (n *lockFileUpdater) numberInterface(i *Interface) {
	s := n.f.Section("interface " + i.Name)
	n.lockKind(s, i)
	key := keyShape(i.Key)
	if s.Key != "" && s.Key != key {
		n.addError(breakageOf(n.hasStored(s, i.Kind)), i.Pos, "the key of %s was %s and is now %s, "+
			"so neither callers nor what is stored would find its grains: keep the key, "+
			"and declare another interface for grains with the new one (or, if there never were any, delete the section of %s in %s)",
			i.Name, s.Key, key, i.Name, lock.Name)
	}

	s.Key = key
	n.lockKeyFields(i.Pos, i.Name, s, i.Key)
	if !n.assignNumbers(s, "method "+i.Name+".", n.methodSpecs(i)) {
		return
	}

	for _, method := range i.Methods {
		if e := s.Entry(method.Name); e != nil {
			n.lockArguments(i, method, e)

			// Calls that an earlier build has stored may still be pending. So a method that was durable or a reminder stays
			// marked as stored.
			method.wasStored = !method.Durable && !method.Reminder && isStoredCall(e)
			e.Stored = method.wasStored
			e.Traits = strings.Join(method.directives(), " ")
			if method.Ordered {
				e.Traits = "ordered"
			}
		}
	}

	n.assignJSONParams(s, i.Methods)
	n.reportRemoved(i.Pos, s, "method", i.Name+".", isStoredCall)
}

// lockArguments locks the order of the arguments of a stored call, by their names.
func (n *lockFileUpdater) lockArguments(i *Interface, m *Method, e *lock.Entry) {
	// A method that is no longer durable keeps its locked arguments.
	if len(m.Params) < 2 || !m.Durable && len(e.Arguments) == 0 {
		return
	}

	var names []string
	for pos, p := range m.Params {
		if p.Name == "" || p.Name == "_" {
			p.Name = fmt.Sprint(pos + 1)
		}
		names = append(names, p.Name)
	}

	if reordered(e.Arguments, names) {
		n.reportBreaksData(m.Pos, "method %s.%s took (%s) and now takes (%s), so pending calls would have their arguments mixed up: keep the order",
			i.Name, m.Name, strings.Join(e.Arguments, ", "), strings.Join(names, ", "))
	}

	e.Arguments = names
}

// reordered reports whether a name has different positions in two lists.
func reordered(before, after []string) bool {
	for i, name := range before {
		if j := slices.Index(after, name); j >= 0 && j != i {
			return true
		}
	}

	return false
}

// numberNamedType numbers the fields of a struct. For any other named recursive type, it locks the definition.
func (n *lockFileUpdater) numberNamedType(t *Type) {
	title := n.m.Types.Title(t)
	transient := !n.stored[t] && !n.sent[t]
	if t.Class != Struct && t.hasOwnLockSection() {
		definition := entrySpec{
			pos:        t.Pos,
			name:       "definition",
			shape:      n.m.Types.expandedShape(t),
			bits:       integerWidths(t.Key, t.Elem),
			fix:        addAnotherFix("type", title),
			otherFixes: n.otherFixes(t),
			transient:  transient,
			onlySent:   !n.stored[t],
		}

		n.assignNumbers(n.f.Section("type "+title), "type "+title+": its ", []entrySpec{definition})
	}

	if t.Class != Struct || len(t.Fields) == 0 && !n.f.Has("struct "+title) {
		return
	}

	var specs []entrySpec
	var fields []jsonField
	for _, f := range t.Fields {
		fields = append(fields, jsonField{f.Pos, f.Name, &f.JSON})
		specs = append(specs, entrySpec{
			pos: f.Pos, name: f.Name, formerName: f.Was, shape: n.m.Types.Shape(f.Type), bits: integerWidths(f.Type), number: &f.Number, transient: transient,
			fix: addAnotherFix("field", f.Name), otherFixes: n.otherFixes(t), onlySent: !n.stored[t],
		})
	}

	s := n.f.Section("struct " + title)
	if n.assignNumbers(s, "field "+title+".", specs) && n.stored[t] {
		n.reportRemoved(t.Pos, s, "field", title+".", nil)
	}

	n.assignJSONNames(s, fields)
}

// otherFixes returns advice on how a stored value that contains t can change its type: by a migration, or by a dataflow.Move to
// another variable.
func (n *lockFileUpdater) otherFixes(t *Type) (otherFixes string) {
	if n.migrated[t] {
		otherFixes += orMigrateEnclosing
	}
	if n.inVariables[t] {
		otherFixes += orMove
	}

	return otherFixes
}

func (n *lockFileUpdater) numberErrors() {
	if len(n.m.Errors) == 0 && !n.f.Has("errors") {
		return
	}

	var specs []entrySpec
	for _, e := range n.m.Errors {
		shape := "variable"
		if e.Type != nil {
			shape = "struct"
		}

		specs = append(specs, entrySpec{
			pos:        e.Pos,
			name:       e.Name,
			formerName: e.Was,
			shape:      shape,
			fix:        "give the new error another name",
			number:     &e.Number,
			onlySent:   true,
		})
	}

	s := n.f.Section("errors")
	n.assignNumbers(s, "error ", specs)
	n.assignJSONErrors(s)
}

// numberLattice numbers the fields of a CRDT struct (//crdt:lattice). No field may be removed, because stored states may still
// contain its data.
func (n *lockFileUpdater) numberLattice(l *LatticeStruct) {
	s := n.f.Section("lattice " + l.Name)
	s.First = 2 // the number 1 is taken by the version in the encoding of a lattice
	var specs []entrySpec
	var fields []jsonField
	for _, field := range l.Fields {
		fields = append(fields, jsonField{field.Var.Pos(), field.Name, &field.JSON})
		specs = append(specs, entrySpec{
			pos: field.Var.Pos(), name: field.Name, formerName: field.Was,
			shape: n.m.Types.LatticeShape(field.Lattice, nil), bits: integerWidths(field.Lattice.types()...),
			ordered: field.Lattice.ordered(),
			fix:     addAnotherFix("field", field.Name), otherFixes: orMove, number: &field.Number,
			misrenamedShape: n.m.Types.LatticeShape(field.Lattice, n.renamedTypes),
		})
	}

	if !n.assignNumbers(s, "field "+l.Name+".", specs) {
		return
	}

	n.assignJSONNames(s, fields)
	for _, removed := range s.Missing() {
		n.reportBreaksData(l.Type.Pos(),
			"field %s of the lattice %s is gone, so states that hold it could not be read: keep it, "+
				"or write //grain:was %s above what it is called now (or, if nothing was ever stored or sent, delete its line in %s)",
			removed.Name, l.Name, removed.Name, lock.Name)
	}

	slices.SortFunc(l.Fields, func(a, b *LatticeField) int { return int(a.Number) - int(b.Number) })
}

// assignNumbers applies the renames of specs, the declarations of the section s, and assigns each its number. prefix precedes
// their names in error messages. It returns false, and numbers nothing, if renames conflict so that names cannot be matched with
// entries.
func (n *lockFileUpdater) assignNumbers(s *lock.Section, prefix string, specs []entrySpec) bool {
	var renames []lock.Rename
	for _, spec := range specs {
		renames = append(renames, lock.Rename{Name: spec.name, Was: spec.formerName})
	}

	// onlyUnknownNames stays true if all errors are unknown old names. Then only those declarations are skipped.
	errs := s.Rename(renames)
	onlyUnknownNames := true
	for k, err := range errs {
		if err != nil {
			n.reportRenameError(specs[k].pos, prefix, specs[k].name, err)
			onlyUnknownNames = onlyUnknownNames && errors.As(err, new(*lock.Unknown))
		}
	}

	if !onlyUnknownNames {
		return false
	}

	for k, spec := range specs {
		if errs[k] != nil {
			continue
		}
		n.assignNumber(s, prefix, spec)
	}

	return true
}

// assignNumber assigns the number of one declaration. It reports a changed shape or width, unless a migration covers the change
// or the value is transient.
func (n *lockFileUpdater) assignNumber(s *lock.Section, prefix string, spec entrySpec) {
	const unlessUnused = "(or, if nothing ever was, delete its line in " + lock.Name + ")"
	if spec.versioned != nil {
		n.migrate(s, spec)
	}

	locked := s.Entry(spec.name)
	switch {
	case locked == nil: // a new name
	case spec.method != "" && !isStoredCall(locked) && n.f.Format == lock.Format: // older files do not record which calls were stored
		// gRPC finds a method by its name, so a new number would not stop callers with the old signature from reaching it. A
		// package with a .proto file therefore cannot accept the change.
		spec.onlySent = true
		if !n.m.HasProto && !n.checkSignatureChange(prefix, spec, locked) {
			_, _ = s.Take(spec.name, spec.shape) // so that it does not count as removed
			return
		}
	case spec.transient && spec.number == nil: // its number appears in no encoding, so the entry is overwritten
		locked.Shape = spec.shape
		locked.Bits = spec.bits
	case spec.transient:
		// The field gets another number: a variable with //grain:dropped may still hold the struct, and may be declared again.
		if _, _, narrows := locked.Narrowed(spec.bits); locked.Shape != spec.shape || narrows && n.f.Format == lock.Format {
			locked.Retired = true
			locked = nil
		}
	case spec.misrenamedShape != "" && locked.Shape == spec.misrenamedShape:
		locked.Shape = spec.shape
	}

	// Take marks the entry as still declared and returns its number, which is new for a new name. It fails if the shape has
	// changed.
	number, err := s.Take(spec.name, spec.shape)
	if spec.number != nil {
		*spec.number = number
	}

	e := s.Entry(spec.name)
	if changed := (*lock.Changed)(nil); errors.As(err, &changed) {
		n.addError(breakageOf(!spec.onlySent), spec.pos, "%s%s was %s and is now %s, so what was sent or stored before could not be read: %s %s",
			prefix, spec.name, changed.Locked, changed.Declared, n.changeAdvice(changed, spec.fix+spec.otherFixes), unlessUnused)
		return
	}

	if n.f.Format < lock.Format { // such a file has neither widths nor earlier names
		e.Remember(spec.formerName) // adds it to the entry's earlier names
	} else if oldBits, newBits, narrows := e.Narrowed(spec.bits); locked == e && narrows {
		n.addError(breakageOf(!spec.onlySent), spec.pos, "%s%s had an integer of %d bits, which now has %d, "+
			"so a larger value that was sent or stored before could not be read: keep the width%s %s",
			prefix, spec.name, oldBits, newBits, spec.otherFixes, unlessUnused)
		return
	} else if locked != nil && widensOrdered(e, spec) {
		n.reportBreaksData(spec.pos, "%s%s has a wider integer in a MaxRegister or a MinRegister, which an old build could not compare: keep the width%s %s",
			prefix, spec.name, spec.otherFixes, unlessUnused)
		return
	}

	e.SetBits(spec.bits)
}

// widensOrdered reports whether an integer that replicas compare has more bits now than e has locked.
func widensOrdered(e *lock.Entry, spec entrySpec) bool {
	for i, ordered := range spec.ordered {
		if ordered && i < len(e.Bits) && e.Bits[i] < spec.bits[i] {
			return true
		}
	}

	return false
}

// signature returns the text that the lock file records for a method.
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
