package fair

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
	"github.com/martinelli-go/martinelli/integration/internal/stats"
	"github.com/martinelli-go/martinelli/integration/suites/devices"
	"github.com/martinelli-go/martinelli/integration/suites/sessions"
)

// This file has the twenty users whose latency is measured. They run in the benchmark's own process. fair first calls
// capacity, and then ask in each round.

const (
	// Each of the users has as many desks as it has requests on their way when it finds the capacity.
	honest, desks = 20, 8
	// answerTime is how long a user waits for an answer.
	answerTime = 10 * time.Second
	// loginEvery is how often a user opens one more session, and closes it.
	loginEvery = 100 * time.Millisecond
	// largeKey names a set of 256 KiB, which the flood reads.
	largeKey = "large"
)

// users are the principals that behave. Each has a client and a device; the silos share them.
type users struct {
	urls    []string
	all     []*cluster.Client
	devices []*edge.Node
}

func nameOf(user int) string { return fmt.Sprint("user-", user) }

func tokenOf(user int) func(context.Context) (string, error) {
	return func(context.Context) (string, error) { return nameOf(user), nil }
}

func (u *users) login(ctx context.Context, user int) (*cluster.Client, error) {
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()

	return cluster.Connect(ctx, cluster.Config{
		Silos: u.urls[user%len(u.urls)], Token: tokenOf(user),
		Grains: devices.Shared(), Logger: rig.Quiet,
	})
}

// connect returns the users that are connected, also with an error.
func connect(ctx context.Context, urls []string) (*users, error) {
	u := &users{urls: urls}
	for user := range honest {
		c, err := u.login(ctx, user)
		if err != nil {
			return u, err
		}

		u.all = append(u.all, c)
		n, err := edge.Open(ctx, edge.Config{Grains: devices.Shared(), Sync: urls[user%len(urls)], Token: tokenOf(user)})
		if err != nil {
			return u, err
		}

		u.devices = append(u.devices, n)
	}

	var notes []string
	for i := range 256 {
		notes = append(notes, fmt.Sprintf("%01024d", i))
	}

	return u, devices.Shouts.At(u.all[0], largeKey).Add(ctx, notes...)
}

func (u *users) close() {
	for _, c := range u.all {
		_ = c.Close() // The silos end next.
	}

	for _, n := range u.devices {
		_ = n.Close() // It has stored nothing.
	}
}

// request makes one request. Six in ten are plain calls. The others commit a transaction, write a variable, read it, or push a
// change.
func (u *users) request(ctx context.Context, user int) (err error) {
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()

	c := u.all[user]
	switch desk := sessions.GetDesk(c, int64(user*desks+rand.N(desks))); rand.N(10) {
	case 0:
		_, err = desk.Add(ctx, 1)
	case 1:
		err = devices.Clicks.At(c, nameOf(user)).Add(ctx, 1)
	case 2:
		_, err = devices.Clicks.At(c, nameOf(user)).Value(ctx)
	case 3:
		err = devices.Clicks.At(u.devices[user], nameOf(user)).Add(ctx, 1)
		if err == nil {
			err = u.devices[user].Flush(ctx)
		}
	default:
		_, err = desk.Echo(ctx, make([]byte, 100))
	}

	return err
}

// capacity returns how many requests are answered in a second.
func (u *users) capacity(ctx context.Context, d time.Duration) (float64, error) {
	var answered atomic.Int64
	var all sync.WaitGroup
	errs := make([]error, honest*desks)
	began := time.Now()
	for i := range errs {
		all.Go(func() {
			for ; errs[i] == nil && time.Since(began) < d; answered.Add(1) {
				errs[i] = u.request(ctx, i/desks)
			}
		})
	}

	all.Wait()
	return float64(answered.Load()) / time.Since(began).Seconds(), errors.Join(errs...)
}

// ask makes requests at a rate, whether answers come or not. It returns the p99 of those after the warm-up, in nanoseconds from
// when each was due, and the errors of all.
func (u *users) ask(ctx context.Context, rate float64, warm, d time.Duration) (p99 float64, errs []error) {
	var mu sync.Mutex
	var times []time.Duration
	note := func(took time.Duration, counts bool, err error) {
		mu.Lock()
		defer mu.Unlock()

		if err != nil {
			errs = append(errs, err)
		}
		if counts {
			times = append(times, took)
		}
	}

	var all sync.WaitGroup
	began := time.Now()
	login := time.Duration(0)
	for at := time.Duration(0); at < warm+d && ctx.Err() == nil; at += time.Duration(rand.ExpFloat64() / rate * float64(time.Second)) {
		due := began.Add(at)
		user := rand.N(honest)
		counts := at >= warm
		time.Sleep(time.Until(due))
		all.Go(func() {
			err := u.request(ctx, user)
			note(time.Since(due), counts, err)
		})

		if at >= login {
			login += loginEvery
			all.Go(func() {
				c, err := u.login(ctx, user)
				if err == nil {
					err = c.Close()
				}
				note(0, false, err)
			})
		}
	}

	all.Wait()
	if len(times) == 0 {
		return 0, append(errs, errors.New("no request was made"))
	}

	return float64(stats.Quantile(times, 0.99)), errs
}
