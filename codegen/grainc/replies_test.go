package main

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const repliesPackage = `package p

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"

	"%s/billing"
)

type X interface {
	grains.Keyed[string]
%s}

type x struct {
	grains.Implements[X]
	n txn.State[int]
}

var errOther = errors.New("other")

func (g *x) change(ctx context.Context) error { return g.n.Update(ctx, func(*int) error { return nil }) }
func (g *x) value(ctx context.Context) (int, error) { return 1, g.change(ctx) }
func (g *x) read(ctx context.Context) (int, error) { return txn.AtomicValue(ctx, g, g.n.Read) }
func (g *x) commit(ctx context.Context) error { return txn.Atomic(ctx, g, g.change) }
func (g *x) commitTwice(ctx context.Context) error { _ = g.commit(ctx); return g.commit(ctx) }
func ship(context.Context) error { return nil }
func wrap(err error) error { slog.Info(fmt.Sprint(err)); return err }
func double(n int, err error) (int, error) { return 2 * n, err }
func traced(ctx context.Context, f func(context.Context) error) error { return f(ctx) }
func (g *x) inTransaction(ctx context.Context, f func(context.Context) error) error { return txn.Atomic(ctx, g, f) }

var gateway interface{ Charge(context.Context, grains.Caller) error }
`

const billingPackage = `package billing

import (
	"context"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

var Book func(context.Context) error

func Check(context.Context, grains.Caller) error { return nil }
func Charge(ctx context.Context, c grains.Caller) error { return txn.Atomic(ctx, c, Book) }
func ChargeTwice(ctx context.Context, c grains.Caller) error { _ = Charge(ctx, c); return Charge(ctx, c) }
`

// A retry may be answered with a transaction's value only if the method would have returned that value.
func TestMethodsWhoseRepliesAreNotKept(t *testing.T) {
	t.Parallel()
	const value = `n, err := txn.AtomicValue(ctx, g, g.value); `
	methods := []struct {
		name, results, body string
		kept                bool
	}{
		{"Tail", "error", `return txn.Atomic(ctx, g, g.change)`, true},
		{"Helper", "error", `return g.commit(ctx)`, true},
		{"Wrapped", "error", `return wrap(g.commit(ctx))`, true},
		{"Checked", "error", `if err := g.commit(ctx); err != nil { _ = ship(ctx); return errOther }; return nil`, true},
		{"Compared", "error", `if g.commit(ctx) != nil { return errOther }; return nil`, true},
		{"Logged", "(int, error)", value + `if err != nil { return 0, err }; slog.InfoContext(ctx, "done"); return n, nil`, true},
		{"Switched", "(int, error)", value + `switch { case errors.Is(err, errOther): return 0, nil; case err != nil: return 0, err }; return n, nil`, true},
		{"SuccessFirst", "(int, error)", value + `if err == nil { return n, nil }; return 0, errOther`, true},
		{"Branches", "error", `if g.Key() == "" { err := g.commit(ctx); return err }; return ship(ctx)`, true},
		{"Retried", "error", `for { if err := g.commit(ctx); !errors.Is(err, txn.ErrAborted) { return err } }`, true},
		{"ReadFirst", "(int, error)", `if _, err := g.read(ctx); err != nil { return 0, err }; return txn.AtomicValue(ctx, g, g.value)`, true},
		{"CallFirst", "error", `if err := ship(ctx); err != nil { return err }; return g.commit(ctx)`, true},
		{"Named", "(n int, err error)", `n, err = txn.AtomicValue(ctx, g, g.value); return`, true},
		{"Elsewhere", "error", `return billing.Charge(ctx, g)`, true},
		{"CheckedElsewhere", "error", `if err := billing.Check(ctx, g); err != nil { return err }; return g.commit(ctx)`, true},
		{"Traced", "error", `return traced(ctx, func(ctx context.Context) error { return g.commit(ctx) })`, true},
		{"Nested", "error", `return g.inTransaction(ctx, g.commitTwice)`, true},
		{"Unknown", "error", `return gateway.Charge(ctx, g)`, true},

		{"Two", "error", `if err := g.commit(ctx); err != nil { return err }; return g.commit(ctx)`, false},
		{"TwoInHelper", "error", `return g.commitTwice(ctx)`, false},
		{"CallAfter", "error", `if err := g.commit(ctx); err != nil { return err }; return ship(ctx)`, false},
		{"Joined", "error", `return errors.Join(g.commit(ctx), ship(ctx))`, false},
		{"Deferred", "error", `defer ship(ctx); return g.commit(ctx)`, false},
		{"Loop", "error", `for range 3 { if err := g.commit(ctx); err != nil { return err } }; return nil`, false},
		{"Computed", "(int, error)", value + `return n + 1, err`, false},
		{"Changed", "(int, error)", value + `n++; return n, err`, false},
		{"Passed", "(int, error)", `return double(txn.AtomicValue(ctx, g, g.value))`, false},
		{"Refused", "(int, error)", value + `if err != nil || n > 9 { return 0, errOther }; return n, nil`, false},
		{"ReadAfter", "(int, error)", `if _, err := txn.AtomicValue(ctx, g, g.value); err != nil { return 0, err }; return g.read(ctx)`, false},
		{"OtherName", "(total int, _ error)", value + `if err != nil { return 0, err }; total = n + 1; return`, false},
		{"FirstElsewhere", "error", `if err := billing.Charge(ctx, g); err != nil { return err }; return g.commit(ctx)`, false},
		{"TwoElsewhere", "error", `return billing.ChargeTwice(ctx, g)`, false},
		{"TwoTraced", "error", `return traced(ctx, g.commitTwice)`, false},
		{"FirstTraced", "error", `if err := traced(ctx, g.commit); err != nil { return err }; return ship(ctx)`, false},
		{"TwoInClosure", "error", `pay := func() error { return g.commit(ctx) }; _ = pay(); return pay()`, false},
		{"FirstUnknown", "error", `if err := gateway.Charge(ctx, g); err != nil { return err }; return g.commit(ctx)`, false},
	}

	var declarations, bodies string
	for _, m := range methods {
		signature := m.name + "(ctx context.Context) " + m.results
		declarations += "//grain:idempotent\n" + signature + "\n"
		bodies += "func (g *x) " + signature + " { " + m.body + " }\n"
	}

	dir, module := scratch(t)
	write(t, billingPackage, dir, "billing", "billing.go")
	write(t, fmt.Sprintf(repliesPackage, module, declarations)+bodies, dir, "p.go")
	code, _, errs := command(t, dir, ".")
	require.Zero(t, code, errs)

	option := regexp.MustCompile(`NoReplies: "(.*?)"`).FindStringSubmatch(read(t, dir, "grain_gen.go"))
	require.NotNil(t, option)
	for _, m := range methods {
		assert.Equal(t, m.kept, !slices.Contains(strings.Fields(option[1]), m.name), "the reply of %s is kept", m.name)
	}

	// A retry of the others does not run their transaction again, because no work is left after it.
	const multiStep = "CallAfter Deferred FirstElsewhere FirstTraced FirstUnknown Joined Loop ReadAfter Two TwoElsewhere TwoInClosure TwoInHelper TwoTraced"
	assert.Contains(t, read(t, dir, "grain_gen.go"), fmt.Sprintf("MultiStep: %q", multiStep))
}
