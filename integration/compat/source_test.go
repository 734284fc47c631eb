package compat

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Here are the promises that no type shows. They are read from the source.

const wirePackage = "grains/wire"

// commands are those whose subcommands and flags are promised.
var commands = []string{"codegen/grainc", "codegen/wasmc", "cluster/siloctl"}

// eachFile parses the Go files of a checkout whose paths are wanted, but for tests.
func eachFile(dir string, wanted func(file string) bool, visit func(folder string, f *ast.File)) error {
	return fs.WalkDir(os.DirFS(dir), ".", func(file string, e fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case e.IsDir() && (file == "bin" || e.Name() == "node_modules" || strings.HasPrefix(e.Name(), "scratch-") || file != "." && e.Name()[0] == '.'):
			return fs.SkipDir // other tests write there
		case path.Ext(file) != ".go" || strings.HasSuffix(file, "_test.go") || !wanted(file):
			return nil
		}
		f, err := parser.ParseFile(token.NewFileSet(), filepath.Join(dir, file), nil, parser.SkipObjectResolution|parser.ParseComments)
		if err == nil {
			visit(path.Dir(file), f)
		}
		return err
	})
}

// ofFramework says that a file is no sample and belongs to no test.
func ofFramework(file string) bool {
	isSample := strings.HasPrefix(file, "samples/") || strings.HasPrefix(file, "codegen/martinelli/template/")
	return !isSample && !strings.HasPrefix(file, "integration/") && !strings.Contains(file, "/testdata/")
}

func importable(folder string) bool { return !strings.Contains(folder+"/", "/internal/") }

// source lists packages, commands, routes and directives.
func (l *lister) source(dir string) error {
	return eachFile(dir, ofFramework, func(folder string, f *ast.File) {
		if importable(folder) {
			l.say("package %s %s", folder, f.Name.Name)
		}
		for n := range ast.Preorder(f) {
			l.route(n)
			if slices.Contains(commands, folder) {
				l.command(path.Base(folder), n)
			}
			if strings.HasPrefix(folder, "codegen/") {
				l.directive(n)
			}
		}
	})
}

// route lists a pattern that is given to an http.ServeMux.
func (l *lister) route(n ast.Node) {
	if method, args := call(n); (method == "Handle" || method == "HandleFunc") && len(args) == 2 {
		if pattern, ok := literal(args[0]); ok && strings.Contains(pattern, "/") {
			l.say("route %s", pattern)
		}
	}
}

// directive lists an entry of grainc's table of directives, which begins with prefix and word.
func (l *lister) directive(n ast.Node) {
	isPrefix := func(s string) bool { return strings.HasPrefix(s, "//") && strings.HasSuffix(s, ":") }
	if entry, ok := n.(*ast.CompositeLit); ok && len(entry.Elts) >= 2 {
		prefix, _ := literal(entry.Elts[0])
		if word, ok := literal(entry.Elts[1]); ok && isPrefix(prefix) && !isPrefix(word) {
			l.say("directive %s%s", prefix, word)
		}
	}
}

// command lists a name that is given to package flag, a variable of the environment that stands in for a flag, and
// subcommands: the first texts of the elements of some lists, and the cases of a switch over the first argument.
func (l *lister) command(name string, n ast.Node) {
	say := func(prefix string, of ...ast.Expr) {
		for _, e := range of {
			if s, ok := literal(e); ok {
				l.say("command %s %s%s", name, prefix, s)
				return
			}
		}
	}
	if method, args := call(n); isFlag(method) {
		say("--", args[:min(2, len(args))]...)
	}
	switch n := n.(type) {
	case *ast.BasicLit:
		if s, _ := literal(n); strings.HasPrefix(s, "MARTINELLI_") {
			say("$", n)
		}
	case *ast.SwitchStmt:
		if _, overArgument := n.Tag.(*ast.IndexExpr); overArgument {
			for _, clause := range n.Body.List {
				for _, e := range clause.(*ast.CaseClause).List {
					say("", e)
				}
			}
		}
	case *ast.ValueSpec:
		prefix, ok := map[string]string{"commands": "", "orders": "", "localCommands": "", "sagaVerbs": "sagas "}[n.Names[0].Name]
		if !ok || len(n.Values) != 1 {
			return
		}
		if all, ok := n.Values[0].(*ast.CompositeLit); ok {
			for _, one := range all.Elts {
				switch one := one.(type) {
				case *ast.CompositeLit:
					say(prefix, one.Elts...)
				case *ast.KeyValueExpr:
					say(prefix, one.Key)
				}
			}
		}
	}
}

