package main

import (
	"bufio"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/martinelli-go/martinelli/samples/browser"
	"github.com/martinelli-go/martinelli/samples/wine"
	"github.com/martinelli-go/martinelli/samples/wine/internal/site"
	"github.com/martinelli-go/martinelli/samples/wine/internal/walk"
)

// This file has "wine edge". It builds the page, starts three silos that serve it, and loads ratings, bottles and money.
// Then headless browsers run the scenarios of scenario_friends.go and scenario_devices.go. With --serve you use your own browser
// instead.

const (
	// initialBalance is the money that the page's customer starts with.
	initialBalance wine.Money = 200_00
	// bottlesPerWine is the initial stock of each wine.
	bottlesPerWine = 12
)

// webShop is the demonstration in the mode in which the silos serve the page. One customer has money.
type webShop struct {
	*demo
	wines    []site.Wine
	customer wine.UserID
	graph    *walk.Graph // built from all favourites, before the customer changes any
}

// runEdge opens the shop for browsers, and then runs the scenarios or lets a person use it.
func runEdge(ctx context.Context, o edgeOptions, stdin io.Reader, stdout io.Writer) (err error) {
	if _, err := browser.Find(); err != nil && !o.serve {
		return fmt.Errorf("%w; or use your own browser, with --serve", err)
	}

	// Print plain lines instead of progress bars, because --serve keeps printing.
	w := &webShop{demo: &demo{options: demoOptions{data: o.data, seed: o.seed, users: o.users}, progress: &progress{out: stdout, start: time.Now()}}}
	w.in, err = w.load()
	if err != nil {
		return err
	}

	w.dir, err = os.MkdirTemp("", "wine-edge-")
	if err != nil {
		return err
	}

	err = w.open(ctx)
	if err == nil && o.serve {
		err = w.serve(ctx, stdin, stdout)
	} else if err == nil {
		err = w.runScenarios(ctx, o)
	}

	if w.fleet != nil {
		err = errors.Join(err, w.fleet.checkAlive(), w.fleet.stop())
	}

	switch {
	case err != nil:
		fmt.Fprintf(stdout, "FAILED %v\nThe logs are in %s\n", err, w.dir)
		return errReported
	case o.keep:
		fmt.Fprintf(stdout, "The logs are in %s\n", w.dir)
	default:
		err = os.RemoveAll(w.dir)
	}

	if err == nil && !o.serve {
		fmt.Fprintf(stdout, "ok in %.0f s; screenshots are in %s\n", time.Since(w.progress.start).Seconds(), o.screenshotDir)
	}

	return err
}

// runScenarios begins with the scenario "friends", because the other scenario changes what everybody is recommended.
func (w *webShop) runScenarios(ctx context.Context, o edgeOptions) (err error) {
	if o.scenario != "devices" {
		err = runFriendsScenario(ctx, w, filepath.Join(o.screenshotDir, "friends"))
	}
	if o.scenario != "friends" && err == nil {
		err = runDevicesScenario(ctx, w, filepath.Join(o.screenshotDir, "devices"))
	}

	return err
}

func (w *webShop) siteDir() string { return filepath.Join(w.dir, "site") }

// url is the address of the page at the i-th silo. It fills in the login form.
func (w *webShop) url(i int, customer wine.UserID) string {
	return fmt.Sprintf("http://%s/?customer=%s", w.fleet.webAddrs[i], customer)
}

