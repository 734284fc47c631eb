package regions

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/edge/friends"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/remote"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
)

// page returns a client by WebSocket of a silo. The silo does not trust its writes.
func (r *region) page(i int) grains.Caller {
	kinds := map[string]wire.Kind{}
	for _, k := range Shared() {
		kinds[k.Name()] = k
	}

	s := r.silos[i]
	l := must(remote.Keep(remote.Config{
		URLs: "wss://silo/edge", Kinds: kinds, Patience: time.Minute,
		Dial: func(context.Context, string) (session.Conn, error) { return s.EdgePipe("ada"), nil },
	}))
	r.w.t.Cleanup(func() { l.Close() })
	require.NoError(r.w.t, l.AwaitAdmission(r.w.ctx))

	return wire.NewCaller(l.Engine())
}

// request asks the API of a silo. The headers are names and values.
func (r *region) request(i int, method, path, body string, headers ...string) *httptest.ResponseRecorder {
	request := httptest.NewRequestWithContext(r.w.ctx, method, path, strings.NewReader(body))
	answer := httptest.NewRecorder()
	request.Header.Set("Content-Type", "application/json")

	for pair := range slices.Chunk(headers, 2) {
		request.Header.Set(pair[0], pair[1])
	}

	who := func(*http.Request) (string, error) { return "ada", nil }
	r.silos[i].API(who, silo.APIConfig{Serve: []string{"*"}, Timeout: 3 * time.Second}).ServeHTTP(answer, request)
	return answer
}

// writeAll adds a word to a variable of each type.
func writeAll(ctx context.Context, p variable.Place, word string) error {
	return errors.Join(
		Total.On(p).Add(ctx, 1), Views.On(p).Add(ctx, 1), Tags.On(p).Add(ctx, word), Banned.On(p).Add(ctx, word), Seen.On(p).Add(ctx, word),
		Motto.On(p).Set(ctx, word), Drafts.On(p).Set(ctx, word), Prices.On(p).Set(ctx, word, "1"), Open.On(p).Enable(ctx), Safe.On(p).Enable(ctx),
		Notes.On(p).Append(ctx, word), Queue.On(p).Append(ctx, word), Ranking.On(p).Append(ctx, word),
		Carts.On(p).Update(ctx, "milk", func(n *crdt.CounterStore, as *crdt.Minter) crdt.Change[*crdt.CounterStore] { return n.Add(as, 1) }),
		Cards.On(p).Mutate(ctx, func(c *Card, as *crdt.Minter) (*Card, error) { return &Card{Labels: c.Labels.Add(as, word)}, nil }),
	)
}

// removeAll takes a word out of those that allow it, and the first of the lists and the text.
func removeAll(ctx context.Context, p variable.Place, word string) error {
	return errors.Join(
		Total.On(p).Add(ctx, -1), Tags.On(p).Remove(ctx, word), Banned.On(p).Remove(ctx, word), Drafts.On(p).Set(ctx, "one"), Prices.On(p).Remove(ctx, word),
		Open.On(p).Disable(ctx), Safe.On(p).Disable(ctx), Carts.On(p).Remove(ctx, "milk"),
		Notes.On(p).Splice(ctx, 0, len(word), ""), Queue.On(p).Remove(ctx, 0, 1), Ranking.On(p).Remove(ctx, 0, 1),
		Cards.On(p).Mutate(ctx, func(c *Card, _ *crdt.Minter) (*Card, error) { return &Card{Labels: c.Labels.Remove(word)}, nil }),
	)
}

