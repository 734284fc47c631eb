package devices

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/edge/store"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
)

// app is a device that runs now and then. It sends 32 KB a second, and counts them. With narrowly, it receives no more.
type app struct {
	t    *testing.T
	c    *graintest.Cluster
	disk *store.Memory
	sent atomic.Int64

	narrowly bool
	received atomic.Int64
}

type narrow struct {
	session.Conn
	of *app
}

func (n narrow) Read(ctx context.Context) ([]byte, error) {
	frame, err := n.Conn.Read(ctx)
	if n.of.narrowly {
		n.of.received.Add(int64(len(frame)))
		time.Sleep(time.Duration(len(frame)) * time.Second / 32_000)
	}

	return frame, err
}

func (n narrow) Write(ctx context.Context, frame []byte) error {
	n.of.sent.Add(int64(len(frame)))
	time.Sleep(time.Duration(len(frame)) * time.Second / 32_000)
	return n.Conn.Write(ctx, frame)
}

func (a *app) run(online bool, do func(*edge.Node)) {
	config := edge.Config{Grains: Shared(), Store: a.disk}
	if online {
		config.Sync = "wss://silo/edge"
		config.Dial = func(context.Context, string) (session.Conn, error) {
			return narrow{a.c.Silo(0).EdgePipe("ada"), a}, nil
		}
	}

	n := must(edge.Open(a.t.Context(), config))
	do(n)
	require.NoError(a.t, errors.Join(n.Close(), a.disk.Open()))
}

// drain makes changes offline, and hands them in in runs of some length. It returns the bytes of those, and how many they were.
func drain(t *testing.T, c *graintest.Cluster, key string, held bool, changes int, each time.Duration) (sent int64, runs int) {
	a := &app{t: t, c: c, disk: store.NewMemory()}
	ctx := t.Context()
	if held {
		a.run(true, func(n *edge.Node) { require.NoError(t, n.Hold(ctx, Lonely.At(n, key))) })
	}

	a.run(false, func(n *edge.Node) {
		for i := range changes {
			require.NoError(t, Lonely.At(n, key).Add(ctx, fmt.Sprintf("%0100d", i)))
		}
	})

	a.sent.Store(0)
	for pending := changes; pending > 0; runs++ {
		a.run(true, func(n *edge.Node) {
			require.LessOrEqual(t, n.Status().Pending, pending, "the progress of the last run is stored")
			soon, cancel := context.WithTimeout(ctx, each)
			defer cancel()

			_ = n.Flush(soon)
			require.Less(t, n.Status().Pending, pending, "the progress is shown")
			pending = n.Status().Pending
			require.Empty(t, n.Refused())
		})

		time.Sleep(time.Second)
	}

	require.Equal(t, changes, must(Lonely.At(c, key).Len(ctx)))
	return a.sent.Load(), runs
}

func TestShortRunsSendLittleMoreThanOneLongRun(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := graintest.Start(t, 1, Grains())
		long, _ := drain(t, c, "a", true, 50_000, time.Hour)
		short, runs := drain(t, c, "b", true, 50_000, 10*time.Second)
		t.Logf("50,000 changes at 32 KB/s: %d bytes in one run, %d in %d runs of 10 s: %.3f times", long, short, runs, float64(short)/float64(long))
		require.LessOrEqual(t, float64(short), 1.3*float64(long))
	})
}

func TestVeryShortRunsDrainAVariableThatIsNotHeld(t *testing.T) {
	simulated(t, func(t *testing.T) { drain(t, graintest.Start(t, 1, Grains()), "a", false, 1000, 1500*time.Millisecond) })
}

