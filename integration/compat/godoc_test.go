package compat

import (
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// parsed returns the files of a package that match a pattern.
func parsed(t *testing.T, folder, pattern string) (files []*ast.File) {
	t.Helper()

	names, err := filepath.Glob(filepath.Join("../..", folder, pattern))
	require.NoError(t, err)

	for _, name := range names {
		f, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.ParseComments|parser.SkipObjectResolution)
		require.NoError(t, err)
		files = append(files, f)
	}

	return files
}

func TestEachPromisedPackageHasAnExample(t *testing.T) {
	t.Parallel()
	isExample := func(d ast.Decl) bool {
		f, ok := d.(*ast.FuncDecl)
		return ok && strings.HasPrefix(f.Name.Name, "Example")
	}

	for _, folder := range slices.Concat(slices.Collect(maps.Values(promised))...) {
		has := slices.ContainsFunc(parsed(t, folder, "*_test.go"), func(f *ast.File) bool { return slices.ContainsFunc(f.Decls, isExample) })
		assert.True(t, has, "%s has no Example function", folder)
	}
}

// go doc shows no fields of an alias. So the comment of the alias names them.
func TestAliasesNameTheirFields(t *testing.T) {
	t.Parallel()

	listed := slices.Concat(slices.Collect(maps.Values(promised))...)
	checked := 0
	for _, folder := range listed {
		for _, f := range parsed(t, folder, "*.go") {
			for spec, comment := range typesOf(f) {
				target, ok := spec.Type.(*ast.SelectorExpr)
				if !ok || !spec.Assign.IsValid() || !spec.Name.IsExported() {
					continue
				}

				from, ours := strings.CutPrefix(importOf(f, target.X.(*ast.Ident).Name), module)
				if !ours || slices.Contains(listed, from) {
					continue
				}

				for _, field := range exportedFields(parsed(t, from, "*.go"), target.Sel.Name) {
					checked++
					assert.True(t, regexp.MustCompile(`\b`+field+`\b`).MatchString(comment),
						"the comment of %s in %s lacks the field %s", spec.Name, folder, field)
				}
			}
		}
	}

	require.NotZero(t, checked)
}

// typesOf returns the types that a file declares, with their comments.
func typesOf(f *ast.File) map[*ast.TypeSpec]string {
	all := map[*ast.TypeSpec]string{}
	for _, d := range f.Decls {
		if d, ok := d.(*ast.GenDecl); ok && d.Tok == token.TYPE {
			for _, spec := range d.Specs {
				all[spec.(*ast.TypeSpec)] = d.Doc.Text() + spec.(*ast.TypeSpec).Doc.Text()
			}
		}
	}

	return all
}

// importOf returns the path of the package that a file knows by a name.
func importOf(f *ast.File, name string) string {
	for _, spec := range f.Imports {
		imported, _ := strconv.Unquote(spec.Path.Value)
		if spec.Name == nil && path.Base(imported) == name || spec.Name != nil && spec.Name.Name == name {
			return imported
		}
	}

	return ""
}

// exportedFields returns those of a type; none if the type is no struct.
func exportedFields(files []*ast.File, name string) (fields []string) {
	for _, f := range files {
		for spec := range typesOf(f) {
			s, ok := spec.Type.(*ast.StructType)
			if !ok || spec.Name.Name != name {
				continue
			}

			for _, field := range s.Fields.List {
				for _, one := range field.Names {
					if one.IsExported() {
						fields = append(fields, one.Name)
					}
				}
			}
		}
	}

	return fields
}