// showAll returns what the variables hold. Order is that of the lists, the text and the register, which regions must agree on.
func showAll(ctx context.Context, p variable.Place) (values, order string) {
	var milk int64
	must(0, Carts.On(p).Read(ctx, func(m *crdt.ORMap[string, *crdt.CounterStore]) {
		if n, ok := m.Get("milk"); ok {
			milk = n.Value()
		}
	}))

	motto, _, err := Motto.On(p).Value(ctx)
	queue := slices.Collect(must(Queue.On(p).All(ctx)))
	ranking := slices.Collect(must(Ranking.On(p).All(ctx)))
	notes := must(Notes.On(p).Value(ctx))
	return fmt.Sprint(
		must(Total.On(p).Value(ctx)), must(Views.On(p).Value(ctx)), sorted(Tags.On(p).All(ctx)), sorted(Banned.On(p).All(ctx)), sorted(Seen.On(p).All(ctx)),
		slices.Sorted(slices.Values(must(Drafts.On(p).Values(ctx)))), slices.Sorted(maps.Keys(maps.Collect(must(Prices.On(p).All(ctx))))),
		must(Open.On(p).On(ctx)), must(Safe.On(p).On(ctx)), milk,
		slices.Sorted(must(Cards.On(p).Value(ctx)).Labels.All()), len(queue), len(ranking), len(notes),
	), fmt.Sprint(must(motto, err), queue, ranking, notes)
}

// Both sides of a cut write each type. Then one removes what the other has added.
func TestEachTypeIsWrittenBothWays(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		w.cut("eu", "us")
		eu := w.start("eu", 3)
		us := w.start("us", 4, func(c *silo.Config) { c.Ledgers = 2 })
		agree := func(want string) {
			t.Helper()

			w.heal()
			time.Sleep(8 * time.Second)
			values, order := showAll(w.ctx, eu)
			require.Equal(t, want, values)

			for _, s := range slices.Concat(eu.silos, us.silos) {
				theirs, theirOrder := showAll(w.ctx, s)
				require.Equal(t, []string{values, order}, []string{theirs, theirOrder}, s.Addr())
			}
		}

		require.NoError(t, writeAll(w.ctx, eu, "eu"))
		require.NoError(t, txn.Atomic(w.ctx, us.silos[1], func(ctx context.Context) error { return writeAll(ctx, us.silos[1], "us") }))
		require.NoError(t, Visits.On(eu).Add(w.ctx, 1))
		own, _ := showAll(w.ctx, eu)
		require.Equal(t, "1 1 [eu] [eu] [eu] [eu] [eu] true true 1 [eu] 1 1 2", own, "a caller reads its own writes")

		agree("2 2 [eu us] [eu us] [eu us] [eu us] [eu us] true true 2 [eu us] 2 2 4")
		require.Zero(t, must(Visits.On(us).Value(w.ctx)))

		page := us.page(2)
		require.NoError(t, removeAll(w.ctx, page, "eu"))
		agree("1 2 [us] [us] [eu us] [one] [us] false false 0 [us] 1 1 2")
		require.NoError(t, writeAll(w.ctx, page, "pg"))
		agree("2 3 [pg us] [pg us] [eu pg us] [pg] [pg us] true true 1 [pg us] 2 2 4")
		page = eu.page(0)
		require.NoError(t, txn.Atomic(w.ctx, page, func(ctx context.Context) error { return removeAll(ctx, page, "us") }))

		agree("1 3 [pg] [pg] [eu pg us] [one] [pg] false false 0 [pg] 1 1 2")

		require.True(t, must(GetAuthor(us, "ada").Tag(w.ctx, "dry")))
		require.NoError(t, Tags.On(eu.silos[2]).Add(variable.WithLevel(w.ctx, variable.All), "red"))
		require.Equal(t, 1, must(GetAuthor(us, "ada").Comment(w.ctx, "rioja", "fine")), "a block over two ledgers")

		for _, r := range []*region{eu, us} {
			w.eventually("the views have both tags", func() bool {
				return slices.Equal([]string{"dry", "red"}, sorted(dataflow.On(r, LongTags).All(w.ctx))) && len(w.comments(r, "rioja")) == 1
			})
		}
	})
}

