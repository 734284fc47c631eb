package colocation

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	first "github.com/martinelli-go/martinelli/integration/internal/board/v1"
	second "github.com/martinelli-go/martinelli/integration/internal/board/v2"
	"github.com/martinelli-go/martinelli/txn"
)

type place struct {
	kind, key string
	number    uint32
}

// follower keeps a copy by a feed.
type follower struct {
	*rig
	options cluster.FeedOptions
	feed    *cluster.Feed
	rows    map[place][]cluster.Record
	between func() // runs after each batch without a position
}

func (r *rig) follower(kinds ...string) *follower {
	f := &follower{rig: r, options: cluster.FeedOptions{Kinds: kinds}, rows: map[place][]cluster.Record{}, between: func() {}}
	return f.reopen()
}

func (f *follower) reopen() *follower {
	f.feed = must(f.operator.Feed(f.ctx, f.options))
	return f
}

// catchUp reads up to the next position, and returns all batches in one.
func (f *follower) catchUp() (all cluster.FeedBatch) {
	for began := time.Now(); ; f.between() {
		b, err := f.feed.Next(f.ctx)
		require.Less(f.t, time.Since(began), 2*time.Minute, err)
		maps.DeleteFunc(f.rows, func(p place, _ []cluster.Record) bool { return slices.Contains(b.Drop, p.kind) })

		for _, c := range b.Changes {
			f.rows[place{c.Kind, c.Key, c.Place}] = c.Records
		}

		all.Drop, all.Why, all.Changes = append(all.Drop, b.Drop...), all.Why+b.Why, append(all.Changes, b.Changes...)
		if b.Position != "" {
			f.options.After = b.Position
			return all
		}
	}
}

// isCurrent compares the copy with what Get shows.
func (f *follower) isCurrent() {
	f.t.Helper()
	var want []cluster.Record
	d := must(f.operator.Data(f.ctx))
	for _, k := range f.feed.Kinds() {
		for _, key := range must(d.Keys(f.ctx, cluster.KeyQuery{Kind: k.Name})).Keys {
			want = append(want, collect(d.Get(f.ctx, k.Name, key))...)
		}
	}

	require.NotEmpty(f.t, want)
	require.ElementsMatch(f.t, want, slices.Concat(slices.Collect(maps.Values(f.rows))...))
}

func TestAFeedHasEachChangeOnce(t *testing.T) {
	inEachLayout(t, func(t *testing.T, r *rig, _ *cluster.Data) {
		early := r.follower()
		early.catchUp()
		r.fill()
		require.Empty(t, early.catchUp().Drop)

		if r.configs[0].States != nil {
			require.Equal(t, []string{"tenants.Member"}, early.feed.Elsewhere())
			return
		}

		early.isCurrent()
		f := r.follower()
		require.Equal(t, "this is the first copy", f.catchUp().Why)

		f.isCurrent()

		f.options.Kinds = []string{"shop"}
		require.NotContains(t, f.reopen().catchUp().Drop, "tenants.Shop")

		for range 3 {
			must(GetShop(r, "a\x00\xff").Earn(r.ctx, 1))
		}

		require.NoError(t, GetMember(r, "ada").Clear(r.ctx))
		var values []string
		for _, c := range f.reopen().catchUp().Changes {
			values = append(values, string(c.Records[0].Value))
		}

		require.Equal(t, []string{"1", "2", "3"}, values)
		require.Empty(t, f.reopen().catchUp().Changes)
		f.isCurrent()
		early.catchUp()
		early.isCurrent()
	})
}

