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

// This file has the story "devices" of "wine edge". Each method in the list of playDevices is a scene: it acts in the
// browsers, waits for what they must show, and returns a note for the progress output. After the first error the devices do
// nothing, and stage.play reports it.

// reloadAfter is how many writes of the burst are acknowledged before the page is reloaded.
const reloadAfter = 10

// story is one customer with two browsers, which go on while all silos are stopped.
type story struct {
	*stage
	laptop, phone *device

	favorites  []string // what the customer's favourites should be
	removed    []string // the favourites that the customer has removed
	photo      wine.PhotoID
	photoShows string
}

// playDevices plays that story.
func playDevices(ctx context.Context, w *webShop, shots string) error {
	s := &story{stage: &stage{webShop: w}, favorites: slices.Clone(w.in.favorites[string(w.customer)])}
	s.laptop, s.phone = s.newDevice("laptop"), s.newDevice("phone")

	return s.play(ctx, shots, []scene{
		{"sign in", s.signIn},
		{"stop all silos", s.stopSilos},
		{"share favourites offline", s.shareFavorites},
		{"choose a photograph offline", s.choosePhoto},
		{"try to buy offline", s.buyOffline},
		{"reload offline", s.reloadOffline},
		{"reload in a burst of writes", s.reloadInBurst},
		{"meet again offline", s.meetAgain},
		{"start the silos again", s.startSilos},
		{"buy a bottle", s.buyOnline},
		{"take a new build", s.takeNewBuild},
	})
}

// recommended returns what a device that is offline should recommend, best first.
func (s *story) recommended() []string { return s.graph.Recommend(s.favorites, nil, wine.Recommended) }

// shows waits until a device that is offline shows the favourites, and the recommendations that follow from them.
func (s *story) shows(ctx context.Context, d *device) {
	d.lists(ctx, "favorites", s.favorites)
	d.lists(ctx, "recs", s.recommended())
}

func (s *story) title(id string) string {
	entry, _ := s.in.catalogue.Wine(id)
	return entry.Title()
}

func (s *story) signIn(ctx context.Context) string {
	s.laptop.open(ctx, s.dir, s.url(0, s.customer), 1280, 800)
	s.phone.open(ctx, s.dir, s.url(1, s.customer), 390, 2200)
	var times []float64
	s.all(func(d *device) {
		d.await(ctx, "navigator.serviceWorker.controller")
		d.click(ctx, "#login button")
		times = append(times, d.firstOutput(ctx))
	})

	s.all(func(d *device) {
		d.says(ctx, "#connection", "Online")
		d.says(ctx, "#peers", "1 other device")
		d.says(ctx, "#balance", "200.00")
		s.shows(ctx, d)
	})

	return fmt.Sprintf("a laptop at silo 1 and a phone at silo 2; first output after %.0f and %.0f ms", times[0], times[1])
}

func (s *story) stopSilos(ctx context.Context) string {
	s.do(s.fleet.stop)
	s.all(func(d *device) {
		d.says(ctx, "#connection", "Offline")
		d.says(ctx, "#peers", "1 other device")
		s.shows(ctx, d)
	})

	return "both are offline, and still connected to each other"
}

// shareFavorites leaves a trap for the silos. The phone removes a wine that the laptop has added, and both will hand in both
// changes. A second application of the addition would not be covered by the removal, so the wine would be back.
func (s *story) shareFavorites(ctx context.Context) string {
	before := s.recommended()
	s.check(len(before) >= 2, "too few wines are recommended: give more --users")
	if s.err != nil {
		return ""
	}

	kept := before[0]
	regretted := before[1]
	old := s.favorites[0]

	for _, id := range []string{kept, regretted} {
		s.laptop.addFavorite(ctx, id, s.title(id))
		s.favorites = append(s.favorites, id)
		s.all(func(d *device) { s.shows(ctx, d) })
	}

	for _, id := range []string{regretted, old} {
		s.phone.press(ctx, "favorites", id, "removeFavorite")
		s.favorites, s.removed = without(s.favorites, id), append(s.removed, id)
		s.all(func(d *device) { s.shows(ctx, d) })
	}

	fresh := without(s.recommended(), before...)
	s.check(len(fresh) > 0, "the recommendations have not changed")
	return fmt.Sprintf("2 added on the laptop, 2 removed on the phone; both show that, and %d of their recommendations changed", len(fresh))
}

func without(all []string, ids ...string) []string {
	return slices.DeleteFunc(slices.Clone(all), func(id string) bool { return slices.Contains(ids, id) })
}