// Each region answers the last comment that it sees, and counts it. Asia hears eu only through us. Leaders are killed meanwhile.
func TestBlocksAreWholeAndCausal(t *testing.T) {
	simulated(t, "eu us asia", func(t *testing.T, w *world) {
		w.delay = 20 * time.Millisecond
		w.cut("eu", "asia")
		all := []*region{w.start("eu", 3), w.start("us", 3), w.start("asia", 3)}
		type seen struct {
			comments []string
			total    int64
		}

		look := func(r *region) (seen, error) {
			return txn.ReadAtomic(w.ctx, r, func(ctx context.Context) (s seen, err error) {
				comments, err := Tags.On(r).All(ctx)
				if err == nil {
					s.comments = slices.Sorted(comments)
					time.Sleep(10 * time.Millisecond)
					s.total, err = Total.On(r).Value(ctx)
				}

				return s, err
			})
		}

		var writers sync.WaitGroup
		var foreign atomic.Int64
		for _, r := range all {
			writers.Go(func() {
				for i := 0; i < 25; time.Sleep(150 * time.Millisecond) {
					s, err := look(r)
					if err != nil {
						continue
					}

					assert.EqualValues(t, len(s.comments), s.total, "a part of a block")
					names := map[string]bool{"": true}
					cause := ""
					for _, comment := range s.comments {
						name, _, _ := strings.Cut(comment, " after ")
						names[name] = true
						if !strings.HasSuffix(name, r.name) {
							cause = name
						}
					}

					for _, comment := range s.comments {
						_, itsCause, _ := strings.Cut(comment, " after ")
						assert.True(t, names[itsCause], "%s lacks the cause of %q", r.name, comment)
					}

					if cause != "" {
						foreign.Add(1)
					}

					comment := fmt.Sprintf("%02d%s after %s", i, r.name, cause)
					assert.NoError(t, txn.Atomic(w.ctx, r, func(ctx context.Context) error {
						return errors.Join(Tags.On(r).Add(ctx, comment), Total.On(r).Add(ctx, 1))
					}))

					i++
				}
			})
		}

		w.eventually("some have written", func() bool { return foreign.Load() > 20 })
		all[1].kill(all[1].leader())
		all[2].kill(all[2].leader())
		writers.Wait()
		w.awaitTotal(75, all...)
	})
}

// The replica makes the write, and its answer is lost.
func TestARepeatedWriteCountsOnce(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu, us := w.start("eu", 3), w.start("us", 1)
		require.NoError(t, Total.On(eu).Add(w.ctx, 1))
		eu.network.Messages.Tamper(func(_, to string, s actor.Service) (bool, time.Duration) {
			return s == link.ServiceVariables && !strings.HasPrefix(to, "eu-"), 0
		})

		var once variable.Once
		for range 2 {
			short, cancel := context.WithTimeout(w.ctx, time.Second)
			require.ErrorIs(t, Total.On(eu).AddOnce(short, &once, 10), grains.ErrUnknown)
			cancel()
		}

		eu.network.Messages.Tamper(func(string, string, actor.Service) (bool, time.Duration) { return false, 0 })
		require.NoError(t, Total.On(eu).AddOnce(w.ctx, &once, 10))
		require.EqualValues(t, 11, must(Total.On(eu).Value(w.ctx)))
		require.NoError(t, Total.On(eu.page(1)).AddOnce(w.ctx, new(variable.Once), 100))

		for i := range eu.silos {
			answer := eu.request(i, http.MethodPost, "/variables/total", `{"increment": 1000}`, "Idempotency-Key", "k")
			require.Equal(t, http.StatusNoContent, answer.Code, answer.Body)
		}

		require.Equal(t, http.StatusNoContent, eu.request(0, http.MethodPost, "/variables/tags", `{"add": ["a"]}`).Code)
		require.JSONEq(t, `["a"]`, eu.request(0, http.MethodGet, "/variables/tags", "").Body.String())
		w.awaitTotal(1111, eu, us)
	})
}

