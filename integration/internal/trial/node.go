package trial

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/mesh"
	"github.com/martinelli-go/martinelli/cluster/overlay/deltasync"
)

// clock is what a node needs of the simulator or of its process. All calls into a node are made one at a time.
type clock interface {
	now() time.Time
	after(d time.Duration, f func())
}

// reading is what a node says about itself. Times count from start.
type reading struct {
	Made, Seen      int // changes: its own, and all that it has
	Finished        bool
	LastUpdate      time.Duration
	LastNews        time.Duration
	SyncBytes       int
	Messages, Bytes int
	Above, Below    int
	Hash            uint64
	Fault           string
}

// node is one participant of a run: a node of a mesh, and what writes to it.
type node struct {
	writer
	clock   clock
	started time.Time
	figures reading
	counted int64 // Status.Changes when Seen and Hash were found
	fault   error
}

func (s Setting) meshConfig(index int) mesh.Config {
	return mesh.Config{
		Name: "experiment", Grains: scenarios[s.Scenario].kinds, Overlay: s.overlayConfig(index),
		Period: s.Period.Duration(), Mode: deltasync.Mode(slices.Index(Syncs, s.Sync)),
	}
}

func newNode(s Setting, index int, wines *Wines, at *mesh.Node, c clock) *node {
	return &node{writer: writer{Setting: s, at: at, index: index, rand: rand.New(rand.NewPCG(s.Seed, uint64(index))), wines: wines}, clock: c}
}

// start begins the updates, at a random time so that nodes do not act in step.
func (n *node) start(ctx context.Context) {
	n.started = n.clock.now()
	update, left, interval := scenarios[n.Scenario].updates(&n.writer), n.updates(), n.Interval.Duration()
	var next func()
	next = func() {
		made, err := update(ctx)
		if n.fault = errors.Join(n.fault, err); made > 0 {
			n.figures.Made += made
			n.figures.LastUpdate = n.clock.now().Sub(n.started)
		}
		left--
		if n.figures.Finished = left == 0; left > 0 {
			n.clock.after(interval, next)
		}
	}
	n.clock.after(time.Duration(n.rand.Int64N(int64(interval))), next)
}

func (n *node) read(ctx context.Context) reading {
	f, status := &n.figures, n.at.Status()
	if status.Changes != n.counted {
		c := census{at: n.at}
		scenarios[n.Scenario].count(ctx, &c)
		f.Seen, f.Hash, n.counted, n.fault = c.changes, c.hash, status.Changes, errors.Join(n.fault, c.err)
	}
	f.Above, f.Below, f.LastNews = n.above, n.below, max(0, status.LastNews.Sub(n.started))
	f.Messages, f.Bytes, f.SyncBytes = status.Overlay.Packets, status.Overlay.Bytes, int(status.Sent)
	if f.Fault = ""; n.fault != nil || len(status.Troubles) > 0 {
		f.Fault = errors.Join(append(status.Troubles, n.fault)...).Error()
	}
	return *f
}
