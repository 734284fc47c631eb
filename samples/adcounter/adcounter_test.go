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

	"github.com/martinelli-go/martinelli/cluster/edge"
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

// phone is a Phone and its device.
type phone struct {
	*adcounter.Phone
	*graintest.Device
	allowance uint64
}

func newPhone(c *graintest.Cluster, allowance uint64) *phone {
	d := c.DeviceWith("phone", edge.Config{Grains: adcounter.Shared()})
	return &phone{adcounter.NewPhone(d.Node, allowance), d, allowance}
}

func (p *phone) restart() {
	p.Restart()
	p.Phone = adcounter.NewPhone(p.Node, p.allowance)
}

func (p *phone) synchronise(t *testing.T) {
	t.Helper()
	require.NoError(t, p.Flush(t.Context()))
	time.Sleep(time.Second) // simulated: the offers follow
	require.NoError(t, p.Refill(t.Context()))
}

func (p *phone) page(t *testing.T) []adcounter.Offer {
	t.Helper()
	page, err := p.Show(t.Context())
	require.NoError(t, err)
	return page
}

func (p *phone) show(t *testing.T, pages int) (impressions int) {
	t.Helper()
	for range pages {
		impressions += len(p.page(t))
	}
	return impressions
}

// booked runs a test in simulated time, with an order of 10 impressions and a phone whose allowance is 4.
func booked(t *testing.T, silos int, o adcounter.Offer, test func(*testing.T, *graintest.Cluster, *phone)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, silos, adcounter.Grains())
		p := newPhone(c, 4)
		require.NoError(t, adcounter.Book(t.Context(), c, o, 10))
		p.synchronise(t)
		test(t, c, p)
	})
}

func counted(ctx context.Context, at variable.Place, o adcounter.Offer) (int, error) {
	n, err := adcounter.Counted.At(at, o.Contract.Ad).Value(variable.WithLevel(ctx, variable.All))
	return int(n), err
}

func TestAnOfferNeedsAnAdvertisementAndItsContract(t *testing.T) {
	booked(t, 3, plain, func(t *testing.T, c *graintest.Cluster, p *phone) {
		require.NoError(t, adcounter.Ads.On(c).Set(t.Context(), "unsold", "Buy this"))
		require.NoError(t, adcounter.Contracts.On(c).Add(t.Context(), adcounter.Contract{Ad: "unwritten"}))
		p.synchronise(t)
		require.Equal(t, []adcounter.Offer{plain}, p.page(t))
		require.NoError(t, adcounter.Contracts.On(c).Remove(t.Context(), plain.Contract))
		p.synchronise(t)
		require.Empty(t, p.page(t))
	})
}

func TestWithdrawalFollowsARaisedOrder(t *testing.T) {
	booked(t, 3, plain, func(t *testing.T, c *graintest.Cluster, p *phone) {
		require.Equal(t, 9, p.show(t, 9))
		p.synchronise(t)
		require.NoError(t, adcounter.Ordered.At(c, "tea").Set(variable.WithLevel(t.Context(), variable.Majority), 12))

		for range 3 {
			require.Len(t, p.page(t), 1)
			p.synchronise(t)
		}

		require.Empty(t, p.page(t))
	})
}

// Phones run side by side, go offline and lose replies, while silos die and lose each other.
func TestEveryImpressionCountsOnce(t *testing.T) {
	t.Parallel()

	const ordered = 150
	var mu sync.Mutex
	var shown map[adcounter.Offer]int
	var phones []*phone

	use := func(ctx context.Context, p *phone) error {
		ctx, cancel := context.WithTimeout(ctx, 300*time.Millisecond) // a slower reply is lost
		defer cancel()

		page, err := p.Show(ctx)
		mu.Lock()
		for _, o := range page {
			shown[o]++
		}
		mu.Unlock()

		return errors.Join(err, p.Refill(ctx), p.Flush(ctx))
	}

	program := func(ctx context.Context, c *graintest.Cluster, _ *rand.Rand) {
		shown = map[adcounter.Offer]int{}
		phones = nil
		if err := errors.Join(adcounter.Book(ctx, c, plain, ordered), adcounter.Book(ctx, c, bounded, ordered)); err != nil {
			t.Error(err)
		}

		var all sync.WaitGroup
		for range 4 {
			p := newPhone(c, 3)
			phones = append(phones, p)

			all.Go(func() {
				for i := range 50 {
					[]func(){p.Connect, p.Connect, p.LoseAnswers, p.Connect, p.Disconnect, p.Connect}[i%6]()
					err := use(ctx, p)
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
			err = errors.Join(err, use(ctx, p))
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
				err = complete(ctx, c)
				if err == nil {
					break
				}
				time.Sleep(250 * time.Millisecond)
			}

			return err
		})
}
