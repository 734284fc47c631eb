package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/samples/wine"
	"github.com/martinelli-go/martinelli/txn"
)

// This file makes purchases from many goroutines while a silo is killed. It shows what a client does with a transaction in doubt.
// txn.IDOf returns the transaction's id from the error. The client then asks txn.Outcome, or repeats the call under txn.Retry,
// which never buys twice. resolve picks one of the two at random, so that both are used.

const (
	// purchaseAttemptTimeout is the time limit for one attempt of a purchase.
	purchaseAttemptTimeout = 2 * time.Second
	// purchaseTimeout is the time limit for a purchase, including all attempts and outcome queries.
	purchaseTimeout = 30 * time.Second
	// purchasesPerAccount is about how many purchases each account makes.
	purchasesPerAccount = 10
)

// account is a customer who buys, with the driver's record of the purchases.
type account struct {
	user      wine.UserID
	deposited wine.Money
	rng       *rand.Rand
	orders    []wine.Order // the orders that were acknowledged
	bought    map[wine.WineID]bool
	soldOut   map[wine.WineID]bool // the wines for which a purchase found no bottle
}

// purchaseDriver makes the purchases, and records their results.
type purchaseDriver struct {
	c        grains.Caller
	accounts []*account
	stock    map[wine.WineID]int64 // the initial number of bottles in each cellar
	prices   map[wine.WineID]wine.Money
	total    int
	buyers   int

	// atThird and atTwoThirds are each called once, when that share of the purchases is complete. They run on their own
	// goroutines while the purchases continue.
	atThird, atTwoThirds func()
	// afterEach is called with the number of completed purchases, and must not block.
	afterEach func(purchases int)
	progress  *step

	mu        sync.Mutex
	started   int
	completed int
	resolved  resolutions
	counts    purchaseCounts
	times     []time.Time // when each successful purchase completed
}

// purchaseCounts counts the purchases by outcome.
type purchaseCounts struct {
	Done     int `json:"done"`
	NoMoney  int `json:"no_money"`
	NoBottle int `json:"no_bottle"`
}

func (c purchaseCounts) refused() int { return c.NoMoney + c.NoBottle }

// resolutions counts how purchases in doubt were resolved.
type resolutions struct {
	ByOutcome int `json:"by_outcome"` // resolved by txn.Outcome
	ByRetry   int `json:"by_retry"`   // resolved by repeating the call under txn.Retry
}

// newPurchaseDriver chooses the buyers, their balances and the stock. Most wines are well stocked and most wallets are full, but
// one in sixteen accounts and one in twenty cellars is nearly empty.
func newPurchaseDriver(in *input, c grains.Caller, seed uint64, buyers, total int) *purchaseDriver {
	rng := rand.New(rand.NewPCG(seed, 0x6d61726b6574))
	m := &purchaseDriver{
		c: c, total: total, buyers: buyers,
		stock: map[wine.WineID]int64{}, prices: map[wine.WineID]wine.Money{},
	}

	for _, w := range in.catalogue.Wines {
		id := wine.WineID(w.ID)
		m.prices[id] = wine.Money(800 + 50*rng.IntN(64))
		m.stock[id] = int64(40 + 4*total/len(in.catalogue.Wines))

		if rng.IntN(20) == 0 {
			m.stock[id] = int64(1 + rng.IntN(3))
		}
	}

	users := slices.DeleteFunc(slices.Clone(in.users), func(user string) bool { return len(in.favorites[user]) == 0 })
	rng.Shuffle(len(users), func(i, j int) { users[i], users[j] = users[j], users[i] })

	for i, user := range users[:min(len(users), max(buyers, total/purchasesPerAccount))] {
		a := &account{
			user: wine.UserID(user), rng: rand.New(rand.NewPCG(seed, uint64(i))), bought: map[wine.WineID]bool{}, soldOut: map[wine.WineID]bool{},
			deposited: 4000 * purchasesPerAccount * 2,
		}

		if i%16 == 3 {
			a.deposited = 4000
		}

		m.accounts = append(m.accounts, a)
	}

	return m
}

