package load

import (
	"context"
	"fmt"
	"go/ast"
	"go/build/constraint"
	gc "go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/tools/go/packages"
)

// This file has Load, which works in three steps. It lists the packages and their dependencies with go/packages. It has the go
// command build export data for the imports from other modules. Then it parses and type-checks the packages of the main module,
// dependencies first, each twice: without and with its stub, an in-memory substitute for its generated file (stub.go). A package
// that uses txn.Dependency is checked a third time. It runs go/types itself, because go/packages would read the generated files.

const (
	// GeneratedFile is the name of the file that grainc writes into a package.
	GeneratedFile = "grain_gen.go"
	// SchemaFunc is the generated function that returns the description of what a package stores and sends.
	SchemaFunc = "GrainSchema"
	// Module is the path of the module that generated code is written against.
	Module = "github.com/martinelli-go/martinelli"
	// QueryPath is the import path of the package that runs queries.
	QueryPath = Module + "/grains/query"

	grainsPath   = Module + "/grains"
	variablePath = Module + "/grains/variable"
	dataflowPath = Module + "/grains/dataflow"
	flowPath     = Module + "/crdt/flow"
)

// Problem is an error or a warning, with its position. Its text says how to fix it.
type Problem struct {
	Pos  token.Position
	Text string
	// Warning is set if code can be generated despite the problem.
	Warning bool
	// Lenient marks a warning about code that release 0.5 accepted with -strict. With grainc's flag -strict, it is an error only
	// in a package with location transparency (see lock.TransparentLine).
	Lenient bool
	// Breaks is what the change would break, if the problem is that a lock file refuses a change.
	Breaks Breaks
	// Accept is the name by which the user can accept the change with grainc's flag -accept, if there is one.
	Accept string
}

// Breaks describes what a refused change would break.
type Breaks int

const (
	// BreaksNothing is for a mistake in the source or in the lock file.
	BreaksNothing Breaks = iota
	// BreaksBuilds means that earlier builds could not work with this one, although stored data would be safe.
	BreaksBuilds
	// BreaksData means that stored data would be misread or lost.
	BreaksData
)

func (p Problem) String() string {
	text := p.Text
	if p.Warning {
		text = "warning: " + text
	}

	if !p.Pos.IsValid() {
		return text
	}

	return fmt.Sprintf("%s: %s", p.Pos, text)
}

// Package is a package of the main module, type-checked from source.
type Package struct {
	Path, Name, Dir string
	// Target is set if the package matches the patterns that were passed to Load.
	Target bool
	Files  []*ast.File // without the generated one
	// Constraints are the build constraints of the declarations that have any, by the positions of their names.
	Constraints map[token.Pos]constraint.Expr
	Types       *types.Package
	Info        *types.Info
	// DependencyUses are the references to txn.Dependency.
	DependencyUses []DependencyUse
	Problems       []Problem
	// Unparsed is set if a file has a syntax error.
	Unparsed bool
	// TypeErrors are the errors of the type-checker. In a package that does not use grains, they are left for the compiler to
	// report.
	TypeErrors []Problem
}

// Program holds the loaded packages.
type Program struct {
	Fset *token.FileSet
	// Targets are the packages that match the patterns, sorted by path.
	Targets []*Package
	// Source holds every package that was type-checked from source, by path.
	Source map[string]*Package
	// Module is the path of the main module, or of the first one in a workspace.
	Module string

	listed       map[string]*packages.Package // with all dependencies, by path
	messageNames map[string]map[string]string // see MessageName; by package path, and then by Go type name
}

// loader is the state of Load.
type loader struct {
	ctx         context.Context
	dir         string
	fset        *token.FileSet
	exportPaths map[string]string // the files of export data, by package path
	// exports imports packages of other modules.
	exports types.Importer
	listed  map[string]*packages.Package
	program *Program
}

