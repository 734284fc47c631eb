package check

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
)

// This file contains Check, the first pass over a package, which grainc calls once for each package that it generates code for.
// Check reads interfaces first, then implementations, lattices (CRDT types) and package-level variables, and finally inspects
// function bodies for warnings. Grain interfaces, their methods and keys, and the package's errors are read here; the other
// features have their own files. A checker method that finds a problem reports it and continues. Many methods compare
// len(c.problems) before and after a step to see whether the step failed.

const (
	grainsPath   = load.Module + "/grains"
	variablePath = load.Module + "/grains/variable"
	dataflowPath = load.Module + "/grains/dataflow"
	flowPath     = load.Module + "/crdt/flow"
	wirePath     = load.Module + "/grains/wire"
	txnPath      = load.Module + "/txn"
)

// checker is the state of Check for the package p. It fills the model m.
type checker struct {
	program    *load.Program
	p          *load.Package
	m          *Model
	directives *directives
	// problems are in the order in which they were found, until Check sorts them at the end.
	problems []load.Problem
	inits    map[types.Object]ast.Expr // the initial values of package-level variables
	structs  map[*types.Named]*LatticeStruct
	// reportedFields are the fields that checkComparable has reported. sawIncomparable is set if Go cannot compare one of the reported
	// types either, in which case an error of the type-checker may duplicate ours.
	reportedFields  map[*types.Var]bool
	sawIncomparable bool
	// unresolvedPos is a position at which the model uses a type that the type-checker could not resolve, or NoPos.
	unresolvedPos token.Pos
}

// Check builds the model of p, one of the program's targets. If there are problems other than warnings, do not use the model.
func Check(program *load.Program, p *load.Package) (*Model, []load.Problem) {
	c := &checker{program: program, p: p, inits: map[types.Object]ast.Expr{}, structs: map[*types.Named]*LatticeStruct{}, reportedFields: map[*types.Var]bool{}}
	if p.Types == nil {
		return &Model{Package: p, Fset: program.Fset}, p.Problems
	}

	c.problems = append(c.problems, p.Problems...)
	if p.Unparsed {
		// After a syntax error declarations are missing, so further checks would report false problems.
		return &Model{Package: p, Fset: program.Fset}, c.problems
	}

	c.directives = c.readDirectives()
	c.m = &Model{
		Package: p, Fset: program.Fset, Prefix: load.Prefix(p.Types),
		Types: &Types{pkg: p.Types, names: map[string]string{}, entries: map[string]*Type{}, formerName: c.directives.formerName},
	}

	c.readInits()
	for _, t := range load.TypeNames(program.Fset, p.Types) {
		c.readInterface(t)
		c.readObserver(t)
	}

	for _, t := range load.TypeNames(program.Fset, p.Types) {
		c.readImpl(t)
	}

	// Errors need numbers only if grains or sagas can return them. Sagas are known only after readVariables has run.
	if len(c.m.Interfaces) > 0 {
		c.readErrors()
	}

	c.readLatticeStructs()
	c.readVariables()
	if len(c.m.Interfaces) == 0 && len(c.m.Sagas) > 0 {
		c.readErrors()
	}

	c.readMigrations()
	c.readDrops()
	c.checkReplicaCounts()
	c.readConstructors()
	c.checkDependencies()
	sagaReader{c}.checkSagaReferences()
	c.m.Types.finish()
	readProtoMessages(c)
	c.fingerprintNodes()
	c.m.checker = c
	c.checkAtomicContexts()
	c.checkReadOnly()
	c.checkGoroutines()
	c.checkParallelFields()
	c.directives.reportUnused(c)

	// The type errors of a package that has nothing to generate are left to the compiler.
	if !c.m.Empty() || len(c.problems) > 0 {
		for _, e := range p.TypeErrors {
			if !c.isReported(e) {
				c.problems = append(c.problems, c.explainTypeError(e))
			}
		}
	}

	reportImportErrors(c)
	c.sortProblems()
	return c.m, c.problems
}

