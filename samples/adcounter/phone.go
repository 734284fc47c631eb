package adcounter

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/variable"
)

// This file shows a device that works offline. The phone holds the sources of the view Offers, computes the view itself, and
// counts impressions in a variable that its node pushes later. A bounded contract needs coordination. So the phone takes an
// allowance from a bounded counter while it is online, and spends it offline.

// Phone shows advertisements on an edge node. Whenever the node is online, it pushes the impressions and follows the offers by
// itself. A Phone is not safe for concurrent use.
type Phone struct {
	node         *edge.Node
	maxAllowance uint64
	allowances   map[AdID]*allowance
}

// allowance is the number of impressions of a bounded contract that a phone may show. It is kept only in memory, so a restart
// never shows them twice.
type allowance struct {
	remaining uint64 // taken from the budget, and not shown yet
	// requested is an amount that the cluster has not confirmed yet. The request is retried with the same Once.
	requested uint64
	once      variable.Once
}

// NewPhone returns a phone that holds up to maxAllowance impressions of each bounded contract. The node must know [Shared].
func NewPhone(node *edge.Node, maxAllowance uint64) *Phone {
	return &Phone{node: node, maxAllowance: maxAllowance, allowances: map[AdID]*allowance{}}
}

// offers returns the offers, sorted by AdID. The node holds the sources of the view, so it computes the view itself.
func (p *Phone) offers(ctx context.Context) ([]Offer, error) {
	if err := p.node.Hold(ctx, Ads.On(p.node), Contracts.On(p.node)); err != nil {
		return nil, err
	}

	all, err := dataflow.On(p.node, Offers).All(ctx)
	if err != nil {
		return nil, err
	}

	return slices.SortedFunc(all, func(a, b Offer) int { return cmp.Compare(a.Contract.Ad, b.Contract.Ad) }), nil
}

// Show returns a page with all offers that the phone may show. One impression of each returned offer has then been counted on the
// phone's disk, even if there is an error. Show needs no connection, but fails with edge.ErrNotHeld until the phone has been
// online once.
func (p *Phone) Show(ctx context.Context) (page []Offer, err error) {
	offers, err := p.offers(ctx)
	if err != nil {
		return nil, err
	}

	for _, o := range offers {
		c := o.Contract
		if c.Bounded && p.allowance(c.Ad).remaining == 0 {
			continue
		}
		if err := Counted.At(p.node, c.Ad).Add(ctx, 1); err != nil {
			return page, err // a failed write at a node has no effect
		}

		if c.Bounded {
			p.allowance(c.Ad).remaining--
		}

		page = append(page, o)
	}

	return page, nil
}

// Refill tops up the allowances, as far as the budgets allow. That requires a connection: without one the error is an
// edge.ErrOffline. After an error, the next call continues where this one failed.
func (p *Phone) Refill(ctx context.Context) error {
	offers, err := p.offers(ctx)
	if err != nil {
		return err
	}

	// With a consistency level, the silos answer the read, so the phone need not follow what all other phones take.
	ctx = variable.WithLevel(ctx, variable.Majority)
	for _, o := range offers {
		if c := o.Contract; c.Bounded {
			err = errors.Join(err, p.allowance(c.Ad).fill(ctx, Budget.At(p.node, c.Ad), p.maxAllowance))
		}
	}

	return err
}

func (p *Phone) allowance(ad AdID) *allowance {
	if p.allowances[ad] == nil {
		p.allowances[ad] = new(allowance)
	}
	return p.allowances[ad]
}

func (a *allowance) fill(ctx context.Context, budget *variable.BoundedCounterHandle, maxAllowance uint64) error {
	if a.remaining == maxAllowance {
		return nil
	}

	if a.requested == 0 {
		available, err := budget.Count(ctx)
		if err != nil || available == 0 {
			return err
		}
		a.requested = min(maxAllowance-a.remaining, available)
	}

	var refused *crdt.NoRights
	switch err := budget.TakeOnce(ctx, &a.once, a.requested); {
	case err == nil:
		a.remaining += a.requested
	case errors.As(err, &refused): // another phone was faster, or the replicas with the rights are unreachable
	case errors.Is(err, variable.ErrTooLate): // if the amount was taken, those impressions are never shown
	default:
		return err
	}

	*a = allowance{remaining: a.remaining}
	return nil
}
