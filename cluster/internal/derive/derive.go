package derive

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/martinelli-go/martinelli/grains/dataflow/follow"
	"github.com/martinelli-go/martinelli/grains/dataflow/record"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// ErrClosed is the error of reading a view after Close.
var ErrClosed = errors.New("this node is closed")

// Sources is what views are computed from. Its methods are called from any goroutine.
type Sources interface {
	// Held returns the keys of a kind that are held here; "" stands for a single variable.
	Held(kind string) []string
	Puller
}

// Puller has the changes of variables.
type Puller interface {
	// Pull advances at, which is zero at first, and never waits. Either at.Novelties are the deltas since, or at.Reset is set and
	// state replaces all that was known. No bytes stand for an empty state.
	Pull(id wire.ID, at *wire.Tail) (state []byte, held bool)
}

// Families are Sources that can hold all keys of a family.
type Families interface {
	Sources
	// Whole returns 0 unless all of a kind is held. It returns another number after each time that this was not so.
	Whole(kind string) uint64
}

// Node is the device. Its methods are called from any goroutine, from New on.
type Node interface {
	Sources
	// Still calls use with sources that do not change meanwhile. So a view has all of a group of changes, or none.
	// The node calls Host.VariableChanged under the lock that Still takes.
	Still(use func(Puller))
	// Ages returns another number whenever time alone may have changed what is held. Host.VariableChanged is not told of that.
	Ages() uint64
	// Read reads a variable, and holds it if the node is online. Offline, one that is not held gives Config.NotHeld.
	Read(ctx context.Context, id wire.ID, use func(wire.Object)) error
	// Keys asks a silo for the keys of a family. Offline it fails with Config.NotHeld or session.ErrOffline.
	Keys(ctx context.Context, family string) ([]string, error)
	// Overlay applies an operation as wire.Engine.Mutate does, in a layer over the variable that is in memory only and never handed
	// in. If that changes the variable, Overlay calls Host.VariableChanged once, before it returns.
	Overlay(id wire.ID, op []byte) error
	// DropOverlay drops that layer.
	DropOverlay(id wire.ID)
	// Settled says whether the node is online and no change waits.
	Settled() bool
}

// Config is what a Host works with. Only Failed may be missing.
type Config struct {
	Node Node
	// Kinds contain record.Kind() if they contain a process.
	Kinds map[string]wire.Kind
	// Follow is that of the node's mirror.Copies, whose Changed calls Host.ViewChanged.
	Follow func(ctx context.Context, node string) (wire.Followed, error)
	// NotHeld is the error of reading what the node does not hold while it is offline.
	NotHeld error
	// Failed is told of each run that has failed or panicked, unless it only lacked something. It must not call Close.
	Failed func(process, key string, err error)
}

// Host computes the views and runs the processes of a device. Its methods may be called from any goroutine.
type Host struct {
	config    Config
	sources   Sources
	families  Families // nil on a device
	life      context.Context
	end       context.CancelFunc
	scheduler *scheduler

	mu       sync.Mutex
	views    map[string]*view    // that have been read; nil for one that only silos can compute
	bySource map[wire.ID][]*view // each list only grows

	locals    map[string]*localView      // that have been read
	listeners map[string][]func(wire.ID) // of the local views, by the kind of a source; called under mu
}

// New returns a host, and starts the processes for the keys that the node holds.
func New(c Config) (*Host, error) {
	if c.Node == nil || c.Follow == nil || c.NotHeld == nil {
		return nil, errors.New("derive: set Config.Node, Config.Follow and Config.NotHeld")
	}

	if c.Failed == nil {
		c.Failed = func(string, string, error) {}
	}

	h := &Host{config: c, sources: c.Node, views: map[string]*view{}, bySource: map[wire.ID][]*view{}}
	h.locals = map[string]*localView{}
	h.listeners = map[string][]func(wire.ID){}
	h.scheduler = newScheduler(h)
	if len(h.scheduler.processes) > 0 && c.Kinds[record.Name].Variable() == nil {
		return nil, fmt.Errorf("derive: processes need %s: %w: add record.Kind() to Config.Kinds", record.Name, wire.ErrNoSuchKind)
	}

	h.life, h.end = context.WithCancel(context.Background())
	h.scheduler.start()
	return h, nil
}