// explainTypeError adds the cause to an "undefined" error of the type-checker, if grainc knows it: either the name is GetX for an
// interface X that is not a grain interface, or the name is private to the generated file.
func (c *checker) explainTypeError(e load.Problem) load.Problem {
	name, undefined := strings.CutPrefix(e.Text, "undefined: ")
	if !undefined {
		return e
	}

	if ifaceName, isGetter := strings.CutPrefix(name, "Get"); isGetter {
		for _, iface := range []string{ifaceName, load.Lower(ifaceName)} {
			if o, ok := c.p.Types.Scope().Lookup(iface).(*types.TypeName); ok && types.IsInterface(o.Type()) {
				e.Text += fmt.Sprintf(": %s is not a grain interface: embed grains.Keyed[K] in it", iface)
				return e
			}
		}
	}

	for _, l := range c.m.Lattices {
		if name == "layout"+load.Upper(l.Name) {
			e.Text += fmt.Sprintf(": a name of %s, which grainc does not read: do without it; "+
				"a mutator returns &%s{…} with the deltas of its fields, and an empty delta is equivalent to nil", load.GeneratedFile, l.Name)
			return e
		}
	}

	if c.isPrivateGeneratedName(name) {
		e.Text += fmt.Sprintf(": a name of %s, which grainc does not read: do without it, or declare what you need under another name", load.GeneratedFile)
	}

	return e
}

// isPrivateGeneratedName reports whether the generated file declares name, but its in-memory substitute, the stub of package load,
// does not.
func (c *checker) isPrivateGeneratedName(name string) bool {
	for _, i := range c.m.Interfaces {
		if name == load.Lower(i.Name)+"Ref" || name == i.Name+"Methods" {
			return true
		}
	}

	for _, t := range c.m.Types.All {
		if prefix, ok := strings.CutSuffix(name, t.Name); ok && slices.Contains([]string{"append", "decode", "clone", "codec"}, prefix) {
			return true
		}
	}

	return name == "errorTable" && len(c.m.Errors) > 0
}

func (c *checker) report(pos token.Pos, format string, args ...any) {
	c.problems = append(c.problems, load.Problem{Pos: c.program.Fset.Position(pos), Text: fmt.Sprintf(format, args...)})
}

// warn reports a likely mistake that does not prevent generation.
func (c *checker) warn(pos token.Pos, format string, args ...any) {
	c.problems = append(c.problems, load.Problem{Pos: c.program.Fset.Position(pos), Text: fmt.Sprintf(format, args...), Warning: true})
}

// warnLeniently is like warn, but the warning fails -strict only in a package with location transparency, where local calls behave
// like remote calls. It is for code that release 0.5 accepted with -strict: see load.Problem.Lenient.
func (c *checker) warnLeniently(pos token.Pos, format string, args ...any) {
	c.warn(pos, format, args...)
	c.problems[len(c.problems)-1].Lenient = true
}

func (c *checker) sortProblems() {
	slices.SortStableFunc(c.problems, func(a, b load.Problem) int {
		if n := strings.Compare(a.Pos.Filename, b.Pos.Filename); n != 0 {
			return n
		}
		return a.Pos.Offset - b.Pos.Offset
	})

	c.problems = slices.CompactFunc(c.problems, func(a, b load.Problem) bool { return a.String() == b.String() })
}

func (c *checker) readInits() {
	for _, f := range c.p.Files {
		for _, d := range f.Decls {
			g, ok := d.(*ast.GenDecl)
			if !ok || g.Tok != token.VAR {
				continue
			}

			for _, s := range g.Specs {
				v := s.(*ast.ValueSpec)
				for i, name := range v.Names {
					o := c.p.Info.Defs[name]
					switch {
					case name.Name == "_" && i < len(v.Values):
						c.refuseBlankName(name, v.Values[i])
					case o != nil && i < len(v.Values):
						c.inits[o] = v.Values[i]
					}
				}
			}
		}
	}
}

