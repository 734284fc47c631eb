package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// tiny has a main module, and a further one that imports it. integration/release/firsthour installs from the real archives.
func tiny(t *testing.T, changed map[string]string) *release {
	r := &release{checkout: ".", version: "v0.2.0", out: t.TempDir(), tree: t.TempDir()}
	for _, files := range []map[string]string{{
		"LICENSE":     "free",
		"go.mod":      "module " + mainModule + "\ngo 1.27.0\n",
		"main.go":     "package martinelli",
		"more/go.mod": "module " + mainModule + "/more\ngo 1.27.0\nrequire " + mainModule + " v0.0.0\nreplace " + mainModule + " => ..\n",
		"more/go.sum": "",
		"more/a.go":   `package more; import _ "` + mainModule + `"`,
	}, changed} {
		for name, text := range files {
			require.NoError(t, writeFile(filepath.Join(r.tree, name), []byte(text)))
		}
	}

	return r
}

func TestAFurtherModuleRequiresTheRelease(t *testing.T) {
	t.Parallel()

	r := tiny(t, nil)
	require.NoError(t, r.writeModules([]string{"more"}))
	require.NoError(t, r.checkModules(t.Context(), []string{"more"}))

	for _, file := range []string{"commit/more/go.mod", "proxy/" + mainModule + "/more/@v/v0.2.0.mod"} {
		text, err := os.ReadFile(filepath.Join(r.out, file))
		require.NoError(t, err)
		require.Contains(t, string(text), mainModule+" v0.2.0")
		require.NotContains(t, string(text), "replace")
	}
}

func TestWhatWouldBreakUsersIsRefused(t *testing.T) {
	t.Parallel()

	for why, changed := range map[string]map[string]string{
		"replaces or excludes": {"go.mod": "module " + mainModule + "\nreplace example.com/a => ../a\n"},
		"would not find it":    {"more/go.mod": "module example.com/more\n"},
		"malformed file path":  {"aux.txt": ""},
		"no matching files":    {"page.go": "package martinelli\nimport _ \"embed\"\n//go:embed ignored.html\nvar page string"},
	} {
		r := tiny(t, changed)
		err := r.writeModules([]string{"more"})
		if err == nil {
			err = r.checkModules(t.Context(), nil)
		}

		require.ErrorContains(t, err, why)
	}

	for _, version := range []string{"0.2.0", "v0.2", "v2.0.0", "v2.0.0+incompatible"} {
		require.Error(t, checkVersion(version), version)
	}

	require.ErrorContains(t, checkExports(`{"./a": "./dist/a.js", "./b": "./dist/b.js"}`, "package/dist/a.js\n"), "dist/b.js")
}
