package devices

import (
	"context"
	"fmt"
	"math"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// contact is a name and telephone numbers.
type contact = crdt.Pair[*crdt.Register[string], *crdt.Set[string]]

// commons are variables that several users write. With one replica, most silos have to ask another.
type commons struct {
	*graintest.Cluster
	t        *testing.T
	likes    variable.Var[*variable.CounterHandle]
	views    variable.Var[*variable.GCounterHandle]
	items    variable.Var[*variable.SetHandle[string]]
	contact  variable.Var[*variable.Handle[*contact]]
	openings crdt.Actor
}

func onCommons(t *testing.T, replicas int, test func(*testing.T, *commons)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		text := wire.StringCodec[string]()
		kept := variable.Replicas(replicas)
		c := &commons{t: t, likes: variable.Counter("likes", kept), views: variable.GCounter("views", kept),
			items: variable.Set[string]("items", kept), contact: variable.Of[*contact]("contact", kept)}
		c.Cluster = graintest.Start(t, 3, []grains.Kind{
			variable.CounterKind(c.likes), variable.GCounterKind(c.views), variable.SetKind(c.items, text),
			variable.OfKind(c.contact, crdt.PairCodec(crdt.RegisterCodec(text), crdt.SetCodec(text))),
		})

		test(t, c)
	})
}

func (c *commons) flush(d *graintest.Device) {
	require.NoError(c.t, d.Flush(c.t.Context()))
	time.Sleep(2 * time.Second)
}

// push pushes operations to a silo, as the first changes of a new device that checks nothing.
func (c *commons) push(silo int, id grains.ID, ops ...[]byte) commit.Answered {
	ctx := c.t.Context()
	conn := c.Silo(silo).EdgePipe("mallory")
	_, err := session.Greet(ctx, conn, session.Hello{})
	require.NoError(c.t, err)
	s := session.New(conn, session.Config{})
	answers := make(chan []byte, 1)
	s.HandleNotify(session.ServiceSync, func(b []byte) error {
		answers <- b
		return nil
	})

	s.Start()
	defer s.Close(nil)

	c.openings++
	h := &commit.HandIn{Device: uint64(c.openings)}
	change := commit.Change{Opening: commit.Opening{Name: crdt.FirstOpening + c.openings, Device: h.Device, Born: time.Now().UnixNano()}, Variable: id}
	for _, op := range ops {
		change.Number, change.Previous, change.Op = change.Number+1, change.Sum, op
		change.Seal()
		h.Changes = append(h.Changes, change)
	}

	m := device.Message{HandIn: h}
	require.NoError(c.t, s.Notify(ctx, session.ServiceSync, session.Changes, m.Append(nil)))
	answer, err := device.DecodeMessage(<-answers)
	require.NoError(c.t, err)
	require.NotNil(c.t, answer.Handed, answer.Failed)

	time.Sleep(2 * time.Second)
	return answer.Handed.Sequences[0]
}

func inTxnOf(ctx context.Context, d *graintest.Device, f func(context.Context) error) error {
	online, err := d.Online(ctx)
	if err != nil {
		return err
	}
	return txn.Atomic(ctx, online, f)
}

// ways returns the ways in which a device can write, other than a push.
func ways(ctx context.Context, d *graintest.Device) map[string]func(func(context.Context) error) error {
	return map[string]func(func(context.Context) error) error{
		"with a level": func(write func(context.Context) error) error {
			return write(variable.WithLevel(ctx, variable.Majority))
		},
		"in a block": func(write func(context.Context) error) error { return inTxnOf(ctx, d, write) },
	}
}

func TestOneUserDoesNotFillACounter(t *testing.T) {
	onCommons(t, 1, func(t *testing.T, c *commons) {
		ctx := t.Context()
		bob := c.Device("bob")
		alice := c.Device("alice")

		for range 3 {
			require.NoError(t, c.likes.On(bob).Add(ctx, math.MaxInt64))
			require.NoError(t, c.likes.On(bob).Add(ctx, -math.MaxInt64))
		}

		c.flush(bob)
		require.Len(t, bob.Refused(), 6)

		for way, by := range ways(ctx, bob) {
			require.ErrorIs(t, by(func(ctx context.Context) error { return c.views.On(bob).Add(ctx, math.MaxUint64) }), grains.ErrTooLarge, way)
		}

		// Each of these fits, and all together do not.
		for silo := range 3 {
			answer := c.push(silo, c.views.On(c).ID(), slices.Repeat([][]byte{crdt.GCounterOp{N: crdt.MaxAmount}.Append(nil)}, 300)...)
			require.NotEmpty(t, answer.Receipt.Refusals)
		}

		before, err := c.views.On(c).Value(ctx)
		require.NoError(t, err)

		require.NoError(t, c.likes.On(alice).Add(ctx, 5))
		require.NoError(t, c.views.On(alice).Add(ctx, 5e9))
		c.flush(alice)
		require.Empty(t, alice.Refused())
		require.NoError(t, txn.Atomic(ctx, c, func(ctx context.Context) error { return c.likes.On(c).Add(ctx, 7) }))
		likes, err := c.likes.On(c).Value(ctx)
		require.NoError(t, err)
		require.EqualValues(t, 12, likes)

		after, err := c.views.On(c).Value(ctx)
		require.NoError(t, err)
		require.Equal(t, uint64(5e9), after-before)
	})
}

