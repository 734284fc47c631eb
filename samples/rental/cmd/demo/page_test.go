package main

import (
	"bytes"
	"context"
	"fmt"
	"image"
	"image/png"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor/porttest"
	"github.com/martinelli-go/martinelli/samples/browser"
)

// patience bounds one step. Only a step that fails takes that long.
const patience = 2 * time.Minute

func TestRentalInChromium(t *testing.T) {
	d := newDemo(t)
	t.Setenv("ERASE_EVERY", "1s")
	stop := start(t, d)

	ada := signIn(t, "Ada", "http://"+d.site)
	ada.sees("You are in no organisation")
	ada.shoots("rental-empty")
	ada.types("[name=org]", "Acme Tools\n")
	ada.adds("Drill", "50")
	ada.types("[name=address]", "bob@example.com\n")
	var link string
	ada.waits(`document.querySelector("output")`)
	ada.does(func(ctx context.Context) (err error) {
		link, err = ada.page.Text(ctx, "output")
		return err
	})
	bob := signIn(t, "Bob", link)
	bob.clicks("#accept")
	bob.sees("Drill")
	ada.sees("bob@example.com")

	t.Log("one of two bookings is confirmed")
	bob.books()
	ada.sees("confirmed")
	ada.books()
	ada.sees("The item is booked then")
	ada.adds("Axe", "13")
	ada.books()
	bob.sees("cancelled")

	t.Log("Bob inspects the drill while the server is down")
	bob.sees("online")
	bob.waits("navigator.serviceWorker.controller")
	stop()
	bob.sees("offline")
	bob.types("[type=search]", "dri")
	bob.waits(`document.querySelectorAll("#equipment li").length == 1`)
	bob.clicks("[name=dirty]")
	bob.attachesPhoto()
	bob.sees("3 waiting")
	bob.does(bob.page.Reload)
	bob.sees("Damage: €25.00")
	bob.waits(hasPhoto)
	bob.shoots("rental-offline")
	start(t, d)
	ada.sees("Damage: €25.00")
	ada.waits(hasPhoto)
	ada.shoots("rental")

	t.Log("the last admin cannot leave a team behind, but Bob can go")
	ada.deletesAccount()
	ada.sees("An organisation needs an admin")
	ada.shoots("rental-last-admin")
	ada.clicks("dialog [type=reset]")
	bob.deletesAccount()
	bob.waits(`document.querySelector("[name=name]")`)
	ada.waits(`!document.body.innerText.includes("Bob")`)
	ada.sees("Former member")
}

// newDemo gives the built server ports and a directory of its own. It skips the test if Chromium is not wanted.
func newDemo(t *testing.T) demo {
	browser.Need(t)
	d := demo{server: "../../../../bin/rental", site: porttest.Addr(t), fakes: porttest.Addr(t), dir: t.TempDir()}
	require.FileExists(t, d.server, "run make rental-server")

	t.Setenv("MONITOR", porttest.Addr(t))
	t.Setenv("LISTEN", porttest.Addr(t))
	return d
}

// start returns when the server is ready.
func start(t *testing.T, d demo) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { assert.NoError(t, d.run(ctx)) })
	stop = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(stop)
	require.Eventually(t, func() bool {
		response, err := http.Get("http://" + d.site + "/.martinelli/readyz")
		return err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusOK
	}, patience, 50*time.Millisecond)

	return stop
}

// person has the page open in a profile of their own.
type person struct {
	t    *testing.T
	name string
	page *browser.Page
}

func signIn(t *testing.T, name, url string) *person {
	p := &person{t: t, name: name}
	b := browser.New(t)
	p.does(func(ctx context.Context) (err error) {
		p.page, err = b.Open(ctx, "about:blank")
		return err
	})

	p.call("Page.navigate", map[string]any{"url": url}) // It may leave before it has loaded.
	p.types("[name=name]", name)
	p.types("[name=email]", strings.ToLower(name)+"@example.com\n")

	return p
}

// does takes one step. If that fails, it tells what the page shows.
func (p *person) does(step func(context.Context) error) {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.t.Context(), patience)
	defer cancel()

	err := step(ctx)
	if err != nil && p.page != nil {
		ctx, cancel := context.WithTimeout(p.t.Context(), patience)
		defer cancel()
		text, _ := p.page.Text(ctx, "body")
		p.t.Logf("%s sees %q\n%s", p.name, text, strings.Join(p.page.Console(), "\n"))
	}

	require.NoError(p.t, err, p.name)
}

func (p *person) call(method string, params map[string]any) {
	p.t.Helper()
	p.does(func(ctx context.Context) error { return p.page.Call(ctx, method, params, nil) })
}

func (p *person) waits(condition string) {
	p.t.Helper()
	p.does(func(ctx context.Context) error { return p.page.Wait(ctx, condition) })
}

func (p *person) sees(text string) {
	p.t.Helper()
	p.waits(fmt.Sprintf("document.body.innerText.includes(%q)", text))
}

func (p *person) clicks(selector string) {
	p.t.Helper()
	p.does(func(ctx context.Context) error { return p.page.Click(ctx, selector) })
}

func (p *person) types(selector, text string) {
	p.t.Helper()
	p.does(func(ctx context.Context) error { return p.page.Type(ctx, selector, text) })
}

func (p *person) adds(item, euros string) {
	p.t.Helper()
	p.types("[name=item]", item)
	p.types("[name=euros]", euros+"\n")
	p.sees(item)
	p.waits(`document.querySelector("[name=item]").value == ""`)
}

// books takes the first item for next week. The keys for a date depend on the browser's language, so it sets the values.
func (p *person) books() {
	p.t.Helper()
	for name, days := range map[string]int{"from": 7, "to": 14} {
		p.waits(fmt.Sprintf(`document.querySelector("[name=%s]").value = %q`, name, time.Now().AddDate(0, 0, days).Format(time.DateOnly)))
	}
	p.clicks("#equipment li form button")
}

const hasPhoto = `document.querySelector("li img").naturalWidth == 37`

func (p *person) attachesPhoto() {
	p.t.Helper()
	var photo bytes.Buffer
	require.NoError(p.t, png.Encode(&photo, image.NewGray(image.Rect(0, 0, 37, 20))))
	file := filepath.Join(p.t.TempDir(), "photo.png")
	require.NoError(p.t, os.WriteFile(file, photo.Bytes(), 0o600))
	p.does(func(ctx context.Context) error { return p.page.SetFiles(ctx, "[type=file]", file) })
}

func (p *person) deletesAccount() {
	p.t.Helper()
	p.clicks("[popovertarget]")
	p.clicks("#account .danger")
	p.clicks("dialog .danger")
}

// shoots saves two pictures if SCREENSHOTS names a directory: one of a dark phone, and one of a light window.
func (p *person) shoots(name string) {
	p.t.Helper()
	dir := os.Getenv("SCREENSHOTS")
	if dir == "" {
		return
	}

	for _, screen := range []struct {
		scheme string
		width  int
	}{{"dark", 360}, {"light", 900}} {
		p.call("Emulation.setEmulatedMedia", map[string]any{"features": []map[string]string{{"name": "prefers-color-scheme", "value": screen.scheme}}})
		p.call("Emulation.setDeviceMetricsOverride", map[string]any{"width": screen.width, "height": 1200, "deviceScaleFactor": 1, "mobile": false})

		p.does(func(ctx context.Context) error {
			picture, err := p.page.Screenshot(ctx)
			if err != nil {
				return err
			}
			return os.WriteFile(filepath.Join(dir, name+"-"+screen.scheme+".png"), picture, 0o600)
		})
	}
}
