package shop

import (
	"context"

	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/life/internal/probe"
)

// Worldwide is global. The cluster is a region without links, so the ledger takes each write, and a restore changes its actor.
var Worldwide = variable.By[string](variable.Set[int64]("worldwide", variable.Global))

func globals() []probe.Feature {
	return surely(probe.Feature{
		Name: "global variable", Want: marked,
		Write: func(ctx context.Context, u probe.Use) error {
			return Worldwide.At(u, u.Key).Change(ctx, []int64{u.Round(), -u.Round()}, []int64{-u.Before()})
		},
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) {
			return probe.Sorted(Worldwide.At(u, u.Key).All(ctx))
		},
	})
}
