package check

import (
	"go/ast"
	"go/constant"
	"go/types"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/tools/go/types/typeutil"
)

// This file is part of the normalizer (normal.go), which writes code without its names, so that a rename does not change the
// code's hash. But through interfaces and reflection, code can depend on names and methods that it never mentions. If those were
// omitted, two builds that compute different results would get the same hash. So the rules here err on the side of including too
// much, at the cost that a harmless change may change the hash.
//
// While the normalizer walks the code, noteCall and noteReference record which types escape, that is, are passed to code of
// other Go modules. Where the type is not known, all types count as escaping. writeEscaped then adds the methods and names of
// those types to the normal form. Those methods may let more types escape, so normalizer.finish repeats both steps until nothing
// new is found.
//
// n.includes reports whether a package's source is part of the normal form. Martinelli's own packages count as another module.
// n.named holds the named types of included packages that have been encountered so far. n.put writes text, and n.writeObject
// writes a reference to a function and queues its body.

// escapeAnalysis records what code depends on without naming it. A call through an interface runs a method of whichever type the
// interface holds. A function of another module that gets a value in an interface may call its exported methods, as fmt calls
// String, and may read the names of its type and fields, as encoding/json does.
type escapeAnalysis struct {
	interfaceMethodNames map[string]bool     // names of the interface methods that the code mentions; normalizer.writeObject adds them
	visibilities         typeutil.Map        // maps named types to their visibility
	minVisibility        visibility          // the minimum visibility, which applies to every type
	inKnownCall          map[*ast.Ident]bool // uses of other modules' functions that noteCall has dealt with
	written              map[escapedMember]bool
}

// visibility is how much of a type the code of other Go modules may observe at run time.
type visibility int

const (
	seesMethods visibility = iota + 1
	seesNames              // and also the names of the type and of its fields
)

// escapedMember identifies a member of normalizer.named[typeIndex] that writeEscaped has written: one method or, if method is "",
// the names of the type and its fields.
type escapedMember struct {
	typeIndex int
	method    string
}

func newEscapeAnalysis() escapeAnalysis {
	return escapeAnalysis{interfaceMethodNames: map[string]bool{}, inKnownCall: map[*ast.Ident]bool{}, written: map[escapedMember]bool{}}
}

// verbPrintingNames matches the verbs of package fmt that print names: %T, %+v and %#v.
var verbPrintingNames = regexp.MustCompile(`%[^a-zA-Z%]*(T|[+#][^a-zA-Z%]*v)`)

// visibilityOf returns how much f, a function of another module, may see of the values that it receives in interfaces. call is
// nil if the call is not known.
func (n *normalizer) visibilityOf(f *types.Func, call *ast.CallExpr) visibility {
	switch f.Pkg().Path() {
	case "sort", "errors", "container/heap", "container/list":
		return seesMethods
	case "fmt":
		if !strings.HasSuffix(f.Name(), "f") {
			return seesMethods
		}

		// The format is the parameter before the variadic one. Only a constant format is known to print no names.
		if formatIndex := f.Signature().Params().Len() - 2; call != nil && 0 <= formatIndex && formatIndex < len(call.Args) {
			format := n.info.Types[call.Args[formatIndex]].Value
			if format != nil && format.Kind() == constant.String && !verbPrintingNames.MatchString(constant.StringVal(format)) {
				return seesMethods
			}
		}
	}

	return seesNames
}

// noteCall records what escapes through a call of another module's function: all its arguments, if any parameter takes an
// interface.
func (n *normalizer) noteCall(call *ast.CallExpr) {
	f := callee(n.info, call)
	if f == nil || f.Pkg() == nil || n.includes(f.Pkg()) {
		return
	}

	ast.Inspect(call.Fun, func(x ast.Node) bool {
		if id, ok := x.(*ast.Ident); ok && n.info.Uses[id] == f {
			n.inKnownCall[id] = true
		}
		return true
	})

	if takesInterface(f.Origin().Signature().Params()) {
		for _, arg := range call.Args {
			n.markEscaped(n.info.TypeOf(arg), n.visibilityOf(f, call))
		}
	}
}

