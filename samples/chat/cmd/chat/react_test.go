package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/samples/browser"
	"github.com/martinelli-go/martinelli/samples/chat"
)

// Two people talk, and their silo is killed midway. Each sees every message once.
func TestReactPageInChromium(t *testing.T) {
	ctx := browser.Need(t)
	const built = "../../web/dist"
	require.DirExists(t, built, "run make chat-page")
	c := graintest.StartWith(t, graintest.Config{Silos: 3, Grains: chat.Grains(), Rules: chat.Rules()})
	sites := []http.Handler{newReactSite(c.Silo(0), built), newReactSite(c.Silo(1), built)}
	var chosen atomic.Int32
	balancer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { sites[chosen.Load()].ServeHTTP(w, r) }))
	t.Cleanup(balancer.Close)

	b := browser.New(t)
	enters := func(p *browser.Page, field, text string) {
		t.Helper()
		require.NoError(t, p.Call(ctx, "Page.bringToFront", nil, nil))
		require.NoError(t, p.Type(ctx, "input[name="+field+"]", text+"\n"))
	}
	sees := func(p *browser.Page, selector, text string) {
		t.Helper()
		require.NoError(t, p.Wait(ctx, fmt.Sprintf(`[...document.querySelectorAll(%q)].map(e => e.textContent).join("") == %q`, selector, text)))
	}
	joins := func(name string) *browser.Page {
		p, err := b.Open(ctx, balancer.URL)
		require.NoError(t, err)
		enters(p, "name", name)
		return p
	}
	ada, zoe := joins("Ada"), joins("Zoë")
	said := ""
	says := func(p *browser.Page, text string) {
		t.Helper()
		enters(p, "text", text)
		said += text
		sees(ada, "article p", said)
		sees(zoe, "article p", said)
	}

	enters(zoe, "room", "no room")
	require.NoError(t, zoe.Wait(ctx, `document.querySelector("[role=alert]")?.textContent.includes("letters, digits")`))
	enters(ada, "room", "cellar")
	sees(zoe, "nav a", "cellarlobby")
	sees(ada, "h2", "cellar")
	require.NoError(t, ada.Click(ctx, `a[href="#lobby"]`))
	sees(ada, "h2", "lobby")
	says(ada, "The Barolo has arrived. Tasting at six?")
	says(zoe, "I will bring the <b>big</b> glasses.")

	chosen.Store(1)
	c.Kill(0)
	c.Settle()
	// A like is repeated if it is lost, and a message is not. Once it shows, both pages are connected again.
	require.NoError(t, zoe.Click(ctx, "article button"))
	sees(ada, "article button b", "1")
	says(ada, "A silo has just died, by the way.")
	says(zoe, "Has it? Nothing is missing here.")
	require.Empty(t, append(ada.Errors(), zoe.Errors()...))

	if dir := os.Getenv("SCREENSHOTS"); dir != "" {
		require.NoError(t, ada.Call(ctx, "Page.bringToFront", nil, nil))
		require.NoError(t, ada.Call(ctx, "Emulation.setDeviceMetricsOverride", map[string]any{
			"width":             960,
			"height":            540,
			"deviceScaleFactor": 1,
			"mobile":            false,
		}, nil))
		png, err := ada.Screenshot(ctx)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(filepath.Join(dir, "chat.png"), png, 0o600))
	}
}
