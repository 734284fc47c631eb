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
// counts impressions in a variable that its node hands in later. A bounded contract needs coordination. So the phone takes
// an allowance from a bounded counter while it is online, and spends it offline.

// Phone shows advertisements on an edge node. Whenever the node is online, it hands in the impressions and follows the offers
// by itself. A Phone is not safe for concurrent use.
type Phone struct {
	node       *edge.Node
	most       uint64
	allowances map[AdID]*allowance
}

// allowance is what a phone may show of a bounded contract. It is in memory, so a restart never shows it twice.
type allowance struct {
	left uint64 // taken from the budget, and not shown yet
	// asked is an amount that the cluster has not confirmed. It is asked for again, with the same Once.
	asked uint64
	once  variable.Once
}

// NewPhone returns a phone that holds up to most impressions of each bounded contract. The node must know [Shared].
func NewPhone(node *edge.Node, most uint64) *Phone {
	return &Phone{node: node, most: most, allowances: map[AdID]*allowance{}}
}

// offers returns them in the order of their AdIDs. The node holds the sources of the view, so it computes that itself.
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

// Show returns a page with all that the phone may show. One impression of each is then counted on the phone's disk, also
// if there is an error. It needs no connection, but fails with edge.ErrNotHeld until the phone has been online once.
func (p *Phone) Show(ctx context.Context) (page []Offer, err error) {
	offers, err := p.offers(ctx)
	if err != nil {
		return nil, err
	}

	for _, o := range offers {
		c := o.Contract
		if c.Bounded && p.allowance(c.Ad).left == 0 {
			continue
		}
		if err := Counted.At(p.node, c.Ad).Add(ctx, 1); err != nil {
			return page, err // a write at a node that fails has no effect
		}

		if c.Bounded {
			p.allowance(c.Ad).left--
		}

		page = append(page, o)
	}

	return page, nil
}

// Refill fills the allowances up, as far as the budgets go. That requires a connection: without one the error is an
// edge.ErrOffline. After an error, the next call continues where this one failed.
func (p *Phone) Refill(ctx context.Context) error {
	offers, err := p.offers(ctx)
	if err != nil {
		return err
	}

	// With a level the silos answer, and the phone need not follow what all other phones take.
	ctx = variable.WithLevel(ctx, variable.Majority)
	for _, o := range offers {
		if c := o.Contract; c.Bounded {
			err = errors.Join(err, p.allowance(c.Ad).fill(ctx, Budget.At(p.node, c.Ad), p.most))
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

func (a *allowance) fill(ctx context.Context, budget *variable.BoundedCounterHandle, most uint64) error {
	if a.left == most {
		return nil
	}

	if a.asked == 0 {
		rest, err := budget.Count(ctx)
		if err != nil || rest == 0 {
			return err
		}
		a.asked = min(most-a.left, rest)
	}

	var refused *crdt.NoRights
	switch err := budget.TakeOnce(ctx, &a.once, a.asked); {
	case err == nil:
		a.left += a.asked
	case errors.As(err, &refused): // another phone was faster, or the rights are out of reach
	case errors.Is(err, variable.ErrTooLate): // if it was taken, nobody shows it
	default:
		return err
	}

	*a = allowance{left: a.left}
	return nil
}
