package permissions

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/rules"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

var errStranger = errors.New("only members")

func onlyMembers(ctx context.Context, c grains.Call) error {
	board := c.Variable.Key() + c.Grain.Key()
	if c.Variable.Kind() != Comments.Name && c.Method != "Note" {
		return nil
	}

	is, err := Members.At(grains.HookOf(ctx), board).Contains(ctx, c.Principal)
	if err == nil && !is {
		err = errStranger
	}

	return err
}

// Replicas lag by up to 200 ms, and two of the five silos have none of a variable.
func TestHooksReadWhatTheSessionHasCommitted(t *testing.T) {
	simulate(t, graintest.Config{Silos: 5, Lag: 200 * time.Millisecond, Authorize: onlyMembers}, func(t *testing.T, ctx context.Context, c *graintest.Cluster) {
		for silo := range 5 {
			ann := dial(t, c, silo, "ann")
			for way, join := range []func(board string) error{
				func(board string) error { return Members.At(ann, board).Add(ctx, "ann") },
				func(board string) error {
					return txn.Atomic(ctx, ann, func(ctx context.Context) error { return Members.At(ann, board).Add(ctx, "ann") })
				},
				func(board string) error { return GetDesk(ann, "of "+board).Found(ctx, board, false) },
				func(board string) error { return GetDesk(ann, "of "+board).Found(ctx, board, true) },
			} {
				for use, write := range []func(board string) error{
					func(board string) error { return Comments.At(ann, board).Add(ctx, Comment{"ann", "first"}) },
					func(board string) error { return GetDesk(ann, board).Note(ctx, "first") },
				} {
					board := fmt.Sprint("board ", silo, way, use)
					require.NoError(t, join(board))
					require.NoError(t, write(board), board)
					time.Sleep(time.Second) // all replicas have the member
					require.NoError(t, Members.At(ann, board).Remove(ctx, "ann"))
					require.ErrorIs(t, write(board), grains.ErrDenied, "%s: the session has left it", board)
				}
			}

			board := fmt.Sprint("one block ", silo)
			require.NoError(t, txn.Atomic(ctx, ann, func(ctx context.Context) error {
				return errors.Join(Members.At(ann, board).Add(ctx, "ann"), Comments.At(ann, board).Add(ctx, Comment{"ann", "first"}))
			}))
		}
	})
}

func TestHooksReadWhatTheDeviceHasHandedIn(t *testing.T) {
	var hangs atomic.Bool
	hook := func(ctx context.Context, c grains.Call) error {
		if c.Variable.Kind() == Members.Name && hangs.Load() {
			return grains.ErrNotExecuted
		}

		if c.Variable.Kind() == Pins.Name { // of those who have commented
			if n, err := Comments.At(grains.HookOf(ctx), c.Variable.Key()).Len(ctx); err != nil || n == 0 {
				return cmp.Or(err, errStranger)
			}
		}

		return onlyMembers(ctx, c)
	}

	simulate(t, graintest.Config{Silos: 5, Lag: 200 * time.Millisecond, Authorize: hook}, func(t *testing.T, ctx context.Context, c *graintest.Cluster) {
		ann := c.Device("ann")
		for i := range 6 {
			board := fmt.Sprint("online ", i)
			require.NoError(t, outcome(t, ann, Members.At(ann, board).Add(ctx, "ann")))
			require.NoError(t, outcome(t, ann, Comments.At(ann, board).Add(ctx, Comment{"ann", "first"})))
		}

		// One push has the membership, a comment, the end of the membership and another comment, for each board.
		const boards = 6
		for i := range boards {
			require.NoError(t, ann.Hold(ctx, Members.At(ann, fmt.Sprint(i))))
		}

		ann.Disconnect()
		for i := range boards {
			members := Members.At(ann, fmt.Sprint(i))
			comments := Comments.At(ann, fmt.Sprint(i))
			require.NoError(t, errors.Join(
				members.Add(ctx, "ann"), comments.Add(ctx, Comment{"ann", "in"}), members.Remove(ctx, "ann"), comments.Add(ctx, Comment{"ann", "out"})))
		}

		ann.Connect()
		require.NoError(t, ann.Flush(ctx))
		require.Len(t, ann.Refused(), boards)

		ann.Dismiss(ann.Refused()...)
		time.Sleep(time.Second)

		for i := range boards {
			require.Equal(t, []Comment{{"ann", "in"}}, all(t, Comments.At(c, fmt.Sprint(i)).All))
		}

		// The comment waits for as long as the membership does, and the pin for the comment. A stranger's comment is refused then.
		require.NoError(t, ann.Hold(ctx, Pins.At(ann, "late")))
		hangs.Store(true)

		for _, name := range []string{"bob", "cy", "ann"} {
			require.NoError(t, Members.At(ann, "late").Add(ctx, name))
			time.Sleep(time.Second)
		}

		require.NoError(t, Comments.At(ann, "late").Add(ctx, Comment{"ann", "first"}))
		time.Sleep(time.Second)
		require.NoError(t, Pins.At(ann, "late").Add(ctx, Comment{"ann", "first"}))
		require.NoError(t, errors.Join(Members.At(ann, "bob's").Add(ctx, "bob"), Comments.At(ann, "bob's").Add(ctx, Comment{"ann", "first"})))
		time.Sleep(10 * time.Second)
		require.Empty(t, ann.Refused())

		hangs.Store(false)
		require.NoError(t, ann.Flush(ctx))
		require.Len(t, ann.Refused(), 1)
		require.Equal(t, "bob's", ann.Refused()[0].Variable.Key())
	})
}