// fillCellarsAndWallets adds the initial bottles and money. Each call is a transaction, so it can be retried under its id.
func (m *purchaseDriver) fillCellarsAndWallets(ctx context.Context, s *step) error {
	type fill func(ctx context.Context) error
	var fills []fill
	for id, bottles := range m.stock {
		fills = append(fills, func(ctx context.Context) error { return wine.GetCellar(m.c, id).Put(ctx, bottles, m.prices[id]) })
	}

	for _, a := range m.accounts {
		fills = append(fills, func(ctx context.Context) error { return wine.GetUser(m.c, a.user).Deposit(ctx, a.deposited) })
	}

	return forEach(ctx, fills, func(ctx context.Context, f fill) error {
		defer s.add(1)
		return callOnce(ctx, f)
	})
}

// callOnce retries a transactional call until it gets a definite result. Once the outcome is in doubt, it retries under the same
// transaction id, so that the call takes effect at most once.
func callOnce(ctx context.Context, call func(ctx context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, purchaseTimeout)
	defer cancel()

	retryCtx := ctx
	for {
		attemptCtx, cancel := context.WithTimeout(retryCtx, purchaseAttemptTimeout)
		err := call(attemptCtx)
		cancel()

		if !isTransient(err) {
			return err
		}

		if id, inDoubt := txn.IDOf(err); inDoubt {
			retryCtx = txn.Retry(ctx, id)
		}

		if sleep(ctx, 20*time.Millisecond) != nil {
			return err
		}
	}
}

// run runs the buyers until the total number of purchases is complete.
func (m *purchaseDriver) run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	for n := range m.buyers {
		g.Go(func() error {
			for round := 0; ; round++ {
				// Each buyer has its own accounts: numbers n, n + buyers, and so on.
				ownAccounts := (len(m.accounts) - n + m.buyers - 1) / m.buyers
				if ownAccounts <= 0 || !m.next() {
					return nil
				}

				a := m.accounts[n+round%ownAccounts*m.buyers]
				if err := m.buy(ctx, a); err != nil {
					return fmt.Errorf("purchase of %s: %w", a.user, err)
				}

				m.recordCompletion()
			}
		})
	}

	return g.Wait()
}

// next claims one of the remaining purchases, and reports whether there was one.
func (m *purchaseDriver) next() bool {
	m.mu.Lock()
	defer m.mu.Unlock()

	if m.started == m.total {
		return false
	}

	m.started++
	return true
}

func (m *purchaseDriver) recordCompletion() {
	m.progress.add(1)
	m.mu.Lock()
	defer m.mu.Unlock()

	m.completed++
	m.afterEach(m.completed)

	switch m.completed {
	case max(1, m.total/3):
		go m.atThird()
	case max(2, m.total*2/3):
		go m.atTwoThirds()
	}
}

// buy purchases one recommended wine, and waits until the outcome is known.
func (m *purchaseDriver) buy(ctx context.Context, a *account) error {
	ctx, cancel := context.WithTimeout(ctx, purchaseTimeout)
	defer cancel()

	id, err := m.choose(ctx, a)
	if err != nil {
		return err
	}

	order, err := m.purchase(ctx, a, id)
	m.mu.Lock()
	defer m.mu.Unlock()

	switch {
	case err == nil:
		m.counts.Done++
		m.times = append(m.times, time.Now())
		a.orders = append(a.orders, order)
		a.bought[id] = true
	case errors.Is(err, wine.ErrNoMoney):
		m.counts.NoMoney++
	case errors.Is(err, wine.ErrNoBottle):
		m.counts.NoBottle++
		a.soldOut[id] = true
	default:
		return err
	}

	return nil
}

// choose picks one of the account's recommendations, preferring wines that were not sold out. It waits for a wine that the
// account has not bought yet, because the replica that answers may not have seen the last purchase.
func (m *purchaseDriver) choose(ctx context.Context, a *account) (wine.WineID, error) {
	for {
		var recs []wine.WineID
		err := retry(ctx, func(ctx context.Context) error {
			all, err := wine.Recs.At(m.c, a.user).All(ctx)
			if err == nil {
				recs = slices.Collect(all)
			}
			return err
		})
		if err != nil {
			return "", fmt.Errorf("read the recommendations: %w", err)
		}

		recs = slices.DeleteFunc(recs, func(id wine.WineID) bool { return a.bought[id] })
		candidates := slices.DeleteFunc(slices.Clone(recs), func(id wine.WineID) bool { return a.soldOut[id] })
		if len(candidates) == 0 {
			candidates = recs // a bottle may be available again
		}

		if len(candidates) > 0 {
			return candidates[a.rng.IntN(len(candidates))], nil
		}
		if err := sleep(ctx, 20*time.Millisecond); err != nil {
			return "", fmt.Errorf("nothing is recommended that was not bought: %w", err)
		}
	}
}

