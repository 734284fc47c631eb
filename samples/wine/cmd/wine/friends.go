package main

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/samples/wine"
)

// This file has the story "friends" of "wine edge". While all silos are stopped, the browsers of Alice and Bob connect
// directly and edit their shared list. Carol connects too, and must get nothing of it. Then Bob hands in the changes of
// both, and none may count twice when Alice comes online. Each scene returns a note for the progress output.

// Alice and Bob have joined a list. Carol is a customer too, and has not.
const (
	alice, bob, carol             = "Alice", "Bob", "Carol"
	theirList         wine.ListID = "Friday tasting"
)

// addFriends makes the three customers, each with a few favourites of another user.
func addFriends(in *input) error {
	const few = 3
	names := []string{alice, bob, carol}
	for _, user := range in.users {
		if len(in.favorites[user]) < few {
			continue
		}

		name := names[0]
		in.favorites[name] = slices.Clone(in.favorites[user][:few])

		for _, id := range in.favorites[name] {
			in.first[name] = append(in.first[name], wine.Rating{Wine: wine.WineID(id), Stars: 5})
		}

		names = names[1:]
		if len(names) == 0 {
			in.users = slices.Sorted(slices.Values(append(in.users, alice, bob, carol)))
			return nil
		}
	}

	return errors.New("fewer than three users have three favourites: give more --users, or other --data")
}

// party is the story of three customers who meet while all silos are stopped.
type party struct {
	*stage
	alice, bob, carol *device

	shared []string // what the list should have
	toasts int
}

// playFriends plays that story. It changes nobody's own favourites, and leaves the silos running.
func playFriends(ctx context.Context, w *webShop, shots string) error {
	s := &stage{webShop: w}
	p := &party{stage: s, alice: s.newDevice(alice), bob: s.newDevice(bob), carol: s.newDevice(carol)}
	return s.play(ctx, shots, []scene{
		{"three sign in", p.signIn},
		{"Alice invites offline", p.invite},
		{"Alice and Bob share a list", p.shareList},
		{"Alice reloads", p.reload},
		{"Carol sees nothing", p.meetCarol},
		{"only Bob comes online", p.bobOnline},
		{"Alice comes online", p.aliceOnline},
	})
}

// recommended returns what a device should recommend, best first.
func (p *party) recommended(d *device) []string {
	favorites := p.in.favorites[d.name]
	if d != p.carol {
		favorites = slices.Concat(favorites, p.shared)
	}
	return p.graph.Recommend(favorites, nil, wine.Recommended)
}

// show waits until devices show the list, and the recommendations that follow from it.
func (p *party) show(ctx context.Context, all ...*device) {
	for _, d := range all {
		d.says(ctx, "#list-name", string(theirList))
		d.lists(ctx, "shared", p.shared)
		d.await(ctx, `$("toasts").textContent == count(%d, "toast", "toasts")`, p.toasts)
		d.lists(ctx, "recs", p.recommended(d))
		d.lists(ctx, "refused", nil)
	}
}

// share has a customer put the best recommendation on the list, and raise a glass.
func (p *party) share(ctx context.Context, d *device) {
	best := p.recommended(d)
	p.check(len(best) > 0, "too few wines are recommended: give more --users")
	if p.err != nil {
		return
	}

	d.press(ctx, "recs", best[0], "addShared")
	p.shared = append(p.shared, best[0])
	p.show(ctx, d)
	d.click(ctx, "#toast")
	p.toasts++
}

// signIn gives Bob a silo of his own, so that he can come online alone.
func (p *party) signIn(ctx context.Context) string {
	for d, silo := range map[*device]int{p.alice: 0, p.bob: 1, p.carol: 0} {
		d.open(ctx, p.dir, p.url(silo, wine.UserID(d.name)), 1280, 800)
		d.await(ctx, "navigator.serviceWorker.controller")
		d.click(ctx, "#login button")
	}

	p.all(func(d *device) {
		d.says(ctx, "#connection", "Online")
		d.lists(ctx, "recs", p.recommended(d))
		d.eval(ctx, keepReceived, nil)
	})

	p.show(ctx, p.alice, p.bob)
	return "Alice and Bob have joined a list, and Carol has not"
}

// keepReceived notes all that a page gets from other devices.
const keepReceived = `globalThis.received = "";
void (RTCPeerConnection = class extends RTCPeerConnection {
	createDataChannel(...options) {
		const channel = super.createDataChannel(...options);
		channel.addEventListener("message", ({data}) => received += data.byteLength ? new TextDecoder("latin1").decode(data) : "");
		return channel;
	}
})`

