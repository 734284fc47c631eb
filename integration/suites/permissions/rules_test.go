package permissions

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/dataflow/record"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/rules"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
)

// writer is one way to change variables. do returns the silo's verdict.
type writer struct {
	name, principal string
	variable.Place
	do func(change func(context.Context) error) error
}

func writers(t *testing.T, ctx context.Context, c *graintest.Cluster) []writer {
	device := c.Device("ann")
	session := dial(t, c, 1, "ann")
	plain := func(change func(context.Context) error) error { return change(ctx) }
	inTxn := func(from grains.Caller) func(func(context.Context) error) error {
		return func(change func(context.Context) error) error { return txn.Atomic(ctx, from, change) }
	}
	return []writer{
		{"device", "ann", device, func(change func(context.Context) error) error {
			if err := change(ctx); err != nil {
				return err
			}
			return outcome(t, device, nil)
		}},
		{"session", "ann", session, plain}, {"session's block", "ann", session, inTxn(session)},
		{"port", "", c, plain}, {"port's block", "", c, inTxn(c)},
	}
}

func TestMembersAddCommentsAndRemoveTheirOwn(t *testing.T) {
	simulate(t, graintest.Config{Rules: boardRules(), Lag: 50 * time.Millisecond}, func(t *testing.T, ctx context.Context, c *graintest.Cluster) {
		everywhere := variable.WithLevel(ctx, variable.All)
		for _, w := range writers(t, ctx, c) {
			comments := Comments.At(w, w.name)
			stored := Comments.At(c.Silo(0), w.name)
			mine := Comment{w.principal, "mine"}
			bobs := Comment{"bob", "his"}
			change := func(add, remove []Comment) error {
				return w.do(func(ctx context.Context) error { return comments.Change(ctx, add, remove) })
			}
			require.NoError(t, stored.Add(everywhere, bobs))
			require.ErrorIs(t, change([]Comment{mine}, nil), grains.ErrDenied, w.name)

			_, err := comments.Len(ctx)
			require.ErrorIs(t, err, grains.ErrDenied, w.name)

			require.NoError(t, w.do(func(ctx context.Context) error { return Members.At(w, w.name).Add(ctx, w.principal) }), w.name)
			require.NoError(t, change([]Comment{mine}, nil), w.name)
			require.NoError(t, change([]Comment{mine}, nil), "%s: again", w.name)
			require.ElementsMatch(t, []Comment{mine, bobs}, all(t, comments.All), w.name)
			require.ErrorIs(t, change([]Comment{{"bob", "forged"}}, nil), grains.ErrDenied, w.name)
			require.ErrorIs(t, change(nil, []Comment{bobs}), grains.ErrDenied, w.name)
			require.ErrorIs(t, change(nil, []Comment{mine, bobs}), grains.ErrDenied, w.name)
			require.NoError(t, change(nil, []Comment{mine}), w.name)
			require.ErrorIs(t, w.do(func(ctx context.Context) error { return Likes.On(w).Add(ctx, 1) }), grains.ErrDenied, "%s: no rule names it", w.name)

			time.Sleep(time.Second)
			require.Equal(t, []Comment{bobs}, all(t, stored.All), w.name)
			require.NoError(t, Comments.At(dial(t, c, 2, "moderator"), w.name).Remove(ctx, bobs))
		}

		for _, err := range Members.Keys(ctx, c) {
			require.ErrorIs(t, err, grains.ErrDenied)
		}
	})
}

