package core

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// plantBugInBank returns an overlay in which a transfer of the sample bank is two transactions instead of one.
func plantBugInBank(t *testing.T) string {
	const right = `		return GetAccount(a, to).Receive(ctx, a.Key(), amount)
	})`
	const wrong = `		return nil
	})
	if err != nil {
		return err
	}
	return txn.Atomic(ctx, a, func(ctx context.Context) error {
` + right

	const begin = ` txn.Atomic(ctx, a, func(ctx context.Context) error {
		if err := a.change(ctx, to, -amount)`
	original, err := filepath.Abs("../../../samples/bank/bank.go")
	require.NoError(t, err)
	source, err := os.ReadFile(original)
	require.NoError(t, err)
	require.Contains(t, string(source), right)

	planted := filepath.Join(t.TempDir(), "bank.go")
	overlay := filepath.Join(t.TempDir(), "overlay.json")
	require.NoError(t, os.WriteFile(planted, []byte(strings.NewReplacer(right, wrong, "return"+begin, "err :="+begin).Replace(string(source))), 0o600))
	replace, err := json.Marshal(map[string]map[string]string{"Replace": {original: planted}})
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(overlay, replace, 0o600))

	return overlay
}

func TestExploreFindsABugPlantedInTheBank(t *testing.T) {
	t.Parallel()

	overlay := plantBugInBank(t)
	out, err := exec.CommandContext(t.Context(), "go", "test", "-vet=off", "-overlay", overlay,
		"../../../samples/bank", "-run", "TestMoneyStays", "-seeds", "1000").CombinedOutput()
	require.Error(t, err, "%s", out)
	require.Regexp(t, `with seed \d+: the bank has \d+ cents instead of 100000`, string(out))
	require.Regexp(t, `GRAINTEST_SEED=\d+ go test -run '\^TestMoneyStays\$'`, string(out))
}

func TestABugPlantedInTheBankReplaysFiveTimes(t *testing.T) {
	t.Parallel()

	tool := filepath.Join(t.TempDir(), "martinelli.exe")
	overlay := plantBugInBank(t)
	out, err := exec.CommandContext(t.Context(), "go", "build", "-o", tool, "../../../codegen/martinelli").CombinedOutput()
	require.NoError(t, err, "%s", out)

	// Each command runs the failing seed twice.
	failTwice := func(args string) string {
		cmd := exec.CommandContext(t.Context(), tool, strings.Fields(strings.ReplaceAll(args, "'", ""))...)
		cmd.Env = append(os.Environ(), "GOFLAGS="+os.Getenv("GOFLAGS")+" -overlay="+overlay)
		out, err := cmd.CombinedOutput()
		require.Error(t, err, "%s", out)
		require.Contains(t, string(out), "The failure repeated exactly.")

		return string(out)
	}

	found := failTwice("test --run TestMoneyStays --seeds 1000 ../../../samples/bank")
	t.Log(found)
	failure := regexp.MustCompile(`steps \d+|with seed \d+: the bank has \d+ cents instead of 100000`)
	require.Len(t, failure.FindAllString(found, -1), 2)

	command := regexp.MustCompile(`To replay it: go tool martinelli (.*)`).FindStringSubmatch(found)
	require.NotNil(t, command)

	for range 2 {
		require.Equal(t, failure.FindAllString(found, -1), failure.FindAllString(failTwice(command[1]), -1))
	}
}
