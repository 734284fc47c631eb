package ledgers

import (
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/integration/simulate/internal/plan"
)

func TestEachFaultHasItsCode(t *testing.T) {
	engine, err := plan.EngineNamed("ledgers")
	require.NoError(t, err)

	require.ElementsMatch(t, engine.Faults, slices.Collect(maps.Keys(faultKinds)))
}

func TestTheREADMENamesTheCheckers(t *testing.T) {
	namesIn := func(pattern, glob string) (names []string) {
		files, err := filepath.Glob(glob)
		require.NoError(t, err)

		for _, file := range files {
			text, err := os.ReadFile(file)
			require.NoError(t, err)

			for _, match := range regexp.MustCompile(pattern).FindAllSubmatch(text, -1) {
				names = append(names, string(match[1]))
			}
		}

		return slices.Compact(slices.Sorted(slices.Values(names)))
	}

	require.Equal(t, namesIn(`\.(?:Fail|verify|eventually)\("([a-z-]+)"`, "*.go"), namesIn(`\*\*([a-z-]+)\*\*`, "README.md"))
}
