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

// Sources provides the variables from which views are computed, on a device or a mesh node ("the node"). Its methods are called
// from any goroutine.
type Sources interface {
	// Held returns the keys of a kind that are held here; "" stands for a variable that is not in a family.
	Held(kind string) []string
	Puller
}

// Puller provides the changes of variables.
type Puller interface {
	// Pull advances the position at, which is initially zero, and never waits. Afterwards either at.Novelties holds the deltas
	// since the previous position, or at.Reset is set and state replaces everything that was known. An empty slice stands for an
	// empty state.
	Pull(id wire.ID, at *wire.Tail) (state []byte, held bool)
}

// Families are Sources that can hold all keys of a family.
type Families interface {
	Sources
	// Whole returns 0 unless all variables of a kind are held. Otherwise it returns a generation number, which changes after each
	// period in which they were not all held.
	Whole(kind string) uint64
}

// Node is the device. Its methods are called from any goroutine, as soon as New is called.
type Node interface {
	Sources
	// Still calls use with sources that do not change during the call, so that a view sees either all changes of a group or none.
	// The node calls Host.VariableChanged under the lock that Still takes.
	Still(use func(Puller))
	// Ages returns a number that changes whenever the mere passing of time may have changed the held variables. The node does not
	// call Host.VariableChanged for such changes.
	Ages() uint64
	// Read reads a variable, and holds it if the node is online. Offline, it returns Config.NotHeld for a variable that is not
	// held.
	Read(ctx context.Context, id wire.ID, use func(wire.Object)) error
	// Keys asks a silo for the keys of a family. Offline it fails with Config.NotHeld or session.ErrOffline.
	Keys(ctx context.Context, family string) ([]string, error)
	// Overlay applies an operation as wire.Engine.Mutate does, but to an in-memory layer over the variable that is never pushed.
	// If that changes the variable, Overlay calls Host.VariableChanged once, before it returns.
	Overlay(id wire.ID, op []byte) error
	// DropOverlay drops the layer that Overlay has created for a variable.
	DropOverlay(id wire.ID)
	// Settled reports whether the node is synced: it is online and has no pending changes.
	Settled() bool
}

// Config holds the dependencies of a Host. Only Failed is optional.
type Config struct {
	Node Node
	// Kinds must contain record.Kind() if it contains a process.
	Kinds map[string]wire.Kind
	// Follow subscribes to a view that a silo computes. It is the Follow method of the node's mirror.Copies, whose Changed callback
	// calls Host.ViewChanged.
	Follow func(ctx context.Context, viewName string) (wire.Followed, error)
	// NotHeld is the error of reading what the node does not hold while it is offline.
	NotHeld error
	// Failed is called for each run of a process that has failed or panicked, unless the run was only missing an input. It must not
	// call Close.
	Failed func(process, key string, err error)
}

// Host computes the views and runs the processes of a device. Its methods may be called from any goroutine.
type Host struct {
	config    Config
	sources   Sources
	families  Families // nil on a device
	lifetime  context.Context
	cancel    context.CancelFunc
	scheduler *scheduler

	mu       sync.Mutex
	views    map[string]*view    // the views that have been read; nil for a view that only silos can compute
	bySource map[wire.ID][]*view // each list only grows

	locals    map[string]*localView      // the local views that have been read
	listeners map[string][]func(wire.ID) // the callbacks of the local views, by the kind of a source; called under mu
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

	h.lifetime, h.cancel = context.WithCancel(context.Background())
	h.scheduler.start()
	return h, nil
}

// NewViews returns a host for a node without silos. It runs no processes. errorFor returns the error for a view that the node
// cannot compute.
func NewViews(families Families, kinds map[string]wire.Kind, errorFor func(view string) error) *Host {
	h := &Host{sources: families, families: families, scheduler: &scheduler{}, views: map[string]*view{}, bySource: map[wire.ID][]*view{}}
	h.config = Config{Kinds: kinds, Follow: func(_ context.Context, view string) (wire.Followed, error) { return nil, errorFor(view) }}
	h.lifetime, h.cancel = context.WithCancel(context.Background())
	return h
}

