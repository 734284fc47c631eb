package mesh

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/derive"
	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/mesh/internal/seam"
	"github.com/martinelli-go/martinelli/cluster/mesh/internal/spread"
	"github.com/martinelli-go/martinelli/cluster/overlay"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file implements a node's lifecycle from Open to Close, and drives its spread.Machine. The environment (a seam.World) calls
// handle with the overlay's events, and tick once per period. These two and the application's calls use the state machine under
// mu. applyEffects then sends the state machine's frames, and passes its changes to the write buffer, the change logs, the views and
// the scheduler. The store is written, and processes run, outside mu.
//
// A change log has the recent changes of one variable. The node holds a kind completely if it holds all its keys. When it stops
// holding or forwarding a variable, it delivers the variable to a node that wants it, which confirms with a receipt. A barrier is a
// sequence number that the state machine passes when the node has caught up with its neighbours.

// place is embedded in Node, and makes it a variable.Place. The alias keeps the field unexported.
type place = wire.AtPlace

// Node is one node of a mesh. It is a variable.Place. Its methods may be called from any goroutine.
type Node struct {
	place
	build
	config        Config
	environment   seam.World
	overlay       overlay.Overlay
	views         *derive.Host
	incarnationID string // random; identifies this start of the node, in a variable.Once and in the IDs of threshold crossings

	lifetime context.Context
	cancel   context.CancelFunc
	running  sync.WaitGroup
	close    func() error

	kindCountGroup overlay.Group // the overlay group of the nodes that hold as many kinds completely; only tick uses it

	// storeLock is the store's lock: the channel holds a value while a goroutine uses the store. Lock order: storeLock and the
	// locks of views come before mu.
	storeLock chan struct{}

	mu              sync.Mutex
	closed          bool
	machine         *spread.Machine
	writeBuffer     writeBuffer
	changeLogs      changeLogs
	scheduler       scheduler
	interestVersion uint64                 // how many times the interest was set
	fullyHeldKinds  map[string]uint64      // the kinds that are held completely, each with the interestVersion since which it has been
	links           map[machine.NodeID]int // for each neighbour, the number of overlay groups in which it is linked to this node
	joined          bool                   // whether the node has ever had a neighbour
	lastTick        time.Time
	passedBarrier   uint64 // the last barrier that the state machine has passed
	progress        signal // raised when a barrier is passed or a neighbour is gone, and at each tick
	stats           Status
	loggedWarnings  map[string]bool // the texts of the health warnings at the last tick, so that each is logged once
}

// signal is a condition variable that works with select: broadcast closes the channel that next has returned. Node.mu guards it.
type signal struct{ c chan struct{} }

func (s *signal) next() <-chan struct{} {
	if s.c == nil {
		s.c = make(chan struct{})
	}
	return s.c
}

func (s *signal) broadcast() {
	if s.c != nil {
		close(s.c)
		s.c = nil
	}
}

// Open loads the store, listens, and returns a node that joins the others in the background. ctx bounds the loading, and not the
// node's lifetime, which Close ends. All variables that the node holds are kept in memory.
//
// Errors: *[ConfigError], syscall.EADDRINUSE, and those of package store.
func Open(ctx context.Context, c Config) (*Node, error) {
	return OpenIn(ctx, c, &network{config: c.withDefaults()})
}

// OpenIn is for package meshtest. Applications call [Open].
func OpenIn(ctx context.Context, c Config, w seam.World) (_ *Node, err error) {
	n := &Node{config: c.withDefaults(), environment: w, storeLock: make(chan struct{}, 1), fullyHeldKinds: map[string]uint64{}, lastTick: w.Now()}
	n.place, n.incarnationID, n.close = wire.NewPlace(engine{n: n}), fmt.Sprint(w.Random()), sync.OnceValue(n.shutDown)

	// The ids of change logs count up from a random number, which is halved so that the count cannot overflow.
	n.changeLogs.lastID = w.Random() >> 1
	n.stats.LastNews = map[string]time.Time{}
	if err := n.config.check(); err != nil {
		return nil, err
	}

	n.build, err = newBuild(c.Grains)
	if err != nil {
		return nil, err
	}

	scope, err := n.scopeOf(c.Interest)
	if err != nil {
		return nil, err
	}

	n.lifetime, n.cancel = context.WithCancel(context.Background())
	n.views = derive.NewViews((*sources)(n), n.kinds, n.uncomputableViewError)
	stored, err := n.openStore(ctx, scope)
	if err == nil {
		err = n.start(scope, stored)
	}

	if err != nil {
		n.cancel()
		return nil, errors.Join(err, n.writeBuffer.close())
	}

	return n, nil
}