// open builds the page, starts the silos, and loads ratings, bottles and money.
func (w *webShop) open(ctx context.Context) (err error) {
	w.customer, err = chooseCustomer(w.in)
	if err != nil {
		return err
	}
	if err := addFriends(w.in); err != nil {
		return err
	}

	s := w.progress.startStep("build the page", 1)
	for _, entry := range w.in.catalogue.Wines {
		w.wines = append(w.wines, site.Wine{
			ID: wine.WineID(entry.ID), Name: entry.Name, Winery: entry.Winery, Type: entry.Type, Country: entry.Country, Price: priceOf(entry.ID),
		})
	}

	if err := site.Build(ctx, w.siteDir(), w.wines); err != nil {
		return err
	}

	s.finish("in %s", w.siteDir())

	s = w.progress.startStep("start three silos", 1)
	if err := w.start(ctx); err != nil {
		return err
	}

	disconnect, err := w.connect(ctx)
	if err != nil {
		return err
	}
	defer disconnect()

	s.finish("pages at %v", w.fleet.webAddrs)

	if err := w.stock(ctx); err != nil {
		return err
	}

	for _, friend := range []wine.UserID{alice, bob} {
		if err := wine.Joined.At(w.client, friend).Set(ctx, theirList); err != nil {
			return err
		}
	}

	ratings := map[string][]wine.Rating{}
	for _, user := range w.in.users {
		ratings[user] = slices.Concat(w.in.trainingRatings[user], w.in.heldOutRatings[user])
	}

	if err := w.rate(ctx, "load ratings", ratings); err != nil {
		return err
	}

	s = w.progress.startStep("count what is liked", 1)
	want := expectFor([]string{string(w.customer)}, w.in.favorites, nil)
	w.graph = want.graph

	if err := awaitViews(ctx, w.client, want); err != nil {
		return err
	}

	s.finish("%d wines, %d pairs", len(want.likes), len(want.together))
	return nil
}

func (w *webShop) start(ctx context.Context) error {
	f, err := newFleet(w.dir, 0, "--data", w.in.dir, "--seed", strconv.FormatUint(w.options.seed, 10), "--site", w.siteDir())
	if err != nil {
		return err
	}
	if err := f.pickWebPorts(); err != nil {
		return err
	}

	f.env = []string{secretVariable + "=" + rand.Text()}
	w.fleet = f
	return f.startAll(ctx)
}

// stock fills the cellars and the customer's wallet.
func (w *webShop) stock(ctx context.Context) error {
	s := w.progress.startStep("fill cellars and the wallet", len(w.wines))
	err := forEach(ctx, w.wines, func(ctx context.Context, entry site.Wine) error {
		return wine.GetCellar(w.client, entry.ID).Put(ctx, bottlesPerWine, entry.Price)
	})
	if err == nil {
		err = wine.GetUser(w.client, w.customer).Deposit(ctx, initialBalance)
	}
	if err == nil {
		s.finish("%d cellars; customer %s", len(w.wines), w.customer)
	}

	return err
}

// priceOf invents a price between 8.90 and 47.90: the data has none.
func priceOf(id string) wine.Money {
	h := fnv.New32a()
	h.Write([]byte(id))
	return wine.Money(890 + h.Sum32()%40*100)
}

// chooseCustomer returns a user with a few favourites, so that one more changes the recommendations.
func chooseCustomer(in *input) (wine.UserID, error) {
	for _, user := range in.users {
		if n := len(in.favorites[user]); 3 <= n && n <= 8 {
			return wine.UserID(user), nil
		}
	}

	return "", errors.New("no user has between three and eight favourites: give more --users, or other --data")
}

// serve stops or starts all silos at each line of stdin, until ctx ends.
func (w *webShop) serve(ctx context.Context, stdin io.Reader, stdout io.Writer) error {
	fmt.Fprintf(stdout, "\nOpen two of these. Each address is a device of its own:\n\n")
	for i := range silos {
		fmt.Fprintf(stdout, "    %s\n", w.url(i, w.customer))
	}

	fmt.Fprintf(stdout, "\n%s and %s share a list, and %s does not. Each needs a browser profile of their own.\n", alice, bob, carol)
	entered := make(chan struct{})
	go func() { // ends when stdin or the process ends
		for lines := bufio.NewScanner(stdin); lines.Scan(); {
			entered <- struct{}{}
		}
	}()

	for running := true; ; running = !running {
		prompt := "The silos run. Enter stops them"
		toggle := w.fleet.stop
		if !running {
			prompt = "The silos are stopped. Enter starts them"
			toggle = func() error { return w.fleet.startAll(ctx) }
		}

		fmt.Fprintf(stdout, "\n%s, and Ctrl-C ends.\n", prompt)
		select {
		case <-entered:
		case <-ctx.Done():
			return w.fleet.stop() // the silos have received the signal too, so their exit is not a crash
		}

		if err := toggle(); err != nil && ctx.Err() == nil {
			return err
		}
	}
}
