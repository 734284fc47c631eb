package load

import (
	"fmt"
	"go/ast"
	"go/build"
	"go/build/constraint"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// This file finds the build constraint of each declaration in a package that grainc generates code for, from the name of its file
// and its //go:build line. loader.check stores them in Package.Constraints. Package check uses them to split its model into
// variants, each with a generated file of its own, so that generated code compiles in every build. The names of those files are
// defined here too.

// VariantFile returns the name of the generated file for the nth variant, that is, the nth combination of build constraints. n
// starts at 1.
func VariantFile(n int) string {
	if n == 1 {
		return GeneratedFile
	}
	return fmt.Sprintf("grain_gen.%d.go", n)
}

var generatedName = regexp.MustCompile(`\bgrain_gen(\.\d+)?\.go\b`)

// IsGenerated reports whether a path, or a message that contains a path, names a Go file that grainc writes.
func IsGenerated(path string) bool { return generatedName.MatchString(path) }

// constraintsOf returns the build constraints of the declarations in files, by the positions of their names. ignored holds the
// paths of the files that this build excludes. A name that an excluded file also declares gets no constraint, because it is
// assumed to exist in every build.
func constraintsOf(fset *token.FileSet, files []*ast.File, ignored []string) map[token.Pos]constraint.Expr {
	inIgnoredFile := map[string]bool{}
	for _, name := range ignored {
		if filepath.Ext(name) != ".go" || strings.HasSuffix(name, "_test.go") || IsGenerated(name) {
			continue
		}

		f, _ := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution) // a file that is not valid Go declares nothing
		if f != nil && len(files) > 0 && f.Name.Name == files[0].Name.Name {
			forEachDeclaration(f, func(name string, _ token.Pos) { inIgnoredFile[name] = true })
		}
	}

	all := map[token.Pos]constraint.Expr{}
	for _, f := range files {
		if c := constraintOf(fset.Position(f.Package).Filename, f); c != nil {
			forEachDeclaration(f, func(name string, pos token.Pos) {
				if !inIgnoredFile[name] {
					all[pos] = c
				}
			})
		}
	}

	return all
}

// constraintOf returns the build constraint of a file that is part of this build, from its name and its //go:build line, or nil
// if it has none.
func constraintOf(path string, f *ast.File) (combined constraint.Expr) {
	name, _, _ := strings.Cut(filepath.Base(path), ".")
	for _, tag := range []string{build.Default.GOARCH, build.Default.GOOS} {
		var hasSuffix bool
		name, hasSuffix = strings.CutSuffix(name, "_"+tag)
		if hasSuffix {
			combined = And(&constraint.TagExpr{Tag: tag}, combined)
		}
	}

	for _, g := range f.Comments {
		for _, line := range g.List {
			if line.Pos() > f.Package || !constraint.IsGoBuild(line.Text) {
				continue
			}

			if c, err := constraint.Parse(line.Text); err == nil {
				combined = And(combined, c)
			}
		}
	}

	return combined
}

// forEachDeclaration calls visit with each package-level name of a file, and with each method as Type.Method.
func forEachDeclaration(f *ast.File, visit func(name string, pos token.Pos)) {
	for _, d := range f.Decls {
		switch d := d.(type) {
		case *ast.FuncDecl:
			name := d.Name.Name
			if d.Recv != nil && len(d.Recv.List) > 0 {
				name = strings.TrimPrefix(types.ExprString(d.Recv.List[0].Type), "*") + "." + name
			}
			visit(name, d.Name.Pos())
		case *ast.GenDecl:
			for _, s := range d.Specs {
				switch s := s.(type) {
				case *ast.TypeSpec:
					visit(s.Name.Name, s.Name.Pos())
				case *ast.ValueSpec:
					for _, name := range s.Names {
						visit(name.Name, name.Pos())
					}
				}
			}
		}
	}
}

// And returns the conjunction of a and b. Nil means no constraint.
func And(a, b constraint.Expr) constraint.Expr {
	switch {
	case a == nil:
		return b
	case b == nil:
		return a
	}

	return &constraint.AndExpr{X: a, Y: b}
}

// Not returns the negation of a constraint.
func Not(c constraint.Expr) constraint.Expr {
	if not, ok := c.(*constraint.NotExpr); ok {
		return not.X // the syntax of constraints forbids !!
	}
	return &constraint.NotExpr{X: c}
}

// Implies reports whether b holds in every build in which a holds. Nil means no constraint. It treats all tags as independent, so
// linux does not imply !js.
func Implies(a, b constraint.Expr) bool {
	if b == nil {
		return true
	}

	counterexample := And(a, Not(b))
	var tags []string
	counterexample.Eval(func(tag string) bool { // Eval visits every tag
		if !slices.Contains(tags, tag) {
			tags = append(tags, tag)
		}
		return false
	})

	for set := range 1 << len(tags) {
		if counterexample.Eval(func(tag string) bool { return set>>slices.Index(tags, tag)&1 == 1 }) {
			return false
		}
	}

	return true
}
