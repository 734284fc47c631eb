package compat

import (
	"cmp"
	"fmt"
	"go/token"
	"go/types"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/tools/go/packages"
)

const module = "github.com/martinelli-go/martinelli/"

// promised are the packages for applications, by the folder of their module. All that they export is promised.
// docs/stability.md has the same list.
var promised = map[string][]string{
	".": {
		"crdt", "crdt/crdttest", "crdt/flow", "txn",
		"grains", "grains/variable", "grains/dataflow", "grains/query", "grains/rules",
		"grains/presence", "grains/graintest", "grains/telemetry", "grains/files",
		"grains/state", "grains/state/local", "grains/state/natskv", "grains/statetest",
		"grains/stream", "grains/stream/natsserver", "grains/stream/natsstream", "grains/grpcgrain",
		"cluster", "cluster/silo", "cluster/discovery", "cluster/edge", "cluster/edge/store",
		"cluster/edge/friends", "cluster/edge/qr", "cluster/edge/worker", "cluster/mesh", "cluster/mesh/meshtest",
		"cluster/machine", "cluster/machine/omit", "cluster/machine/sim",
		"cluster/overlay", "cluster/overlay/deltasync", "cluster/overlay/host", "cluster/overlay/overlaytest",
		"cluster/app", "cluster/login", "cluster/login/logintest", "codegen/wasm",
	},
	"cluster/grpcapi":       {"cluster/grpcapi"},
	"grains/files/s3":       {"grains/files/s3"},
	"grains/state/postgres": {"grains/state/postgres"},
}

// API lists what the checkout in dir promises, a line each:
//
//   - all that the importable packages export, engines included;
//   - every type of the module that those name;
//   - the import paths of all packages, the commands with their subcommands and flags, the HTTP routes, and the directives
//     of grainc.
//
// An interface that anybody can implement is one line, because a method more is a break there. A struct or an array that can be
// compared has a line that says so, because an unexported field can end that.
func API(dir string) ([]string, error) {
	l := lister{seen: map[types.Object]bool{}, lines: map[string]bool{}}
	byModule, err := libraries(dir)
	if err != nil {
		return nil, err
	}

	for root, folders := range byModule {
		if err := l.packages(filepath.Join(dir, root), folders); err != nil {
			return nil, err
		}
	}

	if err := l.source(dir); err != nil {
		return nil, err
	}

	return slices.Sorted(maps.Keys(l.lines)), nil
}

// packages lists all symbols of some packages of the module in dir.
func (l *lister) packages(dir string, folders []string) error {
	var patterns []string
	for _, path := range folders {
		patterns = append(patterns, module+path)
	}

	// With NeedDeps the types come from the source, and nothing is compiled.
	const mode = packages.NeedName | packages.NeedImports | packages.NeedDeps | packages.NeedTypes | packages.NeedTypesSizes

	// Applications are built without the tags that GOFLAGS may have here.
	loaded, err := packages.Load(&packages.Config{Dir: dir, Mode: mode, BuildFlags: []string{"-tags="}}, patterns...)
	if err != nil {
		return err
	}

	for _, p := range loaded {
		if len(p.Errors) > 0 {
			return fmt.Errorf("load %s: %w", p.PkgPath, p.Errors[0])
		}

		scope := p.Types.Scope()
		for _, name := range scope.Names() {
			if o := scope.Lookup(name); o.Exported() {
				l.object(o)
			}
		}
	}

	return nil
}

// lister gathers lines.
type lister struct {
	seen  map[types.Object]bool
	lines map[string]bool
}

func (l *lister) say(format string, args ...any) { l.lines[fmt.Sprintf(format, args...)] = true }

func short(p *types.Package) string { return strings.TrimPrefix(p.Path(), module) }

// text is a type as it is written, without the names of parameters.
func (l *lister) text(t types.Type) string {
	if a, ok := t.(*types.Alias); ok && a.Obj().Pkg() != nil && !a.Obj().Exported() { // nobody can write its name
		t = types.Unalias(t)
	}

	l.follow(t, 0)
	text := types.TypeString(unnamed(t), short)
	if s, ok := t.(*types.Signature); ok && s.TypeParams().Len() > 0 {
		return l.params(s.TypeParams()) + " " + text
	}

	return text
}

func (l *lister) params(of *types.TypeParamList) string {
	if of.Len() == 0 {
		return ""
	}

	var all []string
	for p := range of.TypeParams() {
		all = append(all, p.Obj().Name()+" "+l.text(p.Constraint()))
	}

	return "[" + strings.Join(all, ", ") + "]"
}

// object lists one that is exported, or named by what is.
func (l *lister) object(o types.Object) {
	if l.seen[o] || o.Pkg() == nil || !strings.HasPrefix(o.Pkg().Path()+"/", module) {
		return
	}

	l.seen[o] = true
	name := short(o.Pkg()) + "." + o.Name()
	switch o := o.(type) {
	case *types.TypeName:
		l.typeName(name, o)
	case *types.Func:
		l.say("func %s %s", name, l.text(o.Type()))
	case *types.Const:
		l.say("const %s %s", name, l.text(o.Type()))
	case *types.Var:
		l.say("var %s %s", name, l.text(o.Type()))
	}
}

