package mesh

import (
	"context"
	"errors"
	"fmt"
)

// Drain prepares the node to leave for good. It drops the whole interest. Then it waits until nodes that want them have stored
// all variables that this one has held or forwarded so far. A node without a store confirms from memory.
//
// If no connected node wants a variable, Drain waits for one, so give it a deadline. The error then names such a variable.
// The node stays open, and goes on delivering. Reads and writes give [ErrNoInterest] until [Node.SetInterest] is called.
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
		next := n.passing.next()
		n.mu.Unlock()
		err = n.wait(ctx, next)
		n.mu.Lock()
	}
	return errors.Join(err, n.undrained())
}

// undrained says what may be lost with this node. The caller holds mu.
func (n *Node) undrained() error {
	if id, waits := n.machine.OldestUndelivered(); waits {
		return fmt.Errorf("mesh: no node has confirmed variable %.200v (%d in all): connect a node that wants it, or give it up with Prune", id, n.machine.Undelivered())
	}
	if len(n.machine.Interest()) > 0 {
		return errors.New("mesh: SetInterest has interrupted Drain: call Drain again")
	}
	for id := range n.journal.logs {
		if _, known := n.variables[id.Kind()]; !known && !n.journal.delivered[id] {
			return fmt.Errorf("mesh: this build lacks the stored variable %.200v: drain with a build that has it, or give it up with Prune", id)
		}
	}
	return nil
}
