package devices

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/edge/friends"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	may "github.com/martinelli-go/martinelli/grains/rules"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
)

// newsroom is three silos under simulated time. Unless it is free, its hook denies inserting a "!".
type newsroom struct {
	*graintest.Cluster
	t    *testing.T
	free atomic.Bool
}

func inNewsroom(t *testing.T, config graintest.Config, test func(t *testing.T, ctx context.Context, r *newsroom)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := &newsroom{t: t}
		config.Silos, config.Grains, config.Friends = 3, Grains(), &silo.Friends{}

		config.Authorize = func(ctx context.Context, _ grains.Call) error {
			if r.free.Load() {
				return nil
			}
			if e, _ := variable.Edited[string](ctx); strings.Contains(fmt.Sprint(e.Inserted), "!") {
				return errors.New("too loud")
			}

			return nil
		}

		r.Cluster = graintest.StartWith(t, config)
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()

		test(t, ctx, r)
	})
}

func (r *newsroom) do(all ...error) {
	r.t.Helper()
	require.NoError(r.t, errors.Join(all...))
}

func (r *newsroom) writer(name string) *graintest.Device {
	d := r.Device(name)
	r.do(d.Hold(r.t.Context(), Essay.On(d), Remarks.On(d), Column.On(d), TheCard.On(d)))
	return d
}

// friend returns a device that shares the essay, and is offline.
func (r *newsroom) friend(name string) *graintest.Device {
	d := r.DeviceWith(name, edge.Config{Friends: friends.Enable(friends.Config{})})
	r.do(d.Share(r.t.Context(), Essay.On(d)))
	time.Sleep(time.Second)
	d.Disconnect()
	return d
}

func (r *newsroom) push(ctx context.Context, all ...*graintest.Device) {
	r.t.Helper()
	for _, d := range all {
		d.Connect()
		require.NoError(r.t, d.Flush(ctx), "%v", d.Pending())
	}

	time.Sleep(time.Second)
}

func (r *newsroom) reads(want string, places ...variable.Place) {
	r.t.Helper()
	time.Sleep(time.Second)
	for i, p := range places {
		require.Equal(r.t, want, must(Essay.On(p).Value(r.t.Context())), "place %d", i)
	}
}

func (r *newsroom) types(text *variable.TextHandle, pos int, letters string) {
	r.t.Helper()
	for i, c := range []rune(letters) {
		r.do(text.Splice(r.t.Context(), pos+i, 0, string(c)))
	}
}

func givenBack(ctx context.Context, n *edge.Node) (all string) {
	for _, r := range n.Refused() {
		all += must(Essay.On(r).Value(ctx))
	}
	return all
}

func spliced(text string, changes []crdt.TextChange) string {
	all := []rune(text)
	for _, c := range changes {
		all = slices.Replace(all, c.Pos, c.Pos+c.Delete, []rune(c.Insert)...)
	}
	return string(all)
}

func is(want string) func(string) bool { return func(e string) bool { return e == want } }

func TestTextsAtClientsAndInBlocks(t *testing.T) {
	inNewsroom(t, graintest.Config{MaxMessage: 256 << 10}, func(t *testing.T, ctx context.Context, r *newsroom) {
		text := Essay.On(r)
		r.do(text.Append(ctx, "rosé ", "🍷"), text.Splice(ctx, 0, 0, "a "), text.Splice(ctx, 0, 0, ""))
		cursor := must(text.Cursor(ctx, 6))
		r.do(text.Set(ctx, "one rosé 🍷"), text.Splice(ctx, 8, 2, ""))
		r.reads("one rosé", r.Silo(0), r.Silo(1), r.Silo(2))
		pos, _, err := text.Position(ctx, cursor)
		r.do(err)
		require.Equal(t, []int{8, 8}, []int{pos, must(text.Len(ctx))})

		ada := r.writer("ada")
		for _, p := range []variable.Place{r, ada} {
			for _, s := range []crdt.Splice{{Pos: 9}, {Pos: -1}, {Delete: 9}, {Delete: -1}, {Insert: "\xff"}} {
				require.ErrorAs(t, Essay.On(p).Splice(ctx, s.Pos, s.Delete, s.Insert), new(*crdt.BadEdit), "%v", s)
			}
			noise := make([]byte, 1<<19)
			must(rand.NewChaCha8([32]byte{}).Read(noise))
			require.ErrorIs(t, Essay.On(p).Append(ctx, fmt.Sprintf("%x", noise)), grains.ErrTooLarge)
		}

		want := "one rosé"
		for _, c := range []grains.Caller{r, r.Silo(1), must(ada.Online(ctx))} {
			for _, end := range []error{errors.New("given up"), nil} {
				require.ErrorIs(t, txn.Atomic(ctx, c, func(ctx context.Context) error {
					text := Essay.On(c)
					return errors.Join(text.Splice(ctx, 0, 0, "axc"), text.Splice(ctx, 1, 1, "b"), text.Splice(ctx, 3, 0, " "), end)
				}), end)
			}
			want = "abc " + want
			r.reads(want, r, ada)
		}
		r.do(Essay.On(ada).Set(variable.WithLevel(ctx, variable.Majority), "done"))
		r.reads("done", r, ada)
	})
}

