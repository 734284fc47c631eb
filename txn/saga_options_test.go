//go:build inside

package txn

import (
	"context"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
)

func compileOf(steps ...StepOf[string]) (*sagaProgram, error) {
	return compileSaga(Saga("s", steps...).sagaDeclaration, dataCodecOf(wire.StringCodec[string]()), nil, nil)
}

func always(*string) bool { return true }

func TestWrongOptionsAreRefused(t *testing.T) {
	a := Step(weigh, nil).Named("a")
	b := Call(weigh, nil).Named("b")
	ignore := func(*string, error) {}
	children := func(child SagaOf[string], atOnce int) StepOf[string] {
		return Children(child, atOnce, func(*string, int) (string, bool) { return "", false }, nil).Named("c")
	}
	for want, steps := range map[string][]StepOf[string]{
		"names neither this step nor an earlier one": {a.BackTo("b", always), b},
		"contains the pivot a":                       {a.Pivot(), b.BackTo("a", always)},
		"each step of its loop has an If":            {a.If(always), b.If(always).BackTo("a", always)},
		"the function of its BackTo is nil":          {a.BackTo("a", nil)},
		"the function of its Else is nil":            {a.Else(nil)},
		"both Else and PauseOnFailure":               {a.Else(ignore).PauseOnFailure()},
		"a pivot cannot have an Else":                {b.Else(ignore).Pivot()},
		"only a Call can have":                       {a.RateLimit(1, time.Second)},
		"RateLimit(0, 1s)":                           {b.RateLimit(0, time.Second)},
		"RateLimit(1, 0s)":                           {b.RateLimit(1, 0)},
		"ConcurrencyLimit(1001)":                     {b.ConcurrencyLimit(1001)},
		"LimitBy requires":                           {b.LimitBy(func(*string) string { return "" })},
		"0 children at once":                         {children(Ref[string]("c"), 0)},
		"use txn.Ref":                                {children(SagaOf[string]{}, 1)},
		"Children takes no Else":                     {children(Ref[string]("c"), 1).Else(ignore)},
	} {
		_, err := compileOf(steps...)
		require.ErrorContains(t, err, want)
	}
}

func TestARunIsNoLargerAfterManyRounds(t *testing.T) {
	p, err := compileOf(Step(weigh, weigh).Named("a"), Call(weigh, weigh).Named("b").After(time.Hour), Step(weigh, weigh).Named("c").BackTo("b", always))
	require.NoError(t, err)
	r := sagaRecord{Phase: Running, Nonce: "n"}
	now := time.Unix(2e9, 0)
	require.NoError(t, r.goToNextStep(p.current, now))

	sizeAt := func(round uint64) int {
		for r.roundOf("b").Number < round {
			s := p.current.stepByLabel(r.Step)
			if !r.Begun {
				r.beginStep(s, now)
			}

			r.setSignal("c", []byte("signal"))
			require.NoError(t, r.succeed(p.current, s, nil, now))
		}

		without := cloneSagaRecord(r)
		without.Change = 0

		for i := range without.Rounds {
			without.Rounds[i].Number = 0
			without.Rounds[i].Signalled = 0
		}

		return len(appendStoredRun(nil, without))
	}
	require.Equal(t, sizeAt(10), sizeAt(10_000))
	require.Equal(t, "n.b.10000", r.idempotencyKeyOf("b"))
	require.Equal(t, "n.a", r.idempotencyKeyOf("a"))
}

// decodeSagaRecord checks Tries as release 0.4 does.
func TestRelease04CannotReadARunThatItWouldDamage(t *testing.T) {
	for _, c := range []struct {
		record   sagaRecord
		readable bool
	}{
		{sagaRecord{Phase: Running, Tries: 3, Queued: "q"}, true},
		{sagaRecord{Phase: Running, Paused: true}, false},
		{sagaRecord{Phase: Completed, Rounds: []sagaRound{{Step: "a", Number: 2}}}, true},
		{sagaRecord{Phase: Running, Rounds: []sagaRound{{Step: "a", Number: 2}}}, false},
		{sagaRecord{Phase: Running, Tries: 3, Children: sagaChildren{Saga: "c"}}, false},
		{sagaRecord{Phase: Completed, Parent: sagaParent{Saga: "p", Run: "r"}}, false},
	} {
		stored := appendStoredRun(nil, c.record)
		_, err := decodeSagaRecord(stored)
		require.Equal(t, c.readable, err == nil, c.record)

		back, err := decodeStoredRun(stored)
		require.NoError(t, err)
		require.Equal(t, c.record, back)

		list, _, _ := ListOfRun(stored)
		require.NotEmpty(t, list)
	}
}

func TestDependency(t *testing.T) {
	kinds := WithDependencies(SagaKinds(Saga("s", Step(weigh, nil)), wire.StringCodec[string](), nil), Provide("text"), Provide[io.Reader](nil))
	ctx := context.WithValue(t.Context(), dependenciesKey{}, programOf(kinds[0]).dependencies)
	require.Equal(t, "text", Dependency[string](ctx))
	require.Nil(t, Dependency[io.Reader](ctx))
	defer func() { require.Contains(t, recover(), "no value of the type *strings.Builder.") }()

	Dependency[*strings.Builder](ctx)
}
