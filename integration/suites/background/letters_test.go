package background

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
)

var errBroken = errors.New("it is broken")

func ids(all []silo.DeadLetter) (ids []string) {
	for _, l := range all {
		ids = append(ids, l.ID)
	}
	return ids
}

func TestDeadLettersAreListedRetriedAndDropped(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var fixed atomic.Bool
		var keys, done tally
		work := func(ctx context.Context, c Call) error {
			if key := grains.CallKey(ctx); key != "" && keys.add(key) == 1 {
				keys.add("distinct")
			}
			if !fixed.Load() {
				return errBroken
			}
			done.add(c.Self.Key() + c.What)
			return nil
		}
		c := graintest.Start(t, 3, bodies{"Do": toAll(Hand.Hurry), "Hurry": work, "Ring": work}.kinds())
		ctx := t.Context()
		require.NoError(t, GetHand(c, "desk").Do(ctx, "!"))
		require.NoError(t, SetHandRing(ctx, GetHand(c, "bell"), grains.In(time.Second)))
		time.Sleep(5 * time.Second)
		dead := letters(t, c.Silo(0))
		require.Len(t, dead, len(hands)+1)
		require.Equal(t, []string{"tick", "chores.Hand", "bell", "Ring", "it is broken"},
			[]string{dead[0].Source, dead[0].Kind, dead[0].Key, dead[0].Method, dead[0].Error})

		var paged []silo.DeadLetter
		for q := (silo.DeadLetterQuery{Source: "call", Limit: 3}); len(paged) == 0 || q.After != ""; {
			page, err := c.Silo(1).DeadLetters(ctx, q)
			require.NoError(t, err)
			require.Equal(t, len(hands), page.Total)
			paged = append(paged, page.Letters...)
			q.After = page.Next
		}
		require.Equal(t, dead[1:], paged)

		for i := range 3 {
			c.Kill(i)
			time.Sleep(5 * time.Second)
			c.Restart(i)
			c.Settle()
		}
		require.Equal(t, dead, letters(t, c.Silo(2)))

		require.NoError(t, c.Silo(0).RetryDeadLetters(ctx, ids(dead)...))
		time.Sleep(time.Second)
		again := letters(t, c.Silo(1))
		require.Equal(t, ids(dead), ids(again))
		for i, l := range again {
			require.Equal(t, dead[i].Tries+1, l.Tries)
			require.False(t, l.Retrying)
		}

		fixed.Store(true)
		require.NoError(t, c.Silo(1).DropDeadLetters(ctx, dead[1].ID))
		require.ErrorIs(t, c.Silo(2).RetryDeadLetters(ctx, ids(dead)...), silo.ErrNoDeadLetter)
		time.Sleep(time.Second)
		require.Empty(t, letters(t, c.Silo(0)))
		require.Equal(t, 1, done.of("bell"))
		require.Zero(t, done.of(dead[1].Key+"!"))
		for _, l := range dead[2:] {
			require.Equal(t, 1, done.of(l.Key+"!"))
		}
		require.Equal(t, len(hands), keys.of("distinct"), "a retry has the key of its call")
	})
}

func TestWorkThatFailsIsReported(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var fixed atomic.Bool
		fail := func(context.Context, Call) error {
			if fixed.Load() {
				return nil
			}
			return errBroken
		}

		slow := func(ctx context.Context, _ Call) error { return sleep(ctx, 40*time.Second) }
		c := graintest.Start(t, 3, bodies{"Do": toAll(Hand.Hurry), "Hurry": slow, "Work": fail, "Ring": fail}.kinds())
		ctx := t.Context()
		warnings := func() (all []string) {
			r, err := c.Inspect(ctx, cluster.Inspection{})
			require.NoError(t, err)

			for _, t := range r.Troubles {
				all = append(all, fmt.Sprint(t.Area, ": ", t.Name, " ", t.Count))
			}

			return all
		}

		for range 2 { // the second call of each hand waits for its turn, which causes no health warning
			require.NoError(t, GetHand(c, "desk").Do(ctx, ""))
		}

		for _, key := range []string{"x", "y"} {
			require.NoError(t, GetHand(c, key).Work(ctx, ""))
			require.NoError(t, SetHandRing(ctx, GetHand(c, key), grains.In(time.Second)))
		}

		time.Sleep(39 * time.Second)
		require.ElementsMatch(t, []string{"durable call: chores.Hand.Work 2", "dead letter: chores.Hand.Ring 2"}, warnings())
		fixed.Store(true)
		require.NoError(t, c.Silo(0).RetryDeadLetters(ctx, ids(letters(t, c.Silo(0)))...))
		c.Advance(time.Minute)
		require.Empty(t, warnings())
	})
}

// counting is a log that counts its messages.
type counting struct {
	said *tally
}