// NewViews returns a host for a node without silos. It runs no processes. lacking returns the error of a view that the node
// cannot compute.
func NewViews(of Families, kinds map[string]wire.Kind, lacking func(view string) error) *Host {
	h := &Host{sources: of, families: of, scheduler: &scheduler{}, views: map[string]*view{}, bySource: map[wire.ID][]*view{}}
	h.config = Config{Kinds: kinds, Follow: func(_ context.Context, view string) (wire.Followed, error) { return nil, lacking(view) }}
	h.life, h.end = context.WithCancel(context.Background())
	return h
}

// Follow is wire.Engine.Follow. A view that is computed here shows all writes that have returned on this device.
func (h *Host) Follow(ctx context.Context, node string) (wire.Followed, error) {
	if h.life.Err() != nil {
		return nil, ErrClosed
	}
	if _, group := wire.SplitGroup(wire.Following(ctx, node)); group != nil && h.families == nil { // the device may lack the others
		return h.config.Follow(ctx, node)
	}

	v, err := h.viewOf(node)
	if err != nil {
		return nil, err
	}
	if v == nil {
		return h.config.Follow(ctx, node)
	}

	if q := wire.QueryOf(ctx); q != nil {
		if answered, err := v.page(q); answered {
			return nil, err
		}
		return h.config.Follow(ctx, node)
	}

	if err := v.refresh(ctx); err != nil {
		return nil, err
	}

	return v, nil
}

// viewOf returns nil for a view that this node could not compute whatever it held.
func (h *Host) viewOf(node string) (*view, error) {
	h.mu.Lock()
	defer h.mu.Unlock()

	if v, known := h.views[node]; known {
		return v, nil
	}

	kind, err := follow.KindOf(h.config.Kinds, node)
	if err != nil {
		return nil, err
	}

	var v *view
	if p := planOf(h.config.Kinds, node, h.families != nil); p != nil {
		v = newView(h, kind, p)
		for _, source := range p.sources {
			h.bySource[source] = append(h.bySource[source], v)
		}
	}

	h.views[node] = v
	return v, nil
}

// Needs says whether a view or a process depends on a variable. The key that a process runs for does not count. It is quick,
// and does not call the node.
func (h *Host) Needs(id wire.ID) bool {
	h.mu.Lock()
	source := len(h.bySource[id]) > 0
	h.mu.Unlock()
	return source || h.scheduler.needs(id)
}

// VariableChanged says that a variable has changed, has become held or is gone. It is quick, and does not call the node.
func (h *Host) VariableChanged(id wire.ID) {
	h.mu.Lock()
	for _, changed := range h.listeners[id.Kind()] {
		changed(id)
	}

	// A source is listed under its kind alone, also if it is a family.
	views := h.bySource[wire.NewID(id.Kind(), "")]
	for _, v := range views {
		if v.changed != nil {
			v.changed[id] = struct{}{}
		}
	}
	h.mu.Unlock()

	var names []string
	for _, v := range views {
		v.watchers.Wake()
		names = append(names, v.plan.node.Name)
	}

	h.scheduler.variableChanged(id, names)
}

// HoldingChanged says that Families.Whole may have changed. It is quick, and does not call the node.
func (h *Host) HoldingChanged() {
	h.mu.Lock()
	defer h.mu.Unlock()

	for _, v := range h.views {
		if v != nil {
			v.watchers.Wake()
		}
	}
}

// ViewChanged says that the copy of a followed view has come, changed, failed or gone. It is quick, and does not call the node.
func (h *Host) ViewChanged(node string) {
	if view, group := wire.SplitGroup(node); group != nil {
		h.scheduler.viewChanged(view)
		return
	}

	h.mu.Lock()
	v := h.views[node]
	h.mu.Unlock()

	if v != nil {
		// A view that is computed here does not use the followed copy.
		if v.computed.Load() {
			return
		}
		v.watchers.Wake()
	}

	h.scheduler.viewChanged(node)
}

// SettledChanged says that Node.Settled may have changed. It is quick, and does not call the node.
func (h *Host) SettledChanged() { h.scheduler.settledChanged() }

// Close ends all watches of views that could be computed here, and waits for the run that is under way. Do not call it under the
// node's lock. Overlays stay as they are.
func (h *Host) Close() {
	h.end()
	h.scheduler.work.Wait()
}
