package devices

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/edge/store"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
)

func TestSlowAuthorizeDoesNotBlockADevice(t *testing.T) {
	t.Parallel()

	f := start(t, 1, silo.Config{Authorize: func(ctx context.Context, c grains.Call) error {
		delay := 20 * time.Millisecond
		if c.Variable.Key() == "hangs" {
			delay = time.Hour
		}
		return backoff.Wait(ctx, delay)
	}})

	p := f.phone("ada", offline, onDisk(store.NewMemory()))
	for i := range 60 {
		require.NoError(t, Clicks.At(p, fmt.Sprint(i)).Add(f.ctx, 1))
		if i == 5 {
			require.NoError(t, Clicks.At(p, "hangs").Add(f.ctx, 1))
		}
	}

	p.off.Store(false)
	for i := range 60 {
		f.counts(Clicks.At(f.silos[0], fmt.Sprint(i)), 1)
	}

	require.Empty(t, p.Refused())
}

func onDisk(s store.Store) func(*edge.Config, *radio) {
	return func(c *edge.Config, _ *radio) {
		c.Dir = ""
		c.Store = s
	}
}

func TestFullDiskTakesChangesWhileOnline(t *testing.T) {
	t.Parallel()
	const clicks = 200
	f := start(t, 1, silo.Config{})
	disk := store.NewMemory()
	p := f.phone("ada", onDisk(disk))
	require.NoError(t, p.Hold(f.ctx, Lonely.At(p, "ada"), Clicks.At(p, "ada")))
	disk.Limit(3000)
	large := strings.Repeat("x", 30_000)
	require.NoError(t, Lonely.At(f.silos[0], "ada").Add(f.ctx, large))
	p.until(func(s edge.Status) bool { return errors.Is(s.Storage, edge.ErrFull) })
	for range clicks {
		require.NoError(t, Clicks.At(p, "ada").Add(f.ctx, 1))
		require.NoError(t, p.Flush(f.ctx))
	}
	f.counts(Clicks.At(p, "ada"), clicks)

	// After a crash, the stored base lacks changes that were deleted. It is not shown before it is fetched.
	crashed := f.phone("ada", offline, onDisk(disk.Copy()))
	_, err := Clicks.At(crashed, "ada").Value(f.ctx)
	require.ErrorIs(t, err, edge.ErrNotHeld)
	crashed.back()
	f.counts(Clicks.At(crashed, "ada"), clicks)

	// With room, the bases are stored and complete again.
	disk.Limit(0)
	require.NoError(t, p.Close())
	later := f.phone("ada", offline, onDisk(disk.Copy()))
	require.EqualValues(t, clicks, must(Clicks.At(later, "ada").Value(f.ctx)))
	require.Equal(t, []string{large}, f.now(Lonely.At(later, "ada")))
}

// unsure is a store that keeps one durable batch, and reports that it has failed.
type unsure struct {
	store.Store
	fail atomic.Bool
}

func (s *unsure) Write(ctx context.Context, batch []store.Record, durable bool) error {
	err := s.Store.Write(ctx, batch, durable)
	if durable && s.fail.Swap(false) {
		return errors.New("fsync: input/output error")
	}
	return err
}

func TestFailedStoreLeavesTheOutcomeUnknown(t *testing.T) {
	t.Parallel()

	f := start(t, 1, silo.Config{})
	disk := &unsure{Store: store.NewMemory()}
	p := f.phone("ada", offline, onDisk(disk))
	disk.fail.Store(true)
	err := Clicks.At(p, "ada").Add(f.ctx, 1)
	require.ErrorIs(t, err, grains.ErrUnknown)
	require.NotErrorIs(t, err, grains.ErrNotExecuted)
	require.NoError(t, Clicks.At(p, "ada").Add(f.ctx, 1))
}

// countingFetches counts how often a principal is authorized to read, which is once for each fetch of a variable.
func countingFetches(principal string, n *atomic.Int64) silo.Config {
	return silo.Config{AuthorizeRead: func(_ context.Context, r grains.Reading) error {
		if r.Principal == principal {
			n.Add(1)
		}
		return nil
	}}
}

