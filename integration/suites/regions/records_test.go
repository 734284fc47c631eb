package regions

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/suites/mixedfields/after"
	"github.com/martinelli-go/martinelli/integration/suites/mixedfields/before"
)

// withExpenses adds the expenses of a build, as if they were declared with variable.Global.
func withExpenses(build func() []grains.Kind) func(*silo.Config) {
	return func(c *silo.Config) {
		all := build()
		k := all[slices.IndexFunc(all, func(k grains.Kind) bool { return k.Name() == "expenses" })]
		k.Variable().Global = true
		c.Grains = append(c.Grains, k)
	}
}

// The build of us migrates a text to a slice. The region asia comes late, and gets states.
func TestMigratedValuesAreQueriedInAllRegions(t *testing.T) {
	simulated(t, "eu us asia", func(t *testing.T, w *world) {
		eu := w.start("eu", 1, shortLog, withExpenses(before.Grains))
		us := w.start("us", 3, shortLog, withExpenses(after.Grains))
		require.NoError(t, before.Expenses.At(eu.silos[0], "rome").Set(w.ctx, "taxi", before.Expense{Payer: "bob", Among: "ada bob"}))
		require.NoError(t, after.Expenses.At(us.silos[0], "rome").Set(w.ctx, "dinner", after.Expense{
			Participants: []string{"ada", "cy"},
			Tips:         map[string]int64{"cy": 2},
		}))

		require.NoError(t, after.Expenses.At(us.silos[1], "rome").Set(w.ctx, "ticket", after.Expense{Participants: []string{"cy"}}))
		eu.comment("eu", 40)
		us.comment("us", 40)
		asia := w.start("asia", 1, withExpenses(after.Grains))
		w.awaitTotal(80, eu, us, asia)

		ask := func(r *region, condition string) string {
			answer := r.request(0, http.MethodPost, "/queries/expenses/rome", `{"where": `+condition+`}`)
			require.Equal(t, http.StatusOK, answer.Code, answer.Body)
			return answer.Body.String()
		}

		for _, r := range []*region{us, asia} {
			w.eventually(r.name+" finds two", func() bool {
				return strings.Contains(ask(r, `{"field": "value.participants", "contains": "ada"}`), `"total":2`)
			})
			require.Contains(t, ask(r, `{"field": "value.participants", "contains": "bob"}`), `"participants":["ada","bob"]`)
			require.Contains(t, ask(r, `{"field": "key", "eq": "dinner"}`), `"tips":{"cy":2}`)
		}

		require.Contains(t, ask(eu, `{"field": "value.among", "eq": "ada cy"}`), `"key":"dinner"`)
	})
}
