package trial

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/mesh"
	"github.com/martinelli-go/martinelli/cluster/overlay/deltasync"
	"github.com/martinelli-go/martinelli/grains"
)

// This file is what one node does in a run, in the simulator or in a process. It makes its updates, and marks itself
// finished with the number of its changes. When all are finished and it has as many changes as they have made, it marks
// itself complete. The run is over when the first node sees that all are complete.

// clock is what a node needs of the simulator or of its process. All calls into a node are made one at a time.
type clock interface {
	now() time.Time
	after(d time.Duration, f func())
}

// reading is what a node says about itself. Times count from start.
type reading struct {
	Made, Seen      int // changes: its own, and all that it has
	SeenAtComplete  int // when it marked itself complete
	Over            bool
	OverAt          time.Duration // when it saw that all are complete
	LastUpdate      time.Duration
	LastNews        time.Duration
	Entries         int // that it has sent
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
		Name: "experiment", Grains: append([]grains.Kind{marksKind}, scenarios[s.Scenario].kinds...), Overlay: s.overlayConfig(index),
		Period: s.Period.Duration(), Mode: deltasync.Mode(slices.Index(Syncs, s.Sync)), Entries: entriesOf,
	}
}

func newNode(s Setting, index int, wines *Wines, at *mesh.Node, c clock) *node {
	return &node{writer: writer{Setting: s, at: at, index: index, rand: rand.New(rand.NewPCG(s.Seed, uint64(index))), wines: wines}, clock: c}
}

// start begins the updates, at a random time so that nodes do not act in step.
func (n *node) start(ctx context.Context) {
	n.started = n.clock.now()
	update := scenarios[n.Scenario].updates(&n.writer)
	left := n.updates()
	interval := n.Interval.Duration()
	var next func()
	next = func() {
		made, err := update(ctx)
		n.fault = errors.Join(n.fault, err)
		if made > 0 {
			n.figures.Made += made
			n.figures.LastUpdate = n.clock.now().Sub(n.started)
		}

		left--
		if left > 0 {
			n.clock.after(interval, next)
			return
		}

		n.mark(ctx, finished)
		n.awaitChanges(ctx)
	}

	n.clock.after(time.Duration(n.rand.Int64N(int64(interval))), next)
}

func (n *node) mark(ctx context.Context, s stage) {
	n.fault = errors.Join(n.fault, marks.On(n.at).Join(ctx, rollOf(n.index, n.figures.Made, s)))
}

// looksPerPeriod is how often a node that has finished looks at its marks. A watch would need a goroutine, which no seed decides.
const looksPerPeriod = 20

func (n *node) soon(f func()) {
	n.clock.after(max(time.Millisecond, n.Period.Duration()/looksPerPeriod), f)
}

// awaitChanges marks the node complete when all have finished, and it has as many changes as they have made.
func (n *node) awaitChanges(ctx context.Context) {
	made, all := n.callRoll(ctx, finished)
	if !all || uint16(n.read(ctx).Seen) != made {
		n.soon(func() { n.awaitChanges(ctx) })
		return
	}

	n.figures.SeenAtComplete = n.figures.Seen
	n.mark(ctx, complete)
	if n.index == 0 {
		n.awaitOthers(ctx)
	}
}

func (n *node) awaitOthers(ctx context.Context) {
	_, n.figures.Over = n.callRoll(ctx, complete)
	if !n.figures.Over {
		n.soon(func() { n.awaitOthers(ctx) })
		return
	}

	for _, at := range n.at.Status().LastNews { // exact, unlike the time of this look
		n.figures.OverAt = max(n.figures.OverAt, at.Sub(n.started))
	}
}

// callRoll reads the marks. It reports whether all nodes have reached a stage, and then how many changes they have made, modulo
// 65,536.
func (n *node) callRoll(ctx context.Context, s stage) (made uint16, all bool) {
	if err := marks.On(n.at).Read(ctx, func(r *Roll) { made, all = r.reached(n.Nodes, s) }); err != nil {
		n.fault = err
	}
	return made, all
}

func (n *node) read(ctx context.Context) reading {
	f, status := &n.figures, n.at.Status()
	if status.Changes != n.counted {
		c := census{at: n.at}
		scenarios[n.Scenario].count(ctx, &c)
		f.Seen, f.Hash, n.counted, n.fault = c.changes, c.hash, status.Changes, errors.Join(n.fault, c.err)
	}

	for name, at := range status.LastNews {
		if name != marks.Name {
			f.LastNews = max(f.LastNews, at.Sub(n.started))
		}
	}

	f.Above, f.Below, f.Entries = n.above, n.below, int(status.Entries)
	f.Messages = status.Overlay.Packets
	f.Bytes = status.Overlay.Bytes
	f.SyncBytes = int(status.Sent)
	f.Fault = ""
	if n.fault != nil || len(status.Troubles) > 0 {
		f.Fault = errors.Join(append(status.Troubles, n.fault)...).Error()
	}

	return *f
}