func TestTextsAndListsMergeAfterBeingOffline(t *testing.T) {
	inNewsroom(t, graintest.Config{}, func(t *testing.T, ctx context.Context, r *newsroom) {
		r.do(Essay.On(r).Append(ctx, "[]"), Column.On(r).Append(ctx, "a", "b", "c"), Column.On(r).Insert(ctx, 3, "d"))
		time.Sleep(time.Second)
		ada, bob := r.writer("ada"), r.writer("bob")
		ada.Disconnect()
		bob.Disconnect()
		r.types(Essay.On(ada), 1, "wi")
		ada.Restart()
		r.types(Essay.On(ada), 3, "ne")
		r.do(Essay.On(bob).Splice(ctx, 1, 0, "bread"))
		require.Equal(t, 1, bob.Status().Pending)

		r.do(Column.On(ada).Move(ctx, 0, 1), Column.On(ada).RemoveFunc(ctx, is("d")))
		r.do(Column.On(bob).MoveFunc(ctx, is("a"), 99), Column.On(bob).MoveFunc(ctx, is("d"), 0))
		require.ErrorIs(t, Column.On(ada).MoveFunc(ctx, is("d"), 0), variable.ErrNoElement)

		r.push(ctx, ada, bob)

		merged := must(Essay.On(r).Value(ctx))
		column := slices.Collect(must(Column.On(r).All(ctx)))
		require.Contains(t, []string{"[winebread]", "[breadwine]"}, merged)

		r.reads(merged, ada, bob)
		require.Contains(t, []string{"bac", "bca"}, strings.Join(column, ""))
		require.Equal(t, column, slices.Collect(must(Column.On(ada).All(ctx))))
		require.Empty(t, append(ada.Refused(), bob.Refused()...))
	})
}

func TestTextsInGroupsAndAtOtherSilos(t *testing.T) {
	inNewsroom(t, graintest.Config{}, func(t *testing.T, ctx context.Context, r *newsroom) {
		ada := r.writer("ada")
		for key := range strings.SplitSeq("abcd", "") {
			memo := Memos.At(ada, key)
			r.do(ada.Hold(ctx, memo))
			ada.Disconnect()

			for _, last := range []string{"", "!"} {
				r.types(memo, must(memo.Len(ctx)), "12")
				r.do(ada.Group(ctx, func(ctx context.Context) error {
					return errors.Join(memo.Append(ctx, "3"), memo.Append(ctx, "4"), Essay.On(ada).Append(ctx, last))
				}))
			}

			r.do(memo.Append(ctx, "5"))
			r.push(ctx, ada)
			require.Equal(t, "123412", must(Memos.At(r, key).Value(ctx)))
			require.Len(t, ada.Refused(), 4)

			ada.Dismiss(ada.Refused()...)
		}
	})
}

func TestTextsInAStruct(t *testing.T) {
	inNewsroom(t, graintest.Config{}, func(t *testing.T, ctx context.Context, r *newsroom) {
		write := func(p variable.Place, word string, reset bool) error {
			return TheCard.On(p).Mutate(ctx, func(c *Card, as *crdt.Minter) (*Card, error) {
				delta := &Card{Title: must(c.Title.Splice(as, c.Title.Len(), 0, word)), Tags: c.Tags.Add(as, word), Views: c.Views.Add(as.Actor, 1)}
				delta.Join(&Card{Title: must(c.Title.Splice(as, c.Title.Len(), 0, ".")), Steps: must(c.Steps.Splice(as, 0, 0, word))})
				if reset {
					delta.Views = c.Views.Reset()
				}

				return delta, nil
			})
		}

		r.do(write(r, "a", false))
		time.Sleep(time.Second)
		ada := r.writer("ada")
		ada.Disconnect()
		r.do(write(ada, "b", false), write(ada, "c", false))
		r.push(ctx, ada)
		r.do(write(ada, "d", true))
		time.Sleep(time.Second)

		for _, p := range []variable.Place{r, ada} {
			card := must(TheCard.On(p).Value(ctx))
			require.Equal(t, "a.b.c.d. [d c b a] 4", fmt.Sprintf("%s %v %d", card.Title.Value(), card.Steps.Values(), card.Tags.Len()))
		}
	})
}

