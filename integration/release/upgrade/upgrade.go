package upgrade

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"time"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
	v1 "github.com/martinelli-go/martinelli/integration/release/upgrade/v1"
	v2 "github.com/martinelli-go/martinelli/integration/release/upgrade/v2"
)

// Plan is how much is done.
type Plan struct {
	// Guests is how many tabs each client orders on, one after the other on each.
	Guests int
	// Between is how many orders each guest gives before the first silo is replaced, between two, and after the
	// last.
	Between int64
}

// Full is what a measurement does, Short what a test does.
var (
	Full  = Plan{Guests: 16, Between: 3000}
	Short = Plan{Guests: 8, Between: 80}
)

// Figures are what an upgrade has shown.
type Figures struct {
	Calls   int64         // of methods that both builds have
	Failed  []error       // those of them that failed, for whatever reason
	Longest time.Duration // of them
	Took    time.Duration // from the order to stop the first silo to the last one's serving
	// Refused counts calls of the method that old silos lack, by type and before they ran; Served those that
	// reached a new one.
	Refused, Served int64
	// Wrong lists tabs that do not say what was ordered, and new methods that fail in the end.
	Wrong []error
}

// Report adds the figures to a report.
func (f *Figures) Report(r *report.Report) {
	r.Require("rolling upgrade: failed calls", float64(len(f.Failed)), "0", f.Calls > 0 && len(f.Failed) == 0)
	r.Require("rolling upgrade: tabs that are wrong afterwards", float64(len(f.Wrong)), "0", len(f.Wrong) == 0)
	r.Figure("rolling upgrade: calls", float64(f.Calls))
	r.Figure("rolling upgrade: the longest call, s", f.Longest.Seconds())
	r.Figure("rolling upgrade: calls of a new method that old silos refused", float64(f.Refused))
	r.Figure("rolling upgrade: it took, s", f.Took.Seconds())
}

// Roles has the role of the silos. A program that calls [Run] must play it.
var Roles = child.Roles{siloRole: serve}

const siloRole = "upgrade-silo"

// serve runs a silo. Its last argument names its build.
func serve(ctx context.Context, p *child.Parent) error {
	config := silo.Config{Grains: kinds(p.Args[3]), Logger: p.Logger(slog.LevelWarn)}
	return rig.Serve(ctx, p, config, func(context.Context, *silo.Silo) error {
		p.Tell("serving")
		return nil
	})
}

// kinds are those of a build.
func kinds(build string) []grains.Kind {
	if build == newBuild {
		return v2.Grains()
	}
	return v1.Grains()
}

const (
	oldBuild, newBuild = "old", "new"
	silos              = 3
)

// Run upgrades three silo processes with data directories, and returns when they have ended. An error means that the upgrade
// could not be done. Failed calls and wrong tabs are in the figures instead. Run writes its progress to says.
func Run(ctx context.Context, p Plan, says io.Writer) (_ *Figures, err error) {
	running, err := rig.Spawn(ctx, silos, "", rig.Role(siloRole, oldBuild))
	if err != nil {
		return nil, err
	}
	defer running.Discard()

	defer func() {
		for i, s := range running.Silos {
			if err != nil {
				fmt.Fprintf(says, "silo %d has logged:\n%s", i+1, s.Log())
			}
			err = errors.Join(err, s.Stop())
		}
	}()

	var clients [2]*cluster.Client
	for i := range clients {
		c, err := cluster.Connect(ctx, cluster.Config{Silos: running.Join, Logger: rig.Quiet})
		if err != nil {
			return nil, err
		}
		defer c.Close()

		clients[i] = c
	}

	l := newLoad(p, clients[0], clients[1])
	defer l.stop()

	if err := l.more(ctx); err != nil {
		return nil, err
	}

	began := time.Now()
	for i, s := range running.Silos {
		if err := s.Stop(); err != nil {
			return nil, err
		}
		if err := running.RestartAs(ctx, i, rig.Role(siloRole, newBuild)); err != nil {
			return nil, err
		}

		fmt.Fprintf(says, "silo %d is of the new build: %d calls so far\n", i+1, l.calls.Load())
		if err := l.more(ctx); err != nil {
			return nil, err
		}
	}

	took := time.Since(began)
	l.stop()
	f := l.figures()
	f.Took = took
	f.Wrong = append(f.Wrong, l.check(ctx)...)

	return f, nil
}
