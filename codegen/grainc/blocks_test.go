package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// A silo gives up the turn of these methods early. So none may be listed that runs anything after its block, or reads anything before.
func TestMethodsThatAreOneBlock(t *testing.T) {
	t.Parallel()
	dir, _ := scratch(t)
	write(t, `package p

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
`, dir, "p.go")
	code, _, errs := command(t, dir, ".")
	require.Zero(t, code, errs)
	require.Contains(t, read(t, dir, "grain_gen.go"), `KindOptions{WithLedger: true, BlockMethods: "Checks Plain Value"}`)
}
