package wasm

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// This file keeps code that only silos run out of the program that anybody can download: rules, and the functions of sagas,
// triggers, invariants and unused processes. Go runs the initializers of all package-level variables, so its linker keeps
// every function that a declaration names. Before go build, compile calls strip, which type-checks the application's
// packages and rewrites such expressions. Only the compiler sees the result, through an overlay. An expression x of type T
// becomes
//
//	func() (_ T) { if false { return x }; return }()
//
// So x is still checked, its imports stay in use, and all lines keep their numbers.

const (
	framework    = "github.com/martinelli-go/martinelli/"
	txnPath      = framework + "txn"
	dataflowPath = framework + "grains/dataflow"
	rulesPath    = framework + "grains/rules"
)

// generated has the names of the files that grainc writes.
var generated = regexp.MustCompile(`^grain_gen(\.\d+)?\.go$`)

// compiledPackage is what go list says of a package of the program.
type compiledPackage struct {
	ImportPath, Dir, Export string
	GoFiles, Deps           []string
	Module                  struct {
		Version string
		Replace *struct{ Version string }
		Dir     string
	}
}

// mayDeclare says whether p belongs to the application and can declare what only silos run. Packages in Go's cache of
// modules do not count, because the go command allows no overlay there.
func (p compiledPackage) mayDeclare() bool {
	version := p.Module.Version
	if p.Module.Replace != nil {
		version = p.Module.Replace.Version
	}

	// A module with a version lies in the cache, unless it is vendored.
	if vendored := p.Module.Dir == ""; version != "" && !vendored {
		return false
	}

	path, ours := strings.CutPrefix(p.ImportPath, framework)
	top, _, _ := strings.Cut(path, "/")
	return (!ours || !slices.Contains([]string{"cluster", "grains", "txn"}, top)) &&
		slices.ContainsFunc(p.Deps, func(d string) bool { return d == txnPath || d == dataflowPath || d == rulesPath })
}

