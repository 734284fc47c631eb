// Command shopsilo is a silo of the shop that reports its allocations. bench placement copies it into the last release and
// builds it there, so it may use only what that release has.
package main

import (
	"context"
	"log/slog"
	"runtime"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
	"github.com/martinelli-go/martinelli/integration/internal/shop"
)

func main() { child.Roles{"silo": serve}.Play() }

func serve(ctx context.Context, p *child.Parent) error {
	c := silo.Config{Grains: shop.Grains(), Logger: p.Logger(slog.LevelError)}
	return rig.Serve(ctx, p, c, func(ctx context.Context, s *silo.Silo) error {
		p.Tell(s.Addr())
		return child.Answer(ctx, p, func(context.Context, string) (uint64, error) {
			var memory runtime.MemStats
			runtime.ReadMemStats(&memory)
			return memory.Mallocs, nil
		})
	})
}