// Shops pay each other while the feed copies, follows, is reopened, and loses silos. Its requests are late by different times.
func TestAFeedHasWholeBlocksWhileSilosDie(t *testing.T) {
	t.Parallel()
	for _, ledgers := range []int{0, 4} {
		t.Run(fmt.Sprint(ledgers, " ledgers"), func(t *testing.T) {
			simulated(t, func(t *testing.T) {
				r := start(t, 3, func(_ int, c *silo.Config) { c.Ledgers = ledgers })
				for i := range 3 {
					r.network.Messages.Delay("operator:1", address(i), time.Duration(i)*37*time.Millisecond)
					r.network.Messages.Delay(address(i), address((i+1)%3), 7*time.Millisecond)
				}

				stop := r.payEachOther()
				defer stop()

				time.Sleep(time.Second)
				f := r.follower("Shop")
				seen := map[string]bool{}
				for round := range 45 {
					switch {
					case round < 5:
						f = r.follower("Shop")
					case round == 30:
						r.network.Kill(must(r.operator.Inspect(r.ctx, cluster.Inspection{})).LedgerLeader)
					case round%4 == 0:
						f.reopen()
					}

					if b := f.catchUp(); round >= 5 {
						require.Empty(t, b.Drop, "round %d", round)
						for _, c := range b.Changes {
							change := c.Key + " " + string(c.Records[0].Value)
							require.False(t, seen[change], "twice: %s", change)
							seen[change] = true
						}
					}

					sum := 0
					for _, shop := range f.rows {
						sum += must(strconv.Atoi(string(shop[0].Value)))
					}

					require.Zero(t, sum, "round %d", round)
					time.Sleep(50 * time.Millisecond)
				}

				stop()
				time.Sleep(10 * time.Second) // lets transactions in doubt be resolved
				f.catchUp()
				f.isCurrent()
				require.NotEmpty(t, seen)
			})
		})
	}
}

// payEachOther has shops with even numbers pay those with odd ones, so no balance ever comes back.
func (r *rig) payEachOther() (stop func()) {
	var payers sync.WaitGroup
	var stopped atomic.Bool
	for seed := range uint64(4) {
		payers.Go(func() {
			for random := rand.New(rand.NewPCG(seed, 0)); !stopped.Load(); time.Sleep(40 * time.Millisecond) {
				from := GetShop(r, fmt.Sprint(2*random.IntN(8)))
				to := GetShop(r, fmt.Sprint(2*random.IntN(8)+1))
				ctx, cancel := context.WithTimeout(r.ctx, 5*time.Second)
				_ = txn.Atomic(ctx, r, func(ctx context.Context) error { // either outcome keeps the sum
					_, paid := from.Earn(ctx, -1)
					_, earned := to.Earn(ctx, 1)
					return errors.Join(paid, earned)
				})

				cancel()
			}
		})
	}

	return func() {
		stopped.Store(true)
		payers.Wait()
	}
}

func TestACopyInPagesEndsAtOneMoment(t *testing.T) {
	simulated(t, func(t *testing.T) {
		r := start(t, 1, func(_ int, c *silo.Config) {
			c.DataDir = t.TempDir()
			c.Memory = nil
			c.StateCache = 1 << 20
		})

		live := r.follower("Member")
		live.catchUp()

		for i := range 8 {
			member := GetMember(r, fmt.Sprint(i))
			require.NoError(t, member.Set(r.ctx, Profile{Name: strings.Repeat("x", 400<<10)}))
			require.NoError(t, member.Visit(r.ctx, "home", 1))
		}

		f := r.follower("Member")
		batches := int64(0)
		f.between = func() {
			batches++
			if batches == 2 {
				require.NoError(t, GetMember(r, "1").Clear(r.ctx))
			}

			require.NoError(t, GetMember(r, "").Set(r.ctx, Profile{Points: batches}))
			time.Sleep(600 * time.Millisecond)
		}

		f.catchUp()
		require.Greater(t, batches, int64(3))
		f.isCurrent()
		require.Empty(t, live.catchUp().Drop)

		live.isCurrent()
	})
}

func TestNoFeedGivesOutWhatWasErased(t *testing.T) {
	t.Parallel()
	for _, ledgers := range []int{0, 2} {
		t.Run(fmt.Sprint(ledgers, " ledgers"), func(t *testing.T) {
			simulated(t, func(t *testing.T) {
				r := start(t, 3, func(_ int, c *silo.Config) { c.Ledgers = ledgers })
				member := GetMember(r, "ada")
				require.NoError(t, member.Set(r.ctx, ada))
				behind := r.follower()
				midway := r.follower()
				late := r.follower()
				for _, f := range []*follower{behind, midway, late} {
					f.catchUp()
				}

				time.Sleep(time.Second) // all silos keep trails
				for i := range int64(4) {
					require.NoError(t, member.Set(r.ctx, Profile{Name: strings.Repeat("x", 400<<10), Points: i}))
				}

				require.NoError(t, member.Visit(r.ctx, "home", 1))
				for _, f := range []*follower{midway, late} {
					require.Empty(t, must(f.feed.Next(r.ctx)).Position, "it has read more than one batch")
				}

				require.NoError(t, GetMember(r, "bob").Set(r.ctx, ada))

				must(must(r.operator.Data(r.ctx)).Erase(r.ctx, []cluster.EraseKey{{Kind: "Member", Key: "ada"}}, cluster.EraseOptions{}))
				for _, f := range []*follower{behind, midway, late} {
					if f == late { // no trail has the rest of its changes
						for i := range 3 {
							require.NoError(t, r.restart(i, func(*silo.Config) {}))
						}
					}

					b := f.catchUp()
					require.Equal(t, f == late, len(b.Drop) > 0)

					for _, c := range append(b.Changes, f.catchUp().Changes...) {
						require.False(t, c.Key == "ada" && len(c.Records) > 0, "place %d", c.Place)
					}

					f.isCurrent()
				}
			})
		})
	}
}

