package adcounter

import (
	"context"
	"errors"
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/variable"
)

// Phone shows advertisements from its last copy of [Offers]. To synchronise, call Report and then Refresh. After an error,
// the next call continues where that one failed. A Phone is not safe for concurrent use.
type Phone struct {
	allowance uint64
	offers    []Offer
	tallies   map[AdID]*tally
}

// tally is what a phone remembers about one advertisement.
type tally struct {
	shown     uint64 // impressions that are in no report yet
	allowed   uint64 // impressions that were taken from the budget, and not shown yet
	reporting change
	taking    change
}

// change is a change of a counter that the cluster has not confirmed. It is repeated with the same amount and the same Once.
type change struct {
	n    uint64 // 0: there is none
	once variable.Once
}

// NewPhone returns a phone that holds up to allowance impressions of each bounded contract.
func NewPhone(allowance uint64) *Phone {
	return &Phone{allowance: allowance, tallies: map[AdID]*tally{}}
}

// Show returns a page with all that the phone may show, and counts one impression for each. It needs no connection.
func (p *Phone) Show() (page []Offer) {
	for _, o := range p.offers {
		t := p.tally(o.Contract.Ad)
		if o.Contract.Bounded {
			if t.allowed == 0 {
				continue
			}
			t.allowed--
		}
		t.shown++
		page = append(page, o)
	}
	return page
}

// Report adds the phone's impressions to the counters. If the error is a variable.ErrTooLate, the phone has dropped a report
// that was unconfirmed for an hour, and that may not have been counted.
func (p *Phone) Report(ctx context.Context, at variable.Place) (err error) {
	for ad, t := range p.tallies {
		err = errors.Join(err, t.report(ctx, Counted.At(at, ad)))
		if t.shown+t.allowed+t.reporting.n+t.taking.n == 0 {
			delete(p.tallies, ad)
		}
	}
	return err
}

// Refresh copies the offers, and fills the allowances up as far as the budgets go.
func (p *Phone) Refresh(ctx context.Context, at variable.Place) error {
	offers, err := dataflow.On(at, Offers).All(ctx)
	if err != nil {
		return err
	}
	p.offers = slices.Collect(offers)
	for _, o := range p.offers {
		if c := o.Contract; c.Bounded {
			err = errors.Join(err, p.tally(c.Ad).fill(ctx, Budget.At(at, c.Ad), p.allowance))
		}
	}
	return err
}

func (p *Phone) tally(ad AdID) *tally {
	if p.tallies[ad] == nil {
		p.tallies[ad] = new(tally)
	}
	return p.tallies[ad]
}

func (t *tally) report(ctx context.Context, counted *variable.GCounterHandle) (err error) {
	for err == nil && t.reporting.n+t.shown > 0 {
		if t.reporting.n == 0 {
			t.reporting.n, t.shown = t.shown, 0
		}
		err = counted.AddOnce(ctx, &t.reporting.once, t.reporting.n)
		if err == nil || errors.Is(err, variable.ErrTooLate) {
			t.reporting = change{}
		}
	}
	return err
}

func (t *tally) fill(ctx context.Context, budget *variable.BoundedCounterHandle, allowance uint64) error {
	if t.taking.n == 0 {
		left, err := budget.Count(ctx)
		if err != nil || left == 0 || t.allowed == allowance {
			return err
		}
		t.taking.n = min(allowance-t.allowed, left)
	}
	var refused *crdt.NoRights
	switch err := budget.TakeOnce(ctx, &t.taking.once, t.taking.n); {
	case err == nil:
		t.allowed += t.taking.n
	case errors.As(err, &refused): // another phone was faster, or the rights are out of reach
	case errors.Is(err, variable.ErrTooLate): // if it was taken, nobody shows it
	default:
		return err
	}
	t.taking = change{}
	return nil
}