// The removals name additions that the ledger has not counted yet when the push arrives.
func TestADeviceRemovesWhatItHasAddedOffline(t *testing.T) {
	simulate(t, graintest.Config{Rules: boardRules()}, func(t *testing.T, ctx context.Context, c *graintest.Cluster) {
		ann := c.Device("ann")
		comments := Comments.At(ann, "b")
		require.NoError(t, outcome(t, ann, Members.At(ann, "b").Add(ctx, "ann")))
		require.NoError(t, ann.Hold(ctx, comments))
		ann.Disconnect()

		const drafts = 40 // more refusals than a receipt keeps
		for i := range drafts {
			draft := Comment{"ann", fmt.Sprint("draft ", i)}
			require.NoError(t, errors.Join(comments.Add(ctx, draft), comments.Add(ctx, Comment{"bob", draft.Text}), comments.Remove(ctx, draft)))
		}

		require.NoError(t, comments.Add(ctx, Comment{"ann", "kept"}))
		ann.Connect()
		require.NoError(t, ann.Flush(ctx))
		require.Len(t, ann.Refused(), drafts)

		for _, refusal := range ann.Refused() {
			require.ErrorIs(t, refusal, grains.ErrDenied)
		}

		time.Sleep(time.Second)
		require.Equal(t, []Comment{{"ann", "kept"}}, all(t, comments.All))
		require.Equal(t, []Comment{{"ann", "kept"}}, all(t, Comments.At(c.Silo(0), "b").All))
	})
}

func below[K comparable](limit int64) rules.Which[K, int64] {
	return func(_ context.Context, _ rules.Request[K], n int64) (bool, error) { return n < limit, nil }
}

func short[K comparable](_ context.Context, _ rules.Request[K], text string) (bool, error) {
	if len(text) > 3 {
		return false, errors.New("it is too long")
	}
	return true, nil
}

func TestRulesOfEachType(t *testing.T) {
	type single = rules.Request[rules.Single]
	book := []rules.Rule{
		rules.Add(Pins, rules.Anybody, own), rules.Read(Pins, rules.Anybody), rules.Add(Tags, rules.Anybody, short),
		rules.Increment(Likes, rules.Anybody, below[rules.Single](2)), rules.Increment(Visits, rules.Anybody, below[rules.Single](2)),
		rules.Decrement(Seats, rules.Anybody, below[rules.Single](2)), rules.Read(Seats, rules.Anybody),
		rules.Assign(Title, rules.Anybody, short), rules.Assign(Motto, rules.Anybody, short), rules.Read(Motto, rules.Anybody),
		rules.Put(Moods, rules.Anybody, func(_ context.Context, r single, e flow.Entry[string, int64]) (bool, error) {
			return e.Key == r.Principal && e.Value > 0, nil
		}),
		rules.Delete(Moods, rules.Anybody, func(_ context.Context, r single, k string) (bool, error) { return k == r.Principal, nil }),
		rules.Read(Moods, rules.Anybody), rules.Write(Cards, rules.Anybody), rules.Read(Cards, rules.Anybody),
	}

	simulate(t, graintest.Config{Rules: book}, func(t *testing.T, ctx context.Context, c *graintest.Cluster) {
		require.NoError(t, Seats.On(c.Silo(0)).Add(ctx, 100))
		require.NoError(t, txn.Atomic(ctx, c.Silo(0), func(ctx context.Context) error { return Seats.On(c.Silo(0)).Add(ctx, 100) }))
		require.NoError(t, Moods.On(c.Silo(0)).Set(ctx, "bob", 1))
		time.Sleep(time.Second)

		for _, w := range writers(t, ctx, c) {
			pin := Comment{w.principal, w.name}
			for i, one := range []struct {
				allowed bool
				change  func(context.Context) error
			}{
				{true, func(ctx context.Context) error { return Pins.At(w, "b").Add(ctx, pin) }},
				{false, func(ctx context.Context) error { return Pins.At(w, "b").Remove(ctx, pin) }},
				{true, func(ctx context.Context) error { return Tags.On(w).Add(ctx, "a", "b") }},
				{false, func(ctx context.Context) error { return Tags.On(w).Add(ctx, "a", "long") }},
				{true, func(ctx context.Context) error { return Likes.On(w).Add(ctx, 1) }},
				{false, func(ctx context.Context) error { return Likes.On(w).Add(ctx, 2) }},
				{false, func(ctx context.Context) error { return Likes.On(w).Add(ctx, -1) }},
				{true, func(ctx context.Context) error { return Visits.On(w).Add(ctx, 1) }},
				{false, func(ctx context.Context) error { return Visits.On(w).Add(ctx, 1<<63+1) }},
				{true, func(ctx context.Context) error { return Seats.On(w).Take(ctx, 1) }},
				{false, func(ctx context.Context) error { return Seats.On(w).Take(ctx, 2) }},
				{false, func(ctx context.Context) error { return Seats.On(w).Add(ctx, 1) }},
				{true, func(ctx context.Context) error { return Title.On(w).Set(ctx, "a") }},
				{false, func(ctx context.Context) error { return Title.On(w).Set(ctx, "long") }},
				{true, func(ctx context.Context) error { return Motto.On(w).Set(ctx, "a") }},
				{false, func(ctx context.Context) error { return Motto.On(w).Set(ctx, "long") }},
				{true, func(ctx context.Context) error { return Moods.On(w).Set(ctx, w.principal, 1) }},
				{false, func(ctx context.Context) error { return Moods.On(w).Set(ctx, w.principal, -1) }},
				{true, func(ctx context.Context) error { return Moods.On(w).Remove(ctx, w.principal) }},
				{false, func(ctx context.Context) error { return Moods.On(w).Remove(ctx, "bob") }},
				{true, func(ctx context.Context) error { return Cards.On(w).Change(ctx, []Card{{}}, []Card{{Open: true}}) }},
			} {
				if err := w.do(one.change); one.allowed {
					require.NoError(t, err, "%s, row %d", w.name, i)
				} else {
					require.ErrorIs(t, err, grains.ErrDenied, "%s, row %d", w.name, i)
				}
			}
		}

		require.ErrorContains(t, Title.On(c).Set(ctx, "long"), "it is too long")
	})
}

