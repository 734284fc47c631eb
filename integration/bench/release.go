package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/errands"
	"github.com/martinelli-go/martinelli/integration/internal/releases"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
	"github.com/martinelli-go/martinelli/integration/internal/stats"
)

// This file has bench release, which compares the silos' CPU time per purchase, durable call and saga with that of the last
// release. Both builds run the command shopsilo. Two clusters of one build differ too, in where their leaders and grains are, so
// the rounds are spread over several pairs of clusters.

const (
	shopSiloPackage = "./integration/bench/internal/shopsilo"
	// mostOfReleaseCPU bounds the CPU time of this build, over that of the release.
	mostOfReleaseCPU = 1.1
	// backgroundTime is how long a turn goes on counting CPU time after its last result, for replication and cleanup.
	backgroundTime = 200 * time.Millisecond
	// durableCallers is the number of grains that make durable calls, each to a grain of its own.
	durableCallers = 200
)

// The builds, as indexes.
const releasedBuild, currentBuild = 0, 1

// spreadSettings keep the grains of each build spread. A gain from placement would hide a cost that was added.
var spreadSettings = [2]string{releasedBuild: defaultSettings, currentBuild: fixedSettings}

// releaseLoads are what both builds do.
var releaseLoads = []struct {
	name string
	turn func(*contender, context.Context, time.Duration) (trade, error)
}{
	{"purchase", (*contender).purchases},
	{"durable call", (*contender).durableCalls},
	{"saga", (*contender).sagas},
}

type releaseBench struct {
	*bench
	size     txnPlan // rounds are per pair of clusters
	pairs    int
	programs [2]string
	turns    [][2]trades // by load and build
}

var releaseBenchmark = report.Benchmark{
	Name: "bench release", Results: "release.json",
	About: "Measures the CPU time of purchases, durable calls and sagas beside " + releases.Release + "; four minutes. It requires Linux.",
	Parts: func(r *report.Run) []report.Part {
		b := &releaseBench{
			bench: newBench(r),
			size:  report.Plan(r, txnPlan{rounds: 4, turn: 1500 * time.Millisecond}, shortTxn),
			pairs: report.Plan(r, 3, 1),
			turns: make([][2]trades, len(releaseLoads)),
		}

		return []report.Part{{Measure: b.build}, {Name: "cpu", Measure: b.compare}}
	},
}

// buildShopSilo builds this checkout's command shopsilo with an earlier release, and returns its path.
func (b *bench) buildShopSilo(ctx context.Context, release string) (string, error) {
	b.Say("building %s", release)
	source, err := releases.Source(ctx, release, shopSiloPackage)
	if err != nil {
		return "", err
	}

	exe := filepath.Join(b.Results, "shopsilo-"+release)
	return exe, child.Build(ctx, source, shopSiloPackage, exe)
}

func (b *releaseBench) build(ctx context.Context) (err error) {
	b.programs[releasedBuild], err = b.buildShopSilo(ctx, releases.Release)
	if err != nil {
		return err
	}

	b.Say("building this checkout")
	b.programs[currentBuild] = filepath.Join(b.Results, "shopsilo")
	return child.Build(ctx, b.Root, shopSiloPackage, b.programs[currentBuild])
}

func (b *releaseBench) compare(ctx context.Context) error {
	for pair := range b.pairs {
		if err := b.measurePair(ctx, pair); err != nil {
			return err
		}
	}

	table := b.Section(fmt.Sprintf("%d silo processes, %d clients", silos, peerClients), tradeColumns("", "per second"),
		"A durable call includes the transaction that makes it. A saga has three steps that each credit an account.",
		"The client is this build in both cases, and its CPU time does not count.")
	for i, l := range releaseLoads {
		released := b.turns[i][releasedBuild]
		current := b.turns[i][currentBuild]
		table.Rows = append(table.Rows, released.row(l.name+", "+releases.Release), current.row(l.name+", this build"))

		ratio := stats.Ratio(stats.Of(current, trade.cost), stats.Of(released, trade.cost))
		b.AtMost("CPU time per "+l.name+" ÷ "+releases.Release, ratio, mostOfReleaseCPU)
	}
	return nil
}