func TestALargeDifferenceArrivesInShortRuns(t *testing.T) {
	simulated(t, func(t *testing.T) {
		const notes, size = 2000, 1000
		c := graintest.Start(t, 1, Grains())
		ctx := t.Context()
		a := &app{t: t, c: c, disk: store.NewMemory(), narrowly: true}
		a.run(true, func(n *edge.Node) { require.NoError(t, n.Hold(ctx, Lonely.At(n, "ada"))) })

		for i := range notes {
			require.NoError(t, Lonely.At(c, "ada").Add(ctx, fmt.Sprintf("%0*d", size, i)))
		}

		for runs, shown := 1, 0; shown < notes; runs++ {
			require.LessOrEqual(t, runs, 12, "2 MB take 7 runs without any loss")
			a.run(true, func(n *edge.Node) {
				require.NoError(t, Lonely.At(n, "ada").Add(ctx, fmt.Sprint("run ", runs)))
				soon, cancel := context.WithTimeout(ctx, 10*time.Second)
				defer cancel()

				_ = n.CatchUp(soon)
				shown = must(Lonely.At(n, "ada").Len(ctx)) - runs
				require.Contains(t, []int{0, notes}, shown, "no part of a difference is shown")
			})

			time.Sleep(time.Second)
		}

		t.Logf("received %d bytes", a.received.Load())
		require.Less(t, int(a.disk.Size()), notes*size*5/4, "the pieces have left the store")
	})
}

func TestStartOverKeepsEveryChangeForRedo(t *testing.T) {
	simulated(t, func(t *testing.T) {
		const clicks = 10_100
		c := graintest.Start(t, 3, Grains())
		ctx := t.Context()
		d := c.Device("ada")
		require.NoError(t, errors.Join(Lonely.At(d, "ada").Add(ctx, "old", "kept"), d.Hold(ctx, Lonely.At(d, "ada")), flush(t, d)))
		d.Disconnect()

		for range clicks {
			require.NoError(t, Clicks.At(d, "ada").Add(ctx, 1))
		}

		notes := Lonely.At(d, "ada")
		require.NoError(t, errors.Join(notes.Add(ctx, "new", "brief"), notes.Remove(ctx, "old", "brief"), d.StartOver(ctx)))
		d.Restart()
		all := d.Refused()
		require.Len(t, all, clicks+2)

		require.ErrorIs(t, d.Redo(ctx, all...), edge.ErrNotHeld, "the removal requires a copy")
		d.Restart()
		require.Equal(t, []int{clicks + 1, 1}, []int{d.Status().Pending, d.Status().Refused})
		require.ErrorIs(t, d.Redo(ctx, all[0]), edge.ErrDismissed)

		d.Connect()
		require.NoError(t, errors.Join(d.Redo(ctx, d.Refused()...), flush(t, d)))
		time.Sleep(time.Second)
		require.Empty(t, d.Refused())
		require.EqualValues(t, clicks, must(Clicks.At(c, "ada").Value(ctx)))
		require.Equal(t, []string{"kept", "new"}, slices.Sorted(must(Lonely.At(c, "ada").All(ctx))))
	})
}

func TestAClockThatIsSetRight(t *testing.T) {
	for _, wrong := range []time.Duration{time.Hour, -60 * 24 * time.Hour} {
		t.Run(wrong.String(), func(t *testing.T) {
			simulated(t, func(t *testing.T) {
				c := graintest.Start(t, 1, Grains())
				ctx := t.Context()
				var off atomic.Int64
				off.Store(int64(wrong))
				d := c.DeviceWith("ada", edge.Config{Now: func() time.Time { return time.Now().Add(time.Duration(off.Load())) }})
				require.NoError(t, errors.Join(d.Hold(ctx, Clicks.At(d, "ada")), Title.At(c, "ada").Set(ctx, "earlier")))

				off.Store(int64(time.Minute)) // nearly right
				time.Sleep(time.Minute)
				d.Disconnect()
				require.Zero(t, must(Clicks.At(d, "ada").Value(ctx)), "the copy is not too old")

				now := time.Now()
				require.NoError(t, Title.At(d, "ada").Set(ctx, "later"))
				time.Sleep(time.Minute)
				d.Connect()
				require.NoError(t, flush(t, d))
				require.NoError(t, Title.At(d, "ada").Read(ctx, func(r *crdt.Register[string]) {
					require.WithinDuration(t, now, time.Unix(0, r.Timestamp()), time.Second)
				}))
			})
		})
	}
}