func (p *party) invite(ctx context.Context) string {
	p.do(p.fleet.stop)
	p.all(func(d *device) { d.says(ctx, "#connection", "Offline") })
	p.alice.click(ctx, "#invite")
	byCamera(ctx, p.alice, p.bob)
	p.bob.await(ctx, `$("code").naturalWidth`)

	return "all silos are stopped; Bob has scanned her QR code, and shows his reply"
}

func (p *party) shareList(ctx context.Context) string {
	byCamera(ctx, p.bob, p.alice)
	connected(ctx, p.alice, p.bob)
	p.alice.lists(ctx, "friends", []string{bob})
	p.bob.lists(ctx, "friends", []string{alice})

	for _, d := range []*device{p.alice, p.bob, p.alice} {
		p.share(ctx, d)
		p.show(ctx, p.alice, p.bob)
	}

	if p.err != nil {
		return ""
	}

	// If the silos applied Alice's addition twice, this wine would be back.
	p.bob.press(ctx, "shared", p.shared[0], "removeShared")
	p.shared = p.shared[1:]
	p.show(ctx, p.alice, p.bob)

	return "both add wines, Bob removes one of hers, and the recommendations of both follow"
}

func (p *party) reload(ctx context.Context) string {
	p.alice.reload(ctx)
	p.show(ctx, p.alice)
	p.share(ctx, p.alice)
	meet(ctx, p.bob, p.alice, byMessage)
	p.show(ctx, p.alice, p.bob)

	return "she still has Bob's changes; they meet again by a pasted text, and he gets what she has done since"
}

func (p *party) meetCarol(ctx context.Context) string {
	meet(ctx, p.alice, p.carol, byMessage)
	p.carol.lists(ctx, "friends", []string{alice})
	p.share(ctx, p.alice)
	p.show(ctx, p.alice, p.bob)
	p.carolHasNothing(ctx)

	return "she is connected to Alice, and no wine of the list has reached her browser"
}

func (p *party) carolHasNothing(ctx context.Context) {
	p.carol.says(ctx, "#list-hint", "You share no list")
	p.carol.says(ctx, "#pending", "No changes wait")
	p.carol.lists(ctx, "recs", p.recommended(p.carol))

	for d, want := range map[*device]bool{p.bob: true, p.carol: false} {
		var got bool
		d.eval(ctx, fmt.Sprintf("%s.some(wine => received.includes(wine))", quoted(p.shared)), &got)
		p.check(got == want, "that %s has received wines of the list is %v, and should be %v", d.name, got, want)
	}
}

func (p *party) bobOnline(ctx context.Context) string {
	p.do(func() error {
		var g errgroup.Group
		for i := 1; i < silos; i++ {
			g.Go(func() error { return p.fleet.start(ctx, i) })
		}
		return g.Wait()
	})

	p.handsIn(ctx, p.bob)
	p.alice.says(ctx, "#connection", "Offline")
	return fmt.Sprintf("her silo is still stopped; he has handed in her changes: %d wines and %d toasts", len(p.shared), p.toasts)
}

func (p *party) aliceOnline(ctx context.Context) string {
	p.do(func() error { return p.fleet.start(ctx, 0) })
	p.handsIn(ctx, p.alice)
	p.carol.says(ctx, "#connection", "Online")
	p.carolHasNothing(ctx)
	return fmt.Sprintf("nothing counts twice: still %d wines and %d toasts", len(p.shared), p.toasts)
}

// handsIn waits until a device has no more changes for the silos, and checks the list there and on both devices.
func (p *party) handsIn(ctx context.Context, d *device) {
	d.says(ctx, "#connection", "Online")
	d.says(ctx, "#pending", "No changes wait")

	p.do(func() error {
		disconnect, err := p.connect(ctx)
		if err != nil {
			return err
		}
		defer disconnect()

		return settled(ctx, "the list", p.compareList)
	})

	p.show(ctx, p.alice, p.bob)
}

// compareList says how the list at the silos differs from what it should be.
func (p *party) compareList(ctx context.Context) (string, error) {
	wines, err := wine.Lists.At(p.client, theirList).All(ctx)
	if err != nil {
		return "", err
	}

	toasts, err := wine.Toasts.At(p.client, theirList).Value(ctx)
	is := fmt.Sprint(slices.Sorted(wines), toasts)
	should := fmt.Sprint(slices.Sorted(slices.Values(p.shared)), p.toasts)
	if err != nil || is == should {
		return "", err
	}

	return fmt.Sprintf("wines and toasts: %s, should be %s", is, should), nil
}
