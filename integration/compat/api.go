package compat

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/tools/go/packages"
)

const module = "github.com/martinelli-go/martinelli/"

// promised are the packages whose whole API is promised, and commands those whose flags are.
var (
	promised = []string{
		"crdt", "crdt/crdttest", "crdt/flow", "grains", "grains/variable", "grains/dataflow", "grains/graintest", "grains/telemetry",
		"txn", "cluster", "cluster/silo", "cluster/discovery",
	}
	commands = []string{"codegen/grainc", "cluster/siloctl"}
)

// API lists what the checkout in dir promises, a line each: all that the promised packages export, the symbols of
// package wire that generated code uses, every type of the module that those name, and the flags and subcommands of the
// commands. An interface that anybody can implement is one line, because a method more is a break there.
func API(dir string, wire []string) ([]string, error) {
	patterns := []string{module + "grains/wire"}
	for _, p := range promised {
		patterns = append(patterns, module+p)
	}
	loaded, err := packages.Load(&packages.Config{Dir: dir, Mode: packages.NeedName | packages.NeedImports | packages.NeedTypes | packages.NeedTypesSizes}, patterns...)
	if err != nil {
		return nil, err
	}
	l := lister{seen: map[types.Object]bool{}, lines: map[string]bool{}}
	for _, p := range loaded {
		if len(p.Errors) > 0 {
			return nil, fmt.Errorf("load %s: %w", p.PkgPath, p.Errors[0])
		}
		scope := p.Types.Scope()
		names := scope.Names()
		if p.PkgPath == module+"grains/wire" {
			names = wire
		}
		for _, name := range names {
			if o := scope.Lookup(name); o != nil && o.Exported() {
				l.object(o)
			}
		}
	}
	for _, c := range commands {
		if err := l.command(filepath.Join(dir, c)); err != nil {
			return nil, err
		}
	}
	lines := make([]string, 0, len(l.lines))
	for line := range l.lines {
		lines = append(lines, line)
	}
	slices.Sort(lines)
	return lines, nil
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
	switch u := named.Underlying().(type) {
	case *types.Struct:
		l.say("type %s struct", what)
		for i := range u.NumFields() {
			if f := u.Field(i); f.Exported() {
				l.say("field %s.%s %s", name, f.Name(), l.text(f.Type()))
			}
		}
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

func (l *lister) interfaceType(name, what string, u *types.Interface) {
	var all []string
	sealed := strings.HasPrefix(name, "grains/wire.") // generated code names them, the engines implement them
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

// command lists the flags and subcommands in a command's source: the names that are given to package flag, and the first
// texts of the elements of the lists commands, orders and offline.
func (l *lister) command(dir string) error {
	name := filepath.Base(dir)
	return filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case e.IsDir() && path != dir:
			return filepath.SkipDir
		case filepath.Ext(path) != ".go" || strings.HasSuffix(path, "_test.go"):
			return nil
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, 0)
		if err != nil {
			return err
		}
		ast.Inspect(file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.CallExpr:
				if f, ok := n.Fun.(*ast.SelectorExpr); ok && isFlag(f.Sel.Name) {
					for _, arg := range n.Args[:min(2, len(n.Args))] {
						if s, ok := literal(arg); ok {
							l.say("command %s --%s", name, s)
							break
						}
					}
				}
			case *ast.ValueSpec:
				if list := n.Names[0].Name; (list == "commands" || list == "orders" || list == "offline") && len(n.Values) == 1 {
					if all, ok := n.Values[0].(*ast.CompositeLit); ok {
						for _, one := range all.Elts {
							if c, ok := one.(*ast.CompositeLit); ok && len(c.Elts) > 0 {
								if s, ok := literal(c.Elts[0]); ok {
									l.say("command %s %s", name, s)
								}
							}
						}
					}
				}
			}
			return true
		})
		return nil
	})
}

func isFlag(method string) bool {
	switch strings.TrimSuffix(method, "Var") {
	case "Bool", "String", "Int", "Int64", "Uint", "Uint64", "Float64", "Duration", "Func", "BoolFunc", "Text":
		return true
	}
	return false
}

func literal(e ast.Expr) (string, bool) {
	l, ok := e.(*ast.BasicLit)
	if !ok || l.Kind != token.STRING {
		return "", false
	}
	s, err := strconv.Unquote(l.Value)
	return s, err == nil
}

// WireOf lists the symbols of package wire that the generated code in a checkout uses.
func WireOf(dir string) ([]string, error) {
	used := map[string]bool{}
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.Name() != "grain_gen.go" {
			return err
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, 0)
		if err != nil {
			return err
		}
		ast.Inspect(file, func(n ast.Node) bool {
			if s, ok := n.(*ast.SelectorExpr); ok {
				if of, ok := s.X.(*ast.Ident); ok && of.Name == "wire" {
					used[s.Sel.Name] = true
				}
			}
			return true
		})
		return nil
	})
	var names []string
	for name := range used {
		names = append(names, name)
	}
	slices.Sort(names)
	return names, err
}
