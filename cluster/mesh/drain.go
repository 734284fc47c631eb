package mesh

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// This file lets a node leave without losing writes. Drain works for any node, and Close calls leave for a node without a store.
// A node may have the only copy of a write if it has made the write, forwarded it between other nodes, or confirmed a delivery of
// it. So both functions make the node's spread.Machine deliver such variables (send them to a node that wants them), and wait for
// the receipts that confirm this. Drain does so by dropping the whole interest (the set of variables that the node holds), and
// leave by calling Machine.Leave. Machine.HandOver adds the forwarded variables.

// Drain prepares the node to leave permanently. It drops the whole interest. Then it waits until each variable that this node has
// held or forwarded so far is stored by a node that wants it. A node without a store confirms from memory.
//
// If no connected node wants a variable, Drain waits for one, so give it a deadline. The error then names such a variable. The
// node stays open, and continues to deliver. Reads and writes return [ErrNoInterest] until [Node.SetInterest] is called.
func (n *Node) Drain(ctx context.Context) error {
	if err := n.setScope(ctx, nil); err != nil {
		return err
	}

	err := n.locked(func() error {
		n.machine.HandOver()
		return nil
	})

	n.mu.Lock()
	defer n.mu.Unlock()

	for err == nil && n.machine.Undelivered() > 0 {
		next := n.progress.next()
		n.mu.Unlock()
		err = n.wait(ctx, next)
		n.mu.Lock()
	}

	return errors.Join(err, n.checkDrained())
}

// checkDrained returns an error if a write may be lost when this node leaves permanently. The caller holds mu.
func (n *Node) checkDrained() error {
	if err := n.checkDelivered("connect a node that wants it, or give it up with Prune"); err != nil {
		return err
	}
	if len(n.machine.Interest()) > 0 {
		return errors.New("mesh: SetInterest has interrupted Drain: call Drain again")
	}

	// The state machine cannot deliver a stored variable whose kind this build lacks, and does not count it.
	for id := range n.writeBuffer.storedSizes {
		if _, known := n.variables[id.Kind()]; !known && !n.writeBuffer.delivered[id] {
			return fmt.Errorf("%w: this build lacks the stored variable %.200v: drain with a build that has it, or give it up with Prune", ErrUndelivered, id)
		}
	}

	return nil
}

// checkDelivered returns ErrUndelivered, with the advice, if a variable still waits for a receipt. The caller holds mu.
func (n *Node) checkDelivered(advice string) error {
	id, found := n.machine.OldestUndelivered()
	if !found {
		return nil
	}
	return fmt.Errorf("%w: no node has confirmed variable %.200v (%d in all): %s", ErrUndelivered, id, n.machine.Undelivered(), advice)
}

// leaveTimeout is how long a node without a store waits for receipts in Close.
const leaveTimeout = 20 * time.Second

// leave delivers the variables that would be lost with a node that has no store. It waits only while the node is still
// joining, or a connected node wants one of those variables.
func (n *Node) leave() error {
	n.mu.Lock()
	n.machine.HandOver()
	n.machine.Leave()
	n.mu.Unlock()

	if !n.environment.Simulated() {
		ctx, cancel := context.WithTimeout(n.lifetime, leaveTimeout)
		defer cancel()

		_ = n.sync(ctx, func() bool { // what is left is reported below
			joining := n.config.Join != "" && !n.joined
			return n.alone() && !joining || n.machine.Undelivered() == 0
		})
	}

	n.mu.Lock()
	defer n.mu.Unlock()

	return n.checkDelivered("give the node a Config.Dir, or call Drain before Close")
}
