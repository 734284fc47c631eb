package integration

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// No file of the npm package imports itself through others, also not for a type.
func TestTypeScriptHasNoImportCycle(t *testing.T) {
	t.Parallel()

	source := os.DirFS("../cluster/web/src")
	relative := regexp.MustCompile(`(?:from |import\()"(\.[^"]+)\.js"`)
	imports := map[string][]string{}
	require.NoError(t, fs.WalkDir(source, ".", func(file string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}

		text, err := fs.ReadFile(source, file)
		for _, found := range relative.FindAllStringSubmatch(string(text), -1) {
			imports[file] = append(imports[file], path.Join(path.Dir(file), found[1])+".ts")
		}

		return err
	}))

	require.Contains(t, imports["store.ts"], "protocol.ts")

	done := map[string]bool{}
	var visit func(chain []string, file string)
	visit = func(chain []string, file string) {
		require.False(t, slices.Contains(chain, file), "%s → %s", strings.Join(chain, " → "), file)
		if done[file] {
			return
		}

		for _, next := range imports[file] {
			visit(append(chain, file), next)
		}

		done[file] = true
	}

	for file := range imports {
		visit(nil, file)
	}
}
