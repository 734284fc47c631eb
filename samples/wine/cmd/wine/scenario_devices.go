package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"

	"github.com/martinelli-go/martinelli/samples/wine"
	"github.com/martinelli-go/martinelli/samples/wine/internal/label"
	"github.com/martinelli-go/martinelli/samples/wine/internal/site"
)

// This file has the scenario "devices" of "wine edge". Each method in the list of runDevicesScenario is a step: it acts in the
// browsers, waits for what they must show, and returns a note for the progress output. After the first error the devices do
// nothing, and scenarioRunner.execute reports it.

// reloadAfter is how many writes are acknowledged before reloadInBurst reloads the page.
const reloadAfter = 10

// devicesScenario is the scenario of one customer with two browsers, which keep working while all silos are stopped.
type devicesScenario struct {
	*scenarioRunner
	laptop, phone *device

	favorites []string // what the customer's favourites should be
	removed   []string // the favourites that the customer has removed
	photo     wine.PhotoID
	photoWine string
}

// runDevicesScenario runs the devicesScenario.
func runDevicesScenario(ctx context.Context, w *webShop, screenshotDir string) error {
	s := &devicesScenario{scenarioRunner: &scenarioRunner{webShop: w}, favorites: slices.Clone(w.in.favorites[string(w.customer)])}
	s.laptop, s.phone = s.newDevice("laptop"), s.newDevice("phone")

	return s.execute(ctx, screenshotDir, []scenarioStep{
		{"sign in", s.signIn},
		{"stop all silos", s.stopSilos},
		{"share favourites offline", s.shareFavorites},
		{"choose a photograph offline", s.choosePhoto},
		{"try to buy offline", s.buyOffline},
		{"reload offline", s.reloadOffline},
		{"reload in a burst of writes", s.reloadInBurst},
		{"meet again offline", s.reconnectDevices},
		{"start the silos again", s.startSilos},
		{"buy a bottle", s.buyOnline},
		{"take a new build", s.loadNewBuild},
	})
}

// recommended returns what a device that is offline should recommend, best first.
func (s *devicesScenario) recommended() []string {
	return s.graph.Recommend(s.favorites, nil, wine.Recommended)
}

// awaitFavorites waits until a device that is offline shows the favourites, and the recommendations that follow from them.
func (s *devicesScenario) awaitFavorites(ctx context.Context, d *device) {
	d.awaitRows(ctx, "favorites", s.favorites)
	d.awaitRows(ctx, "recs", s.recommended())
}

func (s *devicesScenario) title(id string) string {
	entry, _ := s.in.catalogue.Wine(id)
	return entry.Title()
}

func (s *devicesScenario) signIn(ctx context.Context) string {
	s.laptop.open(ctx, s.dir, s.url(0, s.customer), 1280, 800)
	s.phone.open(ctx, s.dir, s.url(1, s.customer), 390, 2200)
	var times []float64
	s.forEachDevice(func(d *device) {
		d.await(ctx, "navigator.serviceWorker.controller")
		d.click(ctx, "#login button")
		times = append(times, d.firstDrawMillis(ctx))
	})

	s.forEachDevice(func(d *device) {
		d.awaitText(ctx, "#connection", "Online")
		d.awaitText(ctx, "#peers", "1 other device")
		d.awaitText(ctx, "#balance", "200.00")
		s.awaitFavorites(ctx, d)
	})

	return fmt.Sprintf("a laptop at silo 1 and a phone at silo 2; first output after %.0f and %.0f ms", times[0], times[1])
}

func (s *devicesScenario) stopSilos(ctx context.Context) string {
	s.do(s.fleet.stop)
	s.forEachDevice(func(d *device) {
		d.awaitText(ctx, "#connection", "Offline")
		d.awaitText(ctx, "#peers", "1 other device")
		s.awaitFavorites(ctx, d)
	})

	return "both are offline, and still connected to each other"
}