func TestTextOnARefusedChangeIsGivenBack(t *testing.T) {
	inNewsroom(t, graintest.Config{}, func(t *testing.T, ctx context.Context, r *newsroom) {
		ada := r.writer("ada")
		editor := must(Essay.On(ada).Edit(ctx))
		var watched atomic.Value
		watched.Store("")

		go func() {
			for changes := range Essay.On(ada).Watch(ctx, nil) {
				watched.Store(spliced(watched.Load().(string), changes))
			}
		}()

		ada.Disconnect()
		r.types(Essay.On(ada), 0, "hi! yo")
		synctest.Wait()
		require.Equal(t, "hi! yo", spliced("", must(editor.Pull())))

		r.do(editor.Splice(6, 0, "u"), editor.Flush(ctx), editor.Splice(0, 0, "o"), editor.Flush(ctx))
		r.push(ctx, ada)
		r.reads("ohi", r, ada)
		require.Equal(t, "! you", givenBack(ctx, ada.Node))
		require.Equal(t, "ohi", watched.Load())
		require.Equal(t, "ohi", spliced("ohi! you", must(editor.Pull())))

		r.free.Store(true)
		r.do(ada.Redo(ctx, ada.Refused()...), ada.Flush(ctx), editor.Close())
		r.reads("ohi! you", r, ada)
		require.Equal(t, "ohi! you", watched.Load())
	})
}

// The second push passes hook and replica. Only the ledger knows that its first change was refused.
func TestTextOnARefusalWhoseAnswerWasLost(t *testing.T) {
	inNewsroom(t, graintest.Config{}, func(t *testing.T, ctx context.Context, r *newsroom) {
		ada := r.writer("ada")
		time.Sleep(time.Second)
		ada.LoseAnswers()
		r.types(Essay.On(ada), 0, "!")
		time.Sleep(time.Second)
		ada.Disconnect()
		r.free.Store(true)
		r.types(Essay.On(ada), 1, "ab")
		r.push(ctx, ada)
		r.reads("", r, ada)
		require.Equal(t, "!ab", givenBack(ctx, ada.Node))
	})
}

func TestTextEditorsSurviveAKill(t *testing.T) {
	inNewsroom(t, graintest.Config{Lag: 50 * time.Millisecond}, func(t *testing.T, ctx context.Context, r *newsroom) {
		r.free.Store(true)
		ada, bob := r.writer("ada"), r.writer("bob")
		safe := variable.WithLevel(ctx, variable.Majority)
		editors := []*variable.TextEditor{must(Essay.On(ada).Edit(ctx)), must(Essay.On(bob).Edit(ctx)), must(Essay.On(r).Edit(safe))}
		random := rand.New(rand.NewPCG(1, 2))
		for step := range 90 {
			if step == 40 {
				r.do(editors[2].Flush(ctx))
				r.Kill(0)
			}

			e := editors[step%3]
			before := e.Value()
			require.Equal(t, spliced(before, must(e.Pull())), e.Value())

			pos := random.IntN(len(e.Value()) + 1)
			r.do(e.Splice(pos, 0, "x"), e.Continue(pos, 1, fmt.Sprint(step%3)))
			time.Sleep(30 * time.Millisecond)
		}

		for range 30 {
			must(editors[1].Undo())
		}

		must(editors[1].Redo())
		r.do(editors[0].Flush(ctx), editors[1].Flush(ctx), editors[2].Flush(ctx), ada.Flush(ctx), bob.Flush(ctx))
		time.Sleep(20 * time.Second)
		require.Empty(t, append(ada.Refused(), bob.Refused()...))

		text := must(Essay.On(r).Value(ctx))
		require.Equal(t, strings.Repeat("0", 30)+"1"+strings.Repeat("2", 30), string(slices.Sorted(slices.Values([]byte(text)))))

		for _, e := range editors {
			must(e.Pull())
			require.Equal(t, text, e.Value())
			r.do(e.Close())
			require.ErrorIs(t, e.Splice(0, 0, "x"), variable.ErrEditorClosed)
		}

		r.free.Store(false)
		denied := must(Essay.On(r).Edit(ctx))
		r.do(denied.Splice(0, 0, "!"))
		require.ErrorIs(t, denied.Close(), grains.ErrDenied)
		require.Equal(t, "!"+text, denied.Value())
	})
}

