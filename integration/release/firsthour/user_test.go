//go:build unix

package firsthour

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"image"
	"image/png"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/samples/browser"
)

// user has the page open in a browser of their own.
type user struct {
	t             *testing.T
	name, address string
	page          *browser.Page
}

func signIn(t *testing.T, name, addr string) *user {
	b, err := browser.Start(t.Context(), browser.Config{Profile: t.TempDir()})
	require.NoError(t, err)
	t.Cleanup(b.Close)
	u := &user{t: t, name: name, address: rand.Text() + "@example.com"}
	u.does(func(ctx context.Context) (err error) {
		u.page, err = b.Open(ctx, "about:blank")
		return err
	})

	u.does(func(ctx context.Context) error {
		return u.page.Call(ctx, "Page.navigate", map[string]any{"url": "http://" + addr}, nil) // it may leave before it has loaded
	})
	u.does(func(ctx context.Context) error { return u.page.Type(ctx, "[name=name]", name) })
	u.does(func(ctx context.Context) error { return u.page.Type(ctx, "[name=email]", u.address+"\n") })
	u.isInStep()

	return u
}

// does takes one step. If that fails, it tells what the page shows.
func (u *user) does(step func(context.Context) error) {
	u.t.Helper()
	ctx, cancel := context.WithTimeout(u.t.Context(), stepTime)
	defer cancel()

	err := step(ctx)
	if err != nil && u.page != nil {
		ctx, cancel := context.WithTimeout(u.t.Context(), stepTime)
		defer cancel()
		text, _ := u.page.Text(ctx, "body")
		u.t.Logf("%s sees %q\n%s", u.name, text, strings.Join(u.page.Console(), "\n"))
	}

	require.NoError(u.t, err, u.name)
}

func (u *user) waits(condition string) {
	u.t.Helper()
	u.does(func(ctx context.Context) error { return u.page.Wait(ctx, condition) })
}

func (u *user) sees(text string) {
	u.t.Helper()
	u.waits(fmt.Sprintf("document.body.innerText.includes(%q)", text))
}

func (u *user) isInStep() {
	u.t.Helper()
	u.waits(`document.querySelector("[role=status]").innerText == "online"`)
}

func (u *user) clicks(selector string) {
	u.t.Helper()
	u.does(func(ctx context.Context) error { return u.page.Click(ctx, selector) })
}

func (u *user) adds(text string) {
	u.t.Helper()
	u.does(func(ctx context.Context) error { return u.page.Type(ctx, "[name=text]", text+"\n") })
	u.sees(text)
}

// reloadedBy returns when the page has loaded again, which change must cause.
func (u *user) reloadedBy(change func()) {
	u.t.Helper()
	u.waits("window.isOld = true")
	change()
	u.waits("!window.isOld")
	u.isInStep()
}

func (u *user) reloads() {
	u.t.Helper()
	u.does(u.page.Reload)
}

const photoWidth = 37

// newPhoto returns a picture of noise, which no other file has.
func newPhoto(t *testing.T) []byte {
	noise := image.NewGray(image.Rect(0, 0, photoWidth, 20))
	_, _ = rand.Read(noise.Pix) // It never fails.
	var photo bytes.Buffer
	require.NoError(t, png.Encode(&photo, noise))
	return photo.Bytes()
}

func (u *user) attachesPhoto() {
	u.t.Helper()
	u.attaches(newPhoto(u.t))
}

// attaches gives the photo to the first of the user's items that has none.
func (u *user) attaches(photo []byte) {
	u.t.Helper()
	file := filepath.Join(u.t.TempDir(), "photo.png")
	require.NoError(u.t, os.WriteFile(file, photo, 0o600))
	u.does(func(ctx context.Context) error { return u.page.SetFiles(ctx, "[type=file]", file) })
}

func (u *user) seesPhoto() {
	u.t.Helper()
	u.waits(fmt.Sprint(`document.querySelector("li img").naturalWidth == `, photoWidth))
}

func (u *user) seesPhotos(n int) {
	u.t.Helper()
	u.waits(fmt.Sprintf(`[...document.querySelectorAll("li img")].filter((img) => img.naturalWidth == %d).length == %d`, photoWidth, n))
}

// shoots saves two pictures if SCREENSHOTS names a directory: one of a dark phone, and one of a light window.
func (u *user) shoots(name string) {
	u.t.Helper()
	dir := os.Getenv("SCREENSHOTS")
	if dir == "" {
		return
	}

	for _, screen := range []struct {
		scheme string
		width  int
	}{{"dark", 360}, {"light", 900}} {
		u.does(func(ctx context.Context) error {
			media := map[string]any{"features": []map[string]string{{"name": "prefers-color-scheme", "value": screen.scheme}}}
			size := map[string]any{"width": screen.width, "height": 640, "deviceScaleFactor": 1, "mobile": false}
			errMedia := u.page.Call(ctx, "Emulation.setEmulatedMedia", media, nil)
			errSize := u.page.Call(ctx, "Emulation.setDeviceMetricsOverride", size, nil)
			picture, err := u.page.Screenshot(ctx)

			return errors.Join(errMedia, errSize, err, os.WriteFile(filepath.Join(dir, name+"-"+screen.scheme+".png"), picture, 0o600))
		})
	}
}

const overlay = `document.querySelector("vite-error-overlay")`

func (u *user) seesProblem(text string) {
	u.t.Helper()
	u.waits(fmt.Sprintf(`%s.shadowRoot.querySelector(".message").textContent.includes(%q)`, overlay, text))
}

// cable is a way to an address that can be cut. DevTools would leave the sockets of workers open.
type cable struct {
	addr  string
	mu    sync.Mutex
	isCut bool
	conns []net.Conn
}

func newCable(t *testing.T, to string) *cable {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	c := &cable{addr: l.Addr().String()}
	t.Cleanup(func() {
		_ = l.Close()
		c.cut(true)
	})

	go func() {
		for near, err := l.Accept(); err == nil; near, err = l.Accept() {
			c.connect(near, to)
		}
	}()

	return c
}

func (c *cable) connect(near net.Conn, to string) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.isCut {
		_ = near.Close()
		return
	}

	far, err := net.Dial("tcp", to)
	if err != nil {
		_ = near.Close()
		return
	}

	c.conns = append(c.conns, near, far)
	pass := func(to, from net.Conn) {
		_, _ = io.Copy(to, from)
		_ = to.Close()
	}

	go pass(near, far)
	go pass(far, near)
}

func (c *cable) cut(isCut bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	for _, conn := range c.conns {
		_ = conn.Close()
	}

	c.isCut = isCut
	c.conns = nil
}
