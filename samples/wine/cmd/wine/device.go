package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/martinelli-go/martinelli/samples/browser"
)

// device is the page in a browser with a profile of its own. Its methods perform a customer's actions, and check what the page
// shows. After the first error they do nothing; the devices of a scenario share that error.
type device struct {
	name    string
	browser *browser.Browser
	page    *browser.Page
	err     *error
}

// do calls f unless something has failed.
func (d *device) do(f func() error) {
	if *d.err != nil {
		return
	}

	if err := f(); err != nil {
		*d.err = fmt.Errorf("in the browser %q: %w", d.name, err)
	}
}

// open starts the browser with a screen of that size, and opens the page.
func (d *device) open(ctx context.Context, dir, url string, width, height int) {
	d.do(func() (err error) {
		d.browser, err = browser.Start(ctx, browser.Config{Profile: filepath.Join(dir, d.name), Flags: []string{"--hide-scrollbars"}})
		if err != nil {
			return err
		}

		d.page, err = d.browser.Open(ctx, url)
		if err != nil {
			return err
		}

		screen := map[string]any{"width": width, "height": height, "deviceScaleFactor": 1, "mobile": false}
		return d.page.Call(ctx, "Emulation.setDeviceMetricsOverride", screen, nil)
	})
}

// jsLiteral returns a value as a JavaScript literal.
func jsLiteral(v any) []byte {
	b, _ := json.Marshal(v) // cannot fail for strings, numbers, and slices of them
	return b
}

// await waits until a condition in JavaScript is true.
func (d *device) await(ctx context.Context, format string, args ...any) {
	d.do(func() error { return d.page.Wait(ctx, fmt.Sprintf(format, args...)) })
}

// awaitText waits until an element is visible and contains text.
func (d *device) awaitText(ctx context.Context, selector, text string) {
	d.await(ctx, "(e => e.checkVisibility() && e.innerText.includes(%s))(document.querySelector(%s))", jsLiteral(text), jsLiteral(selector))
}

func (d *device) eval(ctx context.Context, script string, result any) {
	d.do(func() error { return d.page.Eval(ctx, script, result) })
}

func (d *device) click(ctx context.Context, selector string) {
	d.do(func() error { return d.page.Click(ctx, selector) })
}

// clickInRow clicks the button of an action in the row of a list.
func (d *device) clickInRow(ctx context.Context, list, id, action string) {
	d.click(ctx, fmt.Sprintf("#%s [data-id=%s][data-action=%s]", list, jsLiteral(id), action))
}

func rowsOf(list string) string {
	return fmt.Sprintf("[...document.querySelectorAll('#%s li')].map(li => li.dataset.id).sort()", list)
}

// rows returns the ids in a list, sorted.
func (d *device) rows(ctx context.Context, list string) (ids []string) {
	d.eval(ctx, rowsOf(list), &ids)
	return ids
}

// awaitRows waits until a list has exactly these ids.
func (d *device) awaitRows(ctx context.Context, list string, ids []string) {
	d.await(ctx, "%s.join() == %s.join()", rowsOf(list), jsLiteral(append([]string{}, slices.Sorted(slices.Values(ids))...)))
}

// addFavorite searches the catalogue for a wine, and adds it.
func (d *device) addFavorite(ctx context.Context, id, title string) {
	d.do(func() error { return d.page.Type(ctx, "#search", title) })
	d.clickInRow(ctx, "found", id, "addFavorite")
	d.eval(ctx, `$("search").value = ""; $("search").dispatchEvent(new Event("input"))`, nil)
}

// reload reloads the page, and returns how many milliseconds it took to draw the stored data.
func (d *device) reload(ctx context.Context) (ms float64) {
	d.do(func() error { return d.page.Reload(ctx) })
	return d.firstDrawMillis(ctx)
}

func (d *device) firstDrawMillis(ctx context.Context) (ms float64) {
	d.await(ctx, "window.firstOutput")
	d.eval(ctx, "window.firstOutput", &ms)
	return ms
}

func (d *device) screenshot(ctx context.Context, file string) error {
	if err := d.page.Eval(ctx, "scrollTo(0, 0)", nil); err != nil {
		return err
	}

	png, err := d.page.Screenshot(ctx)
	if err != nil {
		return err
	}

	return os.WriteFile(file, png, 0o644)
}
