package edge

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/codegen/wasm"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/stats"
	"github.com/martinelli-go/martinelli/samples/browser"
)

// This file has the part page. It builds the program in integration/bench/edge/page to WebAssembly, and measures its size
// with brotli. Then a silo serves it to Chromium. The page takes its own times, of a cold load and of writes, and returns
// them as its result.

type pagePlan struct {
	quality int // of brotli
	loads   int
	rounds  int           // of writes
	writes  int           // in each round, offline and online
	rest    time.Duration // for a browser that has just started
	age     time.Duration // of a store that is no longer new
}

// The programs that are weighed, as directories of the module.
const (
	ownPage  = "integration/bench/edge/page"
	winePage = "samples/wine/cmd/page"
)

// bytesBeforeFriends is the size of ownPage with brotli at bb54bdec, which had no friends and no groups of changes.
const bytesBeforeFriends = 1_214_920

// page weighs the WebAssembly, and runs it in Chromium.
func (b *bench) page(ctx context.Context) error {
	if err := b.sizes(ctx); err != nil {
		return err
	}
	if err := b.firstOutput(ctx); err != nil {
		return err
	}

	return b.pageWrites(ctx)
}

// sizes builds both programs, and gives the silos the site of the first.
func (b *bench) sizes(ctx context.Context) error {
	b.Say("building and compressing")
	programs := []struct {
		name, path   string
		bare, packed int
	}{{name: "with everything for the edge", path: ownPage}, {name: "of the wine shop", path: winePage}}

	built := func(path, file string) string { return filepath.Join(b.Dir, "built", path, file) }
	var g errgroup.Group
	for i := range programs {
		g.Go(func() (err error) {
			p := &programs[i]
			if err := wasm.Build(ctx, filepath.Join(b.Root, p.path), built(p.path, "")); err != nil {
				return err
			}

			p.bare, p.packed, err = b.compress(built(p.path, "main.wasm"), built(p.path, "packed"))
			return err
		})
	}

	if err := g.Wait(); err != nil {
		return err
	}
	if err := os.Rename(built(ownPage, "packed"), b.silos.site()); err != nil {
		return err
	}
	if _, _, err := b.compress(filepath.Join(b.Root, ownPage, "index.html"), b.silos.site()); err != nil {
		return err
	}

	bare, packed, err := b.compress(built(ownPage, "wasm_exec.js"), b.silos.site())
	if err != nil {
		return err
	}

	s := b.Section("size in bytes", report.Row{"", "as built", fmt.Sprint("with brotli at quality ", b.plan.page.quality)})
	for _, p := range programs {
		s.Rows = append(s.Rows, report.Row{"WebAssembly " + p.name, p.bare, p.packed})
	}

	b.Figure("WebAssembly "+programs[0].name+", with brotli, MB (goal: 1.2)", float64(programs[0].packed)/1e6)
	b.Figure("that page, which has no friends, times its size before there were any (goal: 1.03)", float64(programs[0].packed)/bytesBeforeFriends)
	s.Rows = append(s.Rows, report.Row{"Go's loader, beside either", bare, packed})

	return nil
}

// compress writes a file into a directory, under the same name, and returns both sizes.
func (b *bench) compress(file, dir string) (bare, packed int, err error) {
	in, err := os.ReadFile(file)
	if err != nil {
		return 0, 0, err
	}

	out := wasm.Compress(in, b.plan.page.quality)
	return len(in), len(out), errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(filepath.Join(dir, filepath.Base(file)), out, 0o644))
}

// load runs the page in a new browser on the profile of a user, and decodes its result.
func (b *bench) load(ctx context.Context, result any, user string, args ...string) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()

	pair, err := tls.LoadX509KeyPair(filepath.Join(b.silos.shared, certFile), filepath.Join(b.silos.shared, keyFile))
	if err != nil {
		return err
	}

	key := sha256.Sum256(pair.Leaf.RawSubjectPublicKeyInfo)
	chromium, err := browser.Start(ctx, browser.Config{
		Profile: filepath.Join(b.Dir, user),
		Flags:   []string{"--ignore-certificate-errors-spki-list=" + base64.StdEncoding.EncodeToString(key[:])},
	})
	if err != nil {
		return err
	}
	defer chromium.Close()

	tab, err := chromium.Open(ctx, "about:blank")
	if err != nil {
		return err
	}
	if err := backoff.Wait(ctx, b.plan.page.rest); err != nil {
		return err
	}
	if err := tab.Navigate(ctx, browser.WithArgs("https://"+b.silos.Silos[0].Ready+"/index.html", append([]string{user}, args...)...)); err != nil {
		return err
	}
	if err := tab.Eval(ctx, "result", result); err != nil || len(tab.Errors()) > 0 {
		return errors.Join(err, fmt.Errorf("the page has failed, and its console says %q", tab.Console()))
	}

	return nil
}

