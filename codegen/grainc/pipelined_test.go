package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const transactionMethods = `package p

import (
	"context"
	"errors"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

type X interface {
	grains.Keyed[string]
	Plain(ctx context.Context) error
	Value(ctx context.Context) (int, error)
	Checks(ctx context.Context, n int) error
	After(ctx context.Context) error
	Before(ctx context.Context) error
	Defers(ctx context.Context) error
	Inner(ctx context.Context) error
	Makes(ctx context.Context) error
	Ranges(ctx context.Context) error
}

//grain:place ledger
type x struct {
	grains.Implements[X]
	n txn.State[int]
}

func nothing(context.Context) error { return nil }
func made(context.Context) func(context.Context) error { return nothing }

func (g *x) Plain(ctx context.Context) error {
	return txn.Atomic(ctx, g, func(ctx context.Context) error { defer println(); return nothing(ctx) })
}
func (g *x) Value(ctx context.Context) (int, error) { return txn.AtomicValue(ctx, g, g.n.Read) }
func (g *x) Checks(ctx context.Context, n int) error {
	if n < 0 {
		return errors.New("negative")
	}
	return txn.Atomic(ctx, g, nothing)
}
func (g *x) After(ctx context.Context) error {
	err := txn.Atomic(ctx, g, nothing)
	println()
	return err
}
func (g *x) Before(ctx context.Context) error {
	_ = g.Plain(ctx)
	return txn.Atomic(ctx, g, nothing)
}
func (g *x) Defers(ctx context.Context) error {
	defer println()
	return txn.Atomic(ctx, g, nothing)
}
func (g *x) Inner(ctx context.Context) error {
	_ = func() error { return txn.Atomic(ctx, g, nothing) }()
	return nil
}
func (g *x) Ranges(ctx context.Context) error {
	for range func(yield func() bool) { yield(); println() } {
		return txn.Atomic(ctx, g, nothing)
	}
	return nil
}
func (g *x) Makes(ctx context.Context) error { return txn.Atomic(ctx, g, made(ctx)) }
`

// withPipelined returns transactionMethods with the directive above some methods.
func withPipelined(methods ...string) string {
	source := transactionMethods
	for _, name := range methods {
		head := "func (g *x) " + name + "("
		source = strings.Replace(source, head, "//grain:pipelined\n"+head, 1)
	}

	return source
}

// A silo gives up the turn of a pipelined method early. So it may run nothing after its atomic block, and read nothing before.
func TestPipelinedMethods(t *testing.T) {
	t.Parallel()
	dir, _ := scratch(t)
	write(t, withPipelined("Checks", "Value"), dir, "p.go")
	code, _, errs := command(t, dir, ".")
	require.Zero(t, code, errs)
	require.Contains(t, read(t, dir, "grain_gen.go"), `KindOptions{WithLedger: true, Pipelined: "Checks Value", OneTransaction: "Plain",`)

	refused := []string{"After", "Before", "Defers", "Inner", "Makes", "Ranges"}
	write(t, withPipelined(append(refused, "Plain")...), dir, "p.go")
	code, _, errs = command(t, dir, ".")
	require.NotZero(t, code)
	require.NotContains(t, errs, "x.Plain")
	for _, name := range refused {
		require.Contains(t, errs, "method x."+name+" is //grain:pipelined, so it must")
	}
}

func TestMethodsThatAreOneTransactionGetAHint(t *testing.T) {
	t.Parallel()
	dir, _ := scratch(t)
	generate := func(source string) string {
		write(t, source, dir, "p.go")
		code, _, errs := command(t, dir, ".")
		require.Zero(t, code, errs)

		return read(t, dir, "grain_gen.go")
	}

	require.Contains(t, generate(transactionMethods), `KindOptions{WithLedger: true, OneTransaction: "Checks Plain Value",`)

	withCache := strings.Replace(transactionMethods, "n txn.State[int]", "n txn.State[int]\n\tcache int", 1)
	require.NotContains(t, generate(withCache), "OneTransaction")
}
