package main

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/samples/wine"
)

// This file has the scenario "friends" of "wine edge". While all silos are stopped, the browsers of Alice and Bob connect
// directly and edit their shared list. Carol connects too, and must not receive any of the list. Then Bob pushes the changes of
// both, and none may count twice when Alice comes online. Each step returns a note for the progress output.

// Alice and Bob have joined a list. Carol is a customer too, and has not.
const (
	alice, bob, carol             = "Alice", "Bob", "Carol"
	theirList         wine.ListID = "Friday tasting"
)

// addFriends creates the three customers, each with a few favourites copied from another user.
func addFriends(in *input) error {
	const favoritesEach = 3
	names := []string{alice, bob, carol}
	for _, user := range in.users {
		if len(in.favorites[user]) < favoritesEach {
			continue
		}

		name := names[0]
		in.favorites[name] = slices.Clone(in.favorites[user][:favoritesEach])

		for _, id := range in.favorites[name] {
			in.trainingRatings[name] = append(in.trainingRatings[name], wine.Rating{Wine: wine.WineID(id), Stars: 5})
		}

		names = names[1:]
		if len(names) == 0 {
			in.users = slices.Sorted(slices.Values(append(in.users, alice, bob, carol)))
			return nil
		}
	}

	return errors.New("fewer than three users have three favourites: give more --users, or other --data")
}

// friendsScenario is the scenario of three customers whose browsers connect directly while all silos are stopped.
type friendsScenario struct {
	*scenarioRunner
	alice, bob, carol *device

	shared []string // the expected contents of the list
	toasts int
}

// runFriendsScenario runs the friendsScenario. It changes nobody's own favourites, and leaves the silos running.
func runFriendsScenario(ctx context.Context, w *webShop, screenshotDir string) error {
	s := &scenarioRunner{webShop: w}
	p := &friendsScenario{scenarioRunner: s, alice: s.newDevice(alice), bob: s.newDevice(bob), carol: s.newDevice(carol)}
	return s.execute(ctx, screenshotDir, []scenarioStep{
		{"three sign in", p.signIn},
		{"Alice invites offline", p.invite},
		{"Alice and Bob share a list", p.shareList},
		{"Alice reloads", p.reload},
		{"Carol sees nothing", p.connectCarol},
		{"only Bob comes online", p.bobOnline},
		{"Alice comes online", p.aliceOnline},
	})
}

// recommended returns what a device should recommend, best first.
func (p *friendsScenario) recommended(d *device) []string {
	favorites := p.in.favorites[d.name]
	if d != p.carol {
		favorites = slices.Concat(favorites, p.shared)
	}
	return p.graph.Recommend(favorites, nil, wine.Recommended)
}

// awaitList waits until devices show the list, and the recommendations that follow from it.
func (p *friendsScenario) awaitList(ctx context.Context, all ...*device) {
	for _, d := range all {
		d.awaitText(ctx, "#list-name", string(theirList))
		d.awaitRows(ctx, "shared", p.shared)
		d.await(ctx, `$("toasts").textContent == count(%d, "toast", "toasts")`, p.toasts)
		d.awaitRows(ctx, "recs", p.recommended(d))
		d.awaitRows(ctx, "refused", nil)
	}
}

// share has a customer put the best recommendation on the list, and increment the list's counter of toasts.
func (p *friendsScenario) share(ctx context.Context, d *device) {
	best := p.recommended(d)
	p.check(len(best) > 0, "too few wines are recommended: give more --users")
	if p.err != nil {
		return
	}

	d.clickInRow(ctx, "recs", best[0], "addShared")
	p.shared = append(p.shared, best[0])
	p.awaitList(ctx, d)
	d.click(ctx, "#toast")
	p.toasts++
}

// signIn signs in all three customers. Bob uses a silo of his own, so that he can come online alone.
func (p *friendsScenario) signIn(ctx context.Context) string {
	for d, silo := range map[*device]int{p.alice: 0, p.bob: 1, p.carol: 0} {
		d.open(ctx, p.dir, p.url(silo, wine.UserID(d.name)), 1280, 800)
		d.await(ctx, "navigator.serviceWorker.controller")
		d.click(ctx, "#login button")
	}

	p.forEachDevice(func(d *device) {
		d.awaitText(ctx, "#connection", "Online")
		d.awaitRows(ctx, "recs", p.recommended(d))
		d.eval(ctx, recordReceived, nil)
	})

	p.awaitList(ctx, p.alice, p.bob)
	return "Alice and Bob have joined a list, and Carol has not"
}

// recordReceived is a script that records all data that a page receives from other devices.
const recordReceived = `globalThis.received = "";
void (RTCPeerConnection = class extends RTCPeerConnection {
	createDataChannel(...options) {
		const channel = super.createDataChannel(...options);
		channel.addEventListener("message", ({data}) => received += data.byteLength ? new TextDecoder("latin1").decode(data) : "");
		return channel;
	}
})`