func TestDeviceAheadOfTheLedgerDoesNotDisturbOthers(t *testing.T) {
	t.Parallel()

	var fetches atomic.Int64
	f := start(t, 3, countingFetches("ada", &fetches))
	ada := f.phone("ada")
	disk := store.NewMemory()
	const meta = "\x08\x01\x40\xff\xff\xff\x7f" // format 1, and a position that the ledger never reaches
	require.NoError(t, disk.Write(f.ctx, []store.Record{{Key: "m", Value: []byte(meta)}}, true))

	bob := f.phone("bob", onDisk(disk))
	keys := []string{"a", "b", "c", "d"} // the only replica of some is another silo
	for _, key := range keys {
		require.NoError(t, ada.Hold(f.ctx, Lonely.At(ada, key)))
	}

	before := fetches.Load()
	var holding sync.WaitGroup
	for _, key := range keys {
		holding.Go(func() { assert.ErrorContains(t, bob.Hold(f.ctx, Lonely.At(bob, key)), "has not yet applied") })
	}

	holding.Wait()
	for _, key := range keys {
		require.NoError(t, Lonely.At(f.silos[0], key).Add(f.ctx, "milk"))
		f.shows(Lonely.At(ada, key), "milk")
	}

	require.Equal(t, before, fetches.Load())
}

// gated is a connection that is not read while the gate is locked.
type gated struct {
	session.Conn
	gate *sync.RWMutex
}

func (g gated) Read(ctx context.Context) ([]byte, error) {
	g.gate.RLock()
	//lint:ignore SA2001 it only waits
	g.gate.RUnlock()
	return g.Conn.Read(ctx)
}

func TestLaggingDeviceComparesAgain(t *testing.T) {
	t.Parallel()

	var fetches atomic.Int64
	var gate sync.RWMutex
	var dials atomic.Int64
	f := start(t, 1, countingFetches("ada", &fetches))
	p := f.phone("ada", onDisk(store.NewMemory()), func(c *edge.Config, _ *radio) {
		c.Dial = func(context.Context, string) (session.Conn, error) {
			dials.Add(1)
			return gated{f.silos[0].EdgePipe("ada"), &gate}, nil
		}
	})
	require.NoError(t, p.Hold(f.ctx, Notes.At(p, "ada")))

	before := fetches.Load()
	var notes []string
	func() {
		gate.Lock()
		defer gate.Unlock()

		for i := range 60 {
			notes = append(notes, fmt.Sprint(i, strings.Repeat("X", 50_000)))
			require.NoError(t, Notes.At(f.silos[0], "ada").Add(f.ctx, notes[i]))
		}
	}()

	require.Eventually(t, func() bool { return len(f.now(Notes.At(p, "ada"))) == len(notes) }, patience, tick)
	require.Greater(t, fetches.Load(), before)
	require.EqualValues(t, 1, dials.Load(), "in the same session")
}

// warnings counts the warnings about hooks that a text handler writes.
type warnings struct{ atomic.Int64 }

func (w *warnings) Write(line []byte) (int, error) {
	if strings.Contains(string(line), "Config.AuthorizeRead") {
		w.Add(1)
	}
	return len(line), nil
}

func TestEdgesWarnsOfAMissingHook(t *testing.T) {
	t.Parallel()
	for want, read := range []func(context.Context, grains.Reading) error{func(context.Context, grains.Reading) error { return nil }, nil} {
		var logged warnings
		s, err := silo.Start(t.Context(), silo.Config{
			Network: silo.NewNetwork(), Advertise: address(0), Join: address(0), Memory: silo.NewMemory(), Grains: Grains(),
			Logger:    slog.New(slog.NewTextHandler(&logged, nil)),
			Authorize: func(context.Context, grains.Call) error { return nil }, AuthorizeRead: read,
		})
		require.NoError(t, err)
		t.Cleanup(func() { _ = s.Stop(t.Context()) })
		s.Edges(byToken)
		require.EqualValues(t, want, logged.Load())
	}
}
