package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/releases"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
	"github.com/martinelli-go/martinelli/integration/internal/stats"
)

// This file has bench failover, which compares the outage after a silo's death with that of release 0.5. It also checks that
// the faster failover removes no more healthy silos on an overloaded machine.

const (
	// failoverRelease stays when there are later releases: the bars are gains over it.
	failoverRelease = "630e351e"
	failoverTests   = "integration/suites/failover"

	mostOfFollowerOutage = 1.15
	mostOfReleasedOutage = 0.85

	roleBusy  = "busy"
	busyLoops = 8
)

var failoverBuilds = [2]string{releasedBuild: failoverRelease, currentBuild: "this build"}

type failoverSizes struct {
	simulatedKills int // of each kind
	kills          int // of each kind, with real processes
	busyTime       time.Duration
}

// chosenFailover has the sizes that flags have set, and 0 for the others.
var chosenFailover failoverSizes

type failoverBench struct {
	*bench
	failoverSizes
	source   string    // the release's checkout; empty before it is needed
	programs [2]string // shopsilo, by build; empty before they are needed
}

var failoverBenchmark = report.Benchmark{
	Name: "bench failover", Results: "failover.json", Roles: child.Roles{roleBusy: spin},
	About: "Measures the outage after a silo's death, and removals on an overloaded machine, beside " + failoverRelease + "; 12 minutes.",
	Flags: func(flags *flag.FlagSet) {
		flags.IntVar(&chosenFailover.simulatedKills, "simulated-kills", 0, "the `number` of kills of each kind in simulated time (default 200)")
		flags.IntVar(&chosenFailover.kills, "kills", 0, "the `number` of kills of each kind with real processes (default 10)")
		flags.DurationVar(&chosenFailover.busyTime, "busy-time", 0, "the `duration` of the busy loops (default 5m)")
	},
	Parts: func(r *report.Run) []report.Part {
		plan := report.Plan(r, failoverSizes{200, 10, 5 * time.Minute}, failoverSizes{10, 1, 10 * time.Second})
		b := &failoverBench{bench: newBench(r), failoverSizes: failoverSizes{
			simulatedKills: cmp.Or(chosenFailover.simulatedKills, plan.simulatedKills),
			kills:          cmp.Or(chosenFailover.kills, plan.kills),
			busyTime:       cmp.Or(chosenFailover.busyTime, plan.busyTime),
		}}

		return []report.Part{{Name: "simulated", Measure: b.simulated}, {Name: "processes", Measure: b.processes}, {Name: "busy", Measure: b.busy}}
	},
}

// checkOut finds the release's source once, with this checkout's test and silo command in it.
func (b *failoverBench) checkOut(ctx context.Context) (err error) {
	if b.source == "" {
		b.source, err = releases.Source(ctx, failoverRelease, failoverTests+"/outage_test.go", shopSiloPackage)
	}

	return err
}

func (b *failoverBench) simulated(ctx context.Context) error {
	if err := b.checkOut(ctx); err != nil {
		return err
	}

	table := b.Section(fmt.Sprintf("simulated time, %d kills of each kind", b.simulatedKills),
		report.Row{"", "leader, median", "leader, longest", "follower, median", "follower, longest"})

	var outages [2]map[string]float64 // in seconds
	for build, root := range [2]string{releasedBuild: b.source, currentBuild: b.Root} {
		b.Say("simulating %s", failoverBuilds[build])

		dir, err := filepath.Rel(b.Root, filepath.Join(root, failoverTests))
		if err != nil {
			return err
		}

		outages[build], err = b.GoTest(ctx, dir, "-run", "^TestOutage$", "-timeout", "0", "-no-limits", "-kills", strconv.Itoa(b.simulatedKills))
		if err != nil {
			return err
		}

		row := report.Row{failoverBuilds[build]}
		for _, figure := range []string{"leader", "leader-longest", "follower", "follower-longest"} {
			row = append(row, report.Nanos(outages[build][figure]*1e9))
		}
		table.Rows = append(table.Rows, row)
	}

	released := outages[releasedBuild]
	current := outages[currentBuild]
	b.AtMost("simulated: outage of a leader ÷ of a follower", current["leader"]/current["follower"], mostOfFollowerOutage)
	b.AtMost("simulated: outage of a follower ÷ "+failoverRelease, current["follower"]/released["follower"], 1)
	b.Figure("simulated: outage of a leader ÷ "+failoverRelease, current["leader"]/released["leader"])
	return nil
}

// build builds the silo's command of both builds, once.
func (b *failoverBench) build(ctx context.Context) error {
	if err := b.checkOut(ctx); err != nil {
		return err
	}

	for build, root := range [2]string{releasedBuild: b.source, currentBuild: b.Root} {
		if b.programs[build] != "" {
			continue
		}

		b.Say("building %s", failoverBuilds[build])
		program := filepath.Join(b.Results, fmt.Sprint("shopsilo-failover-", build))
		if err := child.Build(ctx, root, shopSiloPackage, program); err != nil {
			return err
		}
		b.programs[build] = program
	}

	return nil
}

