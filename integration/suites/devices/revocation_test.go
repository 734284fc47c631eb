package devices

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/edge/store"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/graintest"
)

var askOften = silo.EdgeConfig{Every: 50 * time.Millisecond}

// loses waits until the node has deleted a variable.
func (p *phone) loses(h edge.Holdable) {
	p.f.t.Helper()
	require.Eventually(p.f.t, func() bool { return !slices.Contains(p.Held(), h.ID()) }, patience, tick)
}

func TestAHookThatHangsForOneKeyDoesNotStopARevocation(t *testing.T) {
	t.Parallel()

	var hangs, fired atomic.Bool
	f := start(t, 1, silo.Config{AuthorizeRead: func(ctx context.Context, r grains.Reading) error {
		switch {
		case r.Variable.Kind() == "clicks" && hangs.Load():
			fired.Store(true)
			<-ctx.Done()
			return errors.New("the database has cancelled the query")
		case r.Variable.Kind() == "notes" && fired.Load():
			return errFired
		}

		return nil
	}}, askOften)

	p := f.phone("ada")
	require.NoError(t, p.Hold(f.ctx, Clicks.At(p, "ada"), Notes.At(p, "ada")))
	hangs.Store(true)
	p.loses(Notes.At(p, "ada"))
	require.Contains(t, p.Held(), Clicks.At(p, "ada").ID(), "a hook whose time is over has not refused")
}

// overQuota takes only batches of deletions once it is full, as a browser does.
type overQuota struct {
	store.Store
	full atomic.Bool
}

func (s *overQuota) Write(ctx context.Context, batch []store.Record, durable bool) error {
	if s.full.Load() && slices.ContainsFunc(batch, func(r store.Record) bool { return r.Value != nil }) {
		return store.ErrFull
	}
	return s.Store.Write(ctx, batch, durable)
}

func TestARevokedCopyIsDeletedFromAFullDisk(t *testing.T) {
	t.Parallel()

	var fired atomic.Bool
	f := start(t, 1, silo.Config{AuthorizeRead: func(_ context.Context, r grains.Reading) error {
		if fired.Load() && r.Variable.Kind() != "lonely" {
			return errFired
		}
		return nil
	}}, askOften)

	disk := store.NewMemory()
	secrets := func() (n int) {
		require.NoError(t, disk.Copy().Load(f.ctx, func(_ string, value []byte) error {
			n += min(1, strings.Count(string(value), "confidential"))
			return nil
		}))
		return n
	}

	require.NoError(t, Notes.At(f.silos[0], "ada").Add(f.ctx, "confidential"))
	quota := &overQuota{Store: disk}
	p := f.phone("ada", onDisk(quota))
	require.NoError(t, p.Hold(f.ctx, Lonely.At(p, "ada"), Notes.At(p, "ada"), dataflow.On(p, Popular)))
	require.Eventually(t, func() bool { return secrets() == 2 }, patience, tick)

	quota.full.Store(true)
	require.NoError(t, Lonely.At(f.silos[0], "ada").Add(f.ctx, "x"))
	p.until(func(s edge.Status) bool { return errors.Is(s.Storage, edge.ErrFull) })
	fired.Store(true)
	require.Eventually(t, func() bool { return secrets() == 0 }, patience, tick)
}

func TestAPeerDoesNotBringARevokedCopyBack(t *testing.T) {
	t.Parallel()
	var rules rules
	f := start(t, 1, silo.Config{AuthorizeRead: rules.read}, askOften)
	tablet := f.phone("ada", func(c *edge.Config, _ *radio) { c.Listen = "127.0.0.1:0" })
	laptop := f.phone("ada", func(c *edge.Config, _ *radio) { c.Peers = []string{tablet.Addr()} })
	require.NoError(t, Notes.At(f.silos[0], "ada").Add(f.ctx, "confidential"))
	require.NoError(t, tablet.Hold(f.ctx, Notes.At(tablet, "ada"), Clicks.At(tablet, "ada")))
	require.NoError(t, laptop.Hold(f.ctx, Notes.At(laptop, "ada")))
	laptop.until(func(s edge.Status) bool { return s.Peers == 1 })
	tablet.leave()
	rules.set(errFired)
	laptop.loses(Notes.At(laptop, "ada"))

	laptop.leave()
	laptop.restart()
	laptop.until(func(s edge.Status) bool { return s.Peers == 1 })
	require.ErrorIs(t, laptop.Hold(f.ctx, Notes.At(laptop, "ada")), edge.ErrNotHeld)
	f.counts(Clicks.At(laptop, "ada"), 0) // the peer serves all else

	rules.set(nil)
	laptop.back()
	f.shows(Notes.At(laptop, "ada"), "confidential")
	laptop.leave()
	laptop.restart()
	require.NoError(t, Notes.At(tablet, "ada").Add(f.ctx, "again"))
	f.shows(Notes.At(laptop, "ada"), "confidential", "again")
}