// purchase buys the wine, and returns the order or the shop's error. It retries a call that was not executed, and uses resolve
// for a call whose outcome is in doubt.
func (m *purchaseDriver) purchase(ctx context.Context, a *account, id wine.WineID) (wine.Order, error) {
	call := func(ctx context.Context) (wine.Order, error) {
		ctx, cancel := context.WithTimeout(ctx, purchaseAttemptTimeout)
		defer cancel()
		return wine.GetUser(m.c, a.user).Purchase(ctx, id)
	}

	order, err := call(ctx)
	for isTransient(err) {
		if txID, inDoubt := txn.IDOf(err); inDoubt {
			var final bool
			order, final, err = m.resolve(ctx, a, txID, call, err)
			if final {
				return order, err
			}
		}

		if sleep(ctx, 20*time.Millisecond) != nil {
			return order, err
		}

		order, err = call(ctx)
	}

	return order, err
}

// resolve determines the outcome of a purchase that is in doubt. final is false if the transaction was aborted, or was not
// executed under its id. It is then safe to buy again.
func (m *purchaseDriver) resolve(ctx context.Context, a *account, txID txn.ID,
	call func(context.Context) (wine.Order, error), inDoubtErr error) (order wine.Order, final bool, err error) {
	useOutcome := a.rng.IntN(2) == 0
	for err = inDoubtErr; ; {
		if sleep(ctx, 20*time.Millisecond) != nil {
			return order, true, fmt.Errorf("transaction in doubt was not resolved in time: %w", err)
		}

		if useOutcome {
			var result txn.Result
			result, err = m.outcome(ctx, txID)
			switch {
			case err != nil && isTransient(err):
				continue
			case err != nil:
				return order, true, err
			case result == txn.Aborted:
				m.countResolution(func(r *resolutions) { r.ByOutcome++ })
				return order, false, inDoubtErr
			case result != txn.Committed:
				return order, true, fmt.Errorf("its outcome is %v: %w", result, inDoubtErr)
			}

			m.countResolution(func(r *resolutions) { r.ByOutcome++ })
			useOutcome = false
			order, err = m.replyOf(ctx, txID, call)

			return order, true, err
		}

		order, err = call(txn.Retry(ctx, txID))
		if isTransient(err) && !errors.Is(err, txn.ErrAborted) {
			continue
		}

		m.countResolution(func(r *resolutions) { r.ByRetry++ })
		return order, !errors.Is(err, txn.ErrAborted), err
	}
}

func (m *purchaseDriver) outcome(ctx context.Context, txID txn.ID) (txn.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, purchaseAttemptTimeout)
	defer cancel()
	return txn.Outcome(ctx, m.c, txID)
}

// replyOf gets the order of a purchase that is known to be committed.
func (m *purchaseDriver) replyOf(ctx context.Context, txID txn.ID, call func(context.Context) (wine.Order, error)) (order wine.Order, err error) {
	err = retry(ctx, func(ctx context.Context) error {
		order, err = call(txn.Retry(ctx, txID))
		return err
	})
	return order, err
}

func (m *purchaseDriver) countResolution(count func(*resolutions)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	count(&m.resolved)
}

// outage returns the longest interval after since without a successful purchase.
func (m *purchaseDriver) outage(since time.Time) time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()

	times := slices.Clone(m.times)
	slices.SortFunc(times, time.Time.Compare)
	var longest time.Duration
	for _, t := range times {
		if t.After(since) {
			longest = max(longest, t.Sub(since))
			since = t
		}
	}

	return longest
}

// bought returns the wines that each account has bought, according to the driver's records.
func (m *purchaseDriver) bought() map[string][]string {
	all := map[string][]string{}
	for _, a := range m.accounts {
		for _, o := range a.orders {
			all[string(a.user)] = append(all[string(a.user)], string(o.Wine))
		}
	}

	return all
}
