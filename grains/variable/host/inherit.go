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

// A store that is gone cannot give its rights away, so a replica that lacks them writes the gift in its name. The gift is all
// that the store had left, to its one heir. Gifts are sums that join by their maximum. So several replicas may write the same
// one, and it counts once. Each must know all that the store has taken and given, which any other store may have heard of alone.

// inheritTime bounds the return of rights.
const inheritTime = 2 * time.Second

// inherit gives the rights of stores that are gone to their heirs, and says whether there were any. The error says why
// none has returned.
func (ln *lender) inherit(ctx context.Context, t target) (bool, error) {
	if ln.cfg.Heir == nil {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, inheritTime)
	defer cancel()
	c, err := ln.counter(t.id)
	if err != nil {
		return false, err
	}
	stores := ln.cfg.Stores() // first: one that is removed meanwhile is neither heard nor held back
	heirs := map[crdt.Actor]crdt.Actor{}
	for holder, rights := range c.All() {
		for rights > 0 && heirs[holder] == 0 { // an heir may be gone, too
			heir, err := ln.cfg.Heir(ctx, holder)
			if err != nil { // a store that may still take may have borrowed from any other
				return false, err
			}
			if heir == 0 {
				break
			}
			heirs[holder], holder = heir, heir
		}
	}
	if len(heirs) == 0 {
		return false, nil
	}
	if err = ln.hearAll(ctx, t, stores); err == nil {
		c, err = ln.counter(t.id)
	}
	if err != nil {
		return false, err
	}
	gifts := crdt.NewBoundedCounter()
	for range heirs { // as often as the longest line of heirs may need
		for gone, heir := range heirs {
			gift, _ := c.Transfer(gone, heir, c.Rights(gone)) // it has that many
			gifts.Join(gift)
		}
	}
	if !gifts.IsEmpty() { // or another replica has written them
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

// hearAll fetches what any other store of the cluster has more of a variable.
func (ln *lender) hearAll(ctx context.Context, t target, stores []string) error {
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