// Load lists the packages that match the patterns, relative to dir, and type-checks them. Errors in the packages are reported in
// their Problems; the returned error is about the listing itself.
func Load(ctx context.Context, dir string, patterns []string) (*Program, error) {
	fset := token.NewFileSet()

	// The root packages are those that match the patterns, and package grains, whose names the stubs use.
	roots, err := listPackages(ctx, dir, append(slices.Clone(patterns), grainsPath))
	if err != nil {
		return nil, fmt.Errorf("list %s: %w", strings.Join(patterns, " "), err)
	}

	isTarget := map[string]bool{}
	for _, p := range roots {
		isTarget[p.PkgPath] = p.PkgPath != grainsPath
	}

	l := &loader{
		ctx: ctx, dir: dir, fset: fset,
		exportPaths: map[string]string{},
		listed:      map[string]*packages.Package{},
		program:     &Program{Fset: fset, Source: map[string]*Package{}},
	}

	l.program.listed = l.listed
	l.program.messageNames = map[string]map[string]string{}
	if i := slices.IndexFunc(roots, isInMainModule); i >= 0 {
		l.program.Module = roots[i].Module.Path
	}

	l.exports = gc.ForCompiler(fset, "gc", l.openExportFile)
	packages.Visit(roots, nil, func(p *packages.Package) { l.listed[p.PkgPath] = p })
	if err := l.findExportFiles(isTarget); err != nil {
		return nil, err
	}

	packages.Visit(roots, nil, func(p *packages.Package) {
		if err == nil && (isInMainModule(p) || isTarget[p.PkgPath]) {
			err = l.check(p, isTarget[p.PkgPath])
		}
	})

	if err != nil {
		return nil, err
	}

	for _, p := range l.program.Source {
		if p.Target {
			l.program.Targets = append(l.program.Targets, p)
		}
	}

	slices.SortFunc(l.program.Targets, func(a, b *Package) int { return strings.Compare(a.Path, b.Path) })
	return l.program, nil
}

// findExportFiles finds the export data of the directly imported packages of other modules. Packages of the main module are not
// built, because they may not compile yet.
func (l *loader) findExportFiles(isTarget map[string]bool) error {
	var paths []string
	for _, p := range l.listed {
		if !isInMainModule(p) && !isTarget[p.PkgPath] {
			continue
		}

		for _, i := range p.Imports {
			if !isInMainModule(i) && !isTarget[i.PkgPath] && i.PkgPath != "unsafe" && len(i.CompiledGoFiles) > 0 {
				paths = append(paths, i.PkgPath)
			}
		}
	}

	if p := l.listed[grainsPath]; p != nil && !isInMainModule(p) {
		paths = append(paths, grainsPath)
	}

	if len(paths) == 0 {
		return nil
	}

	slices.Sort(paths)
	return l.listExports(slices.Compact(paths))
}

func (l *loader) listExports(paths []string) error {
	cfg := &packages.Config{Context: l.ctx, Dir: l.dir, Mode: packages.NeedName | packages.NeedExportFile}

	// Directives are read from the files that the export data names. GOFLAGS must not trim their paths.
	cfg.BuildFlags = []string{"-trimpath=false"}
	found, err := packages.Load(cfg, paths...)
	if err != nil {
		return fmt.Errorf("export data of imported packages: %w", err)
	}

	for _, p := range found {
		l.exportPaths[p.PkgPath] = p.ExportFile
	}

	return nil
}

func isInMainModule(p *packages.Package) bool { return p.Module != nil && p.Module.Main }

// check parses and type-checks one package. Its dependencies must have been checked before. Type errors inside the stub are
// dropped.
func (l *loader) check(listed *packages.Package, target bool) error {
	p := &Package{Path: listed.PkgPath, Name: listed.Name, Target: target}
	l.program.Source[p.Path] = p
	l.addListErrors(listed, p)

	if len(listed.CompiledGoFiles) == 0 {
		return nil
	}

	p.Dir = filepath.Dir(listed.CompiledGoFiles[0])
	if len(listed.GoFiles) > 0 {
		p.Dir = filepath.Dir(listed.GoFiles[0])
	}

	for _, name := range listed.CompiledGoFiles {
		if IsGenerated(name) {
			continue
		}

		f, err := parser.ParseFile(l.fset, name, nil, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			p.Problems = append(p.Problems, Problem{Text: err.Error()})
			p.Unparsed = true
		}

		if f != nil {
			p.Files, p.Name = append(p.Files, f), f.Name.Name // the generated file may have the package's old name
		}
	}

	// A target with syntax errors or errors from go list is not type-checked. Other packages are, as far as possible, for the sake
	// of the packages that import them.
	if len(p.Problems) > 0 && target {
		p.Types = types.NewPackage(p.Path, p.Name)
		p.Info = newInfo()
		return nil
	}

	if target {
		p.Constraints = constraintsOf(l.fset, p.Files, listed.IgnoredFiles)
	}

	firstPass, _, _ := l.typeCheck(listed, p.Files, true) // errors are ignored, because the generated names are still missing
	p.Types = firstPass
	if err := l.checkWithStub(listed, p, firstPass); err != nil || len(p.DependencyUses) == 0 {
		return err
	}

	// The first pass has skipped the bodies of functions, so the stub's Grains lacked the parameters for txn.Dependency.
	return l.checkWithStub(listed, p, firstPass)
}