func TestTextBetweenFriends(t *testing.T) {
	inNewsroom(t, graintest.Config{}, func(t *testing.T, ctx context.Context, r *newsroom) {
		ada := r.friend("ada")
		bob := r.friend("bob")
		eve := r.friend("eve")
		defer must(ada.Pipe(bob.Node))()
		defer must(bob.Pipe(eve.Node))()

		want := ""
		for i, d := range []*graintest.Device{ada, bob, eve, bob, ada, bob} {
			r.types(Essay.On(d), i, fmt.Sprint(i, "x"))
			r.do(Essay.On(d).Splice(ctx, i+1, 1, ""))
			want += fmt.Sprint(i)
			r.reads(want, ada, bob, eve)
		}

		bob.Restart()
		r.push(ctx, bob)
		r.reads(want, r, bob)
		require.Empty(t, bob.Refused())

		bob.Disconnect()
		defer must(ada.Pipe(bob.Node))()

		r.types(Essay.On(ada), 6, "!")
		r.reads(want+"!", bob)
		r.types(Essay.On(bob), 7, "ok")
		r.push(ctx, bob, ada, eve)
		r.reads(want, r, ada, bob, eve)
		require.Equal(t, []string{"!", "ok"}, []string{givenBack(ctx, ada.Node), givenBack(ctx, bob.Node)})
	})
}

func TestTextOfFriendsWhoComeAndGo(t *testing.T) {
	inNewsroom(t, graintest.Config{Lag: 20 * time.Millisecond}, func(t *testing.T, ctx context.Context, r *newsroom) {
		all := []*graintest.Device{r.friend("ada"), r.friend("bob"), r.friend("eve"), r.friend("bob")}
		random := rand.New(rand.NewPCG(1, 2))
		part := func() {}
		typed := 0
		for range 200 {
			i := random.IntN(len(all))
			switch d, what := all[i], random.IntN(20); {
			case what == 0:
				d.Connect()
			case what == 1:
				d.Restart()
			case what < 5:
				d.Disconnect()
			case what < 9:
				part()
				part = must(d.Pipe(all[(i+1+random.IntN(3))%4].Node))
			case what == 9:
				r.do(d.Group(ctx, func(ctx context.Context) error {
					return errors.Join(Essay.On(d).Append(ctx, "g"), Essay.On(d).Append(ctx, "g"))
				}))
				typed += 2
			default:
				r.do(Essay.On(d).Append(ctx, fmt.Sprint(i)))
				typed++
			}

			time.Sleep(time.Duration(random.IntN(60)) * time.Millisecond)
		}

		part()
		r.push(ctx, all...)
		text := must(Essay.On(r).Value(ctx))
		for i, d := range all {
			require.Empty(t, d.Refused(), "device %d", i)
			r.reads(text, d)
		}

		require.Len(t, text, typed)
	})
}

func TestTextInAnothersNameIsRefused(t *testing.T) {
	inNewsroom(t, graintest.Config{}, func(t *testing.T, ctx context.Context, r *newsroom) {
		eve := r.writer("eve")
		id := Essay.On(r).ID()
		insert := func(as *crdt.Minter, s string) []byte { return must(crdt.NewText().Splice(as, 0, 0, s)).Append(nil) }
		ofAda := insert(crdt.NewPen("ada", 7, 0).Draft(), "x")
		ahead := must(crdt.TextOf(crdt.Shape[string]{Deleted: []crdt.Run{{Actor: 7, From: 1, To: 99}}})).Append(nil)

		for range 2 {
			r.do(wire.Of(r).Mutate(ctx, id, insert(crdt.NewPen("", 7, 0).Draft(), "a")))
		}

		time.Sleep(time.Second)
		other := insert(crdt.NewPen("", 7, 0).Draft(), "b")
		for i, op := range [][]byte{ofAda, ahead, other, insert(&crdt.Minter{Actor: 7}, "x"), insert(crdt.NewDraft(), "x")} {
			require.Error(t, wire.Of(eve).Mutate(variable.WithLevel(ctx, variable.Majority), id, op), i)
			online := must(eve.Online(ctx))
			require.Error(t, txn.Atomic(ctx, online, func(ctx context.Context) error { return wire.Of(online).Mutate(ctx, id, op) }), i)

			if wire.Of(eve).Mutate(ctx, id, op) == nil {
				r.push(ctx, eve)
				require.Len(t, eve.Refused(), i+1)
			}
		}

		r.reads("a", r, eve)
	})
}