func (s *story) choosePhoto(ctx context.Context) string {
	s.do(func() error {
		known, _ := photographs(s.in.catalogue, s.options.seed)

		// A photograph does not bring back a favourite that was removed.
		known = without(known, slices.Concat(s.favorites, s.removed)...)
		if len(known) == 0 {
			return errors.New("the catalogue has too few photographs: give other --data")
		}

		s.photoShows = known[0]
		original, err := s.in.catalogue.Photo(s.photoShows)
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

	s.laptop.says(ctx, "#photos", "Waits on this device")
	return "it waits on the laptop"
}

func (s *story) buyOffline(ctx context.Context) string {
	s.phone.click(ctx, "#recs [data-action=buy]")
	s.phone.says(ctx, "#notice", "You are offline. Buying needs a connection")
	return "the page says that buying needs a connection"
}

func (s *story) reloadOffline(ctx context.Context) string {
	var pending string
	s.laptop.eval(ctx, `$("pending").textContent`, &pending)
	ms := s.laptop.reload(ctx)
	s.shows(ctx, s.laptop)
	s.laptop.says(ctx, "#pending", pending)
	s.laptop.says(ctx, "#photos", "Waits on this device")
	s.laptop.says(ctx, "#peers", "No other devices") // until they meet again

	return fmt.Sprintf("first output after %.0f ms; the laptop has its favourites and its photograph, and %s", ms, pending)
}

// burst adds favourites one after the other without end, and notes each acknowledgement where a reload does not lose it.
const burst = `void (async wines => {
	for (let i = 0; ; i++) {
		await page.shop.addFavorite(wines[i %% wines.length]);
		sessionStorage.acknowledged = i + 1;
	}
})(%s)`

// reloadInBurst runs while the laptop has no peer, so only its own store can keep the writes.
func (s *story) reloadInBurst(ctx context.Context) string {
	var wines []string
	for _, entry := range s.wines {
		wines = append(wines, string(entry.ID))
	}

	// The wines that were removed stay so.
	wines = without(wines, slices.Concat(s.favorites, s.removed, []string{s.photoShows})...)
	s.check(len(wines) > 0, "the catalogue has too few wines: give other --data")
	wines = wines[:min(len(wines), wine.MaxFavorites-len(s.favorites)-1)] // the photograph adds one
	s.laptop.eval(ctx, fmt.Sprintf(burst, quoted(wines)), nil)
	s.laptop.await(ctx, "sessionStorage.acknowledged >= %d", reloadAfter)
	s.laptop.reload(ctx)
	var acknowledged int
	s.laptop.eval(ctx, "+sessionStorage.acknowledged", &acknowledged)

	if s.err != nil {
		return ""
	}

	// The write that was cut off may have been made, or half of it. Making it again settles that.
	s.favorites = append(s.favorites, wines[:min(acknowledged+1, len(wines))]...)
	s.laptop.eval(ctx, fmt.Sprintf("page.shop.addFavorite(%s)", quoted(wines[acknowledged%len(wines)])), nil)
	s.shows(ctx, s.laptop)

	return fmt.Sprintf("%d writes were acknowledged, and none of those is lost", acknowledged)
}

func (s *story) meetAgain(ctx context.Context) string {
	meet(ctx, s.laptop, s.phone, byMessage)
	s.shows(ctx, s.phone)
	return "the laptop invites the phone, which then has those writes too"
}

func (s *story) startSilos(ctx context.Context) string {
	s.do(func() error { return s.fleet.startAll(ctx) })
	s.favorites = append(s.favorites, s.photoShows)
	s.all(func(d *device) {
		d.says(ctx, "#connection", "Online")
		d.says(ctx, "#pending", "No changes wait")
		d.says(ctx, "#photos", "Recognised")
		d.says(ctx, "#peers", "1 other device")
		d.await(ctx, `document.querySelector("#photos img").naturalWidth`)
		d.lists(ctx, "favorites", s.favorites)
		d.lists(ctx, "refused", nil)
	})

	s.atSilos(ctx, nil)
	return fmt.Sprintf("%d favourites and one upload have arrived once; the photograph shows %s", len(s.favorites), s.title(s.photoShows))
}

func (s *story) buyOnline(ctx context.Context) string {
	recs := s.phone.rows(ctx, "recs")
	s.check(len(recs) > 0, "nothing is recommended")
	if s.err != nil {
		return ""
	}

	s.phone.press(ctx, "recs", recs[0], "buy")
	s.phone.says(ctx, "#notice", "You have bought")
	left := pocketMoney - priceOf(recs[0])
	s.all(func(d *device) {
		d.lists(ctx, "orders", []string{string(s.customer) + "#1"})
		d.says(ctx, "#balance", fmt.Sprintf("%d.%02d", left/100, left%100))
	})

	s.atSilos(ctx, recs[:1])
	return fmt.Sprintf("%s; both show the order and the wallet", s.title(recs[0]))
}

// atSilos compares the silos with a recomputation, and then the devices' recommendations with theirs.
func (s *story) atSilos(ctx context.Context, bought []string) {
	favorites := maps.Clone(s.in.favorites)
	favorites[string(s.customer)] = slices.Sorted(slices.Values(s.favorites))
	want := expectFor([]string{string(s.customer)}, favorites, map[string][]string{string(s.customer): bought})
	s.do(func() error { return s.checkCustomer(ctx, want, bought) })
	s.all(func(d *device) { d.lists(ctx, "recs", want.recs[string(s.customer)]) })
}

// takeNewBuild changes the catalogue. The reload finds the new build, and the next one runs it.
func (s *story) takeNewBuild(ctx context.Context) string {
	const name = "Cuvée <b>Nouvelle</b>" // it must be shown as it is written
	s.do(func() error {
		return site.Write(s.siteDir(), append(slices.Clone(s.wines), site.Wine{ID: "new", Name: name, Winery: "The wine shop"}))
	})
	s.laptop.reload(ctx)
	s.laptop.click(ctx, "#reload")
	s.laptop.await(ctx, `catalogue.has("new") && window.firstOutput`)
	s.laptop.do(func() error { return s.laptop.page.Type(ctx, "#search", "cuvee nouvelle") })
	s.laptop.says(ctx, "#found", name)
	s.laptop.says(ctx, "#connection", "Online")
	s.laptop.lists(ctx, "favorites", s.favorites)

	return "the laptop offers it, and keeps its data"
}
