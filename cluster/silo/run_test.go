package silo

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// A run only creates, starts and stops its components. New work belongs in a package under internal.
func TestARunStaysSmall(t *testing.T) {
	t.Parallel()

	of := reflect.TypeFor[run]()
	require.LessOrEqual(t, of.NumField(), 25)

	for field := range of.Fields() {
		require.False(t, field.Anonymous, "%s is embedded, which hides fields and methods from this count", field.Name)
	}

	names, err := filepath.Glob("*.go")
	require.NoError(t, err)
	isRun := func(f *ast.Field) bool { return strings.TrimPrefix(types.ExprString(f.Type), "*") == of.Name() }
	var methods []string // a function that takes a run counts too
	for _, name := range slices.DeleteFunc(names, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		require.NoError(t, err)

		for _, d := range file.Decls {
			if f, ok := d.(*ast.FuncDecl); ok && (f.Recv != nil && isRun(f.Recv.List[0]) || slices.ContainsFunc(f.Type.Params.List, isRun)) {
				methods = append(methods, f.Name.Name)
			}
		}
	}

	t.Logf("%d fields, %d methods", of.NumField(), len(methods))
	require.Contains(t, methods, "serve")
	require.LessOrEqual(t, len(methods), 60, "%v", methods)
}