func TestRulesOfGrainsStreamsAndSagas(t *testing.T) {
	type payment struct {
		To    string
		Cents int64
	}

	book := []rules.Rule{
		rules.Call(GetDesk, Desk.Note, rules.Owner), rules.CallWith(GetDesk, Desk.Work, rules.Owner, short),
		rules.CallWith(GetDesk, Desk.Pay, rules.Anybody, func(_ context.Context, _ rules.Request[string], p payment) (bool, error) { return p.Cents > 0, nil }),
		rules.CallWith(GetDesk, Desk.Count, rules.Owner, func(_ context.Context, _ rules.Request[string], n int) (bool, error) { return n <= 50, nil }),
		rules.Commit(GetDesk, func(_ context.Context, r rules.Request[string]) (bool, error) { return r.Key == "shop", nil }),
		rules.InBlock(GetDesk, func(_ context.Context, r rules.Request[string]) (bool, error) { return r.Key == "ann", nil }),
		rules.CallAll(GetDesk, func(_ context.Context, r rules.Request[string]) (bool, error) { return r.Key == "lobby", nil }),
		rules.Publish(News, rules.SignedIn, short), rules.Read(News, rules.Owner),
		rules.InBlockOf(News, func(_ context.Context, r rules.Request[string]) (bool, error) { return r.Key == "ann", nil }),
		rules.InBlockOf(Errand, func(_ context.Context, r rules.Request[string]) (bool, error) { return r.Key == "ann", nil }),
		rules.Start(Errand, rules.Owner, short), rules.Read(Errand, rules.Owner), rules.Signal(Errand, Done, rules.Owner, short),
		rules.Admin(func(_ context.Context, r rules.Request[rules.Single]) (bool, error) {
			return r.Principal == "root", nil
		}),
		rules.Read(Title, rules.Anybody), rules.Others(rules.ByPort),
	}

	simulate(t, graintest.Config{Rules: book}, func(t *testing.T, ctx context.Context, c *graintest.Cluster) {
		ann := dial(t, c, 0, "ann")
		bob := dial(t, c, 1, "bob")
		root := dial(t, c, 2, "root")
		nobody := dial(t, c, 0, "")

		count := func(n int) (err error) {
			for _, err = range GetDesk(ann, "ann").Count(ctx, n) {
			}
			return err
		}

		payInTxn := func(from grains.Caller, desk string) error {
			return txn.Atomic(ctx, from, func(ctx context.Context) error { return GetDesk(from, desk).Pay(ctx, "bob", 1) })
		}
		startInTxn := func(from grains.Caller, run string) error {
			return txn.Atomic(ctx, from, func(ctx context.Context) error { return Errand.At(from, run).Start(ctx, "a") })
		}
		status := func(from grains.Caller) error {
			_, err := Errand.At(from, "ann").Status(ctx)
			return err
		}

		for i, err := range []error{
			GetDesk(ann, "ann").Note(ctx, ""), GetDesk(ann, "ann").Work(ctx, "a"), GetDesk(bob, "ann").Pay(ctx, "bob", 1), count(50),
			GetDesk(nobody, "lobby").Pass(ctx, "ann"), payInTxn(bob, "ann"), payInTxn(c, "shop"),
			News.At(bob, "ann").Publish(ctx, "a"), firstEvent(ctx, ann, "ann"),
			txn.Atomic(ctx, bob, func(ctx context.Context) error { return News.At(bob, "ann").Publish(ctx, "a") }),
			startInTxn(ann, "ann"), Errand.At(ann, "ann").Start(ctx, "a"), status(ann), Done.Send(ctx, Errand.At(ann, "ann"), "a"),
			GetDesk(root, "ann").Note(ctx, ""), Title.On(root).Set(ctx, "a"), Likes.On(c).Add(ctx, 1),
		} {
			require.NoError(t, err, "row %d", i)
		}

		for i, err := range []error{
			GetDesk(bob, "ann").Note(ctx, ""), GetDesk(nobody, "").Note(ctx, ""), GetDesk(ann, "ann").Pass(ctx, "bob"),
			GetDesk(ann, "ann").Work(ctx, "long"), GetDesk(bob, "ann").Pay(ctx, "bob", -1), count(51), payInTxn(c, "ann"), payInTxn(bob, "cy"),
			News.At(bob, "ann").Publish(ctx, "long"), News.At(nobody, "ann").Publish(ctx, "a"), firstEvent(ctx, bob, "ann"),
			txn.Atomic(ctx, bob, func(ctx context.Context) error { return News.At(bob, "ann").Publish(ctx, "long") }),
			txn.Atomic(ctx, bob, func(ctx context.Context) error { return News.At(bob, "cy").Publish(ctx, "a") }), startInTxn(bob, "bob"),
			Errand.At(bob, "bob").Start(ctx, "long"), status(bob), Errand.At(ann, "ann").Cancel(ctx),
			Done.Send(ctx, Errand.At(ann, "ann"), "long"), Stop.Send(ctx, Errand.At(ann, "ann"), "a"),
			Title.On(c).Set(ctx, "a"), Likes.On(nobody).Add(ctx, 1),
		} {
			require.ErrorIs(t, err, grains.ErrDenied, "row %d", i)
		}
	})
}

