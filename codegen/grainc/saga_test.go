package main

import (
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/codegen/grainc/testdata/ok/delivery"
	"github.com/martinelli-go/martinelli/grains/graintest"
)

const sagaHead = `package x

import (
	"context"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

func pay(context.Context, grains.Caller, *string) error { return nil }
`

const (
	plainSaga = sagaHead + `var A = txn.Saga("a", txn.Call(pay, nil))` + "\n"
	oneGrain  = "type X interface { grains.Keyed[string] }\ntype x struct { grains.Implements[X] }\n"
)

// Each call of Grains gives its values to its own sagas.
func TestGeneratedSagasGetTheirDependencies(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var texts, otherTexts strings.Builder
		kinds := delivery.Kinds("post", &texts)
		delivery.Kinds("courier", &otherTexts)
		c := graintest.Start(t, 1, kinds)
		run := delivery.Deliver.At(c, "1")
		require.NoError(t, run.Start(t.Context(), delivery.Order{Boxes: 3}))

		c.Advance(3 * time.Hour)
		order, err := run.Wait(t.Context())
		require.NoError(t, err)
		require.Equal(t, delivery.Order{Boxes: 3, Sealed: 3, Visits: 2, Carrier: "post"}, order)
		require.Equal(t, "booked with post", texts.String())
		require.Empty(t, otherTexts.String())
	})
}

func TestParametersForDependencies(t *testing.T) {
	t.Parallel()

	cases := []struct{ name, source, want string }{
		{"none", plainSaga, "func Grains() []grains.Kind {\n\treturn wire.WithSchema(GrainSchema(), Shared())"},
		{"nosaga", sagaHead + oneGrain + "var _ = txn.Dependency[int]", "func Grains() "},
		{
			"sorted",
			plainSaga + "type B int\ntype HTTPDoer int\nvar _, _, _ = txn.Dependency[*HTTPDoer], txn.Dependency[B], txn.Dependency[*HTTPDoer]",
			"func Grains(b_ B, httpDoer *HTTPDoer) ",
		},
		{"alias", plainSaga + "type Mail int\ntype Post = Mail\nvar _, _ = txn.Dependency[Post], txn.Dependency[Mail]", "func Grains(mail Mail) "},
		{
			"noname",
			plainSaga + "type Func int\nvar _, _, _ = txn.Dependency[string], txn.Dependency[[]int], txn.Dependency[Func]",
			"func Grains(dependency []int, dependency_ Func, dependency__ string) ",
		},
		{"hiding", plainSaga + "type Txn int\ntype key int\nvar _, _ = txn.Dependency[Txn], txn.Dependency[key]", "func Grains(key_ key, txn_ Txn) "},
		{
			"othertype",
			plainSaga + oneGrain + "type Mail int\nfunc newX(mail string) *x { return nil }\nvar _ = txn.Dependency[Mail]",
			"func Grains(mail string, mail_ Mail) ",
		},
	}

	dir, _ := scratch(t)
	for _, c := range cases {
		write(t, c.source, dir, c.name, "x.go")
	}

	code, _, errs := command(t, dir, "./...")
	require.Zero(t, code, errs)

	for _, c := range cases {
		require.Contains(t, read(t, dir, c.name, "grain_gen.go"), c.want, c.name)
	}
}

// A build that lacks the file with a txn.Dependency may lack its type too.
func TestDependenciesFollowBuildTags(t *testing.T) {
	t.Parallel()

	dir, _ := scratch(t)
	write(t, plainSaga, dir, "x.go")
	write(t, "//go:build !js\n\npackage x\nimport \"github.com/martinelli-go/martinelli/txn\"\ntype Mail int\nvar _ = txn.Dependency[Mail]\n", dir, "silo.go")
	code, _, errs := command(t, dir, ".")
	require.Zero(t, code, errs)
	require.Contains(t, read(t, dir, "grain_gen.go"), "func Grains(mail Mail) ")
	require.Contains(t, read(t, dir, "grain_gen.2.go"), "func Grains() ")
}

func TestAReferenceToASagaGeneratesNothing(t *testing.T) {
	t.Parallel()

	dir, _ := scratch(t)
	write(t, sagaHead+"var A = txn.Ref[string](\"a\")\nvar B txn.SagaOf[string]\n", dir, "x.go")
	code, _, errs := command(t, dir, ".")
	require.Zero(t, code, errs)
	require.NoFileExists(t, filepath.Join(dir, "grain_gen.go"))
}

// Earlier releases did not lock a version with a step that adds options to a variable. Only a loop or children add it now.
func TestLockOfStepsInVariables(t *testing.T) {
	t.Parallel()

	dir, _ := scratch(t)
	write(t, sagaHead+`var payStep = txn.Call(pay, nil)
var A = txn.Saga("a", payStep.Pivot())
var B = txn.Saga("b", payStep.BackTo("pay", func(*string) bool { return false }))
`, dir, "x.go")

	code, _, errs := command(t, dir, ".")
	require.Zero(t, code, errs)
	require.Contains(t, read(t, dir, "grain_gen.lock"), "saga a\n\t1 data string\n\nsaga b\n\t1 data string\n\t2 version1 (call pay, back to pay)\n")
}
