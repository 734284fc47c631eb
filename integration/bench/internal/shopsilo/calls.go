package main

import (
	"context"
	"fmt"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/integration/bench/internal/pokes"
	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
	"github.com/martinelli-go/martinelli/integration/internal/web"
	"github.com/martinelli-go/martinelli/integration/internal/web/site"
)

// serveHTTP runs a silo with rules, and tells the URL below which /api is its Silo.API.
func serveHTTP(ctx context.Context, p *child.Parent) error {
	c := silo.Config{Grains: web.Grains(), Rules: web.Rules(), Streams: stream.NewMemory(), Secret: "known to all who run this benchmark"}

	return rig.Serve(ctx, p, c, func(_ context.Context, s *silo.Silo) error {
		api := s.API(site.Who, silo.APIConfig{Serve: []string{"web.*"}})
		return rig.ServeHTTP(p, "http", http.StripPrefix("/api", api))
	})
}

// oneWayTurn is a request to serveOneWay. Each sender makes Burst calls to its own grain, and waits until all have run.
type oneWayTurn struct {
	Senders, Burst int
	Time           time.Duration
}

// serveOneWay runs a silo that makes one-way calls to itself. It answers each turn with the nanoseconds per call.
func serveOneWay(ctx context.Context, p *child.Parent) error {
	return rig.Serve(ctx, p, silo.Config{Grains: pokes.Grains(), Logger: rig.Quiet}, func(ctx context.Context, s *silo.Silo) error {
		p.Tell(s.Addr())
		return child.Answer(ctx, p, func(ctx context.Context, turn oneWayTurn) (float64, error) { return turn.run(ctx, s) })
	})
}

func (t oneWayTurn) run(ctx context.Context, s *silo.Silo) (nanos float64, _ error) {
	ctx, cancel := context.WithTimeout(ctx, t.Time+child.StopWithin)
	defer cancel()

	var calls atomic.Int64
	start := time.Now()
	err := child.Together(t.Senders, func(sender int) error {
		target := pokes.GetTarget(s, fmt.Sprint("target-", sender))
		for time.Since(start) < t.Time {
			if err := t.burst(ctx, target, sender); err != nil {
				return err
			}

			calls.Add(int64(t.Burst))
		}

		return nil
	})

	return float64(time.Since(start)) / float64(calls.Load()), err
}

func (t oneWayTurn) burst(ctx context.Context, target pokes.Target, sender int) error {
	done := pokes.Expect(sender, t.Burst)
	for range t.Burst {
		if err := target.Poke(ctx, sender); err != nil {
			return err
		}
	}

	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("some calls have not run: %w", ctx.Err())
	}
}
