package sessions

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
)

// Node has the WebSocket of browsers.
func TestClientInWebAssembly(t *testing.T) {
	t.Parallel()
	if exec.Command("node", "-e", "WebSocket").Run() != nil {
		t.Skip("there is no node with a WebSocket")
	}
	program := filepath.Join(t.TempDir(), "page.wasm")
	build := exec.Command("go", "build", "-o", program, "./testdata/page")
	build.Env = append(os.Environ(), "GOOS=js", "GOARCH=wasm")
	out, err := build.CombinedOutput()
	require.NoError(t, err, "%s", out)
	root := strings.TrimSpace(string(must(exec.Command("go", "env", "GOROOT").Output())))

	f := start(t, 1, silo.Config{})
	run := exec.CommandContext(f.ctx, "node", "--no-warnings", filepath.Join(root, "lib", "wasm", "wasm_exec_node.js"), program, f.urls[0])
	run.Env = []string{} // The program has little room for it.
	out, err = run.CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.Equal(t, "the session was refused: no valid token. Log in again\n<nil>\ntrue <nil>\n5 <nil>\n", string(out))
}
