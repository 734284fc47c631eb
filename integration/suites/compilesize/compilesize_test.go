// Package compilesize tests how much code Go compiles for the packages of an application.
//
// Go compiles the methods of a generic type again in each package that can reach an instance of it: through a field,
// the signature of a method, or a function that it inlines. CONTRIBUTING.md says how to keep that from happening.
package compilesize

import (
	"fmt"
	"maps"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestApplicationsCompileFewFunctions(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		pkg  string
		most int
	}{
		{"../../../samples/hello", 300},
		{"./testdata/server", 350},
		{"./testdata/tested", 600},
		{"./testdata/shared", 5000},
		{"../../../samples/board", 6500},
	} {
		t.Run(c.pkg, func(t *testing.T) {
			names := functions(t, c.pkg)
			t.Logf("%d functions", len(names))
			require.LessOrEqual(t, len(names), c.most, "functions by the type or package that they come from:\n%s", origins(names))

			for _, name := range names {
				require.NotRegexp(t, hidden, name, "a field, a method or an inlined function leads to this type")
				if c.pkg != "./testdata/shared" { // it has the variables whose handles give out typed states
					require.NotRegexp(t, engines, name, "the engine of a variable is compiled again")
				}
			}
		})
	}
}

// hidden matches instances of generic types that only the engines use.
var hidden = regexp.MustCompile(`(cockroachdb/|RaduBerinde/|benbjohnson/|martinelli/(actor|cluster/link|cluster/replica|txn/commit)\.)[\w/.()*]*\[`)

// engines matches instances of the generic types that hold the states of variables.
var engines = regexp.MustCompile(`(crdt\.(\(\*)?(Set|RWSet|RegisterMap|sequence)|variable\.(\(\*)?(typed|object)|flow\.(\(\*)?(feed|Materialized))\[`)

var function = regexp.MustCompile(`(?m)^\s*[0-9a-f]+ [Tt] (.+)$`)

// functions compiles a package, and returns the names of the functions in its object file.
func functions(t *testing.T, pkg string) (names []string) {
	t.Helper()

	object := strings.TrimSpace(goCommand(t, "list", "-export", "-f", "{{.Export}}", pkg))

	// Unlike go tool, go run takes the flags of GOFLAGS, with which the standard library is compiled already.
	for _, found := range function.FindAllStringSubmatch(goCommand(t, "run", "cmd/nm", object), -1) {
		names = append(names, found[1])
	}

	require.NotEmpty(t, names)
	return names
}

// origins counts functions by their names up to the first type argument.
func origins(names []string) string {
	counts := map[string]int{}
	for _, name := range names {
		origin, _, generic := strings.Cut(name, "[")
		if !generic {
			origin = "not generic"
		}
		counts[strings.ReplaceAll(origin, "(*", "")]++
	}

	var out strings.Builder
	for _, origin := range slices.Sorted(maps.Keys(counts)) {
		fmt.Fprintf(&out, "%5d %s\n", counts[origin], origin)
	}

	return out.String()
}

func goCommand(t *testing.T, args ...string) string {
	t.Helper()

	var complaints strings.Builder
	cmd := exec.CommandContext(t.Context(), "go", args...)
	cmd.Stderr = &complaints
	out, err := cmd.Output()
	require.NoError(t, err, "go %s:\n%s", strings.Join(args, " "), &complaints)
	return string(out)
}
