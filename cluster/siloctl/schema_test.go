package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
)

func TestSchemaListsKindsAndUndeclaredData(t *testing.T) {
	t.Parallel()

	const a, b, c = "10.0.0.1:7000", "10.0.0.2:7000", "10.0.0.3:7000"
	r := healthy
	r.Kinds = []cluster.KindReport{
		{Name: "banner", Is: "variable", Schemas: 1, Lacking: []string{a, b, c}},
		{
			Name:    "favorites",
			Is:      "variable",
			Schemas: 1,
			Running: []cluster.RunningSchema{{ID: "07c1aa02d3e4f5a6", Silos: []string{a, b}}},
			Lacking: []string{c},
		},
		{Name: "wine.Cellar", Running: []cluster.RunningSchema{{Silos: []string{a, b, c}}}},
		{Name: "wine.User", Is: "grain", Schemas: 2, Running: []cluster.RunningSchema{{Silos: []string{c}}, {ID: "9be4410c55d2a7f0", Silos: []string{a, b}}}},
	}

	r.Undeclared = []cluster.Undeclared{{Kind: "banner", Variables: 1}, {Kind: "wine.\x1bTaster", States: 1200, Reminders: 3}}
	got := run(t, is(r), "schema", "--silos", "a:1")
	require.Equal(t, exitHealthy, got.code)

	golden(t, "schema", got.stdout)
	require.Contains(t, run(t, is(r), "schema", "--json", "--silos", "a:1").stdout, `"states": 1200`)

	got = run(t, is(r), "status", "--silos", "a:1")
	require.Equal(t, exitHealthy, got.code)
	require.Contains(t, got.stdout, "undeclared  data of banner, wine.?Taster is kept")
}
