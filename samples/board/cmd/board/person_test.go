package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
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

	l.isCut = isCut
	l.conns = nil
}

// patience bounds one step. Only a step that fails takes that long.
var patience = flag.Duration("patience", 2*time.Minute, "how long one step in the browser may take")

// person has the page open in a profile of their own.
type person struct {
	line
	name       string
	silo       *silo.Silo
	hasMouse   bool // without one, they reach everything by the Tab key
	isExpelled bool
	t          *testing.T // the part of the test that runs
	browser    *browser.Browser
	page       *browser.Page
}

func (p *person) signsIn(t *testing.T, built string) {
	p.t = t
	server := httptest.NewUnstartedServer(newSite(p.silo, built))
	server.Config.ConnState = p.track
	server.Start()
	t.Cleanup(server.Close)
	p.browser = browser.New(t)
	p.opensTab(server.URL)
	p.fills("[name=user]", p.name)
	p.shoots("board-sign-in")
	p.types("\n")
	p.isReadyForOffline()
}

func (p *person) opensTab(url string) {
	p.t.Helper()
	p.does(func(ctx context.Context) (err error) {
		p.page, err = p.browser.Open(ctx, url)
		return err
	})

	p.resizes(1280, 720)
	p.call("Emulation.setFocusEmulationEnabled", map[string]any{"enabled": true})
}

// does takes one step. If that fails, it tells what the page shows.
func (p *person) does(step func(context.Context) error) {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.t.Context(), *patience)
	defer cancel()

	err := step(ctx)
	if err != nil && p.page != nil {
		ctx, cancel := context.WithTimeout(p.t.Context(), *patience)
		defer cancel()
		text, _ := p.page.Text(ctx, "body")
		p.t.Logf("%s sees %q\n%s", p.name, text, strings.Join(p.page.Console(), "\n"))
		_ = p.saveScreenshot(ctx, "failed-"+filepath.Base(p.t.Name()))
	}

	require.NoError(p.t, err, p.name)
}

// surprises returns the errors of the console. The page of an expelled member may be denied a board before it has closed that.
func (p *person) surprises() []string {
	denial := regexp.MustCompile(`^MartinelliError: .*(no rule allows|denied|deleted)`)
	return slices.DeleteFunc(p.page.Errors(), func(line string) bool { return p.isExpelled && denial.MatchString(line) })
}

func (p *person) call(method string, params map[string]any) {
	p.t.Helper()
	p.does(func(ctx context.Context) error { return p.page.Call(ctx, method, params, nil) })
}

func (p *person) reads(result any, selector, property string) {
	p.t.Helper()
	p.finds(selector)
	p.does(func(ctx context.Context) error {
		return p.page.Eval(ctx, fmt.Sprintf(`document.querySelector(%q).%s`, selector, property), result)
	})
}

func (p *person) address() (url string) {
	p.t.Helper()
	p.reads(&url, "body", "ownerDocument.URL")
	return url
}

// waitsFor a condition outside the page.
func (p *person) waitsFor(condition func() bool) {
	p.t.Helper()
	require.Eventually(p.t, condition, *patience, 50*time.Millisecond)
}

func (p *person) resizes(width, height int) {
	p.call("Emulation.setDeviceMetricsOverride", map[string]any{"width": width, "height": height, "deviceScaleFactor": 1, "mobile": false})
}

func (p *person) prefers(scheme string) {
	p.call("Emulation.setEmulatedMedia", map[string]any{"features": []map[string]string{{"name": "prefers-color-scheme", "value": scheme}}})
}

func (p *person) awaits(format string, args ...any) {
	p.t.Helper()
	p.does(func(ctx context.Context) error { return p.page.Wait(ctx, fmt.Sprintf(format, args...)) })
}

// sees waits until the elements have these texts.
func (p *person) sees(selector string, texts ...string) {
	p.t.Helper()
	p.awaits(`[...document.querySelectorAll(%q)].map(e => e.textContent).join("|") == %q`, selector, strings.Join(texts, "|"))
}

// notices waits until an element has these words.
func (p *person) notices(selector, words string) {
	p.t.Helper()
	p.awaits(`[...document.querySelectorAll(%q)].some(e => e.textContent.includes(%q))`, selector, words)
}

func (p *person) finds(selector string) {
	p.t.Helper()
	p.awaits(`document.querySelector(%q) != null`, selector)
}

func (p *person) isReadyForOffline() {
	p.t.Helper()
	p.finds("#held")
	p.sees("#sync", "All saved")
	p.awaits(`navigator.serviceWorker.controller != null`)
}

func (p *person) goesOffline() {
	p.t.Helper()
	p.isReadyForOffline()
	p.cut(true)
	p.finds("#sync.offline")
}

