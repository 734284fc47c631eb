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
	"github.com/martinelli-go/martinelli/samples/adcounter"
)

// This file makes one run. book publishes the offers, play advances the logical clock, and finish reads the counters. In
// each tick, synchronise waits for the cluster after every step, so that timing cannot change the counts. One goroutine
// drives all phones.

// patience bounds each wait for the cluster.
const patience = 30 * time.Second

// campaign is the experiment's own account of an advertisement.
type campaign struct {
	offer                                adcounter.Offer
	ordered, shown, shownInTime, counted int
	// sent is how many impressions phones have handed in. short says that the counter has failed to show that many.
	sent  int
	short bool
}

type run struct {
	Setting
	cluster   variable.Place
	random    *rand.Rand
	campaigns []*campaign
	users     []*user
	lost      int // replies
}

// Run books advertisements, and drives phones until they have nothing left to show or to hand in. The setting must be valid,
// and the cluster must have no other offers.
func Run(ctx context.Context, cluster Cluster, s Setting) (_ Result, err error) {
	r := run{Setting: s, cluster: cluster.Client, random: rand.New(rand.NewPCG(s.Seed, 0))}
	defer func() {
		for _, u := range r.users {
			err = errors.Join(err, u.node.Close())
		}
	}()

	for i := range s.Phones {
		u, err := newUser(ctx, fmt.Sprint("phone-", i), cluster.Silos[i%len(cluster.Silos)], s.Allowance)
		if err != nil {
			return Result{}, err
		}

		u.phase, u.next = r.random.IntN(s.Online+s.Offline), 1+r.random.IntN(s.Period)
		r.users = append(r.users, u)
	}

	for _, step := range []func(context.Context) error{r.book, r.play, r.finish} {
		if err := step(ctx); err != nil {
			return Result{}, fmt.Errorf("run with %+v: %w", s, err)
		}
	}

	return resultOf(s, r.campaigns, r.lost), nil
}

// book publishes the offers, and gives every phone its first copy.
func (r *run) book(ctx context.Context) error {
	for i, n := range r.Impressions {
		ad := adcounter.AdID(fmt.Sprintf("ad-%02d-%x", i, rand.Uint64())) // the counters of earlier runs stay
		o := adcounter.Offer{Contract: adcounter.Contract{Ad: ad, Bounded: r.Bounded}, Banner: "Drink more water"}
		if err := adcounter.Book(ctx, r.cluster, o, uint64(n)); err != nil {
			return err
		}

		r.campaigns = append(r.campaigns, &campaign{offer: o, ordered: n})
	}

	for _, u := range r.users {
		if err := r.install(ctx, u); err != nil {
			return fmt.Errorf("waiting for a phone's first copy: %w", err)
		}
	}

	return r.synchronise(ctx, r.users)
}

func (r *run) install(ctx context.Context, u *user) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()

	return u.online(ctx, nil, func(ctx context.Context) error {
		err := u.node.Hold(ctx, adcounter.Ads.On(u.node), adcounter.Contracts.On(u.node))
		for _, c := range r.campaigns {
			if err == nil {
				err = u.await(ctx, c.offer, true)
			}
		}

		return err
	})
}

// play ends when all pages were empty for so long that every phone has synchronised since.
func (r *run) play(ctx context.Context) error {
	for tick, lastShown := 0, 0; tick <= lastShown+r.gap(); tick++ {
		if err := r.synchronise(ctx, r.due(tick)); err != nil {
			return fmt.Errorf("tick %d: %w", tick, err)
		}

		switch shown, err := r.show(ctx, tick); {
		case err != nil:
			return fmt.Errorf("tick %d: %w", tick, err)
		case shown:
			lastShown = tick
		}
	}

	return nil
}

// due returns the users who synchronise in a tick, and starts their next period.
func (r *run) due(tick int) (due []*user) {
	for _, u := range r.users {
		if online := (tick+u.phase)%(r.Online+r.Offline) < r.Online; online && tick >= u.next {
			due = append(due, u)
			u.next = tick + r.Period
		}
	}

	return due
}

// show has each phone show a page. It says whether any had an advertisement within its bound: one that is never
// withdrawn must not keep the run going.
func (r *run) show(ctx context.Context, tick int) (shown bool, err error) {
	for _, u := range r.users {
		page, err := u.Show(ctx)
		if err != nil {
			return false, err
		}

		for _, c := range r.campaigns {
			if slices.Contains(page, c.offer) {
				shown = shown || c.shown <= c.ordered+r.Bound()
				u.unsent[c]++
				c.shown++

				if tick*r.Phones < c.ordered {
					c.shownInTime++
				}
			}
		}
	}

	return shown, nil
}

func (r *run) synchronise(ctx context.Context, users []*user) error {
	for _, u := range users {
		if err := r.handIn(ctx, u); err != nil {
			return fmt.Errorf("handing in: %w", err)
		}
	}

	for _, c := range r.campaigns {
		if c.sent >= c.ordered && c.counted < c.ordered {
			r.arrive(ctx, c)
		}

		if err := r.settle(ctx, c); err != nil {
			return fmt.Errorf("waiting for the offers to follow %d of %d impressions: %w", c.counted, c.ordered, err)
		}
	}

	for _, u := range users {
		if err := r.refresh(ctx, u); err != nil {
			return fmt.Errorf("refreshing: %w", err)
		}
	}

	return ctx.Err()
}

// handIn connects a phone, and waits until the silos have its impressions.
func (r *run) handIn(ctx context.Context, u *user) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()

	for c, n := range u.unsent {
		c.sent += n
	}

	clear(u.unsent)
	return r.overRadio(ctx, u, adcounter.Counted.Name, 1, u.node.Flush)
}

// refresh waits until a phone knows of all withdrawals, fills its allowances, and disconnects it.
func (r *run) refresh(ctx context.Context, u *user) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()

	for _, c := range r.campaigns {
		if c.counted < c.ordered {
			continue
		}
		if err := u.await(ctx, c.offer, false); err != nil {
			return err
		}
	}

	// For each budget, a phone reads it, asks for a replica, and takes from that.
	if err := r.overRadio(ctx, u, adcounter.Budget.Name, 3*len(r.campaigns), u.Refill); err != nil {
		return err
	}

	return u.offline(ctx)
}

// overRadio repeats a phone's call until no reply is lost. The loss follows one of its first requests about a variable.
func (r *run) overRadio(ctx context.Context, u *user, about string, requests int, call func(context.Context) error) error {
	for ; ; r.lost++ {
		var l *loss
		if r.random.IntN(100) < r.Loss {
			l = &loss{variable: []byte(about), requests: 1 + r.random.IntN(requests)}
		}

		if err := u.online(ctx, l, call); !errors.Is(err, errLostReply) {
			return err
		}
	}
}

// arrive waits until a counter shows what was handed in. Flush returns when the ledger has a change, and replicas follow a
// moment later, whatever the level of a read. If they do not, the result says that impressions were lost.
func (r *run) arrive(ctx context.Context, c *campaign) {
	if c.short {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()

	c.short = adcounter.Counted.At(r.cluster, c.offer.Contract.Ad).Await(ctx, variable.AtLeast(uint64(c.sent))) != nil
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
		r.arrive(ctx, c)
		err = errors.Join(err, r.count(ctx, c), adcounter.Contracts.On(r.cluster).Remove(ctx, c.offer.Contract))
	}
	return err
}