// noteReference records what escapes through a use of another module's function, besides the arguments of a call. A function that
// takes interfaces and is used as a value may get any type. A generic function may reflect on its type arguments, except in
// a few known packages.
func (n *normalizer) noteReference(id *ast.Ident, o types.Object) {
	f, ok := o.(*types.Func)
	if !ok || f.Pkg() == nil || n.includes(f.Pkg()) {
		return
	}

	if !n.inKnownCall[id] && takesInterface(f.Origin().Signature().Params()) {
		n.minVisibility = max(n.minVisibility, n.visibilityOf(f, nil))
	}

	if path := f.Pkg().Path(); !slices.Contains([]string{"cmp", "slices", "maps", "iter", flowPath}, path) {
		for t := range n.info.Instances[id].TypeArgs.Types() {
			n.markEscaped(t, seesNames)
		}
	}
}

// takesInterface reports whether t is an interface, or an unnamed type that contains one.
func takesInterface(t types.Type) bool {
	t = types.Unalias(t)
	if _, parameter := t.(*types.TypeParam); parameter {
		return false
	}
	return types.IsInterface(t) || slices.ContainsFunc(componentsOf(t), takesInterface)
}

// markEscaped records that another module gets values of t, and so of the types that t is made of.
func (n *normalizer) markEscaped(t types.Type, level visibility) {
	t = types.Unalias(t)
	if t == nil {
		return
	}

	if types.IsInterface(t) { // or a type parameter
		n.minVisibility = max(n.minVisibility, level)
		return
	}

	if named, ok := t.(*types.Named); ok {
		if previous, _ := n.visibilities.At(t).(visibility); previous >= level {
			return
		}

		n.visibilities.Set(t, level)
		for arg := range named.TypeArgs().Types() {
			n.markEscaped(arg, level)
		}

		if !n.includes(named.Obj().Pkg()) {
			return
		}
	}

	if fields, ok := t.(*types.Struct); ok && level == seesNames {
		n.writeNames(fields)
	}

	for _, part := range componentsOf(t.Underlying()) {
		n.markEscaped(part, level)
	}
}

// writeEscaped writes the methods and names that the code so far depends on, and that are not written yet.
func (n *normalizer) writeEscaped() {
	for i, t := range n.named {
		level, _ := n.visibilities.At(t).(visibility)
		level = max(level, n.minVisibility)

		markWritten := func(method string) bool {
			wasWritten := n.written[escapedMember{i, method}]
			n.written[escapedMember{i, method}] = true
			return !wasWritten
		}
		if level == seesNames && markWritten("") {
			n.put("\nnames %d %s.%s", i, t.Obj().Pkg().Name(), t.Obj().Name())
			if fields, ok := t.Underlying().(*types.Struct); ok {
				n.writeNames(fields)
			}
		}

		for m := range types.NewMethodSet(types.NewPointer(t)).Methods() {
			// A method counts if the code may call it through an interface, or if another module may. Index is the path
			// through embedded fields.
			if f := m.Obj(); (n.interfaceMethodNames[f.Name()] || level > 0 && f.Exported()) && markWritten(f.Name()) {
				n.put("\nmethod %d %s %v", i, f.Name(), m.Index()[:len(m.Index())-1])
				n.writeObject(f)
			}
		}
	}
}

// writeNames writes the names and tags of the fields of a struct, and of the anonymous structs inside of it.
func (n *normalizer) writeNames(t types.Type) {
	if s, ok := t.(*types.Struct); ok {
		for i := range s.NumFields() {
			n.put("%s %q", s.Field(i).Name(), s.Tag(i))
		}
	}

	for _, part := range componentsOf(t) {
		n.writeNames(types.Unalias(part))
	}
}
