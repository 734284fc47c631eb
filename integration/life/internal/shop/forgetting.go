package shop

import (
	"context"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/life/internal/probe"
)

// Shredder deletes the sales of its key.
type Shredder interface {
	grains.Keyed[string]
	Shred(ctx context.Context) error
}

type shredder struct{ grains.Implements[Shredder] }

func (s *shredder) Shred(ctx context.Context) error { return Sales.At(s, s.Key()).Delete(ctx) }

// FirstSale returns the round of the oldest event of a key.
func FirstSale(ctx context.Context, c grains.Caller, key string) ([]int64, error) {
	return published(ctx, Sales.At(c, key), 1)
}

func deletedEvents() probe.Feature {
	const shredded = " shredded"
	return probe.Feature{
		Name: "deleted events", Single: true, Want: probe.Last,
		Write: func(ctx context.Context, u probe.Use) error {
			return u.Steps(
				func() error { return GetShredder(u, u.Key+shredded).Shred(ctx) },
				func() error { return Sales.At(u, u.Key+shredded).Publish(ctx, Sale{Round: u.Round()}) })
		},
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) { return FirstSale(ctx, u, u.Key+shredded) },
	}
}