func TestAWriteNeedsAMajorityAndAReadDoesNot(t *testing.T) {
	simulated(t, "eu", func(t *testing.T, w *world) {
		eu := w.start("eu", 3)
		require.NoError(t, Tags.On(eu).Add(variable.WithLevel(w.ctx, variable.All), "a"))
		eu.kill(1)
		eu.kill(2)
		short, cancel := context.WithTimeout(w.ctx, 2*time.Second)
		defer cancel()

		require.Error(t, Tags.On(eu.silos[0]).Add(short, "b"))
		require.Equal(t, []string{"a"}, sorted(Tags.On(eu.silos[0]).All(w.ctx)))
	})
}

func TestATokenWaitsForTheCallersWrites(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu, us := w.start("eu", 3), w.start("us", 3)
		eu.comment("first", 1)
		w.awaitTotal(1, us)
		w.cut("eu", "us")

		var s variable.Session
		require.NoError(t, Tags.On(eu).Add(variable.WithSession(w.ctx, &s), "mine"))
		afterWrite := s.Token()
		eu.comment("by a grain", 1)
		must(Views.On(eu.page(1)).Value(variable.WithSession(w.ctx, &s)))
		answer := eu.request(0, http.MethodPost, "/grains/regions.Author/ada/Comment", `{"wine": "by HTTP", "text": "fine"}`, "Martinelli-Session", "new")
		require.Equal(t, http.StatusOK, answer.Code, answer.Body)
		header := answer.Header().Get("Martinelli-Session")

		resumed := func(ctx context.Context, token string) context.Context {
			return variable.WithSession(ctx, must(variable.ResumeSession(token)))
		}
		for _, p := range []variable.Place{us, us.silos[0], us.page(2)} {
			for _, token := range []string{afterWrite, s.Token(), header} {
				short, cancel := context.WithTimeout(w.ctx, 200*time.Millisecond)
				_, err := Total.On(p).Value(resumed(short, token))
				cancel()
				require.ErrorIs(t, err, variable.ErrBehind)
				require.ErrorIs(t, err, grains.ErrNotExecuted)
			}
		}
		var lost wire.Session
		require.NoError(t, lost.Merge(must(base64.RawURLEncoding.DecodeString(header))))
		stamp := must(lost.Stamps(wire.ID{}))[0]
		lost = wire.Session{}
		lost.Saw(wire.ID{}, nil, wire.RegionStamp(stamp.Silo, stamp.Number, stamp.View+1))
		_, err := Total.On(eu).Value(resumed(w.ctx, base64.RawURLEncoding.EncodeToString(lost.Append(nil))))
		require.ErrorIs(t, err, variable.ErrSessionLost, "the region has other writes under those numbers")
		require.NoError(t, Visits.On(us).Add(resumed(w.ctx, header), 1), "other variables do not wait")
		require.Equal(t, http.StatusServiceUnavailable, us.request(1, http.MethodGet, "/variables/total", "", "Martinelli-Session", header).Code)
		require.Equal(t, http.StatusBadRequest, us.request(1, http.MethodGet, "/variables/total", "", "Martinelli-Session", "?").Code)
		require.Equal(t, "1\n", us.request(1, http.MethodGet, "/variables/total", "").Body.String())

		time.AfterFunc(time.Second, w.heal)
		require.True(t, must(Comments.At(us, "by a grain0").Contains(resumed(w.ctx, s.Token()), "fine")))
		require.True(t, must(Tags.On(us.page(0)).Contains(resumed(w.ctx, afterWrite), "mine")))
		require.Equal(t, "3\n", us.request(1, http.MethodGet, "/variables/total", "", "Martinelli-Session", header).Body.String())
	})
}

// The receiver's messages are smaller than the transaction. Only Raft carries it there.
func TestTheLargestBlock(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu := w.start("eu", 1, func(c *silo.Config) { c.MaxMessage = 3 << 20 })
		us := w.start("us", 3)

		write := func(parts int) error {
			return txn.Atomic(w.ctx, eu, func(ctx context.Context) (err error) {
				for i := range parts {
					err = errors.Join(err, Comments.At(eu, fmt.Sprint(i)).Add(ctx, strings.Repeat("x", 255<<10)))
				}
				return errors.Join(err, Total.On(eu).Add(ctx, 1))
			})
		}
		require.ErrorIs(t, write(9), grains.ErrTooLarge)
		require.NoError(t, write(8))

		w.awaitTotal(1, us)
		w.eventually("each replica has its part", func() bool { return us.wines() == 8 })
		require.ErrorIs(t, Tags.On(us.silos[us.leader()]).Add(w.ctx, strings.Repeat("x", 3<<19)), grains.ErrTooLarge)
	})
}