// shareFavorites tests that the silos apply each change only once. The phone removes a wine that the laptop has added, and both
// will push both changes. A second application of the addition would not be covered by the removal, so the wine would be back.
func (s *devicesScenario) shareFavorites(ctx context.Context) string {
	before := s.recommended()
	s.check(len(before) >= 2, "too few wines are recommended: give more --users")
	if s.err != nil {
		return ""
	}

	kept := before[0]
	addedThenRemoved := before[1]
	old := s.favorites[0]

	for _, id := range []string{kept, addedThenRemoved} {
		s.laptop.addFavorite(ctx, id, s.title(id))
		s.favorites = append(s.favorites, id)
		s.forEachDevice(func(d *device) { s.awaitFavorites(ctx, d) })
	}

	for _, id := range []string{addedThenRemoved, old} {
		s.phone.clickInRow(ctx, "favorites", id, "removeFavorite")
		s.favorites, s.removed = without(s.favorites, id), append(s.removed, id)
		s.forEachDevice(func(d *device) { s.awaitFavorites(ctx, d) })
	}

	fresh := without(s.recommended(), before...)
	s.check(len(fresh) > 0, "the recommendations have not changed")
	return fmt.Sprintf("2 added on the laptop, 2 removed on the phone; both show that, and %d of their recommendations changed", len(fresh))
}

func without(all []string, ids ...string) []string {
	return slices.DeleteFunc(slices.Clone(all), func(id string) bool { return slices.Contains(ids, id) })
}

func (s *devicesScenario) choosePhoto(ctx context.Context) string {
	s.do(func() error {
		known, _ := splitPhotographs(s.in.catalogue, s.options.seed)

		// A photograph does not bring back a favourite that was removed.
		known = without(known, slices.Concat(s.favorites, s.removed)...)
		if len(known) == 0 {
			return errors.New("the catalogue has too few photographs: give other --data")
		}

		s.photoWine = known[0]
		original, err := s.in.catalogue.Photo(s.photoWine)
		if err != nil {
			return err
		}

		jpeg, err := label.Disturb(original, rand.New(rand.NewPCG(1, 1)))
		if err != nil {
			return err
		}

		s.photo = wine.PhotoIDOf(jpeg)
		file := filepath.Join(s.dir, "bottle.jpg")
		if err := os.WriteFile(file, jpeg, 0o600); err != nil {
			return err
		}

		return s.laptop.page.SetFiles(ctx, "#file", file)
	})

	s.laptop.awaitText(ctx, "#photos", "Waits on this device")
	return "it waits on the laptop"
}

func (s *devicesScenario) buyOffline(ctx context.Context) string {
	s.phone.click(ctx, "#recs [data-action=buy]")
	s.phone.awaitText(ctx, "#notice", "You are offline. Buying needs a connection")
	return "the page says that buying needs a connection"
}

func (s *devicesScenario) reloadOffline(ctx context.Context) string {
	var pending string
	s.laptop.eval(ctx, `$("pending").textContent`, &pending)
	ms := s.laptop.reload(ctx)
	s.awaitFavorites(ctx, s.laptop)
	s.laptop.awaitText(ctx, "#pending", pending)
	s.laptop.awaitText(ctx, "#photos", "Waits on this device")
	s.laptop.awaitText(ctx, "#peers", "No other devices") // until they reconnect

	return fmt.Sprintf("first output after %.0f ms; the laptop has its favourites and its photograph, and %s", ms, pending)
}

// burst is a script that adds favourites in an endless loop, and records each acknowledgement in storage that survives a reload.
const burst = `void (async wines => {
	for (let i = 0; ; i++) {
		await page.shop.addFavorite(wines[i %% wines.length]);
		sessionStorage.acknowledged = i + 1;
	}
})(%s)`

// reloadInBurst runs while the laptop has no peer, so only its own store can keep the writes.
func (s *devicesScenario) reloadInBurst(ctx context.Context) string {
	var wines []string
	for _, entry := range s.wines {
		wines = append(wines, string(entry.ID))
	}

	// Wines that were removed stay removed.
	wines = without(wines, slices.Concat(s.favorites, s.removed, []string{s.photoWine})...)
	s.check(len(wines) > 0, "the catalogue has too few wines: give other --data")
	wines = wines[:min(len(wines), wine.MaxFavorites-len(s.favorites)-1)] // the photograph adds one
	s.laptop.eval(ctx, fmt.Sprintf(burst, jsLiteral(wines)), nil)
	s.laptop.await(ctx, "sessionStorage.acknowledged >= %d", reloadAfter)
	s.laptop.reload(ctx)
	var acknowledged int
	s.laptop.eval(ctx, "+sessionStorage.acknowledged", &acknowledged)

	if s.err != nil {
		return ""
	}

	// The interrupted write may have been applied fully, partly or not at all. Repeating it makes the state certain.
	s.favorites = append(s.favorites, wines[:min(acknowledged+1, len(wines))]...)
	s.laptop.eval(ctx, fmt.Sprintf("page.shop.addFavorite(%s)", jsLiteral(wines[acknowledged%len(wines)])), nil)
	s.awaitFavorites(ctx, s.laptop)

	return fmt.Sprintf("%d writes were acknowledged, and none of those is lost", acknowledged)
}