func TestAGroupIsReadAndHeldByItsOwnerAlone(t *testing.T) {
	book := []rules.Rule{rules.Group(OpenCards, rules.Owner), rules.Group(OpenCards, func(_ context.Context, r rules.Request[string]) (bool, error) {
		return r.Key == "" && !r.Session, nil
	})}
	simulate(t, graintest.Config{Rules: book}, func(t *testing.T, ctx context.Context, c *graintest.Cluster) {
		cards := Cards.On(c.Silo(0))
		wash := Card{"ann", "wash", true}
		cook := Card{"ann", "cook", true}
		bobs := Card{"bob", "shop", true}
		require.NoError(t, cards.Add(ctx, wash, bobs, Card{"ann", "sleep", false}, Card{Open: true}))
		time.Sleep(time.Second)
		ann, bob := c.Device("ann"), c.Device("bob")
		c.Device("cy")
		again := c.Device("bob") // at the silo of ann
		mine := func(d *graintest.Device) *dataflow.Group[string, Card] { return dataflow.In(d, OpenCards, "ann") }
		require.NoError(t, ann.Hold(ctx, mine(ann)))
		require.Equal(t, []Card{wash}, all(t, mine(ann).All))
		require.Equal(t, []Card{bobs}, all(t, dataflow.In(again, OpenCards, "bob").All))

		page, err := mine(ann).Page(ctx, "", 10)
		require.NoError(t, err)
		require.Equal(t, []Card{wash}, page.Items)

		page, err = dataflow.In(c, OpenCards, "").Page(ctx, "", 10)
		require.NoError(t, err)
		require.Len(t, page.Items, 1)

		require.ErrorIs(t, bob.Hold(ctx, mine(bob)), grains.ErrDenied)
		require.ErrorIs(t, ann.Hold(ctx, dataflow.On(ann, OpenCards)), grains.ErrDenied)
		_, err = mine(bob).Page(ctx, "", 10)
		require.ErrorIs(t, err, grains.ErrDenied)

		_, err = dataflow.In(c, OpenCards, "ann").Page(ctx, "", 10)
		require.ErrorIs(t, err, grains.ErrDenied)

		// What the device gets has no other entry, whatever its reader would leave out.
		whole := dataflow.On(ann, OpenCards)
		var changes []dataflow.Change[flow.Entry[string, Card]]
		for change, err := range whole.Watch(wire.WithGroup(ctx, mine(ann).ID().Kind())) {
			require.NoError(t, err)
			changes = append(changes, change)
			if len(changes) == 2 {
				break
			}

			require.NoError(t, cards.Add(ctx, Card{"bob", "more", true}))
			time.Sleep(time.Second)
			require.NoError(t, cards.Change(ctx, []Card{cook, {"bob", "most", true}}, []Card{wash}))
		}

		entries := func(c Card) []flow.Entry[string, Card] { return []flow.Entry[string, Card]{{Key: "ann", Value: c}} }
		require.Equal(t, entries(wash), changes[0].Born)
		require.Equal(t, dataflow.Change[flow.Entry[string, Card]]{Born: entries(cook), Died: entries(wash)}, changes[1])

		time.Sleep(time.Second)
		require.Len(t, all(t, dataflow.In(again, OpenCards, "bob").All), 3)

		ann.Disconnect()
		require.NoError(t, ann.Close())
		ann.Restart()
		require.Equal(t, []Card{cook}, all(t, mine(ann).All), "offline")
		require.NoError(t, cards.Add(ctx, wash))
		time.Sleep(10 * time.Second)
		ann.Connect()
		time.Sleep(2 * time.Second)
		require.ElementsMatch(t, []Card{cook, wash}, all(t, mine(ann).All))
		require.ElementsMatch(t, []Card{cook, wash}, all(t, dataflow.In(c.Silo(1), OpenCards, "ann").All), "on a silo")

		for change, err := range dataflow.In(c.Silo(1), OpenCards, "ann").Watch(ctx) {
			require.NoError(t, err)
			require.ElementsMatch(t, []Card{cook, wash}, change.Born)
			break
		}

		ann.Release(mine(ann))
		ann.Disconnect()
		_, err = mine(ann).All(ctx)
		require.Error(t, err, "released")
	})
}