// Follow implements wire.Engine.Follow: it returns the node's copy of a view. A view that is computed here reflects all writes
// that have returned on this device.
func (h *Host) Follow(ctx context.Context, viewName string) (wire.Followed, error) {
	if h.lifetime.Err() != nil {
		return nil, ErrClosed
	}
	// If ctx asks for only one group (the rows of one key), Following returns the group's name, and SplitGroup its key.
	if _, group := wire.SplitGroup(wire.Following(ctx, viewName)); group != nil && h.families == nil { // the device may not have the view's other groups
		return h.config.Follow(ctx, viewName)
	}

	v, err := h.viewOf(viewName)
	if err != nil {
		return nil, err
	}
	if v == nil {
		return h.config.Follow(ctx, viewName)
	}

	if q := wire.QueryOf(ctx); q != nil {
		if answered, err := v.page(q); answered {
			return nil, err
		}
		return h.config.Follow(ctx, viewName)
	}

	if err := v.refresh(ctx); err != nil {
		return nil, err
	}

	return v, nil
}

// viewOf returns the view with the given name, or nil if this node could not compute it regardless of which variables it held.
func (h *Host) viewOf(viewName string) (*view, error) {
	h.mu.Lock()
	defer h.mu.Unlock()

	if v, known := h.views[viewName]; known {
		return v, nil
	}

	kind, err := follow.KindOf(h.config.Kinds, viewName)
	if err != nil {
		return nil, err
	}

	var v *view
	if p := planOf(h.config.Kinds, viewName, h.families != nil); p != nil {
		v = newView(h, kind, p)
		for _, source := range p.sources {
			h.bySource[source] = append(h.bySource[source], v)
		}
	}

	h.views[viewName] = v
	return v, nil
}

// Needs reports whether a view or a process depends on a variable. The key that a process runs for does not count. It is fast,
// and does not call the node.
func (h *Host) Needs(id wire.ID) bool {
	h.mu.Lock()
	isSource := len(h.bySource[id]) > 0
	h.mu.Unlock()
	return isSource || h.scheduler.needs(id)
}

// VariableChanged notifies the host that a variable has changed, has become held or is no longer held. It is fast, and does not
// call the node.
func (h *Host) VariableChanged(id wire.ID) {
	h.mu.Lock()
	for _, changed := range h.listeners[id.Kind()] {
		changed(id)
	}

	// A source is listed under its kind alone, even if it is a family.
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

// HoldingChanged notifies the host that Families.Whole may have changed. It is fast, and does not call the node.
func (h *Host) HoldingChanged() {
	h.mu.Lock()
	defer h.mu.Unlock()

	for _, v := range h.views {
		if v != nil {
			v.watchers.Wake()
		}
	}
}

// ViewChanged notifies the host that the copy of a followed view has arrived, changed, failed or been dropped. It is fast, and
// does not call the node.
func (h *Host) ViewChanged(viewName string) {
	if view, group := wire.SplitGroup(viewName); group != nil {
		h.scheduler.viewChanged(view)
		return
	}

	h.mu.Lock()
	v := h.views[viewName]
	h.mu.Unlock()

	if v != nil {
		// A view that is computed here does not use the followed copy.
		if v.computed.Load() {
			return
		}
		v.watchers.Wake()
	}

	h.scheduler.viewChanged(viewName)
}

// SettledChanged notifies the host that Node.Settled may have changed. It is fast, and does not call the node.
func (h *Host) SettledChanged() { h.scheduler.syncedChanged() }

// Close ends all watches of views that could be computed here, and waits for the run in progress. Do not call it under the node's
// lock. The in-memory layers of Node.Overlay are left unchanged.
func (h *Host) Close() {
	h.cancel()
	h.scheduler.work.Wait()
}
