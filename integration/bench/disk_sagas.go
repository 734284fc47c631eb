package main

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
	"github.com/martinelli-go/martinelli/txn"
)

// This file gives the cluster of bench disk its sleeping sagas, so that the figures for memory and restarts include many
// unfinished runs.

// trialPeriod sleeps for longer than any measurement.
var trialPeriod = txn.Saga("trial", txn.Step(endTrial, nil).After(30*24*time.Hour))

func endTrial(context.Context, grains.Caller, *string) error { return nil }

// startRuns starts runs of trialPeriod until there are to of them. Then it waits until the list of unfinished runs has all.
func (g *grown) startRuns(ctx context.Context, to int) error {
	client, err := cluster.Connect(ctx, cluster.Config{Silos: g.Join, Grains: Grains(), Logger: rig.Quiet})
	if err != nil {
		return err
	}
	defer client.Close()

	starts, starting := errgroup.WithContext(ctx)
	starts.SetLimit(diskClients)

	for ; g.runs < to && starting.Err() == nil; g.runs++ {
		id := strconv.Itoa(g.runs)
		starts.Go(func() error { return trialPeriod.At(client, id).Start(starting, "wallet "+id) })
	}

	if err := starts.Wait(); err != nil {
		return err
	}

	for began := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		page, err := trialPeriod.List(ctx, client, txn.Unfinished, "", 100)
		if err != nil || page.Total == to {
			return err
		}
		if time.Since(began) > time.Minute {
			return fmt.Errorf("the list has %d of %d", page.Total, to)
		}
	}
}