// checkWithStub type-checks p with a new stub, and replaces the results of the previous type-check.
func (l *loader) checkWithStub(listed *packages.Package, p *Package, firstPass *types.Package) error {
	files := p.Files
	stub, err := l.stub(p, firstPass)
	if err != nil {
		return err
	}

	if stub != nil {
		files = append(slices.Clip(files), stub)
	}

	var problems []Problem
	p.Types, p.Info, problems = l.typeCheck(listed, files, false)
	p.DependencyUses = dependencyUses(l.fset, p)
	p.TypeErrors = nil
	generated := false
	for _, problem := range problems {
		// An indented message continues the error before it, and is kept or dropped with that error.
		generated = IsGenerated(problem.Pos.Filename) || generated && strings.HasPrefix(problem.Text, "\t")
		if !generated {
			p.TypeErrors = append(p.TypeErrors, problem)
		}
	}

	return nil
}

// addListErrors adds the errors of go list to p.Problems. It leaves out compile errors, which the type-check reports better,
// and errors about generated files.
func (l *loader) addListErrors(listed *packages.Package, p *Package) {
	for _, e := range listed.Errors {
		isCompileError := e.Kind == packages.TypeError || strings.HasPrefix(e.Msg, "# ") ||
			strings.Contains(e.Msg, "build failed") || strings.Contains(e.Msg, "could not import")
		if isCompileError || IsGenerated(e.Pos) || IsGenerated(e.Msg) {
			continue
		}

		text := e.Msg
		if e.Pos != "" && e.Pos != "-" {
			text = e.Pos + ": " + e.Msg
		}

		p.Problems = append(p.Problems, Problem{Text: text})
	}
}

func newInfo() *types.Info {
	return &types.Info{
		Types: map[ast.Expr]types.TypeAndValue{}, Defs: map[*ast.Ident]types.Object{}, Uses: map[*ast.Ident]types.Object{},
		Selections: map[*ast.SelectorExpr]*types.Selection{}, Instances: map[*ast.Ident]types.Instance{},
	}
}

// typeCheck returns a package even if it has errors. If skipBodies is set, it skips the bodies of functions.
func (l *loader) typeCheck(listed *packages.Package, files []*ast.File, skipBodies bool) (*types.Package, *types.Info, []Problem) {
	var problems []Problem
	info := newInfo()

	cfg := &types.Config{
		Importer:         importer{l, listed},
		Sizes:            types.SizesFor("gc", "amd64"),
		IgnoreFuncBodies: skipBodies,
		Error: func(err error) {
			e, ok := err.(types.Error)
			if !ok {
				problems = append(problems, Problem{Text: err.Error()})
				return
			}

			problems = append(problems, Problem{Pos: e.Fset.Position(e.Pos), Text: e.Msg})
		},
	}

	if m := listed.Module; m != nil && m.GoVersion != "" {
		cfg.GoVersion = "go" + m.GoVersion
	}

	pkg, _ := cfg.Check(listed.PkgPath, l.fset, files, info) // the error is the first of problems
	return pkg, info, problems
}

// importer resolves the imports of one package.
type importer struct {
	loader *loader
	pkg    *packages.Package
}

func (i importer) Import(path string) (*types.Package, error) {
	if path == "unsafe" {
		return types.Unsafe, nil
	}

	p := i.pkg.Imports[path]
	if p == nil {
		// The package itself does not import it, so it is an import of the stub.
		p = i.loader.listed[path]
		if p == nil {
			return nil, fmt.Errorf("package %s was not found", path)
		}
	}

	if s, ok := i.loader.program.Source[p.PkgPath]; ok {
		if s.Types == nil {
			return nil, fmt.Errorf("package %s has no Go files", path)
		}
		return s.Types, nil
	}

	return i.loader.exports.Import(p.PkgPath)
}

// openExportFile opens the export data of a package of another module. It is the lookup function of the standard library's
// importer.
func (l *loader) openExportFile(path string) (io.ReadCloser, error) {
	if _, listed := l.exportPaths[path]; !listed {
		// No package of the main module imports it, but a stub does.
		if err := l.listExports([]string{path}); err != nil {
			return nil, err
		}
	}

	if l.exportPaths[path] == "" {
		text := "it does not compile"
		if p := l.listed[path]; p != nil && len(p.Errors) > 0 {
			text = p.Errors[0].Msg
		}
		return nil, fmt.Errorf("package %s cannot be used: %s", path, text)
	}

	return os.Open(l.exportPaths[path])
}
