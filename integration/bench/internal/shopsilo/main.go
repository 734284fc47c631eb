// Command shopsilo is a silo of the shop that reports its allocations. bench placement and bench release copy it into earlier
// releases and build it there, so it may use only what release 0.4 has.
package main

import (
	"context"
	"log/slog"
	"runtime"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/errands"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
	"github.com/martinelli-go/martinelli/integration/internal/shop"
)

func main() {
	child.Roles{
		"silo":    func(ctx context.Context, p *child.Parent) error { return serve(ctx, p) },
		"errands": func(ctx context.Context, p *child.Parent) error { return serve(ctx, p, errands.Grains()...) },
	}.Play()
}

func serve(ctx context.Context, p *child.Parent, more ...grains.Kind) error {
	c := silo.Config{Grains: append(shop.Grains(), more...), Logger: p.Logger(slog.LevelError)}
	return rig.Serve(ctx, p, c, func(ctx context.Context, s *silo.Silo) error {
		p.Tell(s.Addr())
		return child.Answer(ctx, p, func(context.Context, string) (uint64, error) {
			var memory runtime.MemStats
			runtime.ReadMemStats(&memory)
			return memory.Mallocs, nil
		})
	})
}