// The silo postpones a membership, and the device makes the comment before it has a new session.
func TestAChangeWaitsForAnEarlierOneOfAnotherSession(t *testing.T) {
	var postponed sync.Map
	hook := func(ctx context.Context, c grains.Call) error {
		if _, waits := postponed.Load(c.Variable.Kind()); waits {
			return grains.ErrNotExecuted
		}

		if c.Variable.Kind() == Pins.Name { // Anybody makes the first, and members the others.
			if pins, _, err := variable.Elements[Comment](ctx); err != nil || pins[0].Text == "first" {
				return err
			}
			c.Variable = Comments.At(grains.HookOf(ctx), c.Variable.Key()).ID()
		}

		return onlyMembers(ctx, c)
	}

	simulate(t, graintest.Config{Authorize: hook}, func(t *testing.T, ctx context.Context, c *graintest.Cluster) {
		ann := c.Device("ann")
		for i := range 8 {
			board := fmt.Sprint(i)
			stillPostponed := i&1 != 0
			behindOthers := i&2 != 0
			postponed.Store(Members.Name, nil)

			if behindOthers {
				require.NoError(t, Members.At(ann, board).Add(ctx, "bob"))
			}

			require.NoError(t, Members.At(ann, board).Add(ctx, "ann"))
			if i&4 != 0 { // The comment waits already.
				require.NoError(t, Comments.At(ann, board).Add(ctx, Comment{"ann", "online"}))
			}

			time.Sleep(2 * time.Second)
			ann.Disconnect()
			require.NoError(t, Comments.At(ann, board).Add(ctx, Comment{"ann", "offline"}))
			if !stillPostponed {
				postponed.Clear()
			}

			ann.Connect()
			time.Sleep(10 * time.Second)
			postponed.Clear()
			require.NoError(t, outcome(t, ann, nil), "board %s", board)
			time.Sleep(time.Second)
			require.Contains(t, all(t, Comments.At(c, board).All), Comment{"ann", "offline"})
		}

		// The pins have begun to wait before the members, because of a change that requires no membership.
		for _, board := range []string{"same session", "new session"} {
			require.NoError(t, ann.Hold(ctx, Pins.At(ann, board)))
			postponed.Store(Pins.Name, nil)
			postponed.Store(Members.Name, nil)
			require.NoError(t, Pins.At(ann, board).Add(ctx, Comment{"ann", "first"}))
			require.NoError(t, Members.At(ann, board).Add(ctx, "ann"))
			require.NoError(t, Pins.At(ann, board).Add(ctx, Comment{"ann", "second"}))

			time.Sleep(2 * time.Second)
			postponed.Delete(Pins.Name)
			if board == "new session" {
				ann.Disconnect()
				ann.Connect()
			}

			time.Sleep(10 * time.Second)
			postponed.Clear()
			require.NoError(t, outcome(t, ann, nil), board)
		}
	})
}

