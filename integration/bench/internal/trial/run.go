package trial

import (
	"context"
	"errors"
	"time"

	"github.com/martinelli-go/martinelli/cluster/overlay"
)

// This file has the course of a run, which is the same for simulated and real nodes. conduct waits until the overlay
// connects all nodes, and starts their updates. Then it takes samples until the first node reports that all are complete, or
// the time is up.

// Options are what a run needs besides its setting. They do not change its counts.
type Options struct {
	// Wines is required by the scenario wine.
	Wines *Wines
	// Memory has the simulator collect garbage and measure the heap at each sample. Nothing else may run meanwhile.
	Memory bool
	// Progress, which may be nil, hears the share of the run that is done, from 0 to 1.
	Progress func(share float64)
}

// formWithin is how long the nodes may take to connect.
const formWithin = 2 * time.Minute

// nodes are the nodes of a run, simulated or real.
type nodes interface {
	// now is the time since the first node started.
	now() time.Duration
	wait(ctx context.Context, d time.Duration) error
	connected(ctx context.Context) (bool, error)
	start(ctx context.Context) error
	// over reports whether the first node has seen that all are complete.
	over(ctx context.Context) (bool, error)
	read(ctx context.Context) ([]reading, error)
	// memory is in bytes for each node.
	memory() int
}

// Run runs a setting. A run that does not converge is no error: see Result.Failure. A program that runs settings with
// Processes must call [ServeIfNode] first.
func Run(ctx context.Context, s Setting, o Options) (r Result, err error) {
	if err := s.Validate(); err != nil {
		return r, err
	}
	if s.Scenario == "wine" && o.Wines == nil {
		return r, errors.New("the scenario wine needs Options.Wines: call LoadWines")
	}

	began := time.Now()
	if s.Processes {
		p := &processes{}
		err = p.launch(ctx, s, o)
		if err == nil {
			r, err = conduct(ctx, s, o, p)
		}

		err = errors.Join(err, p.stop())
	} else {
		r, err = conduct(ctx, s, o, simulate(s, o))
	}

	r.Took = seconds(time.Since(began))
	return r, err
}

func conduct(ctx context.Context, s Setting, o Options, all nodes) (Result, error) {
	r := Result{Setting: s}
	formed, err := waitFor(ctx, all, formWithin, 100*time.Millisecond, all.connected)
	if err != nil || !formed {
		r.Failure = "the overlay did not connect all nodes in time"
		return r, err
	}

	r.Formed = seconds(all.now())
	if err := all.wait(ctx, s.settle()); err != nil {
		return r, err
	}

	started := all.now()
	if err := all.start(ctx); err != nil {
		return r, err
	}

	for over := false; ; {
		at := all.now() - started
		final := over || at >= s.limit()
		readings, err := all.read(ctx)
		if err != nil {
			return r, err
		}

		r.sample(at, readings)
		r.Memory = max(r.Memory, all.memory())
		if final {
			r.conclude(readings)
			return r, nil
		}

		if o.Progress != nil {
			o.Progress(min(0.99, float64(at)/float64(s.Duration.Duration()+12*s.Period.Duration())))
		}

		over, err = waitFor(ctx, all, s.sampling(), 50*time.Millisecond, all.over)
		if err != nil {
			return r, err
		}
	}
}

func waitFor(ctx context.Context, all nodes, limit, step time.Duration, holds func(context.Context) (bool, error)) (bool, error) {
	for end := all.now() + limit; all.now() < end; {
		if err := all.wait(ctx, min(step, end-all.now())); err != nil {
			return false, err
		}
		if yes, err := holds(ctx); yes || err != nil {
			return yes, err
		}
	}

	return false, nil
}

// overlayConfig is the default configuration of the overlay. With client-server, the first node is the server.
func (s Setting) overlayConfig(index int) (cfg overlay.Config) {
	_ = cfg.Membership.UnmarshalText([]byte(s.Membership)) // Validate has checked it
	cfg.Client = cfg.Membership == overlay.ClientServer && index > 0
	return cfg
}

// contacts returns the indices of the nodes that a node joins: the first. With static they are its predecessor and
// its parent in a binary tree.
func (s Setting) contacts(index int) []int {
	switch {
	case index == 0:
		return nil
	case s.Membership == "static":
		return []int{index - 1, (index - 1) / 2}
	}

	return []int{0}
}