// measurePair starts a cluster of each build, and lets them take turns. Each goes first in every other round.
func (b *releaseBench) measurePair(ctx context.Context, pair int) error {
	var contenders [2]*contender
	for build, program := range b.programs {
		b.Say("pair %d of %d: %s starts", pair+1, b.pairs, filepath.Base(program))
		s, err := openErrands(ctx, b.Results, silos, rig.Program([]string{program, child.Serve}, roleErrands, spreadSettings[build]))
		if err != nil {
			return err
		}
		defer s.discard()

		contenders[build] = &contender{sagaBench: sagaBench{store: s}}
		for _, l := range releaseLoads { // activates the grains
			if _, err := l.turn(contenders[build], ctx, b.size.turn/3); err != nil {
				return fmt.Errorf("%s, warming up: %w", l.name, err)
			}
		}
	}

	for round := range b.size.rounds {
		for i, l := range releaseLoads {
			b.Say("pair %d of %d, round %d of %d: %s", pair+1, b.pairs, round+1, b.size.rounds, l.name)
			for _, build := range []int{round % 2, 1 - round%2} {
				t, err := contenders[build].measure(ctx, b.size.turn, l.turn)
				if err != nil {
					return fmt.Errorf("%s, %s: %w", l.name, filepath.Base(b.programs[build]), err)
				}
				b.turns[i][build] = append(b.turns[i][build], t)
			}
		}
	}

	for _, c := range contenders {
		if err := errors.Join(c.store.checkBooks(ctx), c.checkAccounts(ctx)); err != nil {
			return err
		}
	}
	return nil
}

// contender is the cluster of one build.
type contender struct {
	sagaBench
	called [durableCallers]atomic.Int64 // the durable calls that are known to have committed, by key
}

// measure runs a turn, and counts the CPU time of its background work too.
func (c *contender) measure(ctx context.Context, d time.Duration, turn func(*contender, context.Context, time.Duration) (trade, error)) (trade, error) {
	before, knownBefore := c.store.CPU()
	t, err := turn(c, ctx, d)
	if err != nil {
		return t, err
	}

	if !backoff.Sleep(ctx, backgroundTime) {
		return t, ctx.Err()
	}

	after, knownAfter := c.store.CPU()
	if !knownBefore || !knownAfter {
		return t, errors.New("this system does not report the CPU time of other processes")
	}
	t.cpu = after - before
	return t, nil
}

func (c *contender) purchases(ctx context.Context, d time.Duration) (trade, error) {
	return c.store.buy(ctx, peerClients, items, d)
}

func (c *contender) sagas(ctx context.Context, d time.Duration) (trade, error) {
	return c.store.load(ctx, peerClients, d, func(ctx context.Context, r *rand.Rand) (int64, error) {
		c.paid.Add(sagaSteps)
		return 1, c.run(ctx, errands.Paying, r)
	})
}

// durableCalls returns when all its calls have run.
func (c *contender) durableCalls(ctx context.Context, d time.Duration) (trade, error) {
	t, err := c.store.load(ctx, peerClients, d, func(ctx context.Context, r *rand.Rand) (int64, error) {
		key := r.Int64N(durableCallers)
		err := errands.GetFlag(c.store.client, key).Raise(ctx, errands.ByCall)
		if err == nil {
			c.called[key].Add(1)
		}
		return 1, err
	})
	if err != nil {
		return t, err
	}

	ctx, cancel := context.WithTimeout(ctx, child.StartWithin)
	defer cancel()

	for key := range int64(durableCallers) {
		if err := c.awaitCalls(ctx, key); err != nil {
			return t, err
		}
	}
	return t, nil
}

func (c *contender) awaitCalls(ctx context.Context, key int64) error {
	made := c.called[key].Load()
	for {
		heard, err := errands.GetLookout(c.store.client, key).Seen(ctx, errands.ByCall)
		if err != nil || heard >= made {
			return err
		}
		if !backoff.Sleep(ctx, 10*time.Millisecond) {
			return fmt.Errorf("%d of the %d durable calls to grain %d have run: %w", heard, made, key, ctx.Err())
		}
	}
}
