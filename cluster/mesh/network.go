package mesh

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/discovery"
	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/overlay"
	overlayhost "github.com/martinelli-go/martinelli/cluster/overlay/host"
)

// This file connects a node to the real network; Open uses it, and the simulator does not. Start opens an overlay node over TCP,
// and starts the goroutine that ticks. If Config.Join names a discovery source, further goroutines watch that source, choose
// contacts among its addresses, and announce this node. Stop ends them all.

const (
	// A node joins the first few addresses of its source, which all nodes have in common, and a few random ones. It chooses the
	// random ones again every reselectInterval while it has no neighbour.
	commonContacts, randomContacts = 3, 3
	reselectInterval               = 2 * time.Second
	withdrawTimeout                = 2 * time.Second
)

// network is the seam.World of a real node: TCP, discovery and the clock.
type network struct {
	config  Config
	node    *overlayhost.Node
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu                             sync.Mutex
	seeds, contacts                []string // the source's addresses without this node's; the addresses that the node joins
	watchErr, joinErr, announceErr error    // the last errors of watch, join and announce
}

func (*network) Now() time.Time  { return time.Now() }
func (*network) Random() uint64  { return rand.Uint64() }
func (*network) Simulated() bool { return false }

func (w *network) Start(period time.Duration, event func(overlay.Event), tick func()) (_ overlay.Overlay, _ machine.Incarnation, err error) {
	c := w.config
	cfg := overlayhost.Config{
		Name: "mesh " + c.Name, Overlay: c.Overlay, Listen: c.Listen, Advertise: c.Advertise, TLS: c.TLS, TrustNetwork: c.TrustNetwork,
		OnEvent: event, Logger: c.Logger,
	}

	var source discovery.Source
	if c.Join != "" {
		source, err = discovery.Parse(c.Join)
		if err != nil {
			return nil, 0, &ConfigError{"Join", "is wrong: " + err.Error()}
		}
	}

	if list, fixed := source.(discovery.Static); fixed {
		cfg.Join = list
		w.contacts = list
		source = nil
	}

	w.node, err = overlayhost.Start(cfg)
	if configErr, ok := errors.AsType[*overlay.ConfigError](err); ok {
		return nil, 0, &ConfigError{configErr.Field, configErr.Problem}
	} else if err != nil {
		return nil, 0, err
	}

	var ctx context.Context
	ctx, w.cancel = context.WithCancel(context.Background())
	w.running.Go(func() {
		for backoff.Sleep(ctx, period) {
			tick()
		}
	})

	if source != nil {
		w.running.Go(func() { w.watch(ctx, source) })
		w.running.Go(func() { w.reselectContacts(ctx) })
	}

	if announcer, ok := source.(discovery.Announcer); ok && !c.Overlay.Client {
		w.running.Go(func() { w.announce(ctx, announcer) })
	}

	return w.node, machine.Incarnation(time.Now().UnixMilli()), nil
}

func (w *network) Stop() {
	w.cancel()
	w.running.Wait()
	w.node.Stop()
}

func (w *network) alone() bool { return len(w.node.Neighbours(overlay.Everybody)) == 0 }

// recordError stores err in last, and logs it if the previous attempt had succeeded. The caller holds mu.
func (w *network) recordError(last *error, err error) {
	if err != nil && *last == nil {
		w.config.Logger.Warn("mesh: discovery failed and will be retried", "error", err)
	}
	*last = err
}

func (w *network) watch(ctx context.Context, source discovery.Source) {
	for seeds, err := range source.Watch(ctx) {
		if errors.Is(err, discovery.ErrNone) { // this node may be the first
			err = nil
		}

		w.mu.Lock()
		w.recordError(&w.watchErr, err)
		if err == nil {
			w.seeds = slices.DeleteFunc(seeds, func(addr string) bool { return addr == w.node.Self().Addr })
			slices.Sort(w.seeds)
			w.join(w.contacts)
		}
		w.mu.Unlock()
	}
}

// reselectContacts picks new random contacts while the node has no neighbour.
func (w *network) reselectContacts(ctx context.Context) {
	for backoff.Sleep(ctx, reselectInterval) {
		if w.alone() {
			w.mu.Lock()
			w.join(nil)
			w.mu.Unlock()
		}
	}
}

// join chooses the contacts among the seeds, joins them, and forgets the other contacts. Addresses in preferred take precedence
// over random ones. The caller holds mu.
func (w *network) join(preferred []string) {
	chosen := slices.Clone(w.seeds)
	if len(chosen) > commonContacts+randomContacts && w.config.Overlay.Membership != overlay.Static {
		rest := chosen[commonContacts:]
		front := 0
		rand.Shuffle(len(rest), func(i, j int) { rest[i], rest[j] = rest[j], rest[i] })

		for i, addr := range rest {
			if slices.Contains(preferred, addr) {
				rest[front], rest[i] = addr, rest[front]
				front++
			}
		}

		chosen = chosen[:commonContacts+randomContacts]
	}

	for _, addr := range w.contacts {
		if !slices.Contains(chosen, addr) {
			w.node.Forget(addr)
		}
	}

	var err error
	for _, addr := range chosen {
		err = errors.Join(err, w.node.Join(overlay.Peer{Addr: addr}))
	}

	w.contacts = chosen
	w.recordError(&w.joinErr, err)
}

// announce publishes the node's address, with retries, and withdraws it when ctx ends.
func (w *network) announce(ctx context.Context, announcer discovery.Announcer) {
	for delay := time.Second; ctx.Err() == nil; delay = backoff.Next(delay, maxBackoff) {
		withdraw, err := announcer.Announce(ctx, w.node.Self().Addr)
		w.mu.Lock()
		w.recordError(&w.announceErr, err)
		w.mu.Unlock()

		if err != nil {
			backoff.Sleep(ctx, delay)
			continue
		}

		<-ctx.Done()
		withdrawCtx, cancel := context.WithTimeout(context.Background(), withdrawTimeout)
		if err := withdraw(withdrawCtx); err != nil {
			w.config.Logger.Warn("mesh: cannot withdraw the node's announced address", "error", err)
		}

		cancel()
	}
}

func (w *network) Troubles() []error {
	w.mu.Lock()
	defer w.mu.Unlock()

	all := []error{w.watchErr, w.joinErr, w.announceErr}
	if w.config.Join != "" {
		expired, cancel := context.WithTimeout(context.Background(), 0) // so that Joined does not wait
		defer cancel()
		if err := w.node.Joined(expired); err != nil {
			all = append(all, fmt.Errorf("the node's writes reach nobody: %w", err))
		}
	}

	return slices.DeleteFunc(all, func(err error) bool { return err == nil })
}