func (counting) Enabled(context.Context, slog.Level) bool { return true }
func (c counting) WithAttrs([]slog.Attr) slog.Handler     { return c }
func (c counting) WithGroup(string) slog.Handler          { return c }
func (c counting) Handle(_ context.Context, r slog.Record) error {
	c.said.add(r.Message)
	return nil
}

func TestTheLogNamesTheWorkThatFails(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var said tally
		fail := func(context.Context, Call) error { return errBroken }

		// A real saga fails here only if it cannot store its record.
		type run struct{ grains.Implements[any] }
		advance := &wire.Method[string, struct{}]{
			Number: 1, Name: "Advance", Traits: wire.Traits{Durable: true}, Args: wire.StringCodec[string](), Result: wire.EmptyCodec,
			Do: func(context.Context, any, string) (struct{}, error) { return struct{}{}, errBroken },
		}

		saga := wire.NewKind(txn.SagaPrefix+"order", wire.KindOptions{}, func(*wire.Grain) *run { return new(run) }, advance)
		s, err := silo.Start(t.Context(), silo.Config{
			Grains: append(bodies{"Hurry": fail, "Ring": fail}.kinds(), saga), Advertise: "a:1",
			Join: "a:1", Network: silo.NewNetwork(), Logger: slog.New(counting{said: &said}),
		})
		require.NoError(t, err)
		defer s.Stop(t.Context())

		require.NoError(t, GetHand(s, "a").Hurry(t.Context(), ""))
		require.NoError(t, SetHandRing(t.Context(), GetHand(s, "b"), grains.In(time.Second)))
		require.NoError(t, wire.Post(t.Context(), wire.NewRef(s, txn.SagaPrefix+"order", "1"), advance, ""))
		time.Sleep(5 * time.Second)

		const dead = ", and its work is a dead letter now: see siloctl dead-letters"
		for _, message := range []string{
			"a durable call failed",
			"a durable call failed" + dead,
			"a reminder's tick failed" + dead,
			"an attempt to continue a saga failed",
		} {
			require.NotZero(t, said.of(message), message)
		}
	})
}

func TestACallThatIsTooLargeIsToldMaxMessage(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := graintest.Start(t, 1, bodies{}.kinds())
		err := GetHand(c, "a").Do(t.Context(), strings.Repeat("x", 2<<20))
		require.ErrorIs(t, err, grains.ErrTooLarge)
		require.ErrorContains(t, err, "the limit is 1048576.")
	})
}

func TestARetryWaitsForItsTurnAndMayBeDropped(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var tries tally
		c := graintest.Start(t, 1, bodies{
			"Ring": func(context.Context, Call) error {
				tries.add("")
				return errBroken
			},
			"Do": func(ctx context.Context, _ Call) error { return sleep(ctx, 5*time.Second) },
		}.kinds())
		require.NoError(t, SetHandRing(t.Context(), GetHand(c, "a"), grains.In(time.Second)))

		time.Sleep(2 * time.Second)
		go GetHand(c, "a").Do(t.Context(), "")
		time.Sleep(time.Second)
		id := letters(t, c.Silo(0))[0].ID
		require.NoError(t, c.Silo(0).RetryDeadLetters(t.Context(), id))
		time.Sleep(time.Second)
		require.True(t, letters(t, c.Silo(0))[0].Retrying)
		require.NoError(t, c.Silo(0).DropDeadLetters(t.Context(), id))

		time.Sleep(5 * time.Second)
		require.Equal(t, 1, tries.of(""))
	})
}

func TestTriesAreCountedAcrossRestarts(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var tries tally
		c := graintest.Start(t, 1, bodies{"Ring": func(context.Context, Call) error {
			tries.add("")
			return errBroken
		}}.kinds())
		require.NoError(t, SetHandRing(t.Context(), GetHand(c, "a"), grains.In(time.Second).Retry(3, time.Hour)))

		for range 3 {
			time.Sleep(5 * time.Second)
			c.Kill(0)
			c.Restart(0)
		}

		time.Sleep(5 * time.Second)
		require.Equal(t, 3, tries.of(""))
		require.Len(t, letters(t, c.Silo(0)), 1)
	})
}