// The rules of the other silos must not go by replicas that still have the member.
func TestARecheckSeesWhoHasLeft(t *testing.T) {
	book := append(boardRules(), rules.Group(OpenCards, member))
	simulate(t, graintest.Config{Rules: book, Lag: time.Second}, func(t *testing.T, ctx context.Context, c *graintest.Cluster) {
		s := c.Silo(0)
		require.NoError(t, Members.At(s, "b").Add(variable.WithLevel(ctx, variable.All), "ann"))
		c.Device("other")
		ann := c.Device("ann") // at another silo
		require.NoError(t, ann.Hold(ctx, Comments.At(ann, "b"), dataflow.In(ann, OpenCards, "b")))
		require.NoError(t, Members.At(s, "b").Remove(ctx, "ann"))
		require.NoError(t, errors.Join(s.Recheck(ctx, Comments.At(s, "b").ID()), s.Recheck(ctx, dataflow.In(s, OpenCards, "b").ID())))

		time.Sleep(10 * time.Second)
		_, err := Comments.At(ann, "b").All(ctx)
		require.ErrorIs(t, err, grains.ErrDenied)

		_, err = dataflow.In(ann, OpenCards, "b").All(ctx)
		require.ErrorIs(t, err, grains.ErrDenied)
	})
}

func TestAWatchGetsNothingAfterARecheck(t *testing.T) {
	simulate(t, graintest.Config{Rules: boardRules()}, func(t *testing.T, ctx context.Context, c *graintest.Cluster) {
		s := c.Silo(0)
		require.NoError(t, Members.At(s, "b").Add(variable.WithLevel(ctx, variable.All), "ann"))
		require.NoError(t, Comments.At(s, "b").Add(variable.WithLevel(ctx, variable.All), Comment{"bob", "before"}))

		var ended error
		for change, err := range Comments.At(dial(t, c, 1, "ann"), "b").Watch(ctx, nil) {
			ended = err
			if err != nil {
				break
			}

			require.Equal(t, []Comment{{"bob", "before"}}, change.Added)
			time.AfterFunc(time.Second, func() { // the watch waits by then
				assert.NoError(t, errors.Join(Members.At(s, "b").Remove(ctx, "ann"), s.Recheck(ctx, Comments.At(s, "b").ID())))
				assert.NoError(t, Comments.At(s, "b").Add(ctx, Comment{"bob", "after"}))
			})
		}

		require.ErrorIs(t, ended, grains.ErrDenied)
		time.Sleep(time.Second)
	})
}

