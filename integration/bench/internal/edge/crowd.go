package edge

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/integration/bench/internal/edge/things"
	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
)

// This file has the part crowd. A child process connects 1,000 devices to the first silo, while a client times calls of
// grains on that silo. Each round times the calls with the devices closed, with each writing seldom, and with each writing
// often. crowd_memory.go measures the silo's memory between the rounds.

type crowdPlan struct {
	devices, keys int
	rounds        int
	window        time.Duration // in which calls are timed
	rest          time.Duration // after the devices have come or gone
}

const (
	tills     = 100
	callEvery = time.Millisecond
	// Each device writes once in that time.
	seldom, often = time.Minute, 5 * time.Second
)

// crowd is the first silo, its devices, and a client that calls its grains.
type crowd struct {
	*bench
	devices *child.Process
	client  *cluster.Client

	memoryGrowth memoryGrowth
}

// crowd measures what many devices cost one silo.
func (b *bench) crowd(ctx context.Context) (err error) {
	c := &crowd{bench: b}
	c.client, err = cluster.Connect(ctx, cluster.Config{Silos: b.silos.Join, Grains: things.Shared(), Logger: rig.Quiet})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.client.Close()) }()

	c.devices, err = child.SpawnRole(ctx, roleDevices, b.silos.url(0), b.silos.roots)
	if err != nil {
		return err
	}
	defer c.devices.Kill()

	return c.measure(ctx)
}

func (c *crowd) measure(ctx context.Context) error {
	p := c.plan.crowd
	for i := range int64(tills) {
		if _, err := things.GetTill(c.client, i).Echo(ctx, i); err != nil {
			return err
		}
	}

	var empty, quiet, loaded, busy latencies
	var seldomWrites, oftenWrites int64
	type step = func() error

	steps := []step{
		func() error { return c.calls(ctx, &empty) },
		func() error { return c.measureEmpty(ctx) },
		func() error {
			c.Say("%d devices write %d sets each", p.devices, p.keys)
			return c.tell(ctx, devicesRequest{Found: &creating{p.devices, p.keys}})
		},
		func() error { return c.measureMemory(ctx, "when they have written their sets") },
	}

	for round := 1; round <= p.rounds; round++ {
		steps = append(steps,
			func() error {
				c.Say("round %d of %d", round, p.rounds)
				return c.tell(ctx, devicesRequest{Close: true})
			},
			func() error { return c.calls(ctx, &quiet) },
			func() error { return c.tell(ctx, devicesRequest{Open: true}) },
			func() error { return c.callsBesideWrites(ctx, &loaded, seldom, &seldomWrites) },
			func() error { return c.callsBesideWrites(ctx, &busy, often, &oftenWrites) },
			func() error { return c.measureMemory(ctx, fmt.Sprintf("after round %d", round)) },
		)
	}

	for _, do := range steps {
		if err := do(); err != nil {
			return err
		}
	}

	s := c.Section("calls of grains at that silo, from a client", latencyColumns,
		fmt.Sprintf("A call begins every %v, whether or not earlier ones have returned. All processes share this machine's cores.", callEvery))
	s.Rows = []report.Row{
		empty.row("before the devices came (one round)"), quiet.row("quiet: the devices are closed"),
		loaded.row(fmt.Sprintf("all online, each writes once a minute (%d writes)", seldomWrites)),
		busy.row(fmt.Sprintf("all online, each writes every %v (%d writes)", often, oftenWrites)),
	}

	name := fmt.Sprintf("%d devices: ", p.devices)
	c.reportMemory(name)
	c.AtMost(name+"p99 of calls ÷ quiet, a write a minute each", loaded.p99Over(&quiet), 2)
	c.Figure(name+"p99 of calls ÷ quiet, a write every 5 s each", busy.p99Over(&quiet))

	return nil
}

// tell has the devices do something, and lets the silo come to rest.
func (c *crowd) tell(ctx context.Context, r devicesRequest) error {
	if _, err := ask(ctx, c.devices, r); err != nil {
		return err
	}
	return backoff.Wait(ctx, c.plan.crowd.rest)
}

// callsBesideWrites times calls while each device writes at an interval, and adds to the count of writes.
func (c *crowd) callsBesideWrites(ctx context.Context, l *latencies, every time.Duration, writes *int64) error {
	var g errgroup.Group
	g.Go(func() error {
		n, err := ask(ctx, c.devices, devicesRequest{Write: &writing{every, c.plan.crowd.window}})
		*writes += n
		return err
	})

	g.Go(func() error { return c.calls(ctx, l) })
	return g.Wait()
}

// calls adds a round. Calls do not wait for each other, so a stall of the silo counts for all that it delays.
func (c *crowd) calls(ctx context.Context, l *latencies) error {
	var mu sync.Mutex
	var times []float64
	g, ctx := errgroup.WithContext(ctx)
	tick := time.NewTicker(callEvery)
	defer tick.Stop()

	for i, end := int64(0), time.Now().Add(c.plan.crowd.window); i == 0 || ctx.Err() == nil && time.Now().Before(end); i++ {
		<-tick.C
		g.Go(func() error {
			began := time.Now()
			_, err := things.GetTill(c.client, i%tills).Echo(ctx, i)
			took := time.Since(began)

			mu.Lock()
			defer mu.Unlock()

			times = append(times, float64(took))
			return err
		})
	}

	if err := g.Wait(); err != nil {
		return fmt.Errorf("call a grain: %w", err)
	}

	l.add(times)
	return nil
}
