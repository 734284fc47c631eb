package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/live"
	"github.com/martinelli-go/martinelli/samples/browser"
)

// shows looks at the page of the first silo once a second, until it shows something. That may take ten seconds.
func shows(t *testing.T, b *demoCluster, what string, is func(*live.Snapshot) bool) (s *live.Snapshot) {
	t.Helper()

	for range 10 {
		time.Sleep(time.Second)
		w := httptest.NewRecorder()
		r := httptest.NewRequest("GET", "http://localhost/live/state.json", nil)
		r.RemoteAddr = "127.0.0.1:50000"
		b.silo(0).Handler().ServeHTTP(w, r)
		s = new(live.Snapshot)
		require.NoError(t, json.Unmarshal(w.Body.Bytes(), s), w.Body.String())

		if is(s) {
			return s
		}
	}

	require.FailNow(t, "the page does not show: "+what, "%+v\n%+v", s.Problems, s.Flows)
	return nil
}

// metric returns the sum of a metric over all silos.
func metric(t *testing.T, b *demoCluster, name string) (sum float64) {
	for i := range b.silos {
		w := httptest.NewRecorder()
		b.silo(i).Handler().ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
		_, rest, _ := strings.Cut(w.Body.String(), "\n"+name+" ")
		var value float64
		_, err := fmt.Sscan(rest, &value)
		require.NoError(t, err, name)

		sum += value
	}

	return sum
}

func leadsWith(t *testing.T, b *demoCluster, text string) *live.Snapshot {
	t.Helper()
	return shows(t, b, text, func(s *live.Snapshot) bool { return len(s.Problems) > 0 && strings.HasPrefix(s.Problems[0].Text, text) })
}

// Within ten seconds of each fault, the first line of the page names it.
func TestThePageNamesEachFault(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b, err := startDemoCluster(t.Context(), 3)
		require.NoError(t, err)
		defer b.close()
		well := func(s *live.Snapshot) bool { return s.Settled && len(s.Problems) == 0 }
		shows(t, b, "that all is well", well)
		const commits, aborts = `martinelli_blocks_total{outcome="committed"}`, `martinelli_blocks_total{outcome="aborted"}`
		committed := metric(t, b, commits)
		aborted := metric(t, b, aborts)
		began := time.Now()
		s := shows(t, b, "the next five seconds", func(*live.Snapshot) bool { return time.Since(began) >= 5*time.Second })
		require.InEpsilon(t, (metric(t, b, commits)-committed)/5, s.Total.Committed, 0.2)
		require.InEpsilon(t, (metric(t, b, aborts)-aborted)/5, s.Total.Aborted, 0.2)
		require.Len(t, s.Links, 3)
		require.Equal(t, live.Grain{Kind: "bank.Account", Key: "bakery"}, s.Hot[0].Grain)
		require.Equal(t, 2*4096, s.Silos[0].Slots+s.Silos[1].Slots+s.Silos[2].Slots, "the accounts have slots of their own")
		require.True(t, slices.ContainsFunc(s.Flows, func(f live.Flow) bool { return strings.HasSuffix(f.Name, "custom") && f.Elements > 0 }), "%+v", s.Flows)

		// The silo of the page must ask through another. A silo that does not reach the leader would be removed.
		from, to := 1, 0
		if s.Silos[to].Leads {
			from, to = to, from
		}
		b.drop(from, to)
		leadsWith(t, b, fmt.Sprintf("One-way link: messages from %s do not reach %s.", nameOf(from), nameOf(to)))
		shows(t, b, "variables that diverge", func(s *live.Snapshot) bool { return len(s.Diverged) > 0 })
		b.stopCustomers() // the rest needs no load
		require.NoError(t, b.repair(t.Context()))
		shows(t, b, "that the link works", func(s *live.Snapshot) bool {
			return !slices.ContainsFunc(s.Links, func(l live.Link) bool { return l.Fault != "" })
		})

		b.kill(2)
		leadsWith(t, b, "Silo silo-3:7000 is down.")
		b.cutOff(0)
		leadsWith(t, b, "No majority: this silo reaches 1 of 3 voting silos.")
	})
}

func TestLiveRefusesBadFlags(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]string{
		"--silos 2":      "from 3 to 64",
		"--page example": "give a loopback address",
		"--what":         errUsage.Error(),
		"more":           errUsage.Error(),
	} {
		require.ErrorContains(t, run(t.Context(), "", strings.Fields("live "+args), io.Discard), want)
	}
}

// SCREENSHOTS=DIR keeps pictures of the page.
func TestLivePageInChromium(t *testing.T) {
	ctx, cancel := context.WithTimeout(browser.Need(t), time.Minute)
	defer cancel()

	const shop = `<img src=x onerror="window.ran=1">`
	b, err := startDemoCluster(ctx, 5, shop)
	require.NoError(t, err)
	defer b.close()

	server := httptest.NewServer(b.silo(0).Handler())
	defer server.Close()

	p, err := browser.New(t).Open(ctx, server.URL+"/live")
	require.NoError(t, err)

	require.NoError(t, p.Call(ctx, "Emulation.setDeviceMetricsOverride", map[string]any{
		"width":             1400,
		"height":            1080,
		"deviceScaleFactor": 1,
		"mobile":            false,
	}, nil))

	has := func(selector, text string) {
		t.Helper()
		require.NoError(t, p.Wait(ctx, fmt.Sprintf("document.querySelector(%q).textContent.includes(%q)", selector, text)))
	}

	picture := func(name, scheme string) {
		if dir := os.Getenv("SCREENSHOTS"); dir != "" {
			require.NoError(t, p.Call(ctx, "Emulation.setEmulatedMedia",
				map[string]any{"features": []map[string]string{{"name": "prefers-color-scheme", "value": scheme}}}, nil))
			png, err := p.Screenshot(ctx)
			require.NoError(t, err)
			require.NoError(t, os.WriteFile(filepath.Join(dir, name+".png"), png, 0o600))
		}
	}

	has("#verdict", "All is well")
	has("#hot", shop)
	has("#flows", "crowded")
	picture("well", "light")

	var leader int // which is left alone: a silo that does not reach it is removed
	require.NoError(t, p.Eval(ctx, `fetch("state.json").then(r => r.json()).then(s => s.silos.findIndex(s => s.leads))`, &leader))
	others := slices.DeleteFunc([]int{1, 2, 3, 4}, func(i int) bool { return i == leader })
	b.drop(others[0], others[1])
	b.kill(others[2])
	has("#problems", fmt.Sprintf("Silo %s is down.", nameOf(others[2])))
	has("#problems", fmt.Sprintf("One-way link: messages from %s do not reach %s.", nameOf(others[0]), nameOf(others[1])))
	has("#graph", "lost this way")
	picture("faults", "light")
	require.NoError(t, p.Click(ctx, "#silos tr:nth-child(3)"))

	has("#links", "one-way")
	picture("faults-dark", "dark")

	var safe bool
	require.NoError(t, p.Eval(ctx,
		`!window.ran && !document.querySelector("img") && performance.getEntriesByType("resource").every(r => r.name.startsWith(location.origin))`, &safe))
	require.True(t, safe, "a key has become an element, or the page has asked another host")
	require.Empty(t, p.Errors())

	server.Close()
	has("#problems", "The silo that serves this page does not answer.")
}