// refuseBlankName reports a variable, a dataflow operator (node), a process or a file store that is assigned to _, because
// generated code could not refer to it.
func (c *checker) refuseBlankName(name *ast.Ident, value ast.Expr) {
	t := c.p.Info.TypeOf(value)
	if t != nil && (load.IsShared(t) || load.IsRule(t) || load.IsFileStore(t)) && !(sagaReader{c}).isSagaRef(value) {
		c.report(name.Pos(), "a variable, node or process that is assigned to _ cannot be hosted: give it a name")
	}
}

func (c *checker) typeString(t types.Type) string { return c.m.Types.typeString(t) }

// readInterface reads one grain interface.
func (c *checker) readInterface(t *types.TypeName) {
	if !types.IsInterface(t.Type()) {
		return
	}

	key, ok := load.KeyOf(t.Type())
	if !ok {
		return
	}

	named := t.Type().(*types.Named)
	if named.TypeParams().Len() > 0 {
		c.report(t.Pos(), "grain interface %s is generic: a kind of grains is one type, so declare an interface for each instance", t.Name())
		return
	}

	c.checkSingleKeyType(t, key)
	i := &Interface{
		Name:    t.Name(),
		Was:     c.directives.formerName(t.Pos()),
		Kind:    c.readKind(t),
		Type:    t.Type(),
		Key:     key,
		Pos:     t.Pos(),
		Version: c.readVersion(t.Pos()),
	}
	i.Reentrant = c.directives.has(t.Pos(), "//grain:", "reentrant")
	c.checkKeyType(t.Pos(), "the key of "+t.Name(), key)

	for _, f := range c.interfaceMethods(named) {
		if m := c.readMethod(i, f); m != nil {
			i.Methods = append(i.Methods, m)
		}
	}

	i.GRPC = isGRPC(c, i)
	if i.GRPC {
		nameRequests(i)
	}

	c.m.Interfaces = append(c.m.Interfaces, i)
}

// interfaceMethods returns the methods of a grain interface: its own in source order, then those of embedded interfaces.
func (c *checker) interfaceMethods(named *types.Named) []*types.Func {
	var all []*types.Func
	iface := named.Underlying().(*types.Interface)
	for f := range iface.ExplicitMethods() {
		all = append(all, f)
	}

	slices.SortFunc(all, func(a, b *types.Func) int { return load.InSource(c.program.Fset, a.Pos(), b.Pos()) })
	var inherited []*types.Func
	for f := range iface.Methods() {
		if f.Name() == "GrainID" || slices.Contains(all, f) || unimplementedOf(f) != nil {
			continue
		}
		inherited = append(inherited, f)
	}

	slices.SortFunc(inherited, func(a, b *types.Func) int { return strings.Compare(a.Name(), b.Name()) })
	return append(all, inherited...)
}