func TestAFeedWhosePositionIsOfNoUse(t *testing.T) {
	simulated(t, func(t *testing.T) {
		r := start(t, 1, func(_ int, c *silo.Config) { c.Secret = strings.Repeat("secret", 6) })
		require.NoError(t, GetMember(r, "ada").Set(r.ctx, ada))
		f := r.follower()
		f.catchUp()
		must(GetShop(r, "acme").Earn(r.ctx, 1))
		require.NoError(t, GetMember(r, "ada").Clear(r.ctx))
		time.Sleep(17 * time.Minute)
		require.Equal(t, "no silo has the changes after the position", f.catchUp().Why)
		f.isCurrent()

		_, err := r.operator.Feed(r.ctx, cluster.FeedOptions{After: "17"})
		require.ErrorIs(t, err, cluster.ErrFeedPosition)
		_, err = r.operator.Feed(r.ctx, cluster.FeedOptions{Kinds: []string{"likes"}})
		require.ErrorIs(t, err, grains.ErrNoSuchKind)
		guest := must(cluster.Operate(r.ctx, cluster.Config{
			Silos:   address(0),
			Listen:  "guest:1",
			Network: r.network.Messages,
			Logger:  slog.New(slog.DiscardHandler),
		}, ""))
		defer guest.Close()
		_, err = guest.Feed(r.ctx, f.options)
		require.ErrorIs(t, err, cluster.ErrNotOperator)

		restored := r.restored(2, Grains())
		_, err = restored.operator.Feed(r.ctx, f.options)
		require.ErrorIs(t, err, cluster.ErrOtherCluster)
		f = restored.follower()
		f.catchUp()
		f.isCurrent()
	})
}

func TestAFeedGoesOnThroughAnUpgrade(t *testing.T) {
	simulated(t, func(t *testing.T) {
		r := start(t, 4, func(_ int, c *silo.Config) { c.Ledgers, c.Grains = 2, only(false, "tenants.Note") })
		f := r.follower()
		f.catchUp()

		var copied []string
		for i := range 4 {
			for range 3 {
				time.Sleep(2 * time.Second)
				must(GetShop(r, fmt.Sprint(i)).Earn(r.ctx, 1))
				copied = append(copied, f.catchUp().Drop...)
			}

			restarted := make(chan error, 1)
			go func() { restarted <- r.restart(i, func(c *silo.Config) { c.Grains = Grains() }) }()

			for ; len(restarted) == 0; time.Sleep(time.Second) {
				copied = append(copied, f.catchUp().Drop...)
			}

			require.NoError(t, <-restarted)
		}

		require.Equal(t, []string{"tenants.Note"}, append(copied, f.catchUp().Drop...))
		f.isCurrent()
	})
}

func TestAFeedCopiesAKindAgainWhoseSchemaChanges(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := graintest.Start(t, 3, first.Grains())
		r := &rig{t: t, ctx: t.Context(), operator: c.Operator()}
		task := first.GetTask(c, "tax")
		require.NoError(t, errors.Join(task.Plan(r.ctx, "home", 1, "Ada Lovelace"), task.Log(r.ctx, []int64{5})))
		f := r.follower("Task")
		f.catchUp()

		var why string
		for i := range 3 {
			for range 3 {
				time.Sleep(2 * time.Second)
				why += f.catchUp().Why
			}
			c.Upgrade(i, second.Grains())
		}

		time.Sleep(time.Minute) // the value is migrated
		require.Equal(t, "these kinds are new, changed or removed", why+f.catchUp().Why)
		f.isCurrent()
	})
}