func (l *lister) typeName(name string, o *types.TypeName) {
	if o.IsAlias() {
		l.say("type %s = %s", name, l.text(types.Unalias(o.Type())))
		return
	}

	named, ok := o.Type().(*types.Named)
	if !ok {
		return
	}

	what := name + l.params(named.TypeParams())
	if isComparable(named) {
		l.say("comparable %s", name)
	}

	switch u := named.Underlying().(type) {
	case *types.Struct:
		l.say("type %s struct", what)
		l.fields(name, u)
	case *types.Interface:
		l.interfaceType(name, what, u)
		return
	default:
		l.say("type %s %s", what, l.text(u))
	}

	if _, pointer := named.Underlying().(*types.Pointer); pointer {
		return
	}

	for receiver, of := range map[string]types.Type{name: named, "*" + name: types.NewPointer(named)} {
		for method := range types.NewMethodSet(of).Methods() {
			if method.Obj().Exported() {
				l.say("method (%s) %s %s", receiver, method.Obj().Name(), l.text(method.Type()))
			}
		}
	}
}

// isComparable reports whether a type is a struct or an array that == takes. A generic one is tried with comparable arguments.
func isComparable(named *types.Named) bool {
	switch named.Underlying().(type) {
	case *types.Struct, *types.Array:
	default:
		return false
	}

	if named.TypeParams().Len() == 0 {
		return types.Comparable(named)
	}

	instance, err := types.Instantiate(nil, named, slices.Repeat([]types.Type{types.Typ[types.Int]}, named.TypeParams().Len()), false)
	return err == nil && types.Comparable(instance)
}

// fields lists the exported fields of a struct, with those that it has from embedded structs without an exported name.
func (l *lister) fields(name string, of *types.Struct) {
	for f := range of.Fields() {
		if f.Exported() {
			l.say("field %s.%s %s", name, f.Name(), l.text(f.Type()))
		} else if inner, ok := f.Type().Underlying().(*types.Struct); ok && f.Embedded() {
			l.fields(name, inner)
		}
	}
}

func (l *lister) interfaceType(name, what string, u *types.Interface) {
	var all []string
	sealed := strings.HasPrefix(name, wirePackage+".") // generated code names them, the engines implement them
	for m := range u.Methods() {
		if !m.Exported() {
			sealed = true
			continue
		}
		all = append(all, m.Name()+" "+l.text(m.Type()))
	}

	slices.Sort(all)
	if !sealed {
		l.say("type %s interface { %s }", what, cmp.Or(strings.Join(all, "; "), l.text(u)))
		return
	}

	l.say("type %s sealed interface", what)
	for _, m := range all {
		l.say("method (%s) %s", name, m)
	}
}

// follow lists the types of the module that a type names.
func (l *lister) follow(t types.Type, depth int) {
	if depth > 16 {
		return
	}

	each := func(all ...types.Type) {
		for _, t := range all {
			l.follow(t, depth+1)
		}
	}

	switch t := t.(type) {
	case *types.Alias:
		each(types.Unalias(t))
		l.object(t.Obj())
	case *types.Named:
		if t.Obj().Exported() {
			l.object(t.Origin().Obj())
		}

		for i := range t.TypeArgs().Len() {
			each(t.TypeArgs().At(i))
		}
	case *types.Pointer:
		each(t.Elem())
	case *types.Slice:
		each(t.Elem())
	case *types.Array:
		each(t.Elem())
	case *types.Chan:
		each(t.Elem())
	case *types.Map:
		each(t.Key(), t.Elem())
	case *types.Struct:
		for f := range t.Fields() {
			each(f.Type())
		}
	case *types.Interface:
		for m := range t.Methods() {
			each(m.Type())
		}
	case *types.Signature:
		for v := range t.Params().Variables() {
			each(v.Type())
		}

		for v := range t.Results().Variables() {
			each(v.Type())
		}
	}
}

// unnamed drops the names of parameters, which callers do not depend on.
func unnamed(t types.Type) types.Type {
	switch t := t.(type) {
	case *types.Signature:
		tuple := func(vars *types.Tuple) *types.Tuple {
			var all []*types.Var
			for v := range vars.Variables() {
				all = append(all, types.NewParam(token.NoPos, nil, "", unnamed(v.Type())))
			}
			return types.NewTuple(all...)
		}

		return types.NewSignatureType(nil, nil, nil, tuple(t.Params()), tuple(t.Results()), t.Variadic())
	case *types.Pointer:
		return types.NewPointer(unnamed(t.Elem()))
	case *types.Slice:
		return types.NewSlice(unnamed(t.Elem()))
	}

	return t
}
