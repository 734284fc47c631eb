package web

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
)

// This file has the part purchases, which checks that an HTTP call with an idempotency key takes effect exactly once,
// however often it is repeated and while silos are killed.

// funds is what each buyer begins with. It is more than it spends, so that a second charge would succeed.
const funds = 1_000_000

// market is three silos with disks, and those who buy there.
type market struct {
	urls                    [3]atomic.Value
	bought, wrong, repeated atomic.Int64
	// allowed is how many purchases may end before the next kill. So each kill finds some on their way.
	allowed atomic.Int64
}

// purchases buys while each silo in turn is killed and started again. A purchase is a transaction over the accounts of the buyer
// and of the item. It is repeated at a random silo until it has an answer, and once more when all kills are over.
func (r *run) purchases(ctx context.Context) error {
	each, kills := 1000/callers, 6
	if r.Short {
		each = 10
		kills = 1
	}

	var m market
	silos, err := rig.Spawn(ctx, len(m.urls), r.Dir, rig.Role(siloRole))
	if err != nil {
		return err
	}
	defer silos.Kill()

	for i, p := range silos.Silos {
		m.urls[i].Store(p.Ready)
	}

	all, running := errgroup.WithContext(ctx)
	all.Go(func() error { return m.buy(running, each) })

	all.Go(func() error {
		defer m.allowed.Store(math.MaxInt64)

		for kill := range kills {
			due := func(kill int) int64 { return int64((kill + 1) * callers * each / (kills + 1)) }
			m.allowed.Store(due(kill+1) - 2*callers)

			for m.bought.Load() < due(kill) {
				if !backoff.Sleep(running, time.Millisecond) {
					return running.Err()
				}
			}

			i := kill % len(m.urls)
			silos.Silos[i].Kill()
			if err := silos.Restart(ctx, i); err != nil {
				return err
			}

			m.urls[i].Store(silos.Silos[i].Ready)
		}

		return nil
	})

	if err := all.Wait(); err != nil {
		return err
	}
	if err := m.buy(ctx, each); err != nil {
		return err
	}

	a, err := m.insist(ctx, "tea/Balance", "", "")
	if err != nil {
		return err
	}

	counted, err := strconv.Atoi(a.body)
	r.Exactly(fmt.Sprintf("purchases that have counted, over %d kills", kills), counted, callers*each)
	r.AtMost("purchases with a wrong answer", float64(m.wrong.Load()), 0)
	r.Figure("requests that had to be repeated", float64(m.repeated.Load()))

	return err
}

// buy makes all purchases. Each answer is the buyer's balance, so it shows one that has counted twice, or not at all.
func (m *market) buy(ctx context.Context, each int) error {
	all, ctx := errgroup.WithContext(ctx)
	for buyer := range callers {
		all.Go(func() error {
			_, err := m.insist(ctx, fmt.Sprint(buyer, "/Deposit"), fmt.Sprint("funds-", buyer), fmt.Sprintf(`{"amount":%d}`, funds))
			for n := 1; n <= each && err == nil; n++ {
				for m.bought.Load() >= m.allowed.Load() && backoff.Sleep(ctx, 10*time.Millisecond) {
				}

				var a answer
				a, err = m.insist(ctx, fmt.Sprint(buyer, "/Purchase"), fmt.Sprint("order-", buyer, "-", n), `{"item":"tea","price":1}`)
				m.bought.Add(1)

				if a.body != strconv.Itoa(funds-n) {
					m.wrong.Add(1)
				}
			}

			return err
		})
	}

	return all.Wait()
}

// insist calls an account until a silo has an answer.
func (m *market) insist(ctx context.Context, path, key, body string) (answer, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()

	for first := true; ; first = false {
		a, err := post(ctx, m.urls[rand.N(len(m.urls))].Load().(string)+"/api/grains/web.Account/"+path, key, body)
		if a.status != 0 && a.status < http.StatusServiceUnavailable {
			return a, err
		}

		if first {
			m.repeated.Add(1)
		}

		if !backoff.Sleep(ctx, 50*time.Millisecond) {
			return a, errors.Join(err, ctx.Err())
		}
	}
}
