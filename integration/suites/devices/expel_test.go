package devices

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/edge/friends"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

func TestOnlyCodeInSilosRevokes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var expelled, byHook atomic.Bool
		mayRead := func(ctx context.Context, _ grains.Reading) error {
			if !errors.Is(grains.Revoke(ctx, grains.HookOf(ctx), "nobody"), grains.ErrDenied) {
				byHook.Store(true)
			}

			if expelled.Load() {
				return errors.New("expelled")
			}

			return nil
		}

		action := dataflow.TriggerEach("expel", Clicks, grains.Revoke)
		c := graintest.StartWith(t, graintest.Config{Silos: 3, Grains: append(Grains(), action.Kind()), AuthorizeRead: mayRead})
		ctx := t.Context()
		s := c.Silo(2)
		alice := c.Device("alice")
		bob := c.Device("bob")
		require.NoError(t, errors.Join(alice.Hold(ctx, Notes.At(alice, "us")), bob.Hold(ctx, Notes.At(bob, "us"))))

		read := func(d *graintest.Device) error {
			time.Sleep(10 * time.Second)
			_, err := Notes.At(d, "us").Len(ctx)
			return err
		}
		require.NoError(t, read(bob))

		expelled.Store(true)

		require.ErrorIs(t, grains.Revoke(ctx, c, "bob"), grains.ErrDenied)
		require.ErrorIs(t, grains.Revoke(ctx, must(alice.Online(ctx)), "bob"), grains.ErrDenied)
		require.ErrorIs(t, txn.Atomic(ctx, s, func(ctx context.Context) error { return grains.Revoke(ctx, s, "bob") }), txn.ErrUnsupported)
		require.False(t, byHook.Load())
		require.NoError(t, read(bob))

		require.NoError(t, Clicks.At(s, "bob").Add(ctx, 1))
		require.ErrorIs(t, read(bob), grains.ErrDenied)
		require.NoError(t, read(alice))
		require.NoError(t, grains.Revoke(ctx, s, "alice"))
		require.ErrorIs(t, read(alice), grains.ErrDenied)
	})
}

// The device connects to silo 0, whose replica of the members lags.
func TestTheFirstSessionOfASiloIsCheckedAgainstAnEarlierRevocation(t *testing.T) {
	t.Parallel()
	for _, way := range []string{"Revoke", "Recheck", "Revoke while the silo is down"} {
		t.Run(way, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mayRead := func(ctx context.Context, r grains.Reading) error {
					isMember, err := Notes.At(grains.HookOf(ctx), "members").Contains(ctx, r.Principal)
					if err == nil && !isMember {
						err = errors.New("no member")
					}
					return err
				}

				c := graintest.StartWith(t, graintest.Config{Silos: 3, Grains: Grains(), Lag: time.Second, AuthorizeRead: mayRead})
				ctx := t.Context()
				s := c.Silo(2)
				require.NoError(t, Notes.At(s, "members").Add(variable.WithLevel(ctx, variable.All), "bob"))
				if way == "Revoke while the silo is down" {
					c.Kill(0)
				}

				require.NoError(t, Notes.At(s, "members").Remove(ctx, "bob"))
				if way == "Recheck" {
					require.NoError(t, s.Recheck(ctx, Notes.At(s, "us").ID()))
				} else {
					require.NoError(t, s.Revoke(ctx, "bob"))
				}

				if way == "Revoke while the silo is down" {
					c.Restart(0)
				}

				bob := c.Device("bob")
				require.ErrorIs(t, bob.Hold(ctx, Notes.At(bob, "us")), grains.ErrDenied)
			})
		})
	}
}

func TestAGrantSeesARoleThatIsStillSpreading(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		grant := func(ctx context.Context, s silo.Sharing) (bool, error) {
			return Notes.At(grains.HookOf(ctx), "editors").Contains(ctx, s.Principal)
		}
		c := &club{t: t, ctx: t.Context()}
		c.Cluster = graintest.StartWith(t, graintest.Config{Silos: 3, Grains: Grains(), Lag: time.Second, Friends: &silo.Friends{Grant: grant}})
		alice := c.DeviceWith("alice", edge.Config{Grains: Shared(), Friends: friends.Enable(friends.Config{})}) // at silo 0
		bob := c.member("bob")
		require.NoError(t, alice.Hold(c.ctx, Notes.At(alice, "us")))

		time.Sleep(30 * time.Second) // the hooks of a new session may ask all replicas anyway

		require.NoError(t, Notes.At(c.Silo(2), "editors").Add(c.ctx, "alice"))
		require.NoError(t, alice.Share(c.ctx, Notes.At(alice, "us")))
		time.Sleep(3 * time.Second)
		alice.Disconnect()
		c.note(alice, "of an editor")
		c.note(bob, "of a reader")
		c.meet(alice, bob)
		c.has(bob, "of an editor", "of a reader")
		c.has(alice, "of an editor")
	})
}

func TestDeletePrefix(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		action := dataflow.TriggerEach("shred", Clicks, func(ctx context.Context, c grains.Caller, prefix string) error {
			return Memos.DeletePrefix(ctx, c, prefix)
		})
		c := graintest.StartWith(t, graintest.Config{Silos: 3, Grains: append(Grains(), action.Kind()), Lag: time.Second, IdleAfter: time.Second})
		ctx := t.Context()
		s := c.Silo(0)
		keys := []string{"a", "a/", "ab/1", "b/1"}
		for i := range 12 { // each has one replica
			keys = append(keys, fmt.Sprint("a/", i))
		}
		for _, key := range keys {
			require.NoError(t, Memos.At(s, key).Append(ctx, "wine"))
		}
		require.NoError(t, Memos.At(s, "a/1").Set(ctx, ""))

		require.ErrorIs(t, Memos.DeletePrefix(ctx, c, "b/"), grains.ErrDenied)
		require.ErrorIs(t, Memos.DeletePrefix(ctx, c.Device("alice"), "b/"), grains.ErrDenied)
		require.ErrorIs(t, Memos.DeletePrefix(ctx, s, ""), txn.ErrUnsupported)
		require.ErrorIs(t, txn.Atomic(ctx, s, func(ctx context.Context) error { return Memos.DeletePrefix(ctx, s, "b/") }), txn.ErrUnsupported)

		require.NoError(t, Notes.At(c.Silo(2), "a/1").Add(ctx, "on one replica of three"))
		c.Kill(2)
		c.Settle()
		require.ErrorIs(t, Notes.DeletePrefix(ctx, s, "a/"), grains.ErrNotExecuted)
		c.Restart(2)
		c.Settle()
		require.NoError(t, txn.Atomic(ctx, c, func(ctx context.Context) error { return Notes.At(c, "a/2").Add(ctx, "just committed") }))
		for range 2 {
			require.NoError(t, Notes.DeletePrefix(ctx, s, "a/"))
		}
		require.NoError(t, Clicks.At(s, "a/").Add(ctx, 1))
		time.Sleep(10 * time.Second)

		require.ErrorIs(t, Notes.At(s, "a/1").Add(ctx, "back"), variable.ErrDeleted)
		require.ErrorIs(t, Notes.At(s, "a/2").Add(ctx, "back"), variable.ErrDeleted)
		for _, key := range keys {
			if err := Memos.At(s, key).Append(ctx, "s"); strings.HasPrefix(key, "a/") {
				require.ErrorIs(t, err, variable.ErrDeleted, key)
			} else {
				require.NoError(t, err, key)
			}
		}
	})
}
