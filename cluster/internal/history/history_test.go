package history

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/txn/commit"
)

func TestAMarkIsJudgedByItsEra(t *testing.T) {
	t.Parallel()

	now := time.Unix(1e9, 0)
	copied := History{}.Begin(10, now, 1)
	lost := copied.Begin(30, now, 2)
	h := copied.Begin(20, now.Add(time.Hour), 3).Begin(50, now, 4) // from a copy at 20, and once more with a late clock
	h.Origins = []Restore{{From: "first", Position: 3}, {From: "second", Position: 7}}

	for name, c := range map[string]struct {
		cluster string
		mark    Mark
		want    Verdict
	}{
		"no mark":                     {"own", Mark{}, Verdict{}},
		"before all epochs":           {"own", History{}.Mark(10), Verdict{}},
		"lost before all epochs":      {"own", History{}.Mark(11), Verdict{WentBack, 10}},
		"the last that the copy has":  {"own", copied.Mark(20), Verdict{}},
		"the first that it lacks":     {"own", copied.Mark(21), Verdict{WentBack, 20}},
		"an epoch that it lacks":      {"own", lost.Mark(31), Verdict{WentBack, 20}},
		"the same position since":     {"own", h.Mark(31), Verdict{}},
		"now":                         {"own", h.Mark(60), Verdict{}},
		"ahead":                       {"own", h.Mark(61), Verdict{WentBack, 60}},
		"before two restores":         {"first", Mark{}, Verdict{Restored, 3}},
		"of a cluster that is no kin": {"other", h.Mark(60), Verdict{Relation: Stranger}},
	} {
		require.Equal(t, c.want, h.Judge("own", 60, c.cluster, c.mark), name)
	}
}

func TestOldErasAreDropped(t *testing.T) {
	t.Parallel()

	h := History{}.Begin(0, time.Unix(1e9, 0), 0)
	old := h.Mark(5)

	for i := range uint64(maxEpochs) {
		h = h.Begin(10+i, time.Unix(1e9, 0), i)
	}

	require.Len(t, h.Eras, maxEpochs)
	require.Equal(t, Same, h.Judge("own", 5000, "own", old).Relation)
}

func TestAnEraIsOneEntry(t *testing.T) {
	t.Parallel()

	l := commit.NewLedger(commit.Config{})
	h := History{}.Begin(0, time.Unix(1e9, 0), 0)
	entry := h.Entry(commit.Attempt{}, l.NextClient())
	l.Apply(1, entry)
	l.Apply(2, h.Begin(1, time.Unix(1e9, 0), 0).Entry(commit.Attempt{}, l.NextClient())) // it has not read the first
	_, value, _ := l.Get(Key)
	got, err := Decode(value)
	require.NoError(t, err)
	require.Equal(t, h, got)

	live, _ := l.Knows(1)
	require.False(t, live)
}