func TestHooksSeeTheOperation(t *testing.T) {
	var mu sync.Mutex
	var seen []string
	tags := 0
	hook := func(ctx context.Context, c grains.Call) (err error) {
		mu.Lock()
		defer mu.Unlock()

		var what any
		switch {
		case c == grains.Call{Principal: "ann", Variable: Tags.On(grains.HookOf(ctx)).ID()}:
			tags++
			return nil
		case c.Variable.Kind() == Likes.Name:
			what, err = variable.Amount(ctx)
		case c.Method == "Work":
			what, err = grains.Arguments[string](ctx)
		case c.Method == "Pay":
			what, err = grains.Arguments[struct {
				To    string
				Cents int64
			}](ctx)
		case c.Method == "Note":
			what, err = grains.Arguments[int](ctx)
		default:
			return nil
		}

		seen = append(seen, fmt.Sprintf("%v %v", what, grains.HookOf(ctx).InBlock))
		return err
	}

	simulate(t, graintest.Config{Authorize: hook}, func(t *testing.T, ctx context.Context, c *graintest.Cluster) {
		told := func() (all []string) {
			mu.Lock()
			defer mu.Unlock()
			all = seen
			seen = nil
			return all
		}

		for _, from := range []grains.Caller{c, dial(t, c, 0, "ann")} {
			require.NoError(t, Likes.On(from).Add(ctx, -3))
			require.NoError(t, GetDesk(from, "a").Work(ctx, "later"))
			require.NoError(t, GetDesk(from, "a").Pay(ctx, "bob", 5))
			require.Equal(t, []string{"-3 false", "later false", "{bob 5} false"}, told())
			require.NoError(t, txn.Atomic(ctx, from, func(ctx context.Context) error {
				return errors.Join(GetDesk(from, "a").Pay(ctx, "bob", 6), Likes.On(from).Add(ctx, 4))
			}))
			require.Subset(t, told(), []string{"{bob 6} true", "4 true"})
			require.ErrorContains(t, GetDesk(from, "a").Note(ctx, "text"), "are not of type int")

			told()
		}

		// A hook is asked about each change of a device only if it looks at them.
		ann := c.Device("ann")
		ann.Disconnect()

		for i := range 3 {
			require.NoError(t, errors.Join(Likes.On(ann).Add(ctx, int64(i+1)), Tags.On(ann).Add(ctx, fmt.Sprint(i))))
		}

		ann.Connect()
		require.NoError(t, outcome(t, ann, nil))
		require.Equal(t, []string{"1 false", "2 false", "3 false"}, told())
		require.Equal(t, 1, tags)
	})
}

func TestReadingEventsAsksTheHookOnlyIfToldTo(t *testing.T) {
	for _, asks := range []bool{false, true} {
		t.Run(fmt.Sprint(asks), func(t *testing.T) {
			config := graintest.Config{AuthorizeEvents: asks, AuthorizeRead: func(_ context.Context, r grains.Reading) error {
				if r.Variable.Kind() != "news" || r.Variable.Key() != r.Principal {
					return errStranger
				}
				return nil
			}}

			simulate(t, config, func(t *testing.T, ctx context.Context, c *graintest.Cluster) {
				require.NoError(t, News.At(c, "ann").Publish(ctx, "secret"))
				require.NoError(t, firstEvent(ctx, dial(t, c, 0, "ann"), "ann"))
				for _, stranger := range []grains.Caller{c, dial(t, c, 1, "bob")} {
					require.Equal(t, asks, errors.Is(firstEvent(ctx, stranger, "ann"), grains.ErrDenied))
				}
			})
		})
	}
}

func firstEvent(ctx context.Context, c grains.Caller, key string) error {
	for _, err := range News.At(c, key).Events(ctx, stream.Start) {
		return err
	}
	return errors.New("no event")
}

func TestUnguardedStreamsAreLogged(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		allow := func(context.Context, grains.Reading) error { return nil }
		for _, one := range []struct {
			config silo.Config
			warns  bool
		}{
			{silo.Config{}, false},
			{silo.Config{AuthorizeRead: allow}, true},
			{silo.Config{AuthorizeRead: allow, AuthorizeEvents: true}, false},
			{silo.Config{AuthorizeRead: allow, Rules: boardRules()}, false},
			{silo.Config{AuthorizeRead: allow, Rules: []rules.Rule{rules.Others(rules.Anybody)}}, true},
			{silo.Config{AuthorizeRead: allow, Rules: []rules.Rule{rules.Others(rules.Anybody), rules.Read(News, rules.Owner)}}, false},
		} {
			var log bytes.Buffer
			config := one.config
			config.Grains = kinds()
			config.Streams = stream.NewMemory()
			config.Logger = slog.New(slog.NewTextHandler(&log, nil))
			s, err := silo.Start(t.Context(), config)
			require.NoError(t, err)
			require.NoError(t, s.Stop(t.Context()))
			require.Equal(t, one.warns, bytes.Contains(log.Bytes(), []byte("not asked about events")))
		}
	})
}
