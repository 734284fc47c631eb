package integration

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// mostMethods bounds the methods of one type. A larger type is split into parts that own their state.
const mostMethods = 110

// No type has more than mostMethods methods, with those of the types of its package that it embeds.
// Files for all systems count, and so do the files of nested modules.
func TestTypesAreSmall(t *testing.T) {
	t.Parallel()

	packages := map[string]*methodSets{}
	require.NoError(t, filepath.WalkDir("..", func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}

		name := d.Name()
		if d.IsDir() && (name == "testdata" || name == "node_modules" || name == "bin" || name == ".git" || strings.HasPrefix(name, "scratch-")) {
			return filepath.SkipDir
		}
		if d.IsDir() || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") {
			return nil
		}

		dir := filepath.Dir(path)
		if packages[dir] == nil {
			packages[dir] = newMethodSets()
		}

		return packages[dir].read(path, nil)
	}))

	require.Contains(t, packages, "../cluster/device")
	for dir, sets := range packages {
		for name := range sets.types {
			assert.LessOrEqual(t, sets.count(name), mostMethods, "the methods of %s in %s", name, dir)
		}
	}
}

func TestEmbeddedMethodsAreCounted(t *testing.T) {
	t.Parallel()

	sets := newMethodSets()
	require.NoError(t, sets.read("p.go", `package p
		type whole struct{ *part[int]; named other }
		type part[T any] struct{ *whole }
		type other struct{}
		func (whole) a() {}
		func (*part[T]) a() {}
		func (*part[T]) b() {}
		func (other) c() {}`))

	require.Equal(t, 2, sets.count("whole"))
	require.Equal(t, 1, sets.count("other"))
}

// methodSets has the types of one package, by name.
type methodSets struct{ types map[string]*declaredType }

type declaredType struct{ methods, embeds []string }

func newMethodSets() *methodSets { return &methodSets{types: map[string]*declaredType{}} }

func (s *methodSets) of(name string) *declaredType {
	if s.types[name] == nil {
		s.types[name] = &declaredType{}
	}
	return s.types[name]
}

// read adds the declarations of a file. source is as for [parser.ParseFile].
func (s *methodSets) read(path string, source any) error {
	file, err := parser.ParseFile(token.NewFileSet(), path, source, parser.SkipObjectResolution)
	if err != nil {
		return err
	}

	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncDecl:
			if n.Recv != nil {
				receiver := s.of(localName(n.Recv.List[0].Type))
				receiver.methods = append(receiver.methods, n.Name.Name)
			}
			return false
		case *ast.TypeSpec:
			if fields, ok := n.Type.(*ast.StructType); ok {
				outer := s.of(n.Name.Name)
				for _, field := range fields.Fields.List {
					if len(field.Names) == 0 {
						outer.embeds = append(outer.embeds, localName(field.Type))
					}
				}
			}
		}

		return true
	})

	return nil
}

// count returns the number of different method names of a type.
func (s *methodSets) count(name string) int {
	methods, seen := map[string]bool{}, map[string]bool{}
	for next := []string{name}; len(next) > 0; next = next[1:] {
		declared := s.types[next[0]]
		if declared == nil || seen[next[0]] {
			continue
		}

		seen[next[0]], next = true, append(next, declared.embeds...)
		for _, method := range declared.methods {
			methods[method] = true
		}
	}

	return len(methods)
}

// localName returns the name of a type of this package, without pointer and type arguments. Other types have no such name.
func localName(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.StarExpr:
		return localName(e.X)
	case *ast.IndexExpr:
		return localName(e.X)
	case *ast.IndexListExpr:
		return localName(e.X)
	case *ast.Ident:
		return e.Name
	}

	return ""
}