// withClusters calls measure with a cluster of three silo processes of each build.
func (b *failoverBench) withClusters(ctx context.Context, measure func(stores [2]*store) error) error {
	if err := b.build(ctx); err != nil {
		return err
	}

	var stores [2]*store
	for build, program := range b.programs {
		s, err := openStoreOf(ctx, b.Results, silos, rig.Program([]string{program, child.Serve}, roleSilo))
		if err != nil {
			return fmt.Errorf("%s: %w", failoverBuilds[build], err)
		}
		defer s.discard()

		stores[build] = s
	}

	return measure(stores)
}

func (b *failoverBench) processes(ctx context.Context) error {
	var leader, follower [2][]float64 // in nanoseconds, by build

	err := b.withClusters(ctx, func(stores [2]*store) error {
		for round := range b.kills {
			for _, build := range []int{round % 2, 1 - round%2} {
				ofLeader, err := stores[build].outageAtRandom(ctx, leadsMembership)
				if err != nil {
					return fmt.Errorf("%s, a leader: %w", failoverBuilds[build], err)
				}

				ofFollower, err := stores[build].outageAtRandom(ctx, leadsNothing)
				if err != nil {
					return fmt.Errorf("%s, a follower: %w", failoverBuilds[build], err)
				}

				b.Say("round %d, %s: leader %s, follower %s", round+1, failoverBuilds[build], report.Nanos(ofLeader), report.Nanos(ofFollower))
				leader[build] = append(leader[build], ofLeader)
				follower[build] = append(follower[build], ofFollower)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}

	table := b.Section(fmt.Sprintf("real processes, %d kills of each kind", b.kills), report.Row{"", "leader, median", "follower, median"},
		"An outage lasts from SIGKILL until a transaction has committed at each of 64 grains. The client is this build in both cases.")
	for build, name := range failoverBuilds {
		table.Rows = append(table.Rows, report.Row{name, report.Nanos(stats.Median(leader[build])), report.Nanos(stats.Median(follower[build]))})
	}

	ratio := func(outages [2][]float64) float64 {
		return stats.Median(outages[currentBuild]) / stats.Median(outages[releasedBuild])
	}
	b.AtMost("processes: outage of a leader ÷ "+failoverRelease, ratio(leader), mostOfReleasedOutage)
	b.Figure("processes: outage of a follower ÷ "+failoverRelease, ratio(follower))
	return nil
}

// outageAtRandom kills a silo at a random moment, and starts it again after the outage. It returns the outage in nanoseconds.
func (s *store) outageAtRandom(ctx context.Context, is victim) (float64, error) {
	i, err := s.choose(ctx, is)
	if err != nil {
		return 0, err
	}
	backoff.Sleep(ctx, time.Second+rand.N(time.Second)) // otherwise each lease has the same age at the kill

	began := time.Now()
	s.Silos[i].Kill()
	if err := s.depositInAll(ctx); err != nil {
		return 0, err
	}
	outage := time.Since(began)

	return float64(outage), s.Restart(ctx, i)
}

// spin is a process that keeps one core busy.
func spin(ctx context.Context, p *child.Parent) error {
	p.Tell("spinning")
	for ctx.Err() == nil {
	}

	return nil
}

// busy runs both clusters at the same time, beside the same busy loops.
func (b *failoverBench) busy(ctx context.Context) error {
	var removals [2]int

	err := b.withClusters(ctx, func(stores [2]*store) error {
		for range busyLoops {
			loop, err := child.SpawnRole(ctx, roleBusy)
			if err != nil {
				return err
			}
			defer loop.Kill()
		}

		b.Say("%d busy loops run for %v", busyLoops, b.busyTime)
		var clusters errgroup.Group
		for build, s := range stores {
			clusters.Go(func() (err error) {
				removals[build], err = s.countRemovals(ctx, b.busyTime)
				return err
			})
		}
		return clusters.Wait()
	})
	if err != nil {
		return err
	}

	beside := fmt.Sprintf("busy: removals in %v beside %d busy loops, ", b.busyTime, busyLoops)
	b.Figure(beside+failoverBuilds[releasedBuild], float64(removals[releasedBuild]))
	b.AtMost(beside+failoverBuilds[currentBuild], float64(removals[currentBuild]), float64(removals[releasedBuild]))
	return nil
}

// countRemovals makes deposits for a time, and returns how many incarnations have lost their membership meanwhile.
func (s *store) countRemovals(ctx context.Context, d time.Duration) (int, error) {
	watching, cancel := context.WithTimeout(ctx, d)
	defer cancel()

	var load errgroup.Group
	load.Go(func() error {
		for backoff.Sleep(watching, time.Second) {
			if err := s.depositInAll(ctx); err != nil {
				return err
			}
		}
		return nil
	})

	// An incarnation that was removed never returns, so all that were seen and no longer live were removed.
	seen := map[view.Run]bool{}
	var living []view.Member
	for watches := true; watches; watches = backoff.Sleep(watching, 100*time.Millisecond) {
		living = s.client.Membership().Living()
		for _, member := range living {
			seen[member.Run] = true
		}
	}

	return len(seen) - len(living), errors.Join(load.Wait(), ctx.Err())
}