// strip returns the new contents of the program's files that declare what only silos run. To get the types, it has go list
// compile the packages with the same flags as the build. So the build compiles again only the changed packages and those
// that import them. added is the generated main of a worker, or nil.
func strip(ctx context.Context, pkg string, tags, flags []string, added map[string][]byte) (map[string][]byte, error) {
	var said bytes.Buffer
	list := goCommand(ctx, "list", tags, slices.Concat(flags, []string{"-deps", "-export", "-json=ImportPath,Dir,Export,GoFiles,Deps,Module", pkg}))
	list.Stderr = &said
	out, err := list.Output()
	if err != nil {
		return nil, fmt.Errorf("%w\n%s", err, bytes.TrimSpace(said.Bytes()))
	}

	exports := map[string]string{}
	var packages []compiledPackage
	for all := json.NewDecoder(bytes.NewReader(out)); all.More(); {
		var p compiledPackage
		if err := all.Decode(&p); err != nil {
			return nil, err
		}

		exports[p.ImportPath] = p.Export
		if p.mayDeclare() {
			packages = append(packages, p)
		}
	}

	s := &stripper{fset: token.NewFileSet(), wanted: map[string]bool{}, worker: added != nil}
	s.imports = importer.ForCompiler(s.fset, "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })

	for _, p := range packages {
		if err := s.read(p, added); err != nil {
			return nil, fmt.Errorf("look for what only silos run in %s: %w", p.ImportPath, err)
		}
	}

	changed := map[string][]byte{}
	for _, f := range s.files {
		if text := s.rewrite(f); text != nil {
			changed[s.fset.File(f.Pos()).Name()] = text
		}
	}

	return changed, nil
}

// stripper has the type-checked files of the application. All packages are read before any file is rewritten, to complete
// wanted.
type stripper struct {
	fset    *token.FileSet
	imports types.Importer
	files   []*file
	worker  bool // the main is generated, and runs no process
	// wanted has the package-level variables and functions that code other than grainc's names, as "path.Name".
	wanted map[string]bool
}

type file struct {
	*ast.File
	text []byte
	pkg  *types.Package
	info *types.Info
}

// read parses and type-checks a package, and adds to s.files and s.wanted.
func (s *stripper) read(p compiledPackage, added map[string][]byte) error {
	info := &types.Info{Types: map[ast.Expr]types.TypeAndValue{}, Uses: map[*ast.Ident]types.Object{}}
	var files []*file
	var trees []*ast.File
	for _, name := range p.GoFiles {
		name = filepath.Join(p.Dir, name)
		f := &file{text: added[name], info: info}
		var err error
		if f.text == nil {
			f.text, err = os.ReadFile(name)
		}
		if err == nil {
			f.File, err = parser.ParseFile(s.fset, name, f.text, parser.SkipObjectResolution)
		}

		if err != nil {
			return err
		}

		files = append(files, f)
		trees = append(trees, f.File)
	}

	pkg, err := (&types.Config{Importer: s.imports}).Check(p.ImportPath, s.fset, trees, info)
	if err != nil {
		return errors.Join(err, errors.New("run wasmc as go tool wasmc, so that it has the version of the go command"))
	}

	for id, o := range info.Uses {
		if o.Pkg() != nil && o.Parent() == o.Pkg().Scope() && !generated.MatchString(filepath.Base(s.fset.File(id.Pos()).Name())) {
			s.wanted[o.Pkg().Path()+"."+o.Name()] = true
		}
	}

	for _, f := range files {
		f.pkg = pkg
	}

	s.files = append(s.files, files...)
	return nil
}

// rewrite returns the text of f without what only silos run; nil if it has none of that.
func (s *stripper) rewrite(f *file) []byte {
	var dead []ast.Expr
	for _, d := range f.Decls {
		d, ok := d.(*ast.GenDecl)
		if !ok || d.Tok != token.VAR {
			continue
		}

		for _, spec := range d.Specs {
			v := spec.(*ast.ValueSpec)
			for i, x := range v.Values {
				dead = append(dead, s.silosOnly(f, v.Names[i].Name, x)...)
			}
		}
	}

	for n := range ast.Preorder(f.File) {
		if call, ok := n.(*ast.CallExpr); ok {
			dead = append(dead, stepFunctions(f.info, call)...)
		}
	}

	if dead == nil {
		return nil
	}

	slices.SortFunc(dead, func(a, b ast.Expr) int { return cmp.Compare(a.Pos(), b.Pos()) })
	offset := s.fset.File(f.Pos()).Offset
	var imports, body []byte
	aliases := map[string]string{}
	alias := func(p *types.Package) string { // the file's own imports may lack a package, and its names may be hidden
		if p != f.pkg && aliases[p.Path()] == "" {
			aliases[p.Path()] = fmt.Sprintf("wasmc%d", len(aliases))
			imports = fmt.Appendf(imports, "; import %s %q", aliases[p.Path()], p.Path())
		}
		return aliases[p.Path()]
	}

	// New imports go behind the package clause, on its line. done is how much of the text is in the result so far.
	head := offset(f.Name.End())
	done := head
	for _, x := range dead {
		if from, to := offset(x.Pos()), offset(x.End()); from >= done { // else it is a part of the one before
			t := types.TypeString(f.info.TypeOf(x), alias)
			body = fmt.Appendf(body, "%sfunc() (_ %s) { if false { return %s }; return }()", f.text[done:from], t, f.text[from:to])
			done = to
		}
	}

	return slices.Concat(f.text[:head], imports, body, f.text[done:])
}

// silosOnly returns the expressions to strip from the initializer of a package-level variable: all rules (rules.Rule), and
// the function arguments of triggers, invariants and those processes (dataflow.Rule) that the program cannot run. A program
// can run a process only if it is no worker, and names the variable or the package's Grains.
func (s *stripper) silosOnly(f *file, name string, initializer ast.Expr) (dead []ast.Expr) {
	wanted := !s.worker && (s.wanted[f.pkg.Path()+"."+name] || s.wanted[f.pkg.Path()+".Grains"])
	ast.Inspect(initializer, func(n ast.Node) bool {
		call, ok := n.(*ast.CallExpr)
		if !ok {
			_, function := n.(*ast.FuncLit)
			return !function
		}

		t := f.info.TypeOf(call)
		o := called(f.info, call)
		switch {
		case isOrSliceOf(t, rulesPath, "Rule"):
			dead = append(dead, call)
		case !isOrSliceOf(t, dataflowPath, "Rule") || o == nil || o.Pkg().Path() != dataflowPath: // no declaration of package dataflow
		case !wanted || slices.Contains([]string{"Trigger", "TriggerEach", "Invariant"}, o.Name()):
			for _, arg := range call.Args {
				t := f.info.TypeOf(arg)
				if _, ok := t.Underlying().(*types.Signature); ok && !isOrSliceOf(t, dataflowPath, "Option") {
					dead = append(dead, arg)
				}
			}
		}

		return true
	})

	return dead
}

// stepFunctions returns the functions among the arguments of a call that makes a saga or a step.
func stepFunctions(info *types.Info, call *ast.CallExpr) (all []ast.Expr) {
	if t := info.TypeOf(call); !isOrSliceOf(t, txnPath, "StepOf") && !isOrSliceOf(t, txnPath, "SagaOf") {
		return nil
	}

	o := called(info, call)
	for _, arg := range call.Args {
		f, ok := info.TypeOf(arg).Underlying().(*types.Signature)
		// A helper of the application may call a function argument during initialization. So of its arguments, only those that take a
		// context are stripped: the helper has no context to call them with.
		if ok && (o != nil && o.Pkg().Path() == txnPath || f.Params().Len() > 0 && isOrSliceOf(f.Params().At(0).Type(), "context", "Context")) {
			all = append(all, arg)
		}
	}

	return all
}

// called returns the function or method of a package that a call names, or nil.
func called(info *types.Info, call *ast.CallExpr) *types.Func {
	for e := call.Fun; ; {
		switch x := ast.Unparen(e).(type) {
		case *ast.IndexExpr:
			e = x.X
		case *ast.IndexListExpr:
			e = x.X
		case *ast.SelectorExpr:
			e = x.Sel
		case *ast.Ident:
			if f, ok := info.Uses[x].(*types.Func); ok && f.Pkg() != nil {
				return f
			}
			return nil
		default:
			return nil
		}
	}
}

// isOrSliceOf says whether t is the named type, or a slice of it.
func isOrSliceOf(t types.Type, path, name string) bool {
	if t == nil {
		return false
	}

	if s, ok := t.Underlying().(*types.Slice); ok {
		t = s.Elem()
	}

	n, ok := types.Unalias(t).(*types.Named)
	return ok && n.Obj().Name() == name && n.Obj().Pkg() != nil && n.Obj().Pkg().Path() == path
}

// writeOverlay writes files into scratch, and returns the flag with which the go command sees them under their names.
func writeOverlay(scratch string, files map[string][]byte) (flag string, err error) {
	replace := map[string]string{}
	for name, text := range files {
		replace[name] = filepath.Join(scratch, fmt.Sprintf("%d.go", len(replace)))
		if err := os.WriteFile(replace[name], text, 0o600); err != nil {
			return "", err
		}
	}

	overlay := filepath.Join(scratch, "overlay.json")
	text, err := json.Marshal(map[string]any{"Replace": replace})
	return "-overlay=" + overlay, errors.Join(err, os.WriteFile(overlay, text, 0o600))
}
