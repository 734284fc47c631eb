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

// A store that has left the cluster cannot give away its rights to a bounded counter. So a replica that lacks rights, and
// cannot borrow any (rights.go), writes the gift in that store's name. The gift is all that the store had left, and goes to
// its one successor, which Config.Heir names. Gifts are sums that join by their maximum, so several replicas may write the
// same one, and it counts once. Each of them must first know all that the store has taken and given. Any other store may be
// the only one to know some of that, so all are asked.

// reclaimTime bounds the return of rights.
const reclaimTime = 2 * time.Second

// reclaim gives the rights of stores that are gone to their successors, and says whether there were any. The error says why
// none has returned.
func (ln *lender) reclaim(ctx context.Context, t target) (bool, error) {
	if ln.cfg.Heir == nil {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, reclaimTime)
	defer cancel()
	c, err := ln.counter(t.id)
	if err != nil {
		return false, err
	}
	stores := ln.cfg.Stores() // before Heir is asked: else a store that is removed in between is neither asked nor held back
	successors := map[crdt.Actor]crdt.Actor{}
	// For each actor that has rights, follow its successors up to one that is not gone.
	for holder, rights := range c.All() {
		for rights > 0 && successors[holder] == 0 { // a successor may be gone, too
			successor, err := ln.cfg.Heir(ctx, holder)
			if err != nil { // a store that may still take may have borrowed from any other
				return false, err
			}
			if successor == 0 {
				break
			}
			successors[holder], holder = successor, successor
		}
	}
	if len(successors) == 0 {
		return false, nil
	}
	if err = ln.fetchFromAll(ctx, t, stores); err == nil {
		c, err = ln.counter(t.id)
	}
	if err != nil {
		return false, err
	}
	gifts := crdt.NewBoundedCounter()
	for range successors { // as often as the longest chain of successors may need
		for gone, successor := range successors {
			gift, _ := c.Transfer(gone, successor, c.Rights(gone)) // it has that many
			gifts.Join(gift)
		}
	}
	if !gifts.IsEmpty() { // or another replica has written them
		// take logs the gifts, and has them sent to the other replicas. No silo has sent them, so the sender is "".
		if err := ln.exchange.take(ctx, "", t.kind, t.id, gifts.Append(nil)); err != nil {
			return false, err
		}
	}
	return true, nil
}

// counter returns a copy of a bounded counter.
func (ln *lender) counter(id wire.ID) (*crdt.BoundedCounter, error) {
	v := ln.table.get(id)
	if v == nil {
		return crdt.NewBoundedCounter(), ln.table.err()
	}
	return crdt.DecodeBoundedCounter(v.State())
}

// fetchFromAll fetches what any other store of the cluster has more of a variable.
func (ln *lender) fetchFromAll(ctx context.Context, t target, stores []string) error {
	var asks errgroup.Group
	hash := ln.table.hash(t.id)
	for _, store := range stores {
		if store == string(ln.cfg.Self) {
			continue
		}
		asks.Go(func() error {
			m, _ := memberOf(t.at.view, view.SiloID(store))
			if !up(t.at.view, view.SiloID(store)) {
				return fmt.Errorf("store %s at %s is down, and may know what was taken: start it, or remove it", store, m.Addr)
			}
			if _, err := ln.exchange.consult(ctx, t, m.ID, wire.One, hash); err != nil {
				return fmt.Errorf("silo %s does not say what it knows to be taken: %v", m.Addr, err)
			}
			return nil
		})
	}
	return asks.Wait()
}
