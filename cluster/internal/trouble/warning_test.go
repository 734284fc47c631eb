package trouble

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTroublesOfSeveralSilosAreAddedUp(t *testing.T) {
	t.Parallel()

	bill := func(count int, seconds float64, cause string) Trouble {
		return Trouble{Area: "process", Name: "bill", What: "its runs fail", Next: "Fix it", Cause: cause, Count: count, Seconds: seconds}
	}
	clock := Trouble{Area: "silo", Name: "clock", What: "it is off", Next: "Set it", Seconds: 70}
	var said []string
	for _, one := range Merge(slices.Concat(From("a", []Trouble{clock, bill(1, 10, "new")}),
		From("b", []Trouble{bill(2, 90.2, "old")}), From("c", []Trouble{bill(4, 20, "new")}))) {
		said = append(said, one.Headline()+". "+one.Advice())
	}

	require.Equal(t, []string{
		"process bill: its runs fail (7 affected, for 1m30s, on a and b and c). Fix it. Cause: old",
		"silo clock: it is off (for 1m10s, on a). Set it.",
	}, said)
}

func TestTroublesThatDoNotFitAreCounted(t *testing.T) {
	t.Parallel()

	var all []Trouble
	for i := range 1000 {
		all = append(all, Trouble{Name: fmt.Sprint(i)})
	}

	some := Fit(all, 4000)
	b, err := json.Marshal(some)
	require.NoError(t, err)
	require.Less(t, len(b), 4200)
	require.Equal(t, len(all), len(some)-1+some[len(some)-1].Count)
	require.Equal(t, all, Fit(all, 1<<20))
}
