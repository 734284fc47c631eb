package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/samples/wine"
	"github.com/martinelli-go/martinelli/samples/wine/checkout"
	"github.com/martinelli-go/martinelli/samples/wine/internal/payment"
	"github.com/martinelli-go/martinelli/samples/wine/internal/walk"
)

// This file has the script of the demonstration. drive starts the payment service and three silos, and runs the steps as a
// client: photographs, ratings, purchases with a killed silo, and the final checks. An error ends the script. A failed check
// only goes into the report.

// demo is one run of the demonstration.
type demo struct {
	options        demoOptions
	in             *input
	dir            string
	fleet          *fleet
	client         *cluster.Client
	progress       *progress
	report         *report
	purchaseDriver *purchaseDriver
	guests         *guests
	payments       *payment.Server
	album          album
	// expected is the expected state after all ratings and photographs, and before the first purchase.
	expected *expectation
}

// demonstrate runs the demonstration and prints its report. The error is errReported if a check failed.
func demonstrate(ctx context.Context, o demoOptions, stdout, stderr io.Writer) (err error) {
	progressOut := stdout
	if o.json {
		progressOut = stderr
	}

	d := &demo{options: o, progress: newProgress(progressOut)}
	d.in, err = d.load()
	if err != nil {
		d.progress.close()
		return err
	}

	d.dir, err = os.MkdirTemp("", "wine-")
	if err != nil {
		d.progress.close()
		return err
	}

	d.fleet, err = newFleet(d.dir, o.port, "--data", d.in.dir, "--seed", strconv.FormatUint(o.seed, 10))
	if err != nil {
		d.progress.close()
		return errors.Join(err, os.RemoveAll(d.dir))
	}

	d.report = &report{Data: d.in.dir, Seed: o.seed, Dir: d.dir, hasThresholds: d.in.isRealData() && o.users == 0}
	if err := d.drive(ctx); err != nil {
		if ctx.Err() != nil {
			err = errors.New("it was interrupted by a signal; start it again")
		}
		d.report.check("the demonstration came to its end", err)
	}

	d.progress.close()
	d.report.Steps = d.progress.steps
	d.report.Seconds = time.Since(d.progress.start).Seconds()

	if d.report.ok() && !o.keep {
		d.report.Dir = ""
		if err := os.RemoveAll(d.dir); err != nil {
			d.report.check("the silos' directories are removed", err)
		}
	}

	if err := d.report.print(stdout, o.json); err != nil {
		return err
	}
	if !d.report.ok() {
		return errReported
	}

	return nil
}

func (d *demo) load() (*input, error) {
	s := d.progress.startStep("read the catalogue", 1)
	dir := dataDir(d.options.data)
	if dir != builtin {
		abs, err := filepath.Abs(dir)
		if err != nil {
			return nil, err
		}
		dir = abs
	}

	in, err := load(dir, d.options.seed, d.options.users)
	if err == nil {
		s.finish("%d wines, %d users, seed %d, from %s", len(in.catalogue.Wines), len(in.users), d.options.seed, in.dir)
	}

	return in, err
}

// drive starts the silos, runs all steps, and stops the silos.
func (d *demo) drive(ctx context.Context) (err error) {
	defer func() {
		err = errors.Join(err, d.fleet.checkAlive())
		s := d.progress.startStep("stop the silos", 1)
		err = errors.Join(err, d.fleet.stop())
		s.finish("none is left")
	}()

	payments, url, stopPayments, err := servePayments(d.options.seed)
	if err != nil {
		return err
	}
	defer stopPayments()

	d.payments, d.fleet.args = payments, append(d.fleet.args, "--payments", url)
	s := d.progress.startStep("start three silos", 1)
	if err := d.fleet.startAll(ctx); err != nil {
		return err
	}

	disconnect, err := d.connect(ctx)
	if err != nil {
		return err
	}
	defer disconnect()

	s.finish("%s; logs in %s", d.fleet.list(), d.dir)

	// Photographs come first. If they came later, their favourites would make the silos recompute the recommendations of all
	// users once more.
	for _, part := range []func(context.Context) error{d.uploadPhotos, d.measureHitRate, d.rateHeldOut, d.buy, d.checkAll} {
		if err := part(ctx); err != nil {
			return err
		}
	}

	return nil
}