func TestReadingGoesOnAtTheLimit(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := graintest.Start(t, 1, Grains())
		ctx := t.Context()
		a := &app{t: t, c: c, disk: store.NewMemory()}
		a.run(false, func(n *edge.Node) {
			require.ErrorIs(t, n.Hold(ctx, Clicks.At(n, "held")), edge.ErrNotHeld)
			for i := range device.MaxHeld + 1 {
				_, err := Clicks.At(n, fmt.Sprint(i)).Value(ctx)
				require.ErrorIs(t, err, edge.ErrNotHeld)
			}
		})

		a.run(true, func(n *edge.Node) {
			for i := range 600 {
				require.Zero(t, must(Clicks.At(n, fmt.Sprint("new ", i)).Value(ctx)))
			}

			time.Sleep(10 * time.Second)
			require.NoError(t, n.CatchUp(ctx))
			require.Empty(t, n.Status().Waits)

			held := n.Held()
			require.True(t, slices.Contains(held, Clicks.At(n, "held").ID()) && !slices.Contains(held, Clicks.At(n, "500").ID()))
		})
	})
}

func TestWhatWasOnlyReadMakesRoomOnTheDisk(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := graintest.Start(t, 1, Grains())
		ctx := t.Context()
		a := &app{t: t, c: c, disk: store.NewMemory()}
		large := strings.Repeat("x", 10_000)
		keys := []string{"held", "watched", "first", "second", "third"}
		a.run(true, func(n *edge.Node) {
			for _, key := range keys {
				require.NoError(t, Lonely.At(c, key).Add(ctx, large))
				require.Equal(t, 1, must(Lonely.At(n, key).Len(ctx)))
			}
			require.NoError(t, n.Hold(ctx, Lonely.At(n, "held")))
		})

		a.disk.Limit(a.disk.Size() + 1000)
		a.run(false, func(n *edge.Node) {
			go func() {
				for range Lonely.At(n, "watched").Watch(ctx, nil) {
				}
			}()

			time.Sleep(time.Second)
			for _, key := range []string{"third", "second", "first"} {
				require.Equal(t, 1, must(Lonely.At(n, key).Len(ctx)))
			}

			require.NoError(t, Title.At(n, "ada").Set(ctx, large+large))
			require.Equal(t, []grains.ID{Lonely.At(n, "first").ID(), Lonely.At(n, "held").ID(), Lonely.At(n, "watched").ID()}, n.Held())
		})
	})
}

var year = flag.Bool("year", false, "let more than a year pass on a silo, which takes minutes")

func TestChangesAfterTheLedgerHasForgottenTheDevice(t *testing.T) {
	if !*year {
		t.Skip("it requires -year. Package device has the same with a ledger alone")
	}

	simulated(t, func(t *testing.T) {
		c := graintest.Start(t, 1, Grains())
		ctx := t.Context()
		d, other := c.Device("ada"), c.Device("bob")
		notes := Lonely.At(d, "ada")
		require.NoError(t, errors.Join(d.Hold(ctx, notes), notes.Add(ctx, "old", "kept"), flush(t, d)))
		d.LoseAnswers()
		require.NoError(t, Clicks.At(d, "ada").Add(ctx, 1))

		time.Sleep(time.Second)
		d.Disconnect()
		require.NoError(t, errors.Join(Clicks.At(d, "ada").Add(ctx, 10), notes.Add(ctx, "new", "brief"), notes.Remove(ctx, "old", "brief")))
		require.NoError(t, d.Close())

		for range 16 { // the ledger believes no longer steps
			require.NoError(t, errors.Join(Clicks.At(other, "bob").Add(ctx, 1), flush(t, other)))
			other.Disconnect()
			require.NoError(t, other.Close())
			c.Advance(29 * 24 * time.Hour)
			other.Restart()
			other.Connect()
		}

		d.Restart()
		d.Connect()
		require.NoError(t, flush(t, d))
		time.Sleep(time.Second)
		require.Len(t, d.Refused(), 1)
		require.ErrorIs(t, d.Refused()[0], grains.ErrUnknown)
		require.EqualValues(t, 11, must(Clicks.At(c, "ada").Value(ctx)))
		require.Equal(t, []string{"kept", "new"}, slices.Sorted(must(Lonely.At(c, "ada").All(ctx))))
	})
}
