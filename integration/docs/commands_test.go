package docs

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor/porttest"
)

// prelude makes a reader's shell out of a test's: the checkout is the clone of the repository, and targets of its
// Makefile are looked up and not made, since the tests are one of them. Without debug information programs are linked
// in half the time.
const prelude = `set -euo pipefail
export GOFLAGS="$(go env GOFLAGS) -ldflags=-w"
trap 'kill $(jobs -p) 2>/dev/null || true; wait' EXIT
make() { grep -q "^${!#}:" "$CHECKOUT/Makefile" || { echo "make has no target ${!#}"; exit 1; }; }
prints() { local got; got=$(eval "$1" 2>&1) || true; [[ $got =~ $2 ]] || { echo "$1 has printed: $got"; echo "want: $2"; exit 1; }; }
`

// The commands of each page do what it says, on the files that it has its reader write.
func TestCommandsOfTheManual(t *testing.T) {
	if testing.Short() {
		t.Skip("the commands need bash and other tools: run it without -short")
	}

	t.Parallel()

	root, err := filepath.Abs("../..")
	require.NoError(t, err)

	for _, p := range manual(t) {
		if !slices.ContainsFunc(p.blocks, func(b block) bool { return b.lang == "sh" }) {
			continue
		}

		t.Run(strings.TrimSuffix(filepath.Base(p.path), ".md"), func(t *testing.T) {
			t.Parallel()

			if strings.Contains(scriptOf(p), "\nnpm ") {
				// Only the Makefile's targets may install tools. A plain go test uses them if they are there.
				if _, err := os.Stat("../../cluster/web/node_modules/.installed"); err != nil && os.Getenv("MAKELEVEL") == "" {
					t.Skip("the npm tools are not installed. Run make web-tools, or make test-all")
				}
				if out, err := exec.Command("../../.ci/npm").CombinedOutput(); err != nil {
					t.Skipf("%s", out)
				}

				command(t, root, nil, "make", "web-tools")
			}

			ctx := t.Context()
			if end, ok := t.Deadline(); ok { // commands that hang are ended in time to show what they have printed
				var cancel context.CancelFunc
				ctx, cancel = context.WithDeadline(ctx, end.Add(-20*time.Second))
				defer cancel()
			}

			shell := exec.CommandContext(ctx, "bash", "-c", ownPorts(t, clone.ReplaceAllString(scriptOf(p), "="+root)))
			shell.Dir = t.TempDir()
			shell.Env = append(os.Environ(), "CHECKOUT="+root)
			shell.WaitDelay = 10 * time.Second
			shell.Cancel = func() error { return shell.Process.Signal(syscall.SIGTERM) } // it ends what it has started
			out, err := shell.CombinedOutput()
			require.NoError(t, err, "%s", out)
		})
	}
}

var shown = regexp.MustCompile(`(?m)^(.+?) +# prints: (.+)$`)

// compared makes each command whose output is shown end the script if it prints something else.
func compared(commands string) string {
	quote := func(s string) string { return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'" }
	return shown.ReplaceAllStringFunc(commands, func(line string) string {
		parts := shown.FindStringSubmatch(line)
		return "prints " + quote(parts[1]) + " " + quote("^"+strings.ReplaceAll(regexp.QuoteMeta(parts[2]), "…", ".*")+"$")
	})
}

func TestShownOutputIsCompared(t *testing.T) {
	t.Parallel()
	for line, fits := range map[string]bool{
		`echo "[it's]"     # prints: [it's]`:  true,
		`seq 3 >&2; false  # prints: 1…3`:     true,
		`echo 13 euros     # prints: 3 euros`: false,
		`seq 2             # prints: 1`:       false,
	} {
		out, err := exec.CommandContext(t.Context(), "bash", "-c", prelude+compared(line)).CombinedOutput()
		require.Equal(t, fits, err == nil, "%s\n%s", line, out)
	}
}

// scriptOf does what the reader of a page does.
func scriptOf(p page) string {
	script := prelude
	for _, b := range p.blocks {
		switch {
		case b.lang == "sh":
			script += fmt.Sprintf("echo '## %s:%d' >&2\n%s", p.path, b.line, compared(b.text))
		case b.file != "":
			script += fmt.Sprintf("cat > %s <<'END-OF-FILE'\n%sEND-OF-FILE\n", b.file, b.text)
		}
	}

	return script
}

var clone = regexp.MustCompile(`=\.\.?/martinelli\b`)

var port = regexp.MustCompile(`127\.0\.0\.1:70([0-9])0`)

// ownPorts puts reserved ports in the place of 7000, 7010 and so on, so that several tests can run on one machine, and
// nobody takes one while its silo is replaced. A silo uses the port after its own, too.
func ownPorts(t *testing.T, script string) string {
	t.Helper()
	given := map[string]string{}
	return port.ReplaceAllStringFunc(script, func(addr string) string {
		if given[addr] == "" {
			given[addr] = porttest.Addr(t)
		}
		return given[addr]
	})
}
