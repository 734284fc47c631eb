package host

import (
	"context"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A store that has left the cluster cannot give away its rights to a bounded counter. If a replica lacks rights and cannot borrow
// any (rights.go), it therefore writes a transfer of rights in that store's name. The transfer covers all remaining rights of the
// store, and goes to its single successor, which Config.Heir returns. Transfers are totals that merge by their maximum, so
// several replicas may write the same transfer, and it counts only once. Each of those replicas must first know everything that
// the store has spent and given away. Any other store may be the only one to know part of that, so all stores are asked.

// reclaimTimeout limits one attempt to reclaim rights.
const reclaimTimeout = 2 * time.Second

// reclaim transfers the rights of departed stores to their successors, and reports whether there were any. The error explains why
// no rights were reclaimed.
func (rm *rightsManager) reclaim(ctx context.Context, t target) (bool, error) {
	if rm.cfg.Heir == nil {
		return false, nil
	}

	ctx, cancel := context.WithTimeout(ctx, reclaimTimeout)
	defer cancel()

	c, err := rm.counter(t.id)
	if err != nil {
		return false, err
	}

	stores := rm.cfg.Stores() // before calling Heir, or a store that is removed in between would be neither asked nor waited for
	successors := map[crdt.Actor]crdt.Actor{}

	// For each actor that has rights, follow the chain of successors to the first store that has not left.
	for holder, rights := range c.All() {
		for rights > 0 && successors[holder] == 0 { // a successor may have left too
			successor, err := rm.cfg.Heir(ctx, holder)
			if err != nil { // a store that may still spend rights may have borrowed them from any other
				return false, err
			}
			if successor == 0 {
				break
			}

			successors[holder] = successor
			holder = successor
		}
	}

	if len(successors) == 0 {
		return false, nil
	}

	err = rm.fetchFromAll(ctx, t, stores)
	if err == nil {
		c, err = rm.counter(t.id)
	}

	if err != nil {
		return false, err
	}

	transfers := crdt.NewBoundedCounter()
	for range successors { // as often as the longest chain of successors may need
		for departed, successor := range successors {
			rightsTransfer, _ := c.Transfer(departed, successor, c.Rights(departed)) // cannot fail: the store has exactly that many rights
			transfers.Join(rightsTransfer)
		}
	}

	if !transfers.IsEmpty() { // if there are none, another replica has already written them
		// logDelta logs the transfers, and has them sent to the other replicas. No silo has sent them, so the sender is "".
		if err := rm.exchange.logDelta(ctx, "", t.kind, t.id, transfers.Append(nil)); err != nil {
			return false, err
		}
	}

	return true, nil
}

// counter returns a copy of a bounded counter.
func (rm *rightsManager) counter(id wire.ID) (*crdt.BoundedCounter, error) {
	v := rm.table.get(id)
	if v == nil {
		return crdt.NewBoundedCounter(), rm.table.err()
	}
	return crdt.DecodeBoundedCounter(v.State())
}

// fetchFromAll fetches the missing changes to a variable from all other stores of the cluster.
func (rm *rightsManager) fetchFromAll(ctx context.Context, t target, stores []string) error {
	var group errgroup.Group
	hash := rm.table.hash(t.id)
	for _, store := range stores {
		if store == string(rm.cfg.Self) {
			continue
		}

		group.Go(func() error {
			m, _ := memberOf(t.placement.view, view.SiloID(store))
			if !isUp(t.placement.view, view.SiloID(store)) {
				return fmt.Errorf("store %s at %s is down, and may have a record of rights that were used: start it, or remove it", store, m.Addr)
			}
			if _, err := rm.exchange.pullFrom(ctx, t, m.ID, wire.One, hash); err != nil {
				return fmt.Errorf("cannot fetch the counter from silo %s: %v", m.Addr, err)
			}

			return nil
		})
	}

	return group.Wait()
}