// readMethod reads the method f of the grain interface i. It returns nil after reporting an error.
func (c *checker) readMethod(i *Interface, f *types.Func) *Method {
	sig := f.Signature()
	fullName := i.Name + "." + f.Name()
	pos := f.Pos()
	if f.Pkg() != c.p.Types {
		pos = i.Pos // an interface of another package, whose source is not here
	}

	problemsBefore := len(c.problems)
	traits := c.readTraits(i, f)
	formerName := c.directives.formerName(f.Pos())
	limits := c.readLimits(f.Pos(), traits.Durable || traits.Reminder)
	ordered := isOrdered(c, f)
	traits.OneWay = traits.OneWay || ordered

	if !f.Exported() {
		c.report(pos, "method %s is not exported, so no other package could implement it: rename it to %s", fullName, load.Upper(f.Name()))
	}
	if f.Name() == "Key" {
		c.report(pos, "method %s has the name of the method Key, which grainc writes for implementations and which returns the key of the "+
			"grain: rename it, say to %sKey", fullName, i.Name)
	}

	if grpcStream(sig) != nil {
		return readStreamingMethod(c, pos, fullName, &Method{Name: f.Name(), Pos: pos, Traits: traits, Limits: limits, Ordered: ordered, Was: formerName}, sig)
	}

	params, results := sig.Params(), sig.Results()
	if params.Len() == 0 || !isContext(params.At(0).Type()) {
		c.report(pos, "method %s must take a context first: %s(ctx context.Context, …)", fullName, f.Name())
	}

	element := c.iteratorElement(pos, fullName, results)
	// An iterator with an invalid signature has already been reported. Give the method the trait Stream, so that its results are
	// not reported again.
	if element != nil || len(c.problems) > problemsBefore && returnsIterator(results) {
		traits.Stream = true
	} else if results.Len() == 0 || !isError(results.At(results.Len()-1).Type()) {
		c.report(pos, "method %s must return an error last, since every call can fail: %s", fullName, resultsFix(c, results))
	} else if results.Len() > 2 {
		c.report(pos, "method %s returns %d values and an error: return one struct of them and an error", fullName, results.Len()-1)
	}

	if sig.Variadic() {
		c.report(pos, "method %s is variadic: take a slice", fullName)
	}

	if len(c.problems) > problemsBefore {
		return nil
	}

	m := &Method{Name: f.Name(), Pos: pos, Traits: traits, Limits: limits, Ordered: ordered, Was: formerName}
	for n := 1; n < params.Len(); n++ {
		v := params.At(n)
		m.Params = append(m.Params, Param{v.Name(), c.typeOf(pos, fmt.Sprintf("argument %s of %s", argName(v, n), fullName), v.Type())})
	}

	if element != nil {
		m.Result = c.typeOf(pos, "an element of the iterator of "+fullName, element)
	} else if results.Len() == 2 {
		m.Result = c.typeOf(pos, "the result of "+fullName, results.At(0).Type())
	}

	if len(c.problems) == problemsBefore {
		c.checkConflicts(pos, fullName, m)
	}

	if len(c.problems) > problemsBefore {
		return nil
	}

	return m
}

func argName(v *types.Var, n int) string {
	if v.Name() == "" || v.Name() == "_" {
		return fmt.Sprint(n)
	}
	return v.Name()
}

// resultsFix returns the advice for a method whose last result is not an error.
func resultsFix(c *checker, results *types.Tuple) string {
	if results.Len() == 0 {
		return "add the result error"
	}
	if results.Len() == 2 && isError(results.At(0).Type()) {
		return fmt.Sprintf("(%s, error)", c.typeString(results.At(1).Type()))
	}

	return fmt.Sprintf("(%s, error)", c.typeString(results.At(0).Type()))
}

func isContext(t types.Type) bool {
	_, ok := load.Is(t, "context", "Context")
	return ok
}

func isError(t types.Type) bool { return types.Identical(t, types.Universe.Lookup("error").Type()) }

// typeOf returns how t is encoded. If t cannot be encoded, it reports an error at pos and returns nil. subject describes the use
// of t in that error, such as "the result of User.Name".
func (c *checker) typeOf(pos token.Pos, subject string, t types.Type) *Type {
	typ, encErr := c.m.Types.Of(t)
	if encErr != nil {
		c.reportEncodingError(pos, subject, encErr)
	}
	return typ
}

// storedType is like typeOf, for values that no grain owns, such as the events of streams, the data of sagas, and errors. They
// must hold no references to grains.
func (c *checker) storedType(pos token.Pos, subject string, t types.Type) *Type {
	typ := c.typeOf(pos, subject, t)
	if typ != nil && !c.checkNoReferences(pos, subject, typ) {
		return nil
	}
	return typ
}