func (n *Node) start(scope spread.Scope, stored []storedVariable) error {
	n.mu.Lock() // makes events wait until the state machine exists
	defer n.mu.Unlock()

	o, incarnation, err := n.environment.Start(n.config.Period, n.handle, n.tick)
	if err != nil {
		return err
	}

	n.overlay = o
	n.links = map[machine.NodeID]int{}
	n.machine = spread.New(spread.Config{
		Self: o.Self().ID, Incarnation: incarnation, Kinds: n.variables, Mode: n.config.Mode, Random: n.environment.Random, Fits: n.checkSchema,
		Entries: n.config.Entries,
	})

	n.scheduler.open(n, n.config.Join == "" && len(stored) == 0)
	return n.applyInterest(scope, stored) // cannot fail: the state machine is empty
}

// locked calls f under mu, and then applies the state machine's effects. A closed node returns ErrClosed instead.
func (n *Node) locked(f func() error) error {
	n.mu.Lock()
	defer n.mu.Unlock()

	if n.closed {
		return ErrClosed
	}
	defer n.applyPending()

	return f()
}

// step calls locked, and then starts the processes that f's changes have made due. A simulated node starts them only in handle
// and tick.
func (n *Node) step(f func() error) error {
	err := n.locked(f)
	if !n.environment.Simulated() {
		n.scheduler.dispatch()
	}
	return err
}

func (n *Node) applyPending() { n.applyEffects(n.machine.Take()) }

// applyEffects performs the effects that the state machine has requested. The caller holds mu.
func (n *Node) applyEffects(e spread.Effects) {
	for _, s := range e.Sends {
		n.stats.Sent += int64(len(s.Frame))
		n.stats.Entries += int64(s.Entries)
		_ = n.overlay.Send(overlay.Peer{ID: s.To}, s.Frame) // the frame is lost if the link has just ended
	}

	for _, c := range e.Changes {
		n.stats.Changes++
		n.writeBuffer.add(c.ID, n.machine.State(c.ID), c.Novelty)
		n.changeLogs.add(c.ID, c.Novelty)
		n.views.VariableChanged(c.ID)
		n.scheduler.changed(c.ID)
	}

	// The sender drops its copy when it gets the receipt. So with a store, the receipt waits for the next flush.
	for _, r := range e.Receipts {
		if buf := &n.writeBuffer; buf.store == nil {
			n.machine.Confirm(r)
		} else if len(buf.receipts) < maxReceipts {
			buf.receipts = append(buf.receipts, r)
		}
	}

	// A forwarded variable that has no receipt is stored as undelivered, although the node does not hold it, so that the next Open
	// delivers it.
	for _, s := range e.Stranded {
		n.writeBuffer.rewrite(s.ID, s.State)
		n.writeBuffer.setDelivered(s.ID, false)
	}

	for _, id := range e.Delivered {
		n.writeBuffer.setDelivered(id, true)
	}

	for _, err := range e.Failures {
		n.config.Logger.Warn("mesh: a link was reset", "error", err)
	}

	if passed := n.machine.Passed(); passed != n.passedBarrier {
		n.passedBarrier = passed
		n.progress.broadcast()
	}
}

// handle handles an event of the overlay. Two nodes may be linked in several overlay groups, and the state machine has one link
// for all of them. So the state machine gets Down only when the last of these links ends. A repeated Up does nothing.
func (n *Node) handle(e overlay.Event) {
	_ = n.locked(func() error {
		switch e := e.(type) {
		case overlay.Up:
			n.links[e.Peer.ID]++
			n.joined = true
			n.machine.Up(e.Peer.ID)
		case overlay.Down:
			n.links[e.Peer.ID]--
			if n.links[e.Peer.ID] == 0 {
				delete(n.links, e.Peer.ID)
				n.machine.Down(e.Peer.ID)
				n.progress.broadcast()
			}
		case overlay.Received:
			n.stats.Received += int64(len(e.Payload))
			n.machine.Receive(e.From.ID, e.Payload)
			effects := n.machine.Take()
			for _, c := range effects.Changes {
				n.stats.LastNews[c.ID.Kind()] = n.environment.Now()
			}

			n.applyEffects(effects)
		}

		return nil
	})

	n.scheduler.dispatch()
}

func (n *Node) tick() {
	_ = n.locked(func() error {
		n.lastTick = n.environment.Now()
		n.machine.Tick()
		n.progress.broadcast()
		n.changeLogs.expire(n.lastTick)
		n.scheduler.tick()
		n.logWarnings()

		return nil
	})

	n.scheduler.dispatch()
	n.storeSoon()
	n.joinKindCountGroup()
}

// joinKindCountGroup subscribes to the overlay group of the nodes that hold as many kinds completely as this node. It first does so
// once a neighbour holds fewer. With random links alone, nodes that hold few variables would have to forward everything between
// the nodes that hold many.
func (n *Node) joinKindCountGroup() {
	if n.config.Overlay.Membership != overlay.HyParView {
		return
	}

	n.mu.Lock()
	kindCount, neighbourHasFewer := n.machine.Width() // how many kinds this node holds completely
	n.mu.Unlock()

	// The group's number is the number of those kinds. kindCountGroup is Everybody, which is 0, while the node is in no such group.
	if group := overlay.Group(kindCount); group != n.kindCountGroup && (neighbourHasFewer || n.kindCountGroup != overlay.Everybody) {
		// Neither call has an effect on Everybody, and both fail only after Close.
		_ = n.overlay.Unsubscribe(n.kindCountGroup)
		_ = n.overlay.Subscribe(group)
		n.kindCountGroup = group
	}
}