func (b *bench) firstOutput(ctx context.Context) error {
	var started, opened, fetched []float64
	for i := range b.plan.page.loads {
		var ms struct{ Started, Opened, Fetched float64 }
		if err := b.load(ctx, &ms, fmt.Sprint("visitor-", i)); err != nil {
			return err
		}

		b.Say("cold load %d of %d: first output after %.0f ms", i+1, b.plan.page.loads, ms.Opened)
		started, opened, fetched = append(started, ms.Started), append(opened, ms.Opened), append(fetched, ms.Fetched)
	}

	row := func(name string, ms []float64) report.Row {
		return report.Row{name, report.Nanos(1e6 * stats.Median(ms)), report.Nanos(1e6 * slices.Max(ms))}
	}
	s := b.Section("cold loads in Chromium, from the navigation on", report.Row{"", "median", "worst"},
		"Each load has a new browser and a new profile. A silo serves the page with brotli, over TLS on the loopback interface.")
	s.Rows = []report.Row{
		row("main begins", started), row("first output: the node is open, and its status is shown", opened),
		row("a variable is fetched from the silo, and shown", fetched),
	}

	b.Beside(report.Inserts(7), "first output in Chromium, median", stats.Median(opened)*1e6, 2.2)
	b.Figure("first variable from a silo in Chromium, median, s", stats.Median(fetched)/1e3)
	return nil
}

// pageLatencies are those of writes in one kind of store.
type pageLatencies struct{ offline, online, paused, long latencies }

func (l *pageLatencies) rows(store string) []report.Row {
	return []report.Row{
		l.offline.row(store + "offline"), l.online.row(store + "online"), l.paused.row(store + "online, with pauses of 16 ms"),
		l.long.row(store + "online, ten times as many"),
	}
}

func (l *pageLatencies) slowest() float64 {
	return max(l.offline.slowest, l.online.slowest, l.paused.slowest, l.long.slowest)
}

// timeWrites loads the page that writes, on the profile of a round.
func (b *bench) timeWrites(ctx context.Context, round int, l *pageLatencies) error {
	var ms struct{ Offline, Online, Paused, Long []float64 }
	if err := b.load(ctx, &ms, fmt.Sprint("writer-", round), strconv.Itoa(b.plan.page.writes)); err != nil {
		return err
	}

	nanos := func(ms []float64) []float64 {
		for i := range ms {
			ms[i] *= 1e6
		}
		return ms
	}

	l.offline.add(nanos(ms.Offline))
	l.online.add(nanos(ms.Online))
	l.paused.add(nanos(ms.Paused))
	l.long.add(nanos(ms.Long))

	return nil
}

// pageWrites measures each profile twice: while its stores are new, and when they use their journals.
func (b *bench) pageWrites(ctx context.Context) error {
	p := b.plan.page
	var young, old pageLatencies
	made := make([]time.Time, p.rounds)
	for round := range p.rounds {
		b.Say("writes to new stores, round %d of %d", round+1, p.rounds)
		if err := b.timeWrites(ctx, round, &young); err != nil {
			return err
		}
		made[round] = time.Now()
	}

	for round := range p.rounds {
		b.Say("writes to older stores, round %d of %d", round+1, p.rounds)
		if err := backoff.Wait(ctx, p.age-time.Since(made[round])); err != nil {
			return err
		}
		if err := b.timeWrites(ctx, round, &old); err != nil {
			return err
		}
	}

	s := b.Section("writes in Chromium, one after the other", latencyColumns, "The browser's clock has steps of 0.1 ms.",
		"In the first minute after a store is made, each write is a transaction of IndexedDB. From then on it goes to a journal.")
	s.Rows = append(old.rows("Add, "), young.rows("first minute: ")...)
	const mostFsyncs = 67
	fsync := report.Fsync(b.Dir)
	b.Beside(fsync, "a write in Chromium, offline, p99", old.offline.p99(), mostFsyncs)
	b.Beside(fsync, "a write in Chromium, online, p99", max(old.online.p99(), old.long.p99()), mostFsyncs)
	b.Beside(fsync, "a write in Chromium, online with pauses, p99", old.paused.p99(), mostFsyncs)
	b.Beside(fsync, "the highest of these in a store's first minute",
		max(young.offline.p99(), young.online.p99(), young.paused.p99(), young.long.p99()), mostFsyncs)
	b.Figure("the slowest write in Chromium, ms", max(old.slowest(), young.slowest())/1e6)

	return nil
}