// The application may add any amount. Once a row is full, the next replica counts, and then the write is refused.
func TestAnAmountThatCannotCountIsRefused(t *testing.T) {
	onCommons(t, 3, func(t *testing.T, c *commons) {
		ctx := t.Context()
		likes := c.likes.On(c)
		for range 2 * 3 {
			require.NoError(t, likes.Add(ctx, math.MaxInt64))
			require.NoError(t, likes.Add(ctx, -math.MaxInt64))
		}

		require.ErrorIs(t, likes.Add(ctx, 2), grains.ErrTooLarge)

		addInTxn := func(n int64) error {
			return txn.Atomic(ctx, c, func(ctx context.Context) error { return likes.Add(ctx, n) })
		}
		require.NoError(t, addInTxn(math.MaxInt64))
		require.NoError(t, addInTxn(math.MaxInt64))
		require.ErrorIs(t, addInTxn(2), grains.ErrTooLarge)

		alice := c.Device("alice")
		require.NoError(t, c.likes.On(alice).Add(ctx, 2))
		c.flush(alice)
		require.Len(t, alice.Refused(), 1)
	})
}

// The states that admit these writes show none of the others yet.
func TestConcurrentAmountsCountInFullOrNotAtAll(t *testing.T) {
	for way, write := range map[string]func(context.Context, *commons, func(context.Context) error) error{
		"plain": func(ctx context.Context, _ *commons, add func(context.Context) error) error { return add(ctx) },
		"in block": func(ctx context.Context, c *commons, add func(context.Context) error) error {
			return txn.Atomic(ctx, c, add)
		},
	} {
		t.Run(way, func(t *testing.T) {
			onCommons(t, 1, func(t *testing.T, c *commons) {
				const amount, writers, fit = uint64(1 << 62), 32, 3
				views := c.views.On(c)
				results := make(chan error, writers)
				for range writers {
					go func() {
						results <- write(t.Context(), c, func(ctx context.Context) error { return views.Add(ctx, amount) })
					}()
				}

				counted := 0
				for range writers {
					if err := <-results; err == nil {
						counted++
					} else {
						require.ErrorIs(t, err, grains.ErrTooLarge)
					}
				}

				require.Equal(t, fit, counted)
				time.Sleep(2 * time.Second)
				value, err := views.Value(t.Context())
				require.NoError(t, err)
				require.Equal(t, fit*amount, value)
			})
		})
	}
}

// A silo without a replica asks nobody about a small amount.
func TestTheLedgerRefusesAChangeThatItsRowCannotHold(t *testing.T) {
	onCommons(t, 1, func(t *testing.T, c *commons) {
		const nearlyFull = uint64(math.MaxUint64 - 1)
		views := c.views.On(c)
		require.NoError(t, txn.Atomic(t.Context(), c, func(ctx context.Context) error { return views.Add(ctx, nearlyFull) }))

		for silo := range 3 {
			answer := c.push(silo, wire.NewID("views", ""), crdt.GCounterOp{N: 2}.Append(nil))
			why, refused := answer.Receipt.Refused(1)
			require.True(t, refused, "at silo %d", silo)
			require.Contains(t, why.Reason, "no room left")
		}

		value, err := views.Value(t.Context())
		require.NoError(t, err)
		require.Equal(t, nearlyFull, value)
	})
}

func (c *commons) rename(ctx context.Context, p variable.Place, name string, at int64) error {
	return c.contact.On(p).Mutate(ctx, func(l *contact, as *crdt.Minter) (*contact, error) {
		return l.ChangeFirst(func(r *crdt.Register[string]) *crdt.Register[string] { return r.Set(at, as.Actor, name) }), nil
	})
}

func (c *commons) addPhone(ctx context.Context, p variable.Place, phone string) error {
	return c.contact.On(p).Mutate(ctx, func(l *contact, as *crdt.Minter) (*contact, error) {
		return l.ChangeSecond(func(s *crdt.Set[string]) *crdt.Set[string] { return s.Add(as, phone) }), nil
	})
}

func (c *commons) shown() (name string, phones *crdt.Set[string]) {
	l, err := c.contact.On(c).Value(c.t.Context())
	require.NoError(c.t, err)
	name, _ = l.First().Get()
	return name, l.Second()
}

