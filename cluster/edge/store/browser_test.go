//go:build !js

package store

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/samples/browser"
)

// orExited is a condition that is also met when the test in the page has ended.
func orExited(condition string) string {
	return "Promise.race([exited.then(() => true), new Promise(r => setTimeout(r, 0, " + condition + "))])"
}

func TestInBrowser(t *testing.T) {
	ctx := browser.Need(t)
	page := browser.ServeTests(t, ".")
	b := browser.New(t)
	t.Run("contract", func(t *testing.T) { b.Run(t, page, "-test.v", "-test.run=TestStore") })
	t.Run("figures", func(t *testing.T) { b.Run(t, page, "-test.v", "-test.run=TestRoleFigures") })

	for _, role := range []string{"TestRoleSmallQuota", "TestRoleJournalInSmallQuota"} {
		t.Run(role, func(t *testing.T) {
			b := browser.New(t)
			p, err := b.Open(ctx, page+"wasm_exec.js")
			require.NoError(t, err)
			quota := func(size int) {
				require.NoError(t, p.Call(ctx, "Storage.overrideQuotaForOrigin",
					map[string]any{"origin": strings.TrimSuffix(page, "/"), "quotaSize": size}, nil))
			}

			quota(3 << 19)
			require.NoError(t, p.Navigate(ctx, browser.WithArgs(page, "-test.run="+role)))
			require.NoError(t, p.Wait(ctx, orExited("globalThis.full")))
			quota(100 << 20)
			var code int
			require.NoError(t, p.Eval(ctx, `dispatchEvent(new Event("room")); exited`, &code))
			require.Zero(t, code, p.Console())
		})
	}

	t.Run("reloaded and killed while it writes", func(t *testing.T) {
		var p *browser.Page
		acknowledged := 0
		journaled := false
		writer := func() string {
			if p != nil {
				for _, line := range p.Console() {
					_, _ = fmt.Sscanf(line, "acknowledged %d", &acknowledged)
				}
			}

			return browser.WithArgs(page, "-test.run=TestRoleWriter", fmt.Sprint("-acknowledged=", acknowledged), fmt.Sprint("-journaled=", journaled))
		}

		writes := func(n int) {
			require.NoError(t, p.Wait(ctx, orExited(fmt.Sprint("globalThis.written >= ", n))))
			var written int
			require.NoError(t, p.Eval(ctx, "globalThis.written", &written))
			require.GreaterOrEqual(t, written, n, p.Console())
		}

		for round := range 4 {
			var err error
			journaled = round > 0
			p, err = b.Open(ctx, writer())
			require.NoError(t, err)
			writes(3)

			if round == 0 {
				b.Run(t, page, "-test.run=TestRoleSecondTab")
			}

			require.NoError(t, p.Reload(ctx))
			writes(2 + round)
			require.NoError(t, p.Navigate(ctx, writer()))
			writes(5 + round)
			require.NoError(t, b.Restart(ctx))
		}

		require.Greater(t, acknowledged, 30)
	})
}
