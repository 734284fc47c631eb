package flowcluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/integration/bench/internal/flowcluster/graphs"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
)

// This file has what the parts share: withFleet starts and stops their silos, and the rest polls and takes times.

// fleet is silos, and a client of them.
type fleet struct {
	silos  []*silo.Silo
	client *cluster.Client
}

// withFleet calls use with n silos, and stops them afterwards.
func (b bench) withFleet(ctx context.Context, n int, c silo.Config, use func(fleet) error) (err error) {
	dir, err := os.MkdirTemp(b.Results, "data-") // not in the system's directory for temporary files: that may be memory
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()

	c.Grains = graphs.Grains()
	c.DataDir = dir
	c.Logger = slog.New(slog.NewTextHandler(b.Progress, &slog.HandlerOptions{Level: slog.LevelError}))
	all, err := rig.OverTCP(n, c)
	if err != nil {
		return err
	}
	defer all.Kill()

	if err := all.Start(ctx); err != nil {
		return err
	}

	f := fleet{silos: all.Silos}
	f.client, err = all.Connect(ctx, cluster.Config{Grains: graphs.Shared(), HeapFloor: -1})
	if err != nil {
		return err
	}

	return errors.Join(use(f), f.client.Close())
}

// until calls done every so often, until it is true or fails, for two minutes at most.
func until(ctx context.Context, what string, every time.Duration, done func(context.Context) (bool, error)) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()

	for ; ; time.Sleep(every) {
		ok, err := done(ctx)
		err = cmp.Or(err, ctx.Err())
		if err != nil {
			return fmt.Errorf("waiting until %s: %w", what, err)
		}
		if ok {
			return nil
		}
	}
}

// times are durations in milliseconds.
type times []float64

func (t *times) since(began time.Time) { *t = append(*t, time.Since(began).Seconds()*1000) }

// timed calls do for 0 to n-1, one after the other.
func timed(n int, do func(i int) error) (took times, err error) {
	for i := 0; i < n && err == nil; i++ {
		began := time.Now()
		err = do(i)
		took.since(began)
	}

	return took, err
}
