package load

import (
	"context"
	"go/ast"
	"go/parser"
	"go/token"
	"slices"

	"golang.org/x/tools/go/packages"
)

// listPackages returns the packages that match the patterns, with all their dependencies.
//
// To report CompiledGoFiles, the go command hashes the sources of every dependency, which is a third of grainc's running time.
// They differ from GoFiles only with cgo or SWIG. So listPackages asks for them only if a package that is read from source may
// use cgo or SWIG.
func listPackages(ctx context.Context, dir string, patterns []string) ([]*packages.Package, error) {
	cfg := &packages.Config{
		Context: ctx, Dir: dir,
		Mode: packages.NeedName | packages.NeedFiles | packages.NeedImports | packages.NeedDeps | packages.NeedModule,
	}

	roots, err := packages.Load(cfg, patterns...)
	if err != nil {
		return nil, err
	}

	for p := range packages.Postorder(roots) {
		p.CompiledGoFiles = p.GoFiles
		if (isInMainModule(p) || slices.Contains(roots, p)) && (len(p.OtherFiles) > 0 || slices.ContainsFunc(p.GoFiles, importsC)) {
			cfg.Mode |= packages.NeedCompiledGoFiles
			return packages.Load(cfg, patterns...)
		}
	}

	return roots, nil
}

func importsC(name string) bool {
	file, _ := parser.ParseFile(token.NewFileSet(), name, nil, parser.ImportsOnly) // the later parse reports errors
	return file != nil && slices.ContainsFunc(file.Imports, func(i *ast.ImportSpec) bool { return i.Path.Value == `"C"` })
}
