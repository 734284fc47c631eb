package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/integration/benchedge/things"
	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/report"
)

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

	memories *report.Section
	base     []memory // of that silo and of another, before the devices came
	most     []memory // that they have grown by
}

// memory is that of a process, in MB of 10⁶ bytes.
type memory struct{ resident, heap float64 }

// crowd measures what many devices cost one silo.
func (b *bench) crowd(ctx context.Context) (err error) {
	c := &crowd{bench: b}
	c.client, err = cluster.Connect(ctx, cluster.Config{Silos: b.silos.join, Grains: things.Shared(), Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.client.Close()) }()
	if c.devices, err = child.Spawn(ctx, serveCommand, roleDevices, b.silos.url(0), b.silos.roots); err != nil {
		return err
	}
	defer c.devices.Kill()
	return c.measure(ctx)
}

func (c *crowd) measure(ctx context.Context) error {
	p := c.plan.crowd
	c.memories = c.section(fmt.Sprintf("memory of a silo with %d devices of %d sets each, MB", p.devices, p.keys),
		report.Row{"", "resident", "grown by", "live heap", "grown by", "a silo without devices: resident grown by", "heap grown by"},
		"Each silo has a replica of each set. A heap includes 34 MB that the silo reserves and never touches.")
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
		func() error { return c.weigh(ctx, "before the devices") },
		func() error {
			c.say("%d devices write %d sets each", p.devices, p.keys)
			return c.tell(ctx, devicesRequest{Found: &founding{p.devices, p.keys}})
		},
		func() error { return c.weigh(ctx, "when they have written their sets") },
	}
	for round := 1; round <= p.rounds; round++ {
		steps = append(steps,
			func() error {
				c.say("round %d of %d", round, p.rounds)
				return c.tell(ctx, devicesRequest{Close: true})
			},
			func() error { return c.calls(ctx, &quiet) },
			func() error { return c.tell(ctx, devicesRequest{Open: true}) },
			func() error { return c.callsBesideWrites(ctx, &loaded, seldom, &seldomWrites) },
			func() error { return c.callsBesideWrites(ctx, &busy, often, &oftenWrites) },
			func() error { return c.weigh(ctx, fmt.Sprintf("after round %d", round)) },
		)
	}
	for _, do := range steps {
		if err := do(); err != nil {
			return err
		}
	}

	s := c.section("calls of grains at that silo, from a client", latencyColumns,
		fmt.Sprintf("A call begins every %v, whether or not earlier ones have returned. All processes share this machine's cores.", callEvery))
	s.Rows = []report.Row{
		empty.row("before the devices came (one round)"), quiet.row("quiet: the devices are closed"),
		loaded.row(fmt.Sprintf("all online, each writes once a minute (%d writes)", seldomWrites)),
		busy.row(fmt.Sprintf("all online, each writes every %v (%d writes)", often, oftenWrites)),
	}
	name := fmt.Sprintf("%d devices: ", p.devices)
	c.report.AtMost(name+"the silo's resident set grows by, MB", c.most[0].resident, 100)
	c.report.Figure(name+"its live heap grows by, MB", c.most[0].heap)
	c.report.Figure(name+"a silo with their sets and no device grows by, MB", c.most[1].resident)
	c.report.AtMost(name+"p99 of calls ÷ quiet, a write a minute each", loaded.p99Over(&quiet), 2)
	c.report.Figure(name+"p99 of calls ÷ quiet, a write every 5 s each", busy.p99Over(&quiet))
	return nil
}

// tell has the devices do something, and lets the silo come to rest.
func (c *crowd) tell(ctx context.Context, r devicesRequest) error {
	if _, err := ask(ctx, c.devices, r); err != nil {
		return err
	}
	return sleep(ctx, c.plan.crowd.rest)
}

// weigh adds a row with the memory of the devices' silo, and of another.
func (c *crowd) weigh(ctx context.Context, when string) error {
	var now []memory
	for i, profile := range []string{filepath.Join(c.results, "edge-heap.pprof"), filepath.Join(c.dir, "other.pprof")} {
		heap, err := ask(ctx, c.silos.all[i], siloRequest{Heap: profile})
		if err != nil {
			return err
		}
		mib, _ := c.silos.all[i].Memory()
		if mib == 0 {
			return errors.New("this system does not tell the resident set of a process")
		}
		now = append(now, memory{mib * (1 << 20) / 1e6, float64(heap) / 1e6})
	}
	if c.base == nil {
		c.base, c.most = now, make([]memory, len(now))
	}
	grown := make([]memory, len(now))
	for i, m := range now {
		grown[i] = memory{m.resident - c.base[i].resident, m.heap - c.base[i].heap}
		c.most[i] = memory{max(c.most[i].resident, grown[i].resident), max(c.most[i].heap, grown[i].heap)}
	}
	row := report.Row{when}
	for _, mb := range []float64{now[0].resident, grown[0].resident, now[0].heap, grown[0].heap, grown[1].resident, grown[1].heap} {
		row = append(row, report.Number(mb))
	}
	c.memories.Rows = append(c.memories.Rows, row)
	return nil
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