// Its durable calls use up their tries. Its ticks wait, because their method has had no try.
func TestAGrainThatCannotActivateHoldsUpOnlyItself(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var broken atomic.Bool
		var done tally
		work := func(_ context.Context, c Call) error {
			done.add(c.Method)
			return nil
		}

		c := graintest.Start(t, 3, bodies{
			"Hurry": work, "Ring": work,
			"Do": func(ctx context.Context, c Call) error {
				if c.What == "leave" {
					grains.Deactivate(c.Self)
					return nil
				}
				return toAll(Hand.Hurry)(ctx, c)
			},
			"OnActivate": func(_ context.Context, c Call) error {
				if key := c.Self.Key(); broken.Load() && key < "e" && len(key) == 1 {
					return errBroken
				}
				return nil
			},
		}.kinds())
		require.NoError(t, SetHandRing(t.Context(), GetHand(c, "a"), grains.In(time.Second)))
		require.NoError(t, GetHand(c, "a").Do(t.Context(), "leave"))

		broken.Store(true)
		require.NoError(t, GetHand(c, "desk").Do(t.Context(), ""))
		time.Sleep(10 * time.Second)
		require.Equal(t, 4, done.of("Hurry"))

		dead := letters(t, c.Silo(0))
		require.Len(t, dead, 4)
		require.Contains(t, dead[0].Error, "it is broken")
		require.Zero(t, pending(t, c, "desk"))

		broken.Store(false)
		time.Sleep(10 * time.Second)
		require.Equal(t, 1, done.of("Ring"))
	})
}

func TestAReminderThatAlwaysFailsHasFewLetters(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var missed atomic.Int64
		c := graintest.Start(t, 1, bodies{"Ring": func(_ context.Context, c Call) error {
			missed.Store(c.Tick.Missed)
			return errBroken
		}}.kinds())
		require.NoError(t, SetHandRing(t.Context(), GetHand(c, "a"), grains.Each(time.Second)))

		time.Sleep(110*time.Second + time.Second/2)
		require.Len(t, letters(t, c.Silo(0)), 100)
		require.EqualValues(t, 9, missed.Load(), "the ticks that have no letter")
	})
}

// One method has half of the 64 MiB. Work that finds no room stays where it is, and other methods still find some.
func TestDeadLettersAreBounded(t *testing.T) {
	bubble(t, func(t *testing.T) {
		fail := func(context.Context, Call) error { return errBroken }
		c := graintest.Start(t, 1, bodies{"Hurry": fail, "Ring": fail}.kinds())
		for i := range 33 {
			require.NoError(t, GetHand(c, strings.Repeat("k", i+1)).Hurry(t.Context(), strings.Repeat("x", 1<<20)))
			time.Sleep(time.Second)
		}

		last := strings.Repeat("k", 33)
		require.NoError(t, SetHandRing(t.Context(), GetHand(c, "bell"), grains.In(time.Second)))
		time.Sleep(10 * time.Second)
		dead := letters(t, c.Silo(0))
		require.Len(t, dead, 32+1)
		require.Equal(t, 1, pending(t, c, last))
		require.NoError(t, c.Silo(0).DropDeadLetters(t.Context(), dead[0].ID))

		time.Sleep(30 * time.Second)
		require.Zero(t, pending(t, c, last))
		require.Equal(t, last, letters(t, c.Silo(0))[32].Key)
	})
}

func TestDeadLettersAreInABackup(t *testing.T) {
	t.Parallel()

	root := t.TempDir()
	ctx := t.Context()
	quiet := slog.New(slog.DiscardHandler)
	start := func(dir string, body Script) (*silo.Silo, *silo.Network) {
		network := silo.NewNetwork()
		s, err := silo.Start(ctx, silo.Config{
			Grains: bodies{"Ring": body}.kinds(), Advertise: "a:1", Join: "a:1", Network: network,
			DataDir: filepath.Join(root, dir), Logger: quiet, Lease: 10 * time.Second,
		})
		require.NoError(t, err)
		t.Cleanup(func() { _ = s.Stop(context.Background()) })

		return s, network
	}

	await := func(s *silo.Silo, n int) {
		require.Eventually(t, func() bool {
			page, err := s.DeadLetters(ctx, silo.DeadLetterQuery{})
			return err == nil && page.Total == n
		}, time.Minute, 10*time.Millisecond)
	}

	s, network := start("first", func(context.Context, Call) error { return errBroken })
	for i, key := range hands[:3] {
		require.NoError(t, SetHandRing(ctx, GetHand(s, key), grains.In(time.Millisecond)))
		await(s, i+1)
	}

	dead := letters(t, s)
	require.NoError(t, s.DropDeadLetters(ctx, dead[0].ID)) // its record is the first
	operator, err := cluster.Operate(ctx, cluster.Config{Silos: "a:1", Listen: "operator:1", Network: network.Messages, Logger: quiet}, "")
	require.NoError(t, err)
	defer operator.Close()

	_, err = operator.Backup(ctx, filepath.Join(root, "backup"), cluster.BackupOptions{})
	require.NoError(t, err)
	_, err = cluster.RestoreBackup(filepath.Join(root, "backup"), filepath.Join(root, "second"))
	require.NoError(t, err)

	restored, _ := start("second", nil)
	require.Equal(t, dead[1:], letters(t, restored))
	require.NoError(t, restored.RetryDeadLetters(ctx, ids(dead[1:])...))
	await(restored, 0)
}
