package main

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/samples/browser"
)

// line is one person's way to a site. Cutting it also ends the sockets of workers, which DevTools would leave open.
type line struct {
	mu    sync.Mutex
	isCut bool
	conns []net.Conn
}

func (l *line) track(c net.Conn, state http.ConnState) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.isCut {
		_ = c.Close()
	} else if state == http.StateNew {
		l.conns = append(l.conns, c)
	}
}

func (l *line) cut(isCut bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.conns {
		_ = c.Close()
	}
	l.isCut, l.conns = isCut, nil
}

// person has the page open in a profile of their own.
type person struct {
	line
	t    *testing.T
	ctx  context.Context
	page *browser.Page
}

func signIn(ctx context.Context, t *testing.T, site http.Handler, name string) *person {
	p := &person{t: t, ctx: ctx}
	server := httptest.NewUnstartedServer(site)
	server.Config.ConnState = p.track
	server.Start()
	t.Cleanup(server.Close)
	var err error
	p.page, err = browser.New(t).Open(ctx, server.URL)
	require.NoError(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(name, p.page.Console())
			p.shoots("board-failed-" + name)
		}
	})
	p.resizes(1280, 720)
	p.call("Emulation.setFocusEmulationEnabled", map[string]any{"enabled": true})
	p.types("[name=user]", name+"\n")
	p.sees("#sync", "All saved")
	return p
}

func (p *person) call(method string, params map[string]any) {
	p.t.Helper()
	require.NoError(p.t, p.page.Call(p.ctx, method, params, nil))
}

func (p *person) resizes(width, height int) {
	p.call("Emulation.setDeviceMetricsOverride", map[string]any{"width": width, "height": height, "deviceScaleFactor": 1, "mobile": false})
}

func (p *person) awaits(format string, args ...any) {
	p.t.Helper()
	require.NoError(p.t, p.page.Wait(p.ctx, fmt.Sprintf(format, args...)))
}

// sees waits until the elements have these texts, with "|" between them.
func (p *person) sees(selector, texts string) {
	p.t.Helper()
	p.awaits(`[...document.querySelectorAll(%q)].map(e => e.textContent).join("|") == %q`, selector, texts)
}

func (p *person) finds(selector string) {
	p.t.Helper()
	p.awaits(`document.querySelector(%q) != null`, selector)
}

func (p *person) clicks(selector string) {
	p.t.Helper()
	require.NoError(p.t, p.page.Click(p.ctx, selector))
}

func (p *person) types(selector, text string) {
	p.t.Helper()
	require.NoError(p.t, p.page.Type(p.ctx, selector, text))
}

// The modifiers of DevTools.
const plain, shift = 0, 8

func (p *person) presses(modifiers int, key string) {
	p.t.Helper()
	codes := map[string]int{"Escape": 27, "End": 35, "Home": 36, "ArrowLeft": 37, "ArrowUp": 38, "ArrowRight": 39, "ArrowDown": 40}
	for _, kind := range []string{"rawKeyDown", "keyUp"} {
		p.call("Input.dispatchKeyEvent", map[string]any{"type": kind, "key": key, "windowsVirtualKeyCode": codes[key], "modifiers": modifiers})
	}
}

func (p *person) closesDialog() {
	p.t.Helper()
	p.presses(plain, "Escape")
	p.awaits(`!document.querySelector("dialog")`)
}

// drags an element to the upper edge of another.
func (p *person) drags(from, to string) {
	p.t.Helper()
	mouse := func(kind, selector string, buttons int) {
		var r struct{ X, Y, Width float64 }
		p.finds(selector)
		require.NoError(p.t, p.page.Eval(p.ctx, fmt.Sprintf(`document.querySelector(%q).getBoundingClientRect().toJSON()`, selector), &r))
		p.call("Input.dispatchMouseEvent", map[string]any{
			"type": kind, "x": r.X + r.Width/2, "y": r.Y + 8, "button": "left", "buttons": buttons, "clickCount": 1,
		})
	}
	mouse("mousePressed", from, 1)
	mouse("mouseMoved", to, 1)
	p.finds(".ghost")
	p.shoots("board-drag")
	mouse("mouseReleased", to, 0)
}

// shoots saves a screenshot if SCREENSHOTS names a directory.
func (p *person) shoots(name string) {
	p.t.Helper()
	dir := os.Getenv("SCREENSHOTS")
	if dir == "" {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(p.ctx), 30*time.Second)
	defer cancel()
	png, err := p.page.Screenshot(ctx)
	require.NoError(p.t, err)
	require.NoError(p.t, os.WriteFile(filepath.Join(dir, name+".png"), png, 0o600))
}
