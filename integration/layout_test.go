package integration

import (
	"bytes"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"
)

const (
	maxColumns = 160
	tabWidth   = 4
)

// make lint runs this test. It checks all handwritten Go files, whatever their modules and build tags.
func TestLayout(t *testing.T) {
	t.Parallel()

	var findings []string
	err := filepath.WalkDir("..", func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && slices.Contains([]string{".git", "bin", "node_modules", "results", "testdata"}, entry.Name()):
			return filepath.SkipDir
		case filepath.Ext(path) != ".go":
			return nil
		}

		source, err := os.ReadFile(path)
		findings = append(findings, layoutFindings(t, path, source)...)

		return err
	})

	require.NoError(t, err)
	require.Zero(t, len(findings), "%s", strings.Join(findings, "\n"))
}

func TestLayoutFindings(t *testing.T) {
	t.Parallel()

	long := strings.Repeat("x", maxColumns)
	for body, want := range map[string]int{
		"if err := f(); err != nil {}":           0,
		"if err = f(); err != nil {}":            1,
		"if f(); ok {}":                          1,
		"if ok {} else if n++; n > 1 {}":         1,
		"switch n = f(); {}":                     1,
		"switch f(); v.(type) {}":                1,
		"for n = 0; n < 1; n++ {}":               0,
		"f(" + long + ")":                        1,
		"f(\"" + long + "\")":                    1,
		"f(`" + long + "`)":                      0,
		"f(`\n" + long + long + "\n`)":           0,
		"f() // " + long:                         1,
		"\n//go:generate " + long + "\n":         0,
		strings.Repeat("\t", maxColumns/2) + "x": 1,
	} {
		source := "package p\nfunc _() {\n" + body + "\n}\n"
		require.Len(t, layoutFindings(t, "p.go", []byte(source)), want, body)
	}
}

// layoutFindings describes each place where a file breaks the rules for layout in CONTRIBUTING.md.
func layoutFindings(t *testing.T, path string, source []byte) (findings []string) {
	fset := token.NewFileSet()
	file, err := parser.ParseFile(fset, path, source, parser.ParseComments|parser.SkipObjectResolution)
	require.NoError(t, err)

	if ast.IsGenerated(file) {
		return nil
	}

	checkHeader := func(init ast.Stmt) {
		assignment, assigns := init.(*ast.AssignStmt)
		if init != nil && !(assigns && assignment.Tok == token.DEFINE) {
			findings = append(findings, fmt.Sprintf("%v: move this statement to its own line, before the condition", fset.Position(init.Pos())))
		}
	}

	unbreakable := map[int]bool{} // the lines of raw strings, which include struct tags
	ast.Inspect(file, func(node ast.Node) bool {
		switch node := node.(type) {
		case *ast.IfStmt:
			checkHeader(node.Init)
		case *ast.SwitchStmt:
			checkHeader(node.Init)
		case *ast.TypeSwitchStmt:
			checkHeader(node.Init)
		case *ast.BasicLit:
			for line := fset.Position(node.Pos()).Line; node.Value[0] == '`' && line <= fset.Position(node.End()).Line; line++ {
				unbreakable[line] = true
			}
		}

		return true
	})

	for index, line := range bytes.Split(source, []byte("\n")) {
		columns := utf8.RuneCount(line) + (tabWidth-1)*bytes.Count(line, []byte("\t"))
		if columns > maxColumns && !unbreakable[index+1] && !isDirective(line) {
			findings = append(findings, fmt.Sprintf("%s:%d: wrap this line, which has more than %d columns", path, index+1, maxColumns))
		}
	}

	return findings
}

// isDirective reports whether a line is a comment for a tool, such as //go:generate.
func isDirective(line []byte) bool {
	_, ok := ast.ParseDirective(token.NoPos, string(bytes.TrimSpace(line)))

	return ok
}