func TestATimeFarAheadBlocksNoLaterWrite(t *testing.T) {
	onCommons(t, 1, func(t *testing.T, c *commons) {
		ctx := t.Context()
		bob := c.Device("bob")
		alice := c.Device("alice")
		for way, by := range ways(ctx, bob) {
			require.NoError(t, by(func(ctx context.Context) error { return c.rename(ctx, bob, "bob's", math.MaxInt64-1) }), way)
			time.Sleep(2 * time.Second)
			require.NoError(t, c.rename(ctx, alice, way, crdt.DraftTime))
			c.flush(alice)
			name, _ := c.shown()
			require.Equal(t, way, name)
		}

		// A silo's clock is ahead. The change of a device that has seen its write waits, and then counts.
		require.NoError(t, c.rename(ctx, c, "early", time.Now().Add(10*time.Second).UnixNano()))
		time.Sleep(2 * time.Second)
		require.NoError(t, c.rename(ctx, alice, "patient", crdt.DraftTime))
		c.flush(alice)
		name, _ := c.shown()
		require.Equal(t, "patient", name)
		require.Empty(t, alice.Refused())
	})
}

// removalOf returns a draft that ends some dots of an actor.
func removalOf(actor crdt.Actor, after, n uint64) *contact {
	phones := crdt.NewSet[string]()
	m := &crdt.Minter{Actor: actor, Next: after}
	for range n {
		phones.Add(m, "x")
	}

	phones.Clear()
	return crdt.NewPair[*crdt.Register[string]](nil, phones)
}

func TestARemovalCannotNameLaterAdditions(t *testing.T) {
	onCommons(t, 3, func(t *testing.T, c *commons) {
		ctx := t.Context()
		bob := c.Device("bob")
		alice := c.Device("alice")
		require.NoError(t, c.addPhone(ctx, c, "first"))
		_, phones := c.shown()
		replica := phones.Dots("first")[0].Actor
		for way, by := range ways(ctx, bob) {
			for _, actor := range []crdt.Actor{commit.Actor, replica} {
				require.Error(t, by(func(ctx context.Context) error { return c.contact.On(bob).Join(ctx, removalOf(actor, 1, 100)) }), way)
			}
		}

		removesOwn := func(beyond uint64) error {
			return inTxnOf(ctx, bob, func(ctx context.Context) error {
				if err := c.addPhone(ctx, bob, "own"); err != nil {
					return err
				}

				l, err := c.contact.On(bob).Value(ctx)
				if err != nil {
					return err
				}

				own := l.Second().Dots("own")[0]
				return c.contact.On(bob).Join(ctx, removalOf(own.Actor, own.Counter-1, 1+beyond))
			})
		}
		require.NoError(t, removesOwn(0))
		require.ErrorContains(t, removesOwn(100), "has not added")

		// An earlier release let such a removal through. The application still can make one.
		for silo := range 3 {
			require.NoError(t, c.addPhone(ctx, c.Silo(silo), fmt.Sprint("silo ", silo)))
		}

		time.Sleep(2 * time.Second)
		_, phones = c.shown()
		spoiled := phones.Dots("silo 1")[0]
		require.NoError(t, c.contact.On(c.Silo(0)).Join(ctx, removalOf(spoiled.Actor, spoiled.Counter, 100)))
		time.Sleep(2 * time.Second)
		require.NoError(t, c.addPhone(ctx, c.Silo(1), "mended"))

		require.NoError(t, c.addPhone(ctx, alice, "alice's"))
		c.flush(alice)
		_, phones = c.shown()
		require.Equal(t, []string{"alice's", "first", "mended", "silo 0", "silo 1", "silo 2"}, slices.Sorted(phones.All()))
	})
}

func TestAHandInRemovesOnlyWhatItNames(t *testing.T) {
	onCommons(t, 1, func(t *testing.T, c *commons) {
		ctx := t.Context()
		items := c.items.On(c)
		require.NoError(t, items.Add(ctx, "milk"))
		var milk crdt.Dot
		require.NoError(t, wire.Of(c).Read(ctx, items.ID(), func(o wire.Object) {
			s, err := crdt.DecodeSet(o.State(), wire.StringCodec[string]())
			require.NoError(t, err)
			milk = s.Dots("milk")[0]
		}))

		removal := func(element string, d crdt.Dot) []byte {
			return crdt.AppendSetOp(nil, crdt.SetOp[string]{Remove: []string{element}, Observed: []crdt.Dot{d}}, wire.StringCodec[string]())
		}
		for silo := range 3 {
			answer := c.push(silo, items.ID(), removal("bread", crdt.Dot{Actor: milk.Actor, Counter: 2}), removal("tea", milk))
			require.Len(t, answer.Receipt.Refusals, 2)
			require.Contains(t, answer.Receipt.Refusals[1].Reason, "does not name")
		}

		require.NoError(t, items.Add(ctx, "bread"))
		all, err := items.All(ctx)
		require.NoError(t, err)
		require.Equal(t, []string{"bread", "milk"}, slices.Sorted(all))

		require.Empty(t, c.push(0, items.ID(), removal("milk", milk)).Receipt.Refusals)
		all, err = items.All(ctx)
		require.NoError(t, err)
		require.Equal(t, []string{"bread"}, slices.Sorted(all))
	})
}
