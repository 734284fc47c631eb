package causal

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestEachViolationIsFound(t *testing.T) {
	t.Parallel()

	transactions := []Block{
		{Sets: []string{"a", "b"}, Amount: 1, Outcome: Committed},
		{Sets: []string{"a"}, Amount: 10, Causes: []int{0}},
		{Sets: []string{"a"}, Outcome: Aborted},
	}

	read := func(reader string, counter int64, a, b []int, deleted ...string) Read {
		return Read{reader, map[string][]int{"a": a, "b": b}, deleted, counter}
	}
	none := read("eu", 0, nil, nil)
	first := read("eu", 1, []int{0}, []int{0})
	both := read("us", 11, []int{1, 0}, []int{0})
	deleted := read("eu", 1, []int{0}, nil, "b")
	for name, c := range map[string]struct {
		reads, final []Read
		want         error
	}{
		"all is well":                     {[]Read{both, none, first}, []Read{deleted}, nil},
		"a set lacks its part":            {[]Read{read("eu", 1, []int{0}, nil)}, nil, ErrPart},
		"the counter is no sum":           {[]Read{read("eu", 2, []int{0}, []int{0})}, nil, ErrPart},
		"a cause is missing":              {[]Read{read("eu", 10, []int{1}, nil)}, nil, ErrOrder},
		"an aborted transaction shows":    {[]Read{read("eu", 0, []int{2}, nil)}, nil, ErrInvented},
		"an unknown transaction shows":    {[]Read{read("eu", 0, []int{3}, nil)}, nil, ErrInvented},
		"a transaction vanishes":          {[]Read{first, none}, nil, ErrBack},
		"a deleted set is back":           {[]Read{deleted, first}, nil, ErrBack},
		"a transaction never shows":       {nil, []Read{none}, ErrLost},
		"regions differ":                  {nil, []Read{first, both}, ErrDiverged},
		"only one deletes a set":          {nil, []Read{deleted, read("us", 1, []int{0}, []int{0})}, ErrDiverged},
		"a transaction is in another set": {[]Read{read("eu", 11, []int{0, 1}, []int{0, 1})}, nil, ErrInvented},
		"a deleted set has transactions":  {[]Read{read("eu", 1, []int{0}, []int{0}, "b")}, nil, ErrBack},
		"nobody has deleted a set":        {[]Read{read("eu", 1, nil, []int{0}, "a")}, nil, ErrInvented},
		"no region is left":               {[]Read{first}, nil, ErrLost},
	} {
		require.ErrorIs(t, (&History{transactions, map[string]Outcome{"b": InDoubt}, c.reads, c.final}).Check(), c.want, name)
	}

	require.ErrorIs(t, (&History{transactions, map[string]Outcome{"b": Aborted}, nil, []Read{deleted}}).Check(), ErrInvented)
	require.ErrorIs(t, (&History{transactions, map[string]Outcome{"b": Committed}, nil, []Read{first}}).Check(), ErrLost)
}
