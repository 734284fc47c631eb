package adcounter_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/samples/adcounter"
)

var seeds = flag.Int("seeds", 4, "how many fault schedules TestEveryImpressionCountsOnce tries")

var (
	plain   = adcounter.Offer{Contract: adcounter.Contract{Ad: "tea"}, Banner: "Drink tea"}
	bounded = adcounter.Offer{Contract: adcounter.Contract{Ad: "jam", Bounded: true}, Banner: "Eat jam"}
)

// booked runs a test in simulated time, with an order of 10 impressions and a phone whose allowance is 4.
func booked(t *testing.T, silos int, o adcounter.Offer, test func(*testing.T, *graintest.Cluster, *adcounter.Phone)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, p := graintest.Start(t, silos, adcounter.Grains()), adcounter.NewPhone(4)
		require.NoError(t, adcounter.Book(t.Context(), c, o, 10))
		synchronise(t, c, p)
		test(t, c, p)
	})
}

func synchronise(t *testing.T, at variable.Place, p *adcounter.Phone) {
	t.Helper()
	require.NoError(t, p.Report(t.Context(), at))
	time.Sleep(time.Second) // simulated: the offers follow
	require.NoError(t, p.Refresh(t.Context(), at))
}

func show(p *adcounter.Phone, pages int) (impressions int) {
	for range pages {
		impressions += len(p.Show())
	}
	return impressions
}

func counted(ctx context.Context, at variable.Place, o adcounter.Offer) (int, error) {
	n, err := adcounter.Counted.At(at, o.Contract.Ad).Value(variable.WithLevel(ctx, variable.All))
	return int(n), err
}

func TestAnOfferNeedsAnAdvertisementAndItsContract(t *testing.T) {
	booked(t, 3, plain, func(t *testing.T, c *graintest.Cluster, p *adcounter.Phone) {
		require.NoError(t, adcounter.Ads.On(c).Set(t.Context(), "unsold", "Buy this"))
		require.NoError(t, adcounter.Contracts.On(c).Add(t.Context(), adcounter.Contract{Ad: "unwritten"}))
		synchronise(t, c, p)
		require.Equal(t, []adcounter.Offer{plain}, p.Show())
		require.NoError(t, adcounter.Contracts.On(c).Remove(t.Context(), plain.Contract))
		synchronise(t, c, p)
		require.Empty(t, p.Show())
	})
}

func TestWithdrawalFollowsARaisedOrder(t *testing.T) {
	booked(t, 3, plain, func(t *testing.T, c *graintest.Cluster, p *adcounter.Phone) {
		require.Equal(t, 9, show(p, 9))
		synchronise(t, c, p)
		require.NoError(t, adcounter.Ordered.At(c, "tea").Set(variable.WithLevel(t.Context(), variable.Majority), 12))
		for range 3 {
			require.Len(t, p.Show(), 1)
			synchronise(t, c, p)
		}
		require.Empty(t, p.Show())
	})
}

// Phones run side by side and lose replies, while silos die and lose each other.
func TestEveryImpressionCountsOnce(t *testing.T) {
	t.Parallel()
	const ordered = 150
	var mu sync.Mutex
	var shown map[adcounter.Offer]int
	var phones []*adcounter.Phone
	use := func(ctx context.Context, at variable.Place, p *adcounter.Phone) error {
		mu.Lock()
		for _, o := range p.Show() {
			shown[o]++
		}
		mu.Unlock()
		ctx, cancel := context.WithTimeout(ctx, 300*time.Millisecond) // a slower reply is lost
		defer cancel()
		return errors.Join(p.Report(ctx, at), p.Refresh(ctx, at))
	}
	program := func(ctx context.Context, c *graintest.Cluster, _ *rand.Rand) {
		shown, phones = map[adcounter.Offer]int{}, nil
		if err := errors.Join(adcounter.Book(ctx, c, plain, ordered), adcounter.Book(ctx, c, bounded, ordered)); err != nil {
			t.Error(err)
		}
		var all sync.WaitGroup
		for range 4 {
			p := adcounter.NewPhone(3)
			phones = append(phones, p)
			all.Go(func() {
				for i := range 50 {
					var at variable.Place = c
					if i%4 == 3 {
						at = withoutReplies(c)
					}
					err := use(ctx, at, p)
					if err != nil && !errors.Is(err, grains.ErrUnknown) && !errors.Is(err, grains.ErrNotExecuted) && !errors.Is(err, context.DeadlineExceeded) {
						t.Errorf("an error of no known type: %v", err)
					}
					time.Sleep(250 * time.Millisecond) // simulated: faults need time to happen
				}
			})
		}
		all.Wait()
	}
	complete := func(ctx context.Context, c *graintest.Cluster) error {
		offers, err := dataflow.On(c, adcounter.Offers).Len(ctx)
		for _, p := range phones {
			err = errors.Join(err, use(ctx, c, p))
		}
		for _, o := range []adcounter.Offer{plain, bounded} {
			n, unread := counted(ctx, c, o)
			if offers > 0 || n != shown[o] || n < ordered || o.Contract.Bounded && n > ordered {
				err = errors.Join(err, unread, fmt.Errorf("%v: %d shown, %d counted, %d offers left", o, shown[o], n, offers))
			}
		}
		return err
	}
	graintest.Explore(t, graintest.Config{Silos: 3, Grains: adcounter.Grains()}, *seeds, graintest.AllFaults, program,
		func(ctx context.Context, c *graintest.Cluster) (err error) {
			for range ordered { // the phones show the rest
				if err = complete(ctx, c); err == nil {
					break
				}
				time.Sleep(250 * time.Millisecond)
			}
			return err
		})
}
