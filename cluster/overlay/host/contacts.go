package host

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/overlay"
)

// The application names contacts (seed nodes) and monitors (the nodes to which this one reports its links) by address, and the
// state machine needs their ids. So for each address a goroutine dials until a node sends its hello, the handshake message with
// its id (resolve), and then gives that node to the state machine. Start, Join and ReportTo start these goroutines. Joined reports
// their errors.

// contact is an address that the node was told to join. The id of the node at that address is known only when it answers.
type contact struct {
	cancel context.CancelFunc
	peer   overlay.Peer // the node that answered last; guarded by Node.mu
	err    error        // the error of the last attempt; guarded by Node.mu
}

// joinAddr joins the node that answers at an address. While this node has no neighbour, it dials the address again, because the
// address may lead to another node by then. The caller holds mu.
func (n *Node) joinAddr(addr string) {
	if n.contacts[addr] != nil {
		return
	}

	ctx, cancel := context.WithCancel(n.ctx)
	c := &contact{cancel: cancel}
	n.contacts[addr] = c

	n.running.Go(func() {
		for {
			n.resolve(ctx, addr, &c.err, func(p overlay.Peer) overlay.Input {
				c.peer = p
				return overlay.Join{Contact: p}
			})

			for alone := false; !alone; alone = len(n.Neighbours(overlay.Everybody)) == 0 {
				if !backoff.Sleep(ctx, 2*n.cfg.Overlay.Timeout) {
					return
				}
			}
		}
	})
}

func (n *Node) reportToAddr(addr string) {
	n.running.Go(func() {
		n.resolve(n.ctx, addr, new(error), func(p overlay.Peer) overlay.Input { return overlay.ReportTo{Monitor: p} })
	})
}

// Forget stops the attempts to reach an address that the node was told to join. An existing link to the node at that address is
// kept.
func (n *Node) Forget(addr string) {
	n.mu.Lock()
	defer n.mu.Unlock()

	if c := n.contacts[addr]; c != nil {
		c.cancel()
		delete(n.contacts, addr)
		_ = n.step(overlay.Forget{Contact: c.peer.ID}) // fails only after Stop
	}
}

func (n *Node) forgetContacts() {
	for _, c := range n.contacts {
		c.cancel()
	}
	clear(n.contacts)
}

// resolve dials until a node answers or ctx ends, and gives the state machine an input about that node. It keeps the last error
// in lastErr. It logs the first error, and each change between a refusal ([Foreign]) and another error.
func (n *Node) resolve(ctx context.Context, addr string, lastErr *error, input func(overlay.Peer) overlay.Input) {
	for delay := n.cfg.Overlay.Heartbeat / 8; ; delay = backoff.Next(delay, 2*n.cfg.Overlay.Heartbeat) {
		socket, other, err := n.dial(ctx, addr)
		n.mu.Lock()
		if err == nil {
			n.adopt(socket, other)
		}

		if ctx.Err() != nil {
			n.mu.Unlock()
			return
		}

		if err == nil {
			err = n.step(input(other.peer))
		}

		shouldLog := *lastErr == nil || isForeign(err) != isForeign(*lastErr)
		*lastErr = err
		n.changed.Broadcast()
		n.mu.Unlock()

		if err == nil || errors.Is(err, errSelf) || errors.Is(err, ErrStopped) {
			return
		}

		if shouldLog {
			n.cfg.Logger.Warn("a node of the overlay cannot be reached, and will be retried", slog.String("addr", addr), slog.Any("error", err))
		}

		if !backoff.Sleep(ctx, delay) {
			return
		}
	}
}

func isForeign(err error) bool {
	_, ok := errors.AsType[*Foreign](err)
	return ok
}

// Joined waits until the node has a neighbour. If all contacts refuse it, it returns at once with a [*Foreign]. If ctx ends, the
// error explains why the contacts could not be reached. The node keeps trying either way.
func (n *Node) Joined(ctx context.Context) error {
	defer context.AfterFunc(ctx, func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.changed.Broadcast()
	})()

	n.mu.Lock()
	defer n.mu.Unlock()

	for ; len(n.machine.Neighbours(overlay.Everybody)) == 0; n.changed.Wait() {
		var errs []error
		mayBeAdmitted := false // whether some contact has not refused this node, and may still admit it
		for _, addr := range slices.Sorted(maps.Keys(n.contacts)) {
			if err := n.contacts[addr].err; !errors.Is(err, errSelf) {
				errs = append(errs, err)
				mayBeAdmitted = mayBeAdmitted || !isForeign(err)
			}
		}

		switch {
		case n.stopped:
			return ErrStopped
		case len(errs) > 0 && !mayBeAdmitted:
			return fmt.Errorf("overlay: join: %w", errors.Join(errs...))
		case ctx.Err() != nil:
			return fmt.Errorf("overlay: the node has no neighbour yet. Check that a node runs at one of its contacts %q, or wait for one to join: %w",
				slices.Sorted(maps.Keys(n.contacts)), errors.Join(append(errs, ctx.Err())...))
		}
	}

	return nil
}
