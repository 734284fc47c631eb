package compat

import (
	"go/ast"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Whoever can import a package learns whether it is meant for that: the manual lists it, or its comment says that it is an engine.
func TestEachPackageIsPromisedOrAnEngine(t *testing.T) {
	t.Parallel()

	page, err := os.ReadFile("../../docs/stability.md")
	require.NoError(t, err)
	_, section, _ := strings.Cut(string(page), "\n## Packages for applications\n")
	section, _, _ = strings.Cut(section, "\n## ")
	var listed []string
	for _, row := range regexp.MustCompile("(?m)^\\| (`[^|]*`) \\|").FindAllStringSubmatch(section, -1) {
		listed = append(listed, strings.Split(strings.ReplaceAll(row[1], "`", ""), ", ")...)
	}

	require.ElementsMatch(t, slices.Concat(slices.Collect(maps.Values(promised))...), listed, "promised and docs/stability.md must list the same packages")

	engine := map[string]bool{} // of each package that can be imported
	require.NoError(t, eachFile("../..", ofFramework, func(folder string, f *ast.File) {
		if importable(folder) && f.Name.Name != "main" {
			first, _, _ := strings.Cut(f.Doc.Text(), "\n\n")
			engine[folder] = engine[folder] || strings.Contains(strings.Join(strings.Fields(first), " "), "is an engine")
		}
	}))

	for _, folder := range listed {
		require.Contains(t, engine, folder, "docs/stability.md lists a package that cannot be imported")
	}

	var wrong []string
	for folder, is := range engine {
		if is == slices.Contains(listed, folder) {
			wrong = append(wrong, folder)
		}
	}

	require.Empty(t, wrong,
		`each of these packages must either be listed in docs/stability.md, or say in the first paragraph of its comment that it "is an engine". Put a new engine under an internal folder`)
}
