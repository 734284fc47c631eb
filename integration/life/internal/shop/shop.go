package shop

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/life/internal/probe"
	"github.com/martinelli-go/martinelli/txn"
)

//go:generate go tool grainc .

// Features lists all features of this package.
func Features() []probe.Feature {
	return slices.Concat(states(), giftCards(), transactions(), calls(), reminders(), appointments(), belts(), registries(), letters(), sagas(), workflows(),
		events(), variables(), lattices(), records(), globals(), derived(), triggers(), devices(), friends(),
		groups(), guests(), logins(), requests(), corrections(), deletions(), expiries(), texts(), memos(), scans())
}

// Tenant travels with calls, and is stored with durable calls and runs of sagas.
var Tenant = grains.NewValue[string]("shop.tenant")

const tenant = "acme"

// ErrShut is the error of work that is meant to fail.
var ErrShut = errors.New("the shop is shut")

// Line is a round that background work has handled, with the idempotency key that it had.
type Line struct {
	Round int64
	Key   string
}

// Notebook records what background work has done.
type Notebook interface {
	grains.Keyed[string]
	// Note adds a line. One with a key is not added twice, because its work may be repeated.
	Note(ctx context.Context, round int64, key string) error
	//grain:readonly
	Lines(ctx context.Context) ([]Line, error)
}

type notebook struct {
	grains.Implements[Notebook]
	lines txn.State[[]Line]
}

//grain:pipelined
func (b *notebook) Note(ctx context.Context, round int64, key string) error {
	return txn.Atomic(ctx, b, func(ctx context.Context) error {
		return b.lines.Update(ctx, func(all *[]Line) error {
			if line := (Line{round, key}); key == "" || !slices.Contains(*all, line) {
				*all = append(*all, line)
			}
			return nil
		})
	})
}

//grain:pipelined
func (b *notebook) Lines(ctx context.Context) ([]Line, error) {
	return txn.AtomicValue(ctx, b, b.lines.Read)
}

func book(c grains.Caller, work, key string) Notebook { return GetNotebook(c, work+" "+key) }

// noted reads the rounds in the notebook of some work, and claims their keys. Work that has had two keys shows twice.
func noted(work string) func(context.Context, probe.Use) ([]int64, error) {
	return func(ctx context.Context, u probe.Use) (rounds []int64, _ error) {
		lines, err := book(u, work, u.Key).Lines(ctx)
		for _, l := range lines {
			rounds = append(rounds, l.Round)
			if l.Key != "" {
				u.Claim(work+" "+l.Key, fmt.Sprintf("round %d at %s", l.Round, u.Key))
			}
		}

		slices.Sort(rounds)
		return rounds, err
	}
}

// ofTenant turns a round negative if the call has lost its value.
func ofTenant(ctx context.Context, round int64) int64 {
	if Tenant.Of(ctx) != tenant {
		return -round
	}
	return round
}