// call returns the name and the arguments of a call of a method.
func call(n ast.Node) (method string, args []ast.Expr) {
	if c, ok := n.(*ast.CallExpr); ok {
		if f, ok := c.Fun.(*ast.SelectorExpr); ok {
			return f.Sel.Name, c.Args
		}
	}
	return "", nil
}

func isFlag(method string) bool {
	switch strings.TrimSuffix(method, "Var") {
	case "Bool", "String", "Int", "Int64", "Uint", "Uint64", "Float64", "Duration", "Func", "BoolFunc", "Text":
		return true
	}
	return method == "Var"
}

func literal(e ast.Node) (string, bool) {
	l, ok := e.(*ast.BasicLit)
	if !ok || l.Kind != token.STRING {
		return "", false
	}
	s, err := strconv.Unquote(l.Value)
	return s, err == nil
}

// Named lists the symbols of a checkout that are promised although their packages are not: those of package wire that
// generated code uses, by their names, and those of engines that the manual names, as PATH.NAME.
func Named(dir string) ([]string, error) {
	declared := map[string]map[string]bool{} // by folder
	emitted := map[string]bool{}
	word := regexp.MustCompile(`[A-Z]\w*`)
	generated := func(file string) bool { return path.Base(file) == "grain_gen.go" }
	err := eachFile(dir, func(file string) bool { return ofFramework(file) || generated(file) }, func(folder string, f *ast.File) {
		if declared[folder] == nil {
			declared[folder] = map[string]bool{}
		}
		declare(declared[folder], f)
		for n := range ast.Preorder(f) {
			if s, ok := literal(n); ok && folder == "codegen/internal/emit" {
				for _, w := range word.FindAllString(s, -1) {
					emitted[w] = true
				}
			}
			if s, ok := n.(*ast.SelectorExpr); ok && !ofFramework(folder+"/") {
				if of, ok := s.X.(*ast.Ident); ok && of.Name == "wire" {
					emitted[s.Sel.Name] = true
				}
			}
		}
	})
	if err != nil {
		return nil, err
	}
	named, err := inManual(dir, declared)
	for name := range declared[wirePackage] {
		for i := range name { // grainc puts some names together: Put and Int
			if (i == 0 || emitted[name[:i]]) && emitted[name[i:]] {
				named[name] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(named)), err
}

// declare notes the exported names that a file declares.
func declare(names map[string]bool, f *ast.File) {
	note := func(all ...*ast.Ident) {
		for _, name := range all {
			if name.IsExported() {
				names[name.Name] = true
			}
		}
	}
	ast.Inspect(f, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncDecl:
			if n.Recv == nil {
				note(n.Name)
			}
		case *ast.TypeSpec:
			note(n.Name)
		case *ast.ValueSpec:
			note(n.Names...)
		case *ast.File, *ast.GenDecl:
			return true
		}
		return false
	})
}

// inManual finds the symbols of engines in the pages for users. A name that a package for applications has, too, means
// that one: several packages are called host.
func inManual(dir string, declared map[string]map[string]bool) (map[string]bool, error) {
	named := map[string]bool{}
	pages, err := filepath.Glob(filepath.Join(dir, "docs", "*.md"))
	if err != nil {
		return named, err
	}
	symbol := regexp.MustCompile("`\\*?([a-z]+)\\.([A-Z]\\w*)")
	for _, page := range append(pages, filepath.Join(dir, "README.md")) {
		if slices.Contains([]string{"internals.md", "protocols.md", "tuning.md", "decisions.md", "tested.md"}, filepath.Base(page)) {
			continue
		}
		b, err := os.ReadFile(page)
		if err != nil {
			return named, err
		}
		for _, m := range symbol.FindAllStringSubmatch(string(b), -1) {
			has := func(folder string) bool { return path.Base(folder) == m[1] && declared[folder][m[2]] }
			if slices.ContainsFunc(slices.Concat(slices.Collect(maps.Values(promised))...), has) {
				continue
			}
			for folder := range declared {
				if has(folder) && importable(folder) && ofFramework(folder+"/") {
					named[folder+"."+m[2]] = true
				}
			}
		}
	}
	return named, nil
}
