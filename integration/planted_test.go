package integration

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// The sample bank is compiled with a transfer that is two blocks instead of one. Its own test finds that.
func TestExploreFindsABugPlantedInTheBank(t *testing.T) {
	t.Parallel()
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
	original, err := filepath.Abs("../samples/bank/bank.go")
	require.NoError(t, err)
	source, err := os.ReadFile(original)
	require.NoError(t, err)
	require.Contains(t, string(source), right)
	planted, overlay := filepath.Join(t.TempDir(), "bank.go"), filepath.Join(t.TempDir(), "overlay.json")
	require.NoError(t, os.WriteFile(planted, []byte(strings.NewReplacer(right, wrong, "return"+begin, "err :="+begin).Replace(string(source))), 0o600))
	replace, err := json.Marshal(map[string]map[string]string{"Replace": {original: planted}})
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(overlay, replace, 0o600))

	out, err := exec.CommandContext(t.Context(), "go", "test", "-vet=off", "-overlay", overlay, "../samples/bank", "-run", "TestMoneyStays", "-seeds", "1000").CombinedOutput()
	require.Error(t, err, "%s", out)
	require.Regexp(t, `with seed \d+: the bank has \d+ cents instead of 100000`, string(out))
	require.Regexp(t, `GRAINTEST_SEED=\d+ go test -run '\^TestMoneyStays\$'`, string(out))
}