// The hook hangs for 100 keys, and takes 200 ms to refuse the last one.
func TestManyHangingKeysDelayARevocationBySeconds(t *testing.T) {
	t.Parallel()
	for name, contact := range map[string]func(*graintest.Device){
		"at a contact": func(p *graintest.Device) {
			p.Disconnect()
			p.Connect()
		},
		"online": func(*graintest.Device) { time.Sleep(5 * time.Minute) }, // simulated
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var fired atomic.Bool
				c := graintest.StartWith(t, graintest.Config{Silos: 1, Grains: Grains(), AuthorizeRead: func(ctx context.Context, r grains.Reading) error {
					switch {
					case !fired.Load():
						return nil
					case r.Variable.Kind() == "clicks":
						<-ctx.Done()
					default:
						time.Sleep(200 * time.Millisecond)
					}

					return errFired
				}})

				p := c.Device("ada")
				for i := range 100 {
					require.NoError(t, p.Hold(t.Context(), Clicks.At(p, strconv.Itoa(i))))
				}

				require.NoError(t, p.Hold(t.Context(), Notes.At(p, "ada")))
				fired.Store(true)
				contact(p)
				time.Sleep(20 * time.Second)
				require.Len(t, p.Held(), 100)
				require.NotContains(t, p.Held(), Notes.At(p, "ada").ID())
			})
		})
	}
}

// The first key of a fetch is allowed, and revoked while the hooks of the others take nine seconds.
func TestAnOldVerdictIsAskedAgainBeforeAKeyIsSent(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var slow atomic.Bool
		var first atomic.Pointer[grains.Reading]
		c := graintest.StartWith(t, graintest.Config{Silos: 1, Grains: Grains(), AuthorizeRead: func(_ context.Context, r grains.Reading) error {
			if !slow.Load() || first.CompareAndSwap(nil, &r) {
				return nil
			}
			if first.Load().Variable == r.Variable {
				return errFired
			}

			time.Sleep(90 * time.Millisecond)
			return nil
		}})

		p := c.Device("ada")
		for i := range 100 {
			require.NoError(t, p.Hold(t.Context(), Clicks.At(p, strconv.Itoa(i))))
		}

		p.Disconnect()
		slow.Store(true)
		p.Connect()
		time.Sleep(20 * time.Second)
		require.Len(t, p.Held(), 99)
	})
}

func TestReleasingAViewMakesRoomAtOnce(t *testing.T) {
	t.Parallel()

	f := start(t, 1, silo.Config{})
	disk := store.NewMemory()
	require.NoError(t, Notes.At(f.silos[0], "bob").Add(f.ctx, strings.Repeat("v", 10_000)))
	f.shows(Shouts.At(f.silos[0], "bob"), strings.Repeat("V", 10_000))
	p := f.phone("ada", onDisk(disk))
	require.NoError(t, p.Hold(f.ctx, Lonely.At(p, "ada"), dataflow.On(p, Popular)))
	require.Eventually(t, func() bool { return must(dataflow.On(p, Popular).Len(f.ctx)) == 1 }, patience, tick)
	require.NoError(t, p.Close())
	require.NoError(t, disk.Open())

	p.open()
	disk.Limit(15_000)
	require.NoError(t, Lonely.At(f.silos[0], "ada").Add(f.ctx, strings.Repeat("x", 30_000)))
	p.until(func(s edge.Status) bool { return errors.Is(s.Storage, edge.ErrFull) })
	p.leave()

	note := strings.Repeat("n", 8000)
	require.ErrorIs(t, Notes.At(p, "ada").Add(f.ctx, note), edge.ErrFull)
	p.Release(dataflow.On(p, Popular))
	require.NoError(t, Notes.At(p, "ada").Add(f.ctx, note))
}
