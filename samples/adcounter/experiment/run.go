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

// This file performs one run. book publishes the offers, simulate advances the logical clock, and finish reads the counters. In
// each tick, synchronise waits for the cluster after every step, so that timing cannot change the counts. One goroutine drives
// all phones.

// waitTimeout bounds each wait for the cluster.
const waitTimeout = 30 * time.Second

// campaign is the experiment's own record of an advertisement.
type campaign struct {
	offer adcounter.Offer
	// These are numbers of impressions. shownInTime counts those of the first ticks, until the phones have shown enough pages to
	// fill the order.
	ordered, shown, shownInTime, counted int
	// sent is the number of impressions that phones have pushed. fellShort is true if the counter has failed to reach that number
	// within waitTimeout.
	sent      int
	fellShort bool
}

type run struct {
	Setting
	cluster     variable.Place
	random      *rand.Rand
	campaigns   []*campaign
	users       []*user
	lostReplies int
}

// Run books advertisements, and drives phones until they have nothing left to show or to push. The setting must be valid, and the
// cluster must have no other offers.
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

		u.phase, u.nextSync = r.random.IntN(s.Online+s.Offline), 1+r.random.IntN(s.Period)
		r.users = append(r.users, u)
	}

	for _, step := range []func(context.Context) error{r.book, r.simulate, r.finish} {
		if err := step(ctx); err != nil {
			return Result{}, fmt.Errorf("run with %+v: %w", s, err)
		}
	}

	return resultOf(s, r.campaigns, r.lostReplies), nil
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
		if err := r.loadOffers(ctx, u); err != nil {
			return fmt.Errorf("waiting for a phone's first copy: %w", err)
		}
	}

	return r.synchronise(ctx, r.users)
}

func (r *run) loadOffers(ctx context.Context, u *user) error {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()

	return u.callOnline(ctx, nil, func(ctx context.Context) error {
		err := u.node.Hold(ctx, adcounter.Ads.On(u.node), adcounter.Contracts.On(u.node))
		for _, c := range r.campaigns {
			if err == nil {
				err = u.await(ctx, c.offer, true)
			}
		}

		return err
	})
}

// simulate advances the clock, until all pages have been empty for so long that every phone has synchronised in the meantime.
func (r *run) simulate(ctx context.Context) error {
	for tick, lastShown := 0, 0; tick <= lastShown+r.maxSyncGap(); tick++ {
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
		if online := (tick+u.phase)%(r.Online+r.Offline) < r.Online; online && tick >= u.nextSync {
			due = append(due, u)
			u.nextSync = tick + r.Period
		}
	}

	return due
}

// show makes each phone show a page. It reports whether any page had an advertisement that is still within its bound, so that an
// advertisement that is never withdrawn cannot keep the run going.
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
		if err := r.push(ctx, u); err != nil {
			return fmt.Errorf("pushing: %w", err)
		}
	}

	for _, c := range r.campaigns {
		if c.sent >= c.ordered && c.counted < c.ordered {
			r.awaitCounter(ctx, c)
		}

		if err := r.awaitOffer(ctx, c); err != nil {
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

// push connects a phone, and waits until the silos have its impressions.
func (r *run) push(ctx context.Context, u *user) error {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()

	for c, n := range u.unsent {
		c.sent += n
	}

	clear(u.unsent)
	return r.retryOverRadio(ctx, u, adcounter.Counted.Name, 1, u.node.Flush)
}

// refresh waits until a phone knows of all withdrawals, fills its allowances, and disconnects it.
func (r *run) refresh(ctx context.Context, u *user) error {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()

	for _, c := range r.campaigns {
		if c.counted < c.ordered {
			continue
		}
		if err := u.await(ctx, c.offer, false); err != nil {
			return err
		}
	}

	// For each budget, a phone makes three requests: it reads the budget, asks for a replica, and takes from that replica.
	if err := r.retryOverRadio(ctx, u, adcounter.Budget.Name, 3*len(r.campaigns), u.Refill); err != nil {
		return err
	}

	return u.goOffline(ctx)
}

// retryOverRadio retries a phone's call until no reply is lost. A simulated loss occurs after one of the call's first requests
// for the named variable.
func (r *run) retryOverRadio(ctx context.Context, u *user, variableName string, maxRequests int, call func(context.Context) error) error {
	for ; ; r.lostReplies++ {
		var l *loss
		if r.random.IntN(100) < r.Loss {
			l = &loss{variable: []byte(variableName), requests: 1 + r.random.IntN(maxRequests)}
		}

		if err := u.callOnline(ctx, l, call); !errors.Is(err, errLostReply) {
			return err
		}
	}
}

// awaitCounter waits until a counter includes all impressions that were pushed. Flush returns once the ledger has a change, and
// replicas follow a moment later, whatever the level of a read. If they do not, the result reports that impressions were lost.
func (r *run) awaitCounter(ctx context.Context, c *campaign) {
	if c.fellShort {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()

	c.fellShort = adcounter.Counted.At(r.cluster, c.offer.Contract.Ad).Await(ctx, variable.AtLeast(uint64(c.sent))) != nil
}

// awaitOffer waits until an advertisement is on offer if and only if its counter is below its order. It only reads.
func (r *run) awaitOffer(ctx context.Context, c *campaign) error {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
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
		r.awaitCounter(ctx, c)
		err = errors.Join(err, r.count(ctx, c), adcounter.Contracts.On(r.cluster).Remove(ctx, c.offer.Contract))
	}
	return err
}
