package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
	"github.com/martinelli-go/martinelli/integration/internal/shop"
	"github.com/martinelli-go/martinelli/integration/internal/stats"
)

// Many idle grains: what one costs in memory, how long its activation takes, and what others notice while all
// are collected. The silo is in a process of its own, whose heap holds nothing else.

const (
	roleIdle = "idle"
	// idleCallers call other grains, one call each idlePause, while the idle ones are collected: a silo at work,
	// and not one that has no processor to spare.
	idleCallers = 16
	idlePause   = 2 * time.Millisecond
)

// serveIdle is that process. Its last two arguments are the number of grains, and after how many milliseconds without
// calls they are collected.
func serveIdle(ctx context.Context, p *child.Parent) error {
	var n, after int
	if _, err := fmt.Sscan(strings.Join(p.Args[3:], " "), &n, &after); err != nil {
		return err
	}

	c := silo.Config{Grains: shop.Grains(), IdleAfter: time.Duration(after) * time.Millisecond, Logger: p.Logger(slog.LevelError)}
	return rig.Serve(ctx, p, c, func(ctx context.Context, s *silo.Silo) error { return tellIdle(ctx, p, s, n) })
}

// tellIdle waits for a line, activates n grains, and prints bytes of heap a grain and nanoseconds an activation. It says
// "collecting" when the first has been deactivated, and "collected" when all have been.
func tellIdle(ctx context.Context, p *child.Parent, s *silo.Silo, n int) error {
	p.Tell(s.Addr())
	if _, err := p.Hear(ctx); err != nil {
		return nil // it is to end
	}

	took, bytes, err := activate(ctx, s, n)
	if err != nil {
		return err
	}

	p.Tell(fmt.Sprintf("%f %f", bytes, float64(took)/float64(n)))
	for _, step := range []struct {
		ended int
		says  string
	}{{1, "collecting"}, {n, "collected"}} {
		for int(shop.Ended.Load()) < step.ended {
			if !backoff.Sleep(ctx, time.Millisecond) {
				return nil
			}
		}

		p.Tell(step.says)
	}

	return nil
}

// activate calls n grains once, one after the other, and returns how long that took and what they hold.
func activate(ctx context.Context, s *silo.Silo, n int) (took time.Duration, bytes float64, err error) {
	if err := shop.GetIdler(s, -1).Touch(ctx); err != nil {
		return 0, 0, err
	}

	shop.Ended.Store(0)
	_, all := report.Held(func() struct{} {
		began := time.Now()
		for i := range n {
			err = shop.GetIdler(s, int64(i)).Touch(ctx)
			if err != nil {
				return struct{}{}
			}
		}

		took = time.Since(began)
		return struct{}{}
	})

	runtime.KeepAlive(s)
	return took, all / float64(n), err
}

// idle is the part idle of bench calls. Each round starts a new silo process, and calls other grains there while the idle
// ones are collected.
func (b *bench) idle(ctx context.Context) error {
	var bytes, nanos, tails, quiet, spans []float64
	for round := range b.plan.rounds {
		b.Say("idle, %d grains, round %d of %d", b.plan.idle, round+1, b.plan.rounds)
		one, err := measureIdle(ctx, b.plan.idle)
		if err != nil {
			return err
		}

		bytes = append(bytes, one.bytes)
		nanos = append(nanos, one.nanos)
		quiet = append(quiet, float64(one.before.quantile(0.999))/1e6)
		tails = append(tails, float64(one.calls.quantile(0.999))/1e6)
		spans = append(spans, one.calls.took.Seconds())
	}

	b.AtMost(fmt.Sprintf("%d idle grains: bytes of heap each", b.plan.idle), stats.Median(bytes), 800)
	b.Beside(report.Inserts(2), fmt.Sprintf("%d idle grains: an activation", b.plan.idle), stats.Median(nanos), 1.7)
	b.Beside(report.RoundTrip(100), fmt.Sprintf("%d idle grains: p99.9 of other calls while all are collected", b.plan.idle), stats.Median(tails)*1e6, 430)
	b.Figure(fmt.Sprintf("%d idle grains: p99.9 of the same calls before, ms", b.plan.idle), stats.Median(quiet))
	b.Figure(fmt.Sprintf("%d idle grains: seconds that collecting them takes", b.plan.idle), stats.Median(spans))

	return nil
}

type idleFigures struct {
	bytes, nanos float64
	calls        sample // of others, while the grains were collected
	before       sample // and while they were idle
}

func measureIdle(ctx context.Context, n int) (figures idleFigures, err error) {
	server, err := rig.Alone(ctx, rig.Role(roleIdle, strconv.Itoa(n), strconv.Itoa(3000+n/200))) // none before all are active
	if err != nil {
		return figures, err
	}
	defer func() { err = errors.Join(err, server.Stop()) }()

	client, err := connect(ctx, server.Ready, "")
	if err != nil {
		return figures, err
	}
	defer func() { err = errors.Join(err, client.Close()) }()

	line, err := server.Ask(ctx, "go", time.Minute)
	if err != nil {
		return figures, err
	}
	if _, err := fmt.Sscan(line, &figures.bytes, &figures.nanos); err != nil {
		return figures, fmt.Errorf("%q: %w", line, err)
	}

	// Other grains are called all the time; what counts is from the first that is collected to the last.
	var mu sync.Mutex
	var calls []timed
	over, cancel := context.WithCancel(ctx)
	defer cancel()

	var callers sync.WaitGroup
	errs := make([]error, idleCallers)
	for i := range idleCallers {
		callers.Go(func() {
			to := shop.GetCounter(client, targetName(i))
			var own []timed
			pause := time.NewTicker(idlePause)
			defer pause.Stop()

			for over.Err() == nil {
				began := <-pause.C
				if _, err := to.Add(ctx, 1); err != nil {
					errs[i] = err
					return
				}

				own = append(own, timed{began, time.Since(began)})
			}

			mu.Lock()
			defer mu.Unlock()

			calls = append(calls, own...)
		})
	}

	var at [2]time.Time
	for i, expected := range []string{"collecting", "collected"} {
		line, err := server.Hear(ctx, 2*time.Minute)
		if err == nil && line != expected {
			err = fmt.Errorf("the silo says %q instead of %q", line, expected)
		}

		if err != nil {
			cancel()
			callers.Wait()
			return figures, err
		}

		at[i] = time.Now()
	}

	cancel()
	callers.Wait()
	figures.calls.took = at[1].Sub(at[0])

	for _, c := range calls {
		switch {
		case c.began.Add(c.took).Before(at[0]):
			figures.before.latencies = append(figures.before.latencies, c.took)
		case c.began.Before(at[1]):
			figures.calls.latencies = append(figures.calls.latencies, c.took)
		}
	}

	if len(figures.calls.latencies) == 0 {
		errs = append(errs, errors.New("no call was made while grains were collected"))
	}

	return figures, errors.Join(errs...)
}

// timed is one call.
type timed struct {
	began time.Time
	took  time.Duration
}