func (c *checker) reportEncodingError(pos token.Pos, subject string, encErr *encodingError) {
	if strings.Contains(encErr.text, "invalid type") {
		c.unresolvedPos = pos // see reportImportErrors
		return
	}

	if encErr.path != "" {
		subject += ", in " + encErr.path
	}

	c.report(pos, "%s: %s", subject, encErr.text)
}

// checkKeyType checks the key of a grain or family.
func (c *checker) checkKeyType(pos token.Pos, subject string, t types.Type) {
	if hasInvalidType(t) {
		c.unresolvedPos = pos // see reportImportErrors
	}
	if reason := keyTypeProblem(t, false); reason != "" {
		c.report(pos, "%s (%s) %s: a key is a string, an int64, a [16]byte, a type made of one of them, or a struct of them with exported fields",
			subject, c.typeString(t), reason)
	}
}

// keyTypeProblem returns the reason why t cannot be a key, or "" if it can. isField is true if t is a field of a struct key.
func keyTypeProblem(t types.Type, isField bool) string {
	if _, ok := load.Is(t, "time", "Time"); ok {
		return "contains a time.Time"
	}

	switch u := t.Underlying().(type) {
	case *types.Basic:
		if u.Kind() == types.String || u.Kind() == types.Int64 || u.Kind() == types.Invalid {
			return ""
		}
		if u.Info()&types.IsInteger != 0 {
			return "is a " + u.Name() + ", not an int64"
		}
	case *types.Array:
		if b, ok := u.Elem().Underlying().(*types.Basic); ok && b.Kind() == types.Byte && u.Len() == 16 {
			return ""
		}
	case *types.Struct:
		for f := range u.Fields() {
			if !f.Exported() {
				return "has the field " + f.Name() + ", which is not exported"
			}
			if reason := keyTypeProblem(f.Type(), true); reason != "" {
				return reason + " (field " + f.Name() + ")"
			}
		}

		if u.NumFields() > 0 {
			return ""
		}

		return "has no field"
	}

	if isField {
		return "contains a " + t.String()
	}

	return "is not a key"
}

// readErrors reads the exported errors that callers can still recognise after a remote call: variables Err… of type error, and
// structs that implement error.
func (c *checker) readErrors() {
	scope := c.p.Types.Scope()
	errorType := types.Universe.Lookup("error").Type().Underlying().(*types.Interface)
	for _, name := range scope.Names() {
		o := scope.Lookup(name)
		switch o := o.(type) {
		case *types.Var:
			if o.Exported() && strings.HasPrefix(name, "Err") && isError(o.Type()) {
				c.m.Errors = append(c.m.Errors, &ErrorDef{Name: name, Was: c.directives.formerName(o.Pos()), Pos: o.Pos()})
			}
		case *types.TypeName:
			n, ok := o.Type().(*types.Named)
			if !ok || o.IsAlias() || !o.Exported() || n.TypeParams().Len() > 0 {
				continue
			}
			if _, ok := n.Underlying().(*types.Struct); !ok {
				continue
			}

			// With value receivers, both T and *T are errors. Each of the two gets an entry, and arrives as it was sent.
			var errorTypes []types.Type
			if types.Implements(n, errorType) {
				errorTypes = append(errorTypes, n)
			}
			if ptr := types.NewPointer(n); types.Implements(ptr, errorType) {
				errorTypes = append(errorTypes, ptr)
			}

			for _, errType := range errorTypes {
				def := &ErrorDef{Name: c.typeString(errType), Pos: o.Pos()}
				if formerName := c.directives.formerName(o.Pos()); formerName != "" {
					def.Was = strings.TrimSuffix(def.Name, name) + formerName
				}

				def.Type = c.storedType(o.Pos(), "error "+name, errType)
				c.m.Errors = append(c.m.Errors, def)
			}
		}
	}

	slices.SortStableFunc(c.m.Errors, func(a, b *ErrorDef) int { return load.InSource(c.program.Fset, a.Pos, b.Pos) })
}