// connect sets d.client.
func (d *demo) connect(ctx context.Context) (disconnect func(), err error) {
	log, err := os.OpenFile(filepath.Join(d.dir, "client.log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()

	client, err := cluster.Connect(ctx, cluster.Config{
		Silos: d.fleet.list(), Grains: append(wine.Shared(), checkout.Shared()...), Logger: slog.New(slog.NewTextHandler(log, nil)),
	})
	if err != nil {
		return nil, errors.Join(err, log.Close())
	}

	d.client = client
	return func() {
		client.Close()
		log.Close()
	}, nil
}

// rate loads ratings, with one call per user.
func (d *demo) rate(ctx context.Context, name string, ratings map[string][]wine.Rating) error {
	s := d.progress.startStep(name, len(ratings))
	users := make([]string, 0, len(ratings))
	n := 0
	for _, user := range d.in.users {
		if len(ratings[user]) > 0 {
			users = append(users, user)
			n = n + len(ratings[user])
		}
	}

	err := forEach(ctx, users, func(ctx context.Context, user string) error {
		defer s.add(1)

		// Rating is idempotent, so the call may be retried whatever its outcome was.
		err := retry(ctx, func(ctx context.Context) error {
			return wine.GetUser(d.client, wine.UserID(user)).Rate(ctx, ratings[user])
		})
		if err != nil {
			return fmt.Errorf("ratings of user %s: %w", user, err)
		}

		return nil
	})
	if err == nil {
		s.finish("%d ratings by %d users", n, len(users))
	}

	return err
}

// awaitConvergence waits until the views and the recommendations have caught up.
func (d *demo) awaitConvergence(ctx context.Context, name string, want *expectation) (map[string][]string, error) {
	s := d.progress.startStep(name, len(want.recs))
	if err := awaitViews(ctx, d.client, want); err != nil {
		return nil, err
	}

	views := time.Since(s.start)
	recs, err := awaitRecs(ctx, d.client, want, s)
	if err == nil {
		s.finish("%d wines, %d pairs after %.1f s; %d users' recommendations", len(want.likes), len(want.together), views.Seconds(), len(recs))
	}

	return recs, err
}

// measureHitRate loads all ratings except the held-out ones, and measures how many held-out wines are recommended.
func (d *demo) measureHitRate(ctx context.Context) error {
	expected := make(chan *expectation, 1)
	go func() { expected <- expect(d.album.favorites(d.in.training), nil) }() // while the cluster computes the same
	if err := d.rate(ctx, "load ratings but those held out", d.in.trainingRatings); err != nil {
		return err
	}

	want := <-expected
	recs, err := d.awaitConvergence(ctx, "recommend", want)
	if err != nil {
		return err
	}

	hits := walk.HitRate(d.in.training, d.in.heldOut, func(user string, _ []string) []string { return recs[user] })
	popular := walk.HitRate(d.in.training, d.in.heldOut, func(_ string, favorites []string) []string {
		return want.graph.Popular(favorites, nil, wine.Recommended)
	})
	d.report.recordHitRates(hits, popular)

	return nil
}

// rateHeldOut loads the held-out ratings, and waits for the views and recommendations to catch up.
func (d *demo) rateHeldOut(ctx context.Context) error {
	expected := make(chan *expectation, 1)
	go func() { expected <- expect(d.album.favorites(d.in.favorites), nil) }()
	if err := d.rate(ctx, "load the rest", d.in.heldOutRatings); err != nil {
		return err
	}

	d.expected = <-expected
	_, err := d.awaitConvergence(ctx, "recommend again", d.expected)
	return err
}

// uploadPhotos uploads pictures, waits until they are classified, and removes some of them and of their favourites.
func (d *demo) uploadPhotos(ctx context.Context) (err error) {
	d.album, err = d.in.uploads(d.options.seed)
	if err != nil {
		return err
	}

	s := d.progress.startStep("upload photographs", len(d.album))
	if err := d.album.upload(ctx, d.client, s); err != nil {
		return err
	}

	d.report.recordPhotos(d.album.result())
	if err := d.album.removeSome(ctx, d.client); err != nil {
		return err
	}

	s.finish("%d kept and classified; every tenth removed again", len(d.album))
	return nil
}

// buy makes the purchases, kills a silo after a third of them, and starts it again after two thirds. Guests order meanwhile.
func (d *demo) buy(ctx context.Context) error {
	m := newPurchaseDriver(d.in, d.client, d.options.seed, d.options.buyers, d.options.purchases)
	d.purchaseDriver = m
	s := d.progress.startStep("fill cellars and wallets", len(m.stock)+len(m.accounts))
	if err := m.fillCellarsAndWallets(ctx, s); err != nil {
		return err
	}

	s.finish("%d cellars, %d accounts", len(m.stock), len(m.accounts))

	d.guests = newGuests(m, d.options.seed)
	m.afterEach = func(purchases int) { d.guests.startDueOrder(ctx, purchases) }
	victim := rand.New(rand.NewPCG(d.options.seed, 0x6b696c6c)).IntN(silos)
	killed := make(chan error, 1)
	restarted := make(chan error, 1)
	var killedAt, restartedAt time.Time
	m.atThird = func() {
		killedAt, d.report.Guests.AtKill = time.Now(), int(d.guests.inFlight.Load())
		killed <- d.fleet.kill(victim)
	}

	m.atTwoThirds = func() {
		err := <-killed
		if err == nil {
			err = d.fleet.start(ctx, victim)
		}

		restartedAt = time.Now()
		restarted <- err
	}

	m.progress = d.progress.startStep("purchases, and a silo killed", m.total)
	if err := m.run(ctx); err != nil {
		return err
	}

	elapsed := time.Since(m.progress.start)
	if err := <-restarted; err != nil {
		return err
	}

	d.report.recordPurchases(m, killedAt, victim)
	m.progress.finish("%d done, %d refused, %.0f a second; silo %d was away %.1f s",
		m.counts.Done, m.counts.refused(), float64(m.total)/elapsed.Seconds(), victim+1, restartedAt.Sub(killedAt).Seconds())

	return nil
}