func TestTextRulesSeeElements(t *testing.T) {
	own := func(_ context.Context, r may.Request[may.Single], e string) (bool, error) {
		return strings.HasPrefix(e, r.Principal), nil
	}
	inNewsroom(t, graintest.Config{Rules: []may.Rule{
		may.Admin(may.ByPort), may.Others(may.SignedIn),
		may.Read(Column, may.SignedIn), may.Insert(Column, may.SignedIn, own), may.Cut(Column, may.SignedIn, own),
		may.Read(Essay, may.SignedIn), may.Insert(Essay, may.SignedIn),
	}}, func(t *testing.T, ctx context.Context, r *newsroom) {
		r.free.Store(true)
		r.do(Column.On(r).Append(ctx, "bob1", "bob2"))
		time.Sleep(time.Second)
		ada := r.writer("ada")
		ada.Disconnect()
		column := Column.On(ada)
		r.do(column.Append(ctx, "ada1", "ada2"), column.Remove(ctx, 2, 1), column.Move(ctx, 2, 0), Essay.On(ada).Append(ctx, "kept"))
		r.do(column.Append(ctx, "bob3"), column.Move(ctx, 2, 0), column.RemoveFunc(ctx, is("bob1")), Essay.On(ada).Set(ctx, ""))
		r.push(ctx, ada)
		require.Equal(t, []string{"ada2", "bob1", "bob2"}, slices.Collect(must(Column.On(r).All(ctx))))

		r.reads("kept", r, ada)
		refused := ada.Refused()
		require.Len(t, refused, 4)
		require.Equal(t, []string{"bob3"}, slices.Collect(must(Column.On(refused[0]).All(ctx))))
		require.True(t, !refused[0].Removes && refused[3].Removes)

		online := must(ada.Online(ctx))
		require.ErrorIs(t, txn.Atomic(ctx, online, func(ctx context.Context) error { return Essay.On(online).Append(ctx, "x") }), grains.ErrDenied)
		id, signature := crdt.NewPen("", 7, 0).Take(1)
		cycle := must(crdt.TextOf(crdt.Shape[string]{Places: []crdt.Placement{{
			Run:    crdt.Run{Actor: id.Actor, From: 1, To: 2},
			Parent: crdt.Dot{Actor: id.Actor, Counter: 2},
		}}}))
		require.ErrorIs(t, Essay.On(ada).Join(variable.WithLevel(ctx, variable.Majority), cycle.Signed(signature)), grains.ErrDenied)
	})
}

func TestTextIsHandedBackAfterARestore(t *testing.T) {
	t.Parallel()

	s := newSite(t)
	s.run("data", 1)
	ctx, dir := s.ctx, filepath.Join(s.root, "backup")
	require.NoError(t, Essay.On(s.silos[0]).Append(ctx, "saved"))
	operator := must(cluster.Operate(ctx, cluster.Config{Silos: address(0), Listen: "operator:1", Network: s.network.Messages, Logger: quiet}, ""))
	must(operator.Backup(ctx, dir, cluster.BackupOptions{}))
	operator.Close()

	write := func(name string) *phone {
		p := s.phone(name, s.as(name))
		require.NoError(t, errors.Join(p.Hold(ctx, Essay.On(p)), Essay.On(p).Append(ctx, " "), Essay.On(p).Append(ctx, name), p.Flush(ctx)))
		require.Eventually(t, func() bool { return strings.HasSuffix(must(Essay.On(s.silos[0]).Value(ctx)), name) }, patience, tick)
		require.NoError(t, errors.Join(p.CatchUp(ctx), p.Close()))
		return p
	}

	ada, bob := write("ada"), write("bob")
	s.stop()
	must(cluster.RestoreBackup(dir, s.dir("restored", 0)))
	s.run("restored", 1)
	require.NoError(t, Essay.On(s.silos[0]).Splice(ctx, 0, 0, "new "))

	for _, p := range []*phone{bob, ada} {
		p.requireEarlier()
		require.NoError(t, errors.Join(p.HandBack(ctx), p.Flush(ctx)))
	}

	require.Empty(t, ada.Refused())
	require.Equal(t, " bob", givenBack(ctx, bob.Node))
	require.NoError(t, errors.Join(bob.Redo(ctx, bob.Refused()...), bob.Flush(ctx)))
	require.Eventually(t, func() bool { return must(Essay.On(s.silos[0]).Value(ctx)) == "new saved ada bob" }, patience, tick)
}