// reaches clicks an element, or presses Tab until it has the focus.
func (p *person) reaches(selector string) {
	p.t.Helper()
	p.finds(selector + ":not(:disabled)")

	p.does(func(ctx context.Context) error {
		if p.hasMouse {
			return p.page.Click(ctx, selector)
		}

		for {
			var position int // of the element, seen from the focus
			const same, before = 0, 2
			err := p.page.Eval(ctx, fmt.Sprintf(`document.activeElement.compareDocumentPosition(document.querySelector(%q))`, selector), &position)
			switch {
			case err != nil || position == same:
				return err
			case position&before != 0:
				p.presses(shift, "Tab")
			default:
				p.presses(plain, "Tab")
			}
		}
	})
}

// chooses a link or a button.
func (p *person) chooses(selector string) {
	p.t.Helper()
	p.reaches(selector)
	if !p.hasMouse {
		p.types("\n")
	}
}

// selects the option that begins with a letter. The open list of a select is no part of the page, so no mouse reaches it.
func (p *person) selects(selector, letter string) {
	p.t.Helper()
	p.does(func(ctx context.Context) error { return p.page.Type(ctx, selector, letter) })
}

func (p *person) fills(selector, text string) {
	p.t.Helper()
	p.reaches(selector)
	p.types(text)
}

func (p *person) replaces(selector, text string) {
	p.t.Helper()
	p.reaches(selector)
	p.call("Input.dispatchKeyEvent", map[string]any{"type": "rawKeyDown", "commands": []string{"selectAll"}})
	p.call("Input.insertText", map[string]any{"text": text})
	p.types("\n")
}

func (p *person) types(text string) {
	p.t.Helper()
	p.does(func(ctx context.Context) error { return p.page.Type(ctx, ":focus", text) })
}

// attachesPicture chooses a file for the open card. It is 40 pixels wide.
func (p *person) attachesPicture(name string) {
	p.t.Helper()
	p.finds("[type=file]")

	p.awaits(`(() => {
		new OffscreenCanvas(40, 30).getContext("2d").canvas.convertToBlob().then(picture => {
			const chosen = new DataTransfer(), input = document.querySelector("[type=file]");
			chosen.items.add(new File([picture], %q, { type: picture.type }));
			input.files = chosen.files;
			input.dispatchEvent(new Event("change", { bubbles: true }));
		});
		return true;
	})()`, name)
}

// writes in the description, after the key Home or End.
func (p *person) writes(key, text string) {
	p.t.Helper()
	p.reaches(".cm-content")
	p.presses(plain, key)
	p.types(text)
}

// The modifiers of DevTools.
const plain, shift = 0, 8

func (p *person) presses(modifiers int, key string) {
	p.t.Helper()
	codes := map[string]int{"Tab": 9, "Escape": 27, "End": 35, "Home": 36, "ArrowLeft": 37, "ArrowUp": 38, "ArrowRight": 39, "ArrowDown": 40}
	for _, kind := range []string{"rawKeyDown", "keyUp"} {
		p.call("Input.dispatchKeyEvent", map[string]any{"type": kind, "key": key, "windowsVirtualKeyCode": codes[key], "modifiers": modifiers})
	}
}

// confirms chooses a button, and says yes to its question.
func (p *person) confirms(selector string) {
	p.t.Helper()
	p.awaits(`window.confirm = () => true`)
	p.chooses(selector)
}

func (p *person) closesDialog() {
	p.t.Helper()
	p.finds("dialog[open]")
	if p.hasMouse {
		p.chooses("dialog .close")
	} else {
		p.presses(plain, "Escape")
	}

	p.sees("dialog")
}

// drags an element to the upper edge of another.
func (p *person) drags(from, to, picture string) {
	p.t.Helper()
	mouse := func(kind, selector string, buttons int) {
		var r struct{ X, Y, Width float64 }
		p.reads(&r, selector, "getBoundingClientRect().toJSON()")
		p.call("Input.dispatchMouseEvent", map[string]any{
			"type": kind, "x": r.X + r.Width/2, "y": r.Y + 8, "button": "left", "buttons": buttons, "clickCount": 1,
		})
	}

	mouse("mousePressed", from, 1)
	mouse("mouseMoved", to, 1)
	p.finds(".ghost")
	p.shoots(picture)
	mouse("mouseReleased", to, 0)
}

// shoots saves a screenshot if SCREENSHOTS names a directory.
func (p *person) shoots(name string) {
	p.t.Helper()
	p.does(func(ctx context.Context) error { return p.saveScreenshot(ctx, name) })
}

func (p *person) saveScreenshot(ctx context.Context, name string) error {
	dir := os.Getenv("SCREENSHOTS")
	if dir == "" {
		return nil
	}

	png, err := p.page.Screenshot(ctx)
	if err != nil {
		return err
	}

	return errors.Join(os.MkdirAll(dir, 0o750), os.WriteFile(filepath.Join(dir, name+".png"), png, 0o600))
}
