package experiment

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/samples/adcounter"
)

// patience bounds each wait for the cluster.
const patience = 30 * time.Second

// campaign is the experiment's own account of an advertisement.
type campaign struct {
	offer                                adcounter.Offer
	ordered, shown, shownInTime, counted int
}

// user carries a phone.
type user struct {
	*adcounter.Phone
	phase int // of the spells online and offline
	next  int // the tick at which it is due to synchronise
}

type run struct {
	Setting
	cluster   variable.Place
	radio     *radio
	campaigns []*campaign
	users     []*user
}

// Run books advertisements, and drives phones until they have nothing left to show or to report. The setting must be valid,
// and the cluster must have no other offers.
func Run(ctx context.Context, cluster variable.Place, s Setting) (Result, error) {
	random := rand.New(rand.NewPCG(s.Seed, 0))
	r := run{Setting: s, cluster: cluster, radio: &radio{Engine: wire.Of(cluster), random: random, loss: s.Loss}}
	for range s.Phones {
		r.users = append(r.users, &user{adcounter.NewPhone(uint64(s.Allowance)), random.IntN(s.Online + s.Offline), 1 + random.IntN(s.Period)})
	}
	for _, step := range []func(context.Context) error{r.book, r.play, r.finish} {
		if err := step(ctx); err != nil {
			return Result{}, fmt.Errorf("run with %+v: %w", s, err)
		}
	}
	return resultOf(s, r.campaigns, r.radio.lost), nil
}

// book publishes the offers, and gives every phone its first copy.
func (r *run) book(ctx context.Context) error {
	for _, n := range r.Impressions {
		ad := adcounter.AdID(fmt.Sprintf("ad-%x", rand.Uint64())) // the counters of earlier runs stay
		o := adcounter.Offer{Contract: adcounter.Contract{Ad: ad, Bounded: r.Bounded}, Banner: "Drink more water"}
		if err := adcounter.Book(ctx, r.cluster, o, uint64(n)); err != nil {
			return err
		}
		r.campaigns = append(r.campaigns, &campaign{offer: o, ordered: n})
	}
	return r.synchronise(ctx, r.users)
}

// play ends when all pages were empty for so long that every phone has synchronised since.
func (r *run) play(ctx context.Context) error {
	for tick, lastShown := 0, 0; tick <= lastShown+r.gap(); tick++ {
		if err := r.synchronise(ctx, r.due(tick)); err != nil {
			return fmt.Errorf("tick %d: %w", tick, err)
		}
		if r.show(tick) {
			lastShown = tick
		}
	}
	return nil
}

// due returns the users who synchronise in a tick, and starts their next period.
func (r *run) due(tick int) (due []*user) {
	for _, u := range r.users {
		if online := (tick+u.phase)%(r.Online+r.Offline) < r.Online; online && tick >= u.next {
			due, u.next = append(due, u), tick+r.Period
		}
	}
	return due
}

// show has each phone show a page. It says whether any had an advertisement within its bound: one that is never
// withdrawn must not keep the run going.
func (r *run) show(tick int) (shown bool) {
	for _, u := range r.users {
		page := u.Show()
		for _, c := range r.campaigns {
			if slices.Contains(page, c.offer) {
				shown = shown || c.shown <= c.ordered+r.Bound()
				if c.shown++; tick*r.Phones < c.ordered {
					c.shownInTime++
				}
			}
		}
	}
	return shown
}

func (r *run) synchronise(ctx context.Context, users []*user) error {
	for _, u := range users {
		if err := r.overRadio(ctx, u.Report); err != nil {
			return err
		}
	}
	for _, c := range r.campaigns {
		if err := r.settle(ctx, c); err != nil {
			return fmt.Errorf("waiting for the offers to follow %d of %d impressions: %w", c.counted, c.ordered, err)
		}
	}
	for _, u := range users {
		if err := r.overRadio(ctx, u.Refresh); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// overRadio repeats a phone's call until no reply is lost.
func (r *run) overRadio(ctx context.Context, call func(context.Context, variable.Place) error) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for {
		if err := call(ctx, wire.NewPlace(r.radio)); !errors.Is(err, errLostReply) {
			return err
		}
	}
}

// settle waits until an advertisement is on offer exactly if its counter is below its order. It only reads.
func (r *run) settle(ctx context.Context, c *campaign) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for ; ctx.Err() == nil; time.Sleep(time.Millisecond) {
		offered, err := dataflow.On(r.cluster, adcounter.Offers).Contains(ctx, c.offer)
		if mayHaveCrossed := !offered || c.shown >= c.ordered; err == nil && mayHaveCrossed && c.counted < c.ordered {
			err = r.count(ctx, c)
		}
		if err != nil || offered == (c.counted < c.ordered) {
			return err
		}
	}
	return ctx.Err()
}

func (r *run) count(ctx context.Context, c *campaign) error {
	n, err := adcounter.Counted.At(r.cluster, c.offer.Contract.Ad).Value(variable.WithLevel(ctx, variable.All))
	if err == nil {
		c.counted = int(n)
	}
	return err
}

// finish reads the counters, and removes the contracts.
func (r *run) finish(ctx context.Context) (err error) {
	for _, c := range r.campaigns {
		err = errors.Join(err, r.count(ctx, c), adcounter.Contracts.On(r.cluster).Remove(ctx, c.offer.Contract))
	}
	return err
}
