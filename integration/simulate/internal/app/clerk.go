package app

import (
	"context"
	"strings"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
)

// The variables of clerks. Each transaction has its own key of Serials. Ballast only makes transactions large.
var (
	Serials = variable.By[string](variable.Counter("serials"))
	Ballast = variable.Register[string]("ballast")
)

// Errand asks for the next number of a series.
type Errand struct {
	Series  string
	Ballast int64   // bytes that the first clerk writes before anything else
	Via     []int64 // the clerks to which the errand is passed, one after the other
}

// Clerk writes variables in its caller's transaction, and reads them back.
type Clerk interface {
	grains.Keyed[int64]
	// Issue increments the series at the last clerk of the errand, and returns what that clerk reads afterwards.
	Issue(ctx context.Context, e Errand) (int64, error)
	// Lists reports whether a series is among the keys of Serials.
	Lists(ctx context.Context, series string) (bool, error)
}

type clerk struct{ grains.Implements[Clerk] }

func (c *clerk) Issue(ctx context.Context, e Errand) (int64, error) { return e.Perform(ctx, c) }

func (c *clerk) Lists(ctx context.Context, series string) (bool, error) {
	for key, err := range Serials.Keys(ctx, c) {
		if err != nil || key == series {
			return err == nil, err
		}
	}

	return false, nil
}

// Perform does the work of [Clerk.Issue] at any caller.
func (e Errand) Perform(ctx context.Context, c grains.Caller) (int64, error) {
	if e.Ballast > 0 {
		if err := Ballast.On(c).Set(ctx, strings.Repeat("x", int(e.Ballast))); err != nil {
			return 0, err
		}
	}
	if len(e.Via) > 0 {
		return GetClerk(c, e.Via[0]).Issue(ctx, Errand{Series: e.Series, Via: e.Via[1:]})
	}

	if err := Serials.At(c, e.Series).Add(ctx, 1); err != nil {
		return 0, err
	}
	return Serials.At(c, e.Series).Value(ctx)
}
