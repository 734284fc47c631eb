// Command shopsilo is the silo of the benchmarks that compare builds. They copy it into earlier releases and build it there,
// so it may use only what release 0.4 has.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"runtime"
	"strings"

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
		"one-way": serveOneWay,
		"http":    serveHTTP,
	}.Play()
}

// serve runs a silo of the shop, and answers each request with the number of its allocations. An optional fourth argument sets
// fields of silo.Config. It is JSON, because earlier releases lack some fields.
func serve(ctx context.Context, p *child.Parent, more ...grains.Kind) error {
	c := silo.Config{Grains: append(shop.Grains(), more...), Logger: p.Logger(slog.LevelError)}
	if len(p.Args) > 3 {
		settings := json.NewDecoder(strings.NewReader(p.Args[3]))
		settings.DisallowUnknownFields()
		if err := settings.Decode(&c); err != nil {
			return fmt.Errorf("invalid settings: %w", err)
		}
	}

	return rig.Serve(ctx, p, c, func(ctx context.Context, s *silo.Silo) error {
		p.Tell(s.Addr())
		return child.Answer(ctx, p, func(context.Context, string) (uint64, error) {
			var memory runtime.MemStats
			runtime.ReadMemStats(&memory)
			return memory.Mallocs, nil
		})
	})
}