func (p *friendsScenario) invite(ctx context.Context) string {
	p.do(p.fleet.stop)
	p.forEachDevice(func(d *device) { d.awaitText(ctx, "#connection", "Offline") })
	p.alice.click(ctx, "#invite")
	byCamera(ctx, p.alice, p.bob)
	p.bob.await(ctx, `$("code").naturalWidth`)

	return "all silos are stopped; Bob has scanned her QR code, and shows his reply"
}

func (p *friendsScenario) shareList(ctx context.Context) string {
	byCamera(ctx, p.bob, p.alice)
	awaitConnected(ctx, p.alice, p.bob)
	p.alice.awaitRows(ctx, "friends", []string{bob})
	p.bob.awaitRows(ctx, "friends", []string{alice})

	for _, d := range []*device{p.alice, p.bob, p.alice} {
		p.share(ctx, d)
		p.awaitList(ctx, p.alice, p.bob)
	}

	if p.err != nil {
		return ""
	}

	// If the silos applied Alice's addition twice, this wine would be back.
	p.bob.clickInRow(ctx, "shared", p.shared[0], "removeShared")
	p.shared = p.shared[1:]
	p.awaitList(ctx, p.alice, p.bob)

	return "both add wines, Bob removes one of hers, and the recommendations of both follow"
}

func (p *friendsScenario) reload(ctx context.Context) string {
	p.alice.reload(ctx)
	p.awaitList(ctx, p.alice)
	p.share(ctx, p.alice)
	connectDirectly(ctx, p.bob, p.alice, byMessage)
	p.awaitList(ctx, p.alice, p.bob)

	return "she still has Bob's changes; they meet again by a pasted text, and he gets what she has done since"
}

func (p *friendsScenario) connectCarol(ctx context.Context) string {
	connectDirectly(ctx, p.alice, p.carol, byMessage)
	p.carol.awaitRows(ctx, "friends", []string{alice})
	p.share(ctx, p.alice)
	p.awaitList(ctx, p.alice, p.bob)
	p.carolHasNothing(ctx)

	return "she is connected to Alice, and no wine of the list has reached her browser"
}

func (p *friendsScenario) carolHasNothing(ctx context.Context) {
	p.carol.awaitText(ctx, "#list-hint", "You share no list")
	p.carol.awaitText(ctx, "#pending", "No changes wait")
	p.carol.awaitRows(ctx, "recs", p.recommended(p.carol))

	for d, want := range map[*device]bool{p.bob: true, p.carol: false} {
		var got bool
		d.eval(ctx, fmt.Sprintf("%s.some(wine => received.includes(wine))", jsLiteral(p.shared)), &got)
		p.check(got == want, "that %s has received wines of the list is %v, and should be %v", d.name, got, want)
	}
}

func (p *friendsScenario) bobOnline(ctx context.Context) string {
	p.do(func() error {
		var g errgroup.Group
		for i := 1; i < silos; i++ {
			g.Go(func() error { return p.fleet.start(ctx, i) })
		}
		return g.Wait()
	})

	p.awaitPush(ctx, p.bob)
	p.alice.awaitText(ctx, "#connection", "Offline")
	return fmt.Sprintf("her silo is still stopped; he has pushed her changes: %d wines and %d toasts", len(p.shared), p.toasts)
}

func (p *friendsScenario) aliceOnline(ctx context.Context) string {
	p.do(func() error { return p.fleet.start(ctx, 0) })
	p.awaitPush(ctx, p.alice)
	p.carol.awaitText(ctx, "#connection", "Online")
	p.carolHasNothing(ctx)
	return fmt.Sprintf("nothing counts twice: still %d wines and %d toasts", len(p.shared), p.toasts)
}

// awaitPush waits until a device has pushed all its changes, and then checks the list on the silos and on both devices.
func (p *friendsScenario) awaitPush(ctx context.Context, d *device) {
	d.awaitText(ctx, "#connection", "Online")
	d.awaitText(ctx, "#pending", "No changes wait")

	p.do(func() error {
		disconnect, err := p.connect(ctx)
		if err != nil {
			return err
		}
		defer disconnect()

		return pollUntilConverged(ctx, "the list", p.compareList)
	})

	p.awaitList(ctx, p.alice, p.bob)
}

// compareList describes how the list on the silos differs from the expected one.
func (p *friendsScenario) compareList(ctx context.Context) (string, error) {
	wines, err := wine.Lists.At(p.client, theirList).All(ctx)
	if err != nil {
		return "", err
	}

	toasts, err := wine.Toasts.At(p.client, theirList).Value(ctx)
	actual := fmt.Sprint(slices.Sorted(wines), toasts)
	expected := fmt.Sprint(slices.Sorted(slices.Values(p.shared)), p.toasts)
	if err != nil || actual == expected {
		return "", err
	}

	return fmt.Sprintf("wines and toasts: %s, should be %s", actual, expected), nil
}
