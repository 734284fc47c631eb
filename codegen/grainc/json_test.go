package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestNamesInJSONOutliveRenames(t *testing.T) {
	t.Parallel()
	dir, _ := scratch(t)
	source := counter + "\nvar ErrFull = context.Canceled\ntype Guest interface { grains.Observer; Said(ctx context.Context) }\n"
	edit := func(pairs ...string) (ts string) {
		t.Helper()
		source = strings.NewReplacer(pairs...).Replace(source)
		write(t, source, dir, "counter.go")
		code, _, errs := command(t, dir, "-strict", "-ts", "web/api.ts")
		require.Zero(t, code, errs)
		return read(t, dir, "web", "api.ts")
	}
	const tag = " `json:\"the unit; or none,omitempty\"`"
	ts := edit("n int", "from, in int", "Unit string", "Unit string"+tag+"\nHash []byte `json:\"-\"`")
	const value = "export interface Value {\n  n: $.Int;\n  \"the unit; or none\": string;\n}"
	require.Contains(t, ts, value)
	require.Contains(t, ts, "add(from: $.Int, in$: $.Int)")

	ts = edit("N    int", "//grain:was N\nCount int", tag, "", "from,", "source,", "package counter", "package tally",
		"type Counter", "//grain:kind counter.Counter\ntype Counter", "var ErrFull", "//grain:was ErrFull\nvar ErrOver",
		"type Guest", "//grain:was Guest\ntype Visitor")
	require.Contains(t, ts, `$.observer("counter.Guest"`)
	require.Contains(t, ts, value)
	require.Contains(t, ts, "params: { from: $.int, in: $.int }")
	require.Contains(t, ts, `ErrOver = /* @__PURE__ */ $.error("counter.ErrFull")`)

	// A new field does not take the name of an old one.
	ts = edit("//grain:was N\n", "N bool\n")
	require.Contains(t, ts, "  n2: boolean;\n  n: $.Int;\n")

	// Parameters that change places take their names along, also after both were renamed.
	params := "source, in"
	for _, step := range []struct{ params, json, said string }{
		{"source, target", "from: $.int, in", ""},
		{"target, source", "in: $.int, from", "now takes (in, from) in JSON"},
		{"a, b", "in: $.int, from", "a and b of method Add of interface Counter both have new names"},
		{"from, in", "from: $.int, in", "have changed places"},
		{"extra, from", "extra: $.int, from", "have changed places"},
	} {
		write(t, strings.ReplaceAll(source, params, step.params), dir, "counter.go")
		code, out, errs := command(t, dir, "-ts", "web/api.ts")
		require.Zero(t, code, errs)
		require.Contains(t, out+errs, step.said)
		require.Contains(t, read(t, dir, "web", "api.ts"), "params: { "+step.json+": $.int }")
	}
}

func TestClientsSeeWhatIsServed(t *testing.T) {
	t.Parallel()

	dir, _ := scratch(t)
	write(t, counter, dir, "counter.go")
	code, _, errs := command(t, dir, "-serve", "counter.Counter.Add", "-ts", "api.ts", "-openapi", "api.json")
	require.Zero(t, code, errs)

	for _, file := range []string{"api.ts", "api.json"} {
		require.Contains(t, read(t, dir, file), `Add"`)
		require.NotContains(t, read(t, dir, file), "unit")
	}

	require.Contains(t, read(t, dir, "api.json"), `"#/components/parameters/Key"`, "a path with a key takes ?key=")
	code, _, errs = command(t, dir, "-serve", "counter.*,Counter", "-ts", "api.ts")
	require.Equal(t, 1, code)
	require.Contains(t, errs, `"Counter" matches nothing`)
}

func TestAPackageMayHaveItsOwnGrainSchema(t *testing.T) {
	t.Parallel()

	dir, _ := scratch(t)
	write(t, counter+"\nfunc GrainSchema() int { return 1 }\n", dir, "counter.go")
	code, _, errs := command(t, dir, "-strict")
	require.Zero(t, code, errs)
	require.Contains(t, read(t, dir, "grain_gen.go"), "func grainSchema()")
	require.NotContains(t, read(t, dir, "grain_gen.go"), "GrainSchema")
}

const queried = `package shop

import (
	"github.com/martinelli-go/martinelli/crdt"
	_ "github.com/martinelli-go/martinelli/grains/query"
	"github.com/martinelli-go/martinelli/grains/variable"
)

var (
	Tags = variable.Set[string]("tags")
	Own  = variable.Of[*crdt.Set[string]]("own")
)
`

func TestWhatCanBeQueried(t *testing.T) {
	t.Parallel()

	dir, _ := scratch(t)
	write(t, queried, dir, "shop.go")
	code, _, errs := command(t, dir, "-serve", "tags,own", "-openapi", "api.json")
	require.Zero(t, code, errs)
	require.Contains(t, read(t, dir, "grain_gen.go"), "func Shared() []grains.Kind {\n\treturn wire.WithSchema(GrainSchema(), ")

	api := read(t, dir, "api.json")
	require.Contains(t, api, `"/queries/tags"`)
	require.Contains(t, api, `"/variables/own"`)
	require.NotContains(t, api, `"/queries/own"`)
	require.NotContains(t, api, "Martinelli-Session")
}

func TestAGlobalVariableIsDescribedAndDropped(t *testing.T) {
	t.Parallel()

	dir, _ := scratch(t)
	write(t, queried+`var Total = variable.Counter("total", variable.Global)`, dir, "shop.go")
	code, _, errs := command(t, dir, "-openapi", "api.json")
	require.Zero(t, code, errs)
	require.Contains(t, read(t, dir, "api.json"), "Martinelli-Session")

	write(t, queried+"//grain:dropped variable total\n", dir, "shop.go")
	code, _, errs = command(t, dir)
	require.Zero(t, code, errs)
}
