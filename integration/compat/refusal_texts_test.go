package compat

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// A ledger hashes the reason for each refusal, and stores some. So replicas of different releases diverge if a reason is reworded.
// Reasons also quote the errors of decoders and of operations on variables, which are far from the ledger's code.
//
// refusal_texts.txt lists the messages of release 0.5 in the code that a ledger runs: a package and a quoted text per line. Some of
// them never reach a ledger.
func TestTextsThatALedgerMayHashAreUnchanged(t *testing.T) {
	t.Parallel()

	recorded, err := os.ReadFile("refusal_texts.txt")
	require.NoError(t, err)

	textsByPackage := map[string]map[string]bool{}
	var missing []string
	for line := range strings.Lines(string(recorded)) {
		folder, quoted, _ := strings.Cut(strings.TrimSpace(line), " ")
		text, err := strconv.Unquote(quoted)
		require.NoError(t, err, line)

		if textsByPackage[folder] == nil {
			textsByPackage[folder] = stringConstants(t, filepath.Join("../..", folder))
		}
		if !textsByPackage[folder][text] {
			missing = append(missing, line)
		}
	}

	require.NotEmpty(t, textsByPackage)
	require.Empty(t, missing, "restore these texts. Remove one from refusal_texts.txt only if no ledger can produce it while it applies an entry")
}

// stringConstants returns the string literals in a package's product files, and their concatenations.
func stringConstants(t *testing.T, dir string) map[string]bool {
	paths, err := filepath.Glob(filepath.Join(dir, "*.go"))
	require.NoError(t, err)

	texts := map[string]bool{}
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}

		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		require.NoError(t, err)

		for node := range ast.Preorder(file) {
			if text, ok := constantText(node); ok {
				texts[text] = true
			}
		}
	}

	return texts
}

// constantText returns the value of a string literal, or of a concatenation of literals.
func constantText(node ast.Node) (string, bool) {
	switch node := node.(type) {
	case *ast.BasicLit:
		text, err := strconv.Unquote(node.Value)
		return text, err == nil && node.Kind == token.STRING
	case *ast.BinaryExpr:
		left, isLeftConstant := constantText(node.X)
		right, isRightConstant := constantText(node.Y)
		return left + right, isLeftConstant && isRightConstant
	}

	return "", false
}