func TestDeletionWinsEverywhere(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu, us := w.start("eu", 3), w.start("us", 3)
		eu.comment("wine", 2)
		w.awaitTotal(2, us)
		w.cut("eu", "us")
		must(GetAuthor(us, "bob").Comment(w.ctx, "wine0", "meanwhile"))

		for _, wine := range []string{"wine0", "never written"} {
			require.NoError(t, Comments.Delete(w.ctx, eu.silos[0], wine))
		}

		eu.comment("later", 1)
		w.heal()
		w.awaitTotal(4, eu, us)

		for _, r := range []*region{eu, us} {
			require.Empty(t, w.comments(r, "wine0"))
			require.Len(t, w.comments(r, "wine1"), 1)
			for _, wine := range []string{"wine0", "never written"} {
				require.ErrorIs(t, Comments.At(r, wine).Add(w.ctx, "again"), variable.ErrDeleted)
			}
		}
	})
}

// This test has only what an application's test has.
func TestADeviceReadsWhatAnotherRegionWrites(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		r := graintest.StartRegions(t, graintest.Config{Silos: 3, Grains: Grains(), Friends: &silo.Friends{}}, "eu", "us")
		eu, us := r.Region("eu"), r.Region("us")
		d := us.Device("ada")
		require.NoError(t, d.Hold(ctx, Tags.On(d)))
		require.ErrorIs(t, Tags.On(d).Add(ctx, "a"), wire.ErrUnsupported)
		require.ErrorContains(t, d.Group(ctx, func(ctx context.Context) error {
			_ = Tags.On(d).Add(ctx, "a")
			return Visits.On(d).Add(ctx, 1)
		}), "Call a grain")

		require.Empty(t, d.Pending())

		r.Cut("us")
		require.NoError(t, Tags.On(eu).Add(ctx, "eu"))
		require.True(t, must(GetAuthor(must(d.Online(ctx)), "ada").Tag(ctx, "us")))

		us.Advance(10 * time.Second)
		require.Equal(t, []string{"us"}, sorted(Tags.On(d).All(ctx)))
		d.Disconnect()
		eu.Advance(72 * time.Hour)
		r.Heal()
		d.Connect()
		eu.Advance(5 * time.Second)
		d.Disconnect()
		require.Equal(t, []string{"eu", "us"}, sorted(Tags.On(d).All(ctx)))

		eu.Advance(72 * time.Hour)
		require.NoError(t, Tags.On(us).Remove(ctx, "eu"))
		us.Advance(2 * time.Second)
		require.Equal(t, []string{"us"}, sorted(Tags.On(eu).All(ctx)))

		var pair []*graintest.Device
		for _, name := range []string{"bob", "eve"} {
			friend := eu.DeviceWith(name, edge.Config{Friends: friends.Enable(friends.Config{})})
			require.NoError(t, friend.Share(ctx, Tags.On(friend), Visits.On(friend)))
			friend.Disconnect()
			pair = append(pair, friend)
		}
		defer must(pair[0].Pipe(pair[1].Node))()

		require.ErrorIs(t, Tags.On(pair[0]).Add(ctx, "a"), wire.ErrUnsupported)
		require.NoError(t, Visits.On(pair[0]).Add(ctx, 1))
		time.Sleep(5 * time.Second)
		require.EqualValues(t, 1, must(Visits.On(pair[1]).Value(ctx)))
		require.Equal(t, []string{"us"}, sorted(Tags.On(pair[1]).All(ctx)))
	})
}
