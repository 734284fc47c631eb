// Command server is a silo of bench fair. It refuses only the principal "banned".
//
// It is a program of its own, because the cap of its memory follows from its size at rest, and so from what is linked.
package main

import (
	"context"
	"errors"
	"log"
	"log/slog"
	"runtime/debug"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
	"github.com/martinelli-go/martinelli/integration/suites/devices"
	"github.com/martinelli-go/martinelli/integration/suites/sessions"
)

func main() {
	child.Roles{"silo": serve}.Play()
	log.Fatal("the command bench fair starts this one")
}

// serve tells the URL of the silo's sessions. Each request is a limit of its memory, in bytes.
func serve(ctx context.Context, p *child.Parent) error {
	c := silo.Config{
		Grains: slices.Concat(sessions.Grains(func(context.Context, string) {}), devices.Grains()),
		Logger: p.Logger(slog.LevelWarn),
		Secret: "hooks and rules require one",
		Authorize: func(_ context.Context, call grains.Call) error {
			if call.Principal == "banned" {
				return errors.New("it is banned")
			}
			return nil
		},
	}

	return rig.Serve(ctx, p, c, func(ctx context.Context, s *silo.Silo) error {
		if err := rig.ServeHTTP(p, "ws", s.Edges(rig.Bearer)); err != nil {
			return err
		}
		return child.Answer(ctx, p, func(_ context.Context, limit int64) (int64, error) { return debug.SetMemoryLimit(limit), nil })
	})
}
