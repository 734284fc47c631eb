package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/integration/bench/flowcluster/internal/graphs"
	"github.com/martinelli-go/martinelli/integration/internal/child"
	"golang.org/x/sync/errgroup"
)

// fleet is silos, and a client of them.
type fleet struct {
	silos  []*silo.Silo
	client *cluster.Client
}

// site is where silos keep their data, and write their errors.
type site struct {
	results  string
	progress io.Writer
}

// withFleet calls use with n silos, and stops them afterwards.
func (s site) withFleet(ctx context.Context, n int, c silo.Config, use func(fleet) error) (err error) {
	dir, err := os.MkdirTemp(s.results, "data-") // not in the system's directory for temporary files: that may be memory
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	addrs, err := child.SiloAddrs(n)
	if err != nil {
		return err
	}
	c.Grains, c.Join, c.Logger = graphs.Grains(), strings.Join(addrs, ","), slog.New(slog.NewTextHandler(s.progress, &slog.HandlerOptions{Level: slog.LevelError}))
	f := fleet{silos: make([]*silo.Silo, n)}
	defer f.stop()
	err = each(ctx, n, n, func(ctx context.Context, i int) (err error) {
		own := c
		own.Listen, own.DataDir = addrs[i], filepath.Join(dir, strconv.Itoa(i))
		f.silos[i], err = silo.Start(ctx, own)
		return err
	})
	if err != nil {
		return err
	}
	if f.client, err = cluster.Connect(ctx, cluster.Config{Silos: c.Join, Grains: graphs.Shared(), Logger: c.Logger, HeapFloor: -1}); err != nil {
		return err
	}
	return errors.Join(use(f), f.client.Close())
}

// stop ends the silos without moving anything.
func (f fleet) stop() {
	over, cancel := context.WithCancel(context.Background())
	cancel()
	for _, s := range f.silos {
		if s != nil {
			_ = s.Stop(over) // it says that it was cut short
		}
	}
}

// each calls do for 0 to n-1, so many at once.
func each(ctx context.Context, n, atOnce int, do func(ctx context.Context, i int) error) error {
	all, ctx := errgroup.WithContext(ctx)
	all.SetLimit(atOnce)
	for i := 0; i < n && ctx.Err() == nil; i++ {
		all.Go(func() error { return do(ctx, i) })
	}
	return all.Wait()
}

// until calls done every so often, until it is true or fails, for two minutes at most.
func until(ctx context.Context, what string, every time.Duration, done func(context.Context) (bool, error)) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	for ; ; time.Sleep(every) {
		ok, err := done(ctx)
		if err = cmp.Or(err, ctx.Err()); err != nil {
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

func (t times) percentile(p int) float64 { return slices.Sorted(slices.Values(t))[len(t)*p/100] }

// timed calls do for 0 to n-1, one after the other.
func timed(n int, do func(i int) error) (took times, err error) {
	for i := 0; i < n && err == nil; i++ {
		began := time.Now()
		err = do(i)
		took.since(began)
	}
	return took, err
}