// A record has the elements that a process has written to other variables.
func TestOthersIsNotAboutTheRecordsOfProcesses(t *testing.T) {
	simulate(t, graintest.Config{Rules: []rules.Rule{rules.Others(rules.Anybody)}}, func(t *testing.T, ctx context.Context, c *graintest.Cluster) {
		for _, from := range []grains.Caller{c, dial(t, c, 0, "ann")} {
			require.ErrorIs(t, wire.Of(from).Read(ctx, wire.NewID(record.Name, record.Key("process", "bob")), func(wire.Object) {}), grains.ErrDenied)
		}
	})
}

func TestWrongRulesKeepASiloFromStarting(t *testing.T) {
	t.Parallel()
	for text, rule := range map[string]rules.Rule{
		"zero Rule":            {},
		"not in Config.Grains": rules.Read(variable.Counter("other"), rules.Anybody),
		"nil function":         rules.Read(Likes, nil),
		"is not a method":      rules.Call(GetDesk, func(Desk, context.Context) error { return nil }, rules.Owner),
		"do not match int64":   rules.CallWith(GetDesk, Desk.Pay, rules.Owner, below[string](1)),
		"not a stream":         rules.Publish(Likes, rules.Anybody),
		"not a saga":           rules.InBlockOf(Likes, rules.Anybody),
		"not a variable":       rules.Write(News, rules.Anybody),
	} {
		_, err := silo.Start(t.Context(), silo.Config{Grains: kinds(), Streams: stream.NewMemory(), Rules: []rules.Rule{rule}})
		require.ErrorAs(t, err, new(*silo.ConfigError))
		require.ErrorContains(t, err, text)
	}
}
