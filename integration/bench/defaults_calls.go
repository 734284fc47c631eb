package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/integration/bench/internal/pokes"
	"github.com/martinelli-go/martinelli/integration/bench/internal/web"
	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
)

// This file has the parts of bench defaults that compare calls within one silo with those of the release.

// withLoneSilos calls measure with one silo in memory of each build.
func (b *defaultsBench) withLoneSilos(ctx context.Context, role string, measure func(servers [2]*child.Process) error) error {
	var servers [2]*child.Process
	for build := range servers {
		server, err := rig.Alone(ctx, b.launch(build, role, defaultSettings))
		if err != nil {
			return err
		}
		defer server.Kill()

		servers[build] = server
	}

	return measure(servers)
}

func (b *defaultsBench) oneWayCalls(ctx context.Context) error {
	return b.withLoneSilos(ctx, "one-way", func(servers [2]*child.Process) error {
		section := b.Section("time of a one-way call, until its method has run", report.Row{"senders", defaultsRelease, "this build"},
			fmt.Sprintf("A sender makes %d calls to its own grain, and waits until all have run.", fullBurst))

		for _, senders := range []int{1, pokes.Senders} {
			costs, err := b.timeOneWay(ctx, servers, senders)
			if err != nil {
				return err
			}

			release := costs[releasedBuild]
			current := costs[currentBuild]
			section.Rows = append(section.Rows, report.Row{senders, report.Nanos(release.Median(report.Time)), report.Nanos(current.Median(report.Time))})
			b.Figure(fmt.Sprintf("time of a call ÷ %s, senders: %d (goal: 0.6)", defaultsRelease, senders), report.Ratio(current, release, report.Time))
		}

		return nil
	})
}

// timeOneWay lets the servers take turns, after one turn each that warms them up.
func (b *defaultsBench) timeOneWay(ctx context.Context, servers [2]*child.Process, senders int) ([]report.Costs, error) {
	turn := struct {
		Senders, Burst int
		Time           time.Duration
	}{senders, fullBurst, b.callTurn}

	var failed error
	var rivals []func() report.Cost
	for _, server := range servers {
		rival := func() (cost report.Cost) {
			failed = cmp.Or(failed, server.AskJSON(ctx, turn, &cost.Time, child.StartWithin))
			return cost
		}

		rival()
		rivals = append(rivals, rival)
	}

	costs, err := report.Alternate(ctx, b.txnPlan.rounds, rivals...)
	return costs, errors.Join(err, failed)
}

func (b *defaultsBench) httpCPU(ctx context.Context) error {
	return b.withLoneSilos(ctx, "http", func(servers [2]*child.Process) error {
		all, err := web.CompareServers(ctx, b.txnPlan.rounds, b.httpCalls, servers[:]...)
		if err != nil {
			return err
		}

		section := b.Section("the silo's CPU time per JSON call", report.Row{"argument", defaultsRelease, "this build"})
		for _, call := range all {
			release := call.Servers[releasedBuild]
			current := call.Servers[currentBuild]
			cpuRatio := report.Ratio(current, release, report.CPU)
			if cpuRatio == 0 {
				return errors.New("this system does not report the CPU time of other processes")
			}

			section.Rows = append(section.Rows, report.Row{call.Argument, report.Nanos(release.Median(report.CPU)), report.Nanos(current.Median(report.CPU))})
			b.AtMost(fmt.Sprintf("CPU of a call ÷ %s, %s (goal: 0.8)", defaultsRelease, call.Argument), cpuRatio, 0.97)
		}

		return nil
	})
}
