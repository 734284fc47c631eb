package wasm

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAPageLacksWhatOnlySilosRun(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	require.NoError(t, Build(t.Context(), "./testdata/shop", dir))
	program, err := os.ReadFile(filepath.Join(dir, Program))
	require.NoError(t, err)
	require.Empty(t, regexp.MustCompile(`SILO-[a-z]+`).FindAllString(string(program), -1))
	require.True(t, strings.Contains(string(program), "PAGE-process"), "the page names this process")

	if _, err := exec.LookPath("node"); err != nil {
		t.Skip("Node.js is not installed, so the program is not run")
	}
	root, err := exec.CommandContext(t.Context(), "go", "env", "GOROOT").Output()
	require.NoError(t, err)
	node := exec.CommandContext(t.Context(), "node", filepath.Join(strings.TrimSpace(string(root)), "lib/wasm/wasm_exec_node.js"), filepath.Join(dir, Program))
	node.Env = []string{} // WebAssembly has little room for it
	said, err := node.CombinedOutput()
	require.NoError(t, err, "%s", said)
	require.Equal(t, "saga:buy true\nsuggest false\narm false\n", string(said), "the page can call the saga")

	// A worker runs no process, whoever names it.
	files, err := strip(t.Context(), "./testdata/shop", nil, compilerFlags, map[string][]byte{})
	require.NoError(t, err)
	main, err := filepath.Abs("testdata/shop/main.go")
	require.NoError(t, err)
	require.Regexp(t, `if false \{ return func.*PAGE-process`, string(files[main]))
}
