package view

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestNodesKnowWhichLabelIsMissing(t *testing.T) {
	t.Parallel()

	many := map[string][]string{"gpu": nil, strings.Repeat("x", 100): nil}
	for label := range many {
		for i := range 40 {
			many[label] = append(many[label], fmt.Sprint(label[:1], i))
		}
	}

	a := Member{
		Run:      Run{ID: "a", Incarnation: 1},
		State:    Active,
		Versions: append(LackingVersions(map[string][]string{"zone=eu": {"b.B", "a.A"}}), FormatVersion()),
	}

	b := Member{Run: Run{ID: "b", Incarnation: 1}, State: Active, Versions: LackingVersions(many)}
	_, err := NewJoin(b)
	require.NoError(t, err, "they fit into a member")

	table := &Table{Members: []Member{a, b}}
	for kind, label := range map[string]string{"a.A": "zone=eu", "b.B": "zone=eu", "g0": "gpu", "g39": "gpu", "x39": strings.Repeat("x", 100), "c.C": ""} {
		require.Equal(t, label, table.LabelOf(kind), kind)
	}

	table.Members[0].State = Dead
	require.Empty(t, table.LabelOf("a.A"), "the dead may have had an older build")

	crowd := map[string][]string{}
	for i := range 1000 {
		crowd[fmt.Sprint(i)] = []string{"k"}
	}

	require.Len(t, LackingVersions(crowd), maxMissingLabelEntries)
}