func (s *devicesScenario) reconnectDevices(ctx context.Context) string {
	connectDirectly(ctx, s.laptop, s.phone, byMessage)
	s.awaitFavorites(ctx, s.phone)
	return "the laptop invites the phone, which then has those writes too"
}

func (s *devicesScenario) startSilos(ctx context.Context) string {
	s.do(func() error { return s.fleet.startAll(ctx) })
	s.favorites = append(s.favorites, s.photoWine)
	s.forEachDevice(func(d *device) {
		d.awaitText(ctx, "#connection", "Online")
		d.awaitText(ctx, "#pending", "No changes wait")
		d.awaitText(ctx, "#photos", "Recognised")
		d.awaitText(ctx, "#peers", "1 other device")
		d.await(ctx, `document.querySelector("#photos img").naturalWidth`)
		d.awaitRows(ctx, "favorites", s.favorites)
		d.awaitRows(ctx, "refused", nil)
	})

	s.checkAtSilos(ctx, nil)
	return fmt.Sprintf("%d favourites and one upload have arrived once; the photograph shows %s", len(s.favorites), s.title(s.photoWine))
}

func (s *devicesScenario) buyOnline(ctx context.Context) string {
	recs := s.phone.rows(ctx, "recs")
	s.check(len(recs) > 0, "nothing is recommended")
	if s.err != nil {
		return ""
	}

	s.phone.clickInRow(ctx, "recs", recs[0], "buy")
	s.phone.awaitText(ctx, "#notice", "You have bought")
	left := initialBalance - priceOf(recs[0])
	s.forEachDevice(func(d *device) {
		d.awaitRows(ctx, "orders", []string{string(s.customer) + "#1"})
		d.awaitText(ctx, "#balance", fmt.Sprintf("%d.%02d", left/100, left%100))
	})

	s.checkAtSilos(ctx, recs[:1])
	return fmt.Sprintf("%s; both show the order and the wallet", s.title(recs[0]))
}

// checkAtSilos compares the silos' state with a recomputation, and then checks that the devices show the same recommendations.
func (s *devicesScenario) checkAtSilos(ctx context.Context, bought []string) {
	favorites := maps.Clone(s.in.favorites)
	favorites[string(s.customer)] = slices.Sorted(slices.Values(s.favorites))
	want := expectFor([]string{string(s.customer)}, favorites, map[string][]string{string(s.customer): bought})
	s.do(func() error { return s.checkCustomer(ctx, want, bought) })
	s.forEachDevice(func(d *device) { d.awaitRows(ctx, "recs", want.recs[string(s.customer)]) })
}

// loadNewBuild changes the catalogue. The reload finds the new build, and the next one runs it.
func (s *devicesScenario) loadNewBuild(ctx context.Context) string {
	const name = "Cuvée <b>Nouvelle</b>" // the markup must be shown literally
	s.do(func() error {
		return site.Write(s.siteDir(), append(slices.Clone(s.wines), site.Wine{ID: "new", Name: name, Winery: "The wine shop"}))
	})
	s.laptop.reload(ctx)
	s.laptop.click(ctx, "#reload")
	s.laptop.await(ctx, `catalogue.has("new") && window.firstOutput`)
	s.laptop.do(func() error { return s.laptop.page.Type(ctx, "#search", "cuvee nouvelle") })
	s.laptop.awaitText(ctx, "#found", name)
	s.laptop.awaitText(ctx, "#connection", "Online")
	s.laptop.awaitRows(ctx, "favorites", s.favorites)

	return "the laptop offers it, and keeps its data"
}