// spawn runs work that the caller has already added to n.running. In the simulator only work that blocks gets a goroutine.
func (n *Node) spawn(mayBlock bool, work func()) {
	done := func() {
		defer n.running.Done()
		work()
	}

	if n.environment.Simulated() && !mayBlock {
		done()
	} else {
		go done()
	}
}

func (n *Node) wait(ctx context.Context, event <-chan struct{}) error {
	select {
	case <-event:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-n.lifetime.Done():
		return ErrClosed
	}
}

// Sync waits until the node has caught up with the neighbours that it exchanges changes with, and those neighbours have its
// writes so far in memory. A neighbour accepts only the variables that some node wants. Nodes further away may know more, or
// less. Without a neighbour, Sync waits for one. It also waits for the undelivered variables that a connected node wants. If ctx
// ends, the error explains what Sync was blocked by. Sync does not make it safe to leave permanently: [Node.Drain] does.
func (n *Node) Sync(ctx context.Context) error { return n.sync(ctx, func() bool { return false }) }

func (n *Node) alone() bool { return len(n.links) == 0 }

// sync is like Sync, but also returns nil as soon as canStop returns true. It calls canStop under mu.
func (n *Node) sync(ctx context.Context, canStop func() bool) error {
	var barrier uint64
	err := n.locked(func() error {
		// Machine.Hurry sends without waiting for a tick. A simulated node sends only in handle and tick.
		barrier = n.machine.Barrier()
		if !n.environment.Simulated() {
			n.machine.Hurry()
		}
		return nil
	})

	for err == nil {
		n.mu.Lock()
		synced := n.passedBarrier >= barrier && !n.machine.Delivering()
		done := synced || canStop()
		next := n.progress.next()
		n.mu.Unlock()

		if done {
			return nil
		}

		err = n.wait(ctx, next)
	}

	return fmt.Errorf("mesh: waiting for the neighbours: %w", errors.Join(append([]error{err}, n.environment.Troubles()...)...))
}

// Addr returns the address at which others join this node, or "" without Config.Listen.
func (n *Node) Addr() string { return n.overlay.Self().Addr }

// How long Close waits for the neighbours, and for processes or the store.
const handOverTimeout, closeTimeout = 2 * time.Second, 30 * time.Second

// Close ends the node's watches and processes, and releases its port and its store. It gives the neighbours up to two seconds to
// receive the last changes. It returns an error if a process or the store hangs for 30 seconds.
//
// If Close returns nil, no write that the node has made, forwarded or taken over is lost with it. A store keeps all writes that
// other nodes may lack, for the next Open: call [Node.Drain] if the node will not be opened again. A node without a store waits
// up to 20 seconds until nodes that want those writes have confirmed them. Otherwise the error is [ErrUndelivered], and the node
// is closed anyway.
//
// That wait lasts only while the node is still joining, or a connected node wants the variables. So the last node of a mesh
// without stores gets ErrUndelivered if it has such a write. Changes that a node has merely received are discarded with it.
func (n *Node) Close() error { return n.close() }

// shutDown implements Close, and runs once. It sends the last changes to the neighbours, stops the state machine and the
// goroutines, and then writes and closes the store.
func (n *Node) shutDown() error {
	if !n.environment.Simulated() {
		n.mu.Lock()
		// Begin to deliver the variables that this node has forwarded for others.
		n.machine.HandOver()
		n.mu.Unlock()

		ctx, cancel := context.WithTimeout(n.lifetime, handOverTimeout)
		_ = n.sync(ctx, n.alone) // best effort
		cancel()
	}

	var undelivered error
	if n.writeBuffer.store == nil {
		undelivered = n.leave()
	}

	n.mu.Lock()
	n.machine.Stop()
	n.applyPending()
	n.closed = true
	n.mu.Unlock()

	n.cancel()
	n.views.Close()
	n.environment.Stop()
	ended := withCloseTimeout("a process or a write has not ended", func() error {
		n.running.Wait()
		return nil
	})

	return errors.Join(undelivered, ended, withCloseTimeout("the store is still open: check its disk", func() error {
		n.storeLock <- struct{}{} // never released
		return errors.Join(n.flush(), n.writeBuffer.close())
	}))
}

// withCloseTimeout runs f, and waits at most closeTimeout for it. problem describes a timeout in the returned error.
func withCloseTimeout(problem string, f func() error) error {
	done := make(chan error, 1) // buffered, because f may return after the timeout
	go func() { done <- f() }()

	select {
	case err := <-done:
		return err
	case <-time.After(closeTimeout):
		return fmt.Errorf("mesh: Close has waited for %v, and %s", closeTimeout, problem)
	}
}
