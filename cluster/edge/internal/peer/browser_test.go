//go:build !js

package peer

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/samples/browser"
)

var replyAfter = flag.Duration("reply-after", 0, "how long people take to carry a reply over, in TestInBrowsers")

func TestInBrowsers(t *testing.T) {
	ctx := browser.Need(t)
	dir := t.TempDir()
	mux := http.NewServeMux()
	require.NoError(t, browser.BuildTests(ctx, ".", dir))
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute+*replyAfter)
	defer cancel()
	mux.Handle("/", browser.Handler(dir))
	server := httptest.NewServer(mux)
	defer server.Close()

	network := silo.NewNetwork()
	silos := make([]*silo.Silo, 3)
	all := func(do func(i int) error) {
		var each sync.WaitGroup
		for i := range silos {
			each.Go(func() { assert.NoError(t, do(i)) })
		}
		each.Wait()
		require.False(t, t.Failed())
	}
	all(func(i int) (err error) {
		silos[i], err = silo.Start(ctx, silo.Config{
			Network:   network,
			Advertise: fmt.Sprintf("s%d:1", i),
			Join:      "s0:1,s1:1,s2:1",
			Logger:    slog.New(slog.DiscardHandler),
		})
		if err == nil {
			mux.Handle(fmt.Sprint("/edge/", i), silos[i].Edges(func(r *http.Request) (string, error) {
				return strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer "), nil
			}))
		}
		return err
	})
	stop := func() { all(func(i int) error { return silos[i].Stop(context.WithoutCancel(ctx)) }) }
	defer stop()

	do := func(p *browser.Page, script string) {
		t.Helper()
		require.NoError(t, p.Eval(ctx, script, nil))
	}
	until := func(p *browser.Page, condition string) {
		t.Helper()
		require.NoError(t, p.Wait(ctx, condition), p.Console())
	}
	is := func(p *browser.Page, expression string, want int) {
		t.Helper()
		var got int
		require.NoError(t, p.Eval(ctx, expression, &got))
		require.Equal(t, want, got, expression)
	}
	connect := func(p *browser.Page, silo int) {
		until(p, "device")
		do(p, fmt.Sprintf(`device.connect("ws://" + location.host + "/edge/%d")`, silo))
		until(p, "device.ticket")
	}
	open := func(b *browser.Browser, principal string) *browser.Page {
		p, err := b.Open(ctx, browser.WithArgs(server.URL, "-test.run=TestRoleDevice", "-token="+principal))
		require.NoError(t, err)
		do(p, `globalThis.offers = 0; RTCPeerConnection = class extends RTCPeerConnection { constructor(c) { super(c); offers++; globalThis.latest = this } }`)
		return p
	}
	one, two := browser.New(t), browser.New(t)
	one.Run(t, server.URL, "-test.run=TestConfig")
	a := open(one, "alice")
	b := open(two, "alice")
	stranger := open(one, "bob")
	c := open(one, "carol")
	d := open(two, "carol")
	connect(stranger, 0)
	connect(a, 0)
	began := time.Now()
	connect(b, 1)
	until(a, "device.links == 1")
	until(b, "device.links == 1")
	t.Log("connected through two silos in", time.Since(began))
	until(a, `latest.remoteDescription.sdp.match(/a=candidate.*/g).every(line => line.includes(" 127.0.0.1 "))`)

	// A channel that ends is made again. What was written before its end arrives.
	do(a, "device.write(3)")
	until(a, "device.written == 3")
	do(a, "device.hangUp()")
	until(a, "device.made == 2 && device.links == 1")
	until(b, "device.made == 2 && device.links == 1 && device.read == 3")

	// Two nodes at one silo connect too, and Forget disconnects them.
	connect(c, 2)
	connect(d, 2)
	until(c, "device.links == 1")
	until(d, "device.links == 1")
	do(c, "device.forget()")
	until(c, "device.links == 0 && !device.ticket")
	until(d, "device.links == 0")

	stop()
	until(a, "!device.online")
	until(b, "!device.online")

	// A writer waits for a reader that lags, and loses nothing.
	do(a, "device.paused = true")
	do(b, "device.write(3000)")
	until(b, "device.written >= 128")
	do(a, "device.write(1)")
	until(b, "device.read == 4")
	is(b, "device.written", 128)
	began = time.Now()
	do(a, "device.paused = false")
	until(a, "device.read == 3000")
	t.Log("17 MB have passed without silos in", time.Since(began))
	is(a, "device.made", 2)

	do(a, "device.days = 8")
	until(a, "device.links == 0")
	until(b, "device.links == 0")

	is(stranger, "offers", 0)

	// The silos are still down. Browsers connect by invitations.
	const invite = "device.text = device.met = ''; device.invite()"
	accept := func(text string) string { return fmt.Sprintf("device.text = device.met = ''; device.accept(%q)", text) }
	shows := func(p *browser.Page, command string) (text string) {
		t.Helper()
		do(p, command)
		until(p, "device.text || device.met")
		require.NoError(t, p.Eval(ctx, "device.text || device.met", &text))
		return text
	}
	ends := func(p *browser.Page, want string) {
		t.Helper()
		require.Contains(t, shows(p, "device.text = ''"), want)
	}
	pair := func(inviter, invited *browser.Page, atInviter, atInvited string) {
		t.Helper()
		do(inviter, accept(shows(invited, accept(shows(inviter, invite)))))
		ends(inviter, atInviter)
		ends(invited, atInvited)
	}
	require.Contains(t, shows(a, invite), ErrNoTicket.Error())
	do(a, "device.days = 0")
	text := shows(a, invite)
	require.Contains(t, shows(a, accept(text)), "this device has made it")
	reply := shows(b, accept(text))
	require.Equal(t, reply, shows(b, accept(text)))
	require.Contains(t, shows(d, accept(reply)), "is of another page")
	second := shows(d, accept(text))
	do(d, "device.end()")
	ends(d, "withdrawn")
	time.Sleep(*replyAfter)
	do(a, accept("You wrote:\n> "+text+"\n\n"+reply))
	ends(a, `"" <nil>`)
	ends(b, `"" <nil>`)
	require.Contains(t, shows(a, accept(second)), "another device has taken it")
	do(a, "device.write(3)")
	until(b, "device.read == 7")
	do(a, "device.end()")
	until(b, "device.links == 0")

	pair(a, stranger, ErrStranger.Error(), ErrStranger.Error())
	do(a, "device.certify('ours')")
	do(stranger, "device.certify('another')")
	pair(a, stranger, ErrNoFriend.Error(), ErrNoFriend.Error())
	is(stranger, "device.made", 0)
	do(stranger, "device.certify('ours')")
	pair(a, stranger, `"bob" <nil>`, `"alice" <nil>`)
	do(a, "device.write(3)")
	until(stranger, "device.read == 3")

	for _, p := range []*browser.Page{a, b, stranger, c, d} {
		require.Empty(t, p.Errors())
	}
}
