package compat

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// Here are the promises that no type shows. They are read from the source.

const wirePackage = "grains/wire"

// commands are those whose subcommands and flags are promised.
var commands = []string{"codegen/grainc", "codegen/martinelli", "codegen/wasmc", "cluster/siloctl"}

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
		// Release 0.5 and earlier ones call adminCommands orders.
		prefixes := map[string]string{"commands": "", "adminCommands": "", "orders": "", "localCommands": "", "sagaVerbs": "sagas "}
		prefix, ok := prefixes[n.Names[0].Name]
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

// libraries returns the folders of all packages that other modules can import: those for applications, and the engines.
// They are grouped by the folder of their module.
func libraries(dir string) (map[string][]string, error) {
	byModule := map[string][]string{}
	err := eachFile(dir, ofFramework, func(folder string, f *ast.File) {
		if !importable(folder) || f.Name.Name == "main" {
			return
		}

		root := folder
		for ; root != "."; root = path.Dir(root) {
			if _, err := os.Stat(filepath.Join(dir, root, "go.mod")); err == nil {
				break
			}
		}

		if !slices.Contains(byModule[root], folder) {
			byModule[root] = append(byModule[root], folder)
		}
	})

	return byModule, err
}
