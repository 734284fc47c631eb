package decoders

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/remote"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/rules"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A silo allows a stranger 16 MiB, so it takes moderate crates, and refuses heavy.
const moderate, heavy = 4_000, 20_000

var quiet = slog.New(slog.DiscardHandler)

// harbour runs a test with a silo, in simulated time.
func harbour(t *testing.T, config silo.Config, test func(*testing.T, *silo.Silo, silo.Config)) {
	synctest.Test(t, func(t *testing.T) {
		config.Network, config.Memory, config.Advertise, config.Logger, config.Grains = silo.NewNetwork(),
			silo.NewMemory(), "silo:7000", quiet, append(Grains(), config.Grains...)
		s, err := silo.Start(t.Context(), config)
		require.NoError(t, err)
		defer func() { assert.NoError(t, s.Stop(t.Context())) }()

		test(t, s, config)
	})
}

func pipeTo(s *silo.Silo) session.DialFunc {
	return func(context.Context, string) (session.Conn, error) { return s.EdgePipe("ann"), nil }
}

// sessionWith returns a client that has a session with the silo, until leave.
func sessionWith(t *testing.T, s *silo.Silo) (_ wire.AtCaller, leave func()) {
	kinds := map[string]wire.Kind{}
	for _, k := range Shared() {
		kinds[k.Name()] = k
	}

	link, err := remote.Keep(remote.Config{URLs: "wss://silo/edge", Dial: pipeTo(s), Kinds: kinds, Patience: time.Minute})
	require.NoError(t, err)
	require.NoError(t, link.Await(t.Context()))
	return wire.NewCaller(link.Engine()), func() { assert.NoError(t, link.Close()) }
}

func numbered(n int) []Crate {
	crates := make([]Crate, n)
	for i := range crates {
		crates[i].Number = int64(i)
	}
	return crates
}

func stack(n int) *Stack {
	if n == 0 {
		return nil
	}
	return &Stack{Left: stack(n / 2), Right: stack((n - 1) / 2)}
}

// calls send so many crates.
func calls(ctx context.Context, c grains.Caller, n int) map[string]func() error {
	dock := GetDock(c, "north")
	crates := make([]Crate, n)
	failure := func(_ int, err error) error { return err }
	return map[string]func() error{
		"a list": func() error { return failure(dock.List(ctx, crates)) },
		"pointers": func() error {
			pointers := make([]*Crate, n)
			for i := range pointers {
				pointers[i] = &crates[i]
			}
			return failure(dock.Pointers(ctx, pointers))
		},
		"a map": func() error {
			byNumber := map[int]Crate{}
			for i := range n {
				byNumber[i] = Crate{}
			}
			return failure(dock.Map(ctx, byNumber))
		},
		"many short lists": func() error {
			loads := make([]Load, n)
			for i := range loads {
				loads[i].Crates = crates[:1]
			}
			return failure(dock.Loads(ctx, loads))
		},
		"a tree": func() error { return dock.Stack(ctx, stack(n)) },
		"a stream": func() error {
			for _, err := range dock.Each(ctx, crates) {
				return err
			}
			return nil
		},
		"a durable call": func() error { return dock.Later(ctx, crates) },
		"an event":       func() error { return Arrivals.On(c).Publish(ctx, Load{crates}) },
		"a saga":         func() error { return Shipping.At(c, "run").Start(ctx, Load{crates}) },
	}
}

// changes do so too.
func changes(ctx context.Context, p variable.Place, n int) map[string]func() error {
	return map[string]func() error{
		"elements": func() error { return Yard.On(p).Add(ctx, numbered(n)...) },
		"a value of a map": func() error {
			return Holds.On(p).Update(ctx, "bow", func(v *crdt.ValueStore[Load], as *crdt.Minter) crdt.Change[*crdt.ValueStore[Load]] {
				return v.Set(as, Load{make([]Crate, n)})
			})
		},
	}
}

func TestStrangersAreWeighedAndSilosAreNot(t *testing.T) {
	harbour(t, silo.Config{}, func(t *testing.T, s *silo.Silo, config silo.Config) {
		ctx := t.Context()
		guest, leave := sessionWith(t, s)
		defer leave()

		atPort, err := cluster.Connect(ctx, cluster.Config{Silos: "silo:7000", Network: config.Network.Messages, Grains: Shared(), Logger: quiet})
		require.NoError(t, err)
		defer atPort.Close()

		for who, ways := range map[string]func(n int) map[string]func() error{
			"a session's call":   func(n int) map[string]func() error { return calls(ctx, guest, n) },
			"a session's change": func(n int) map[string]func() error { return changes(ctx, guest, n) },
			"a call at the port": func(n int) map[string]func() error { return calls(ctx, atPort, n) },
		} {
			for what, send := range ways(heavy) {
				err := send()
				require.ErrorIs(t, err, grains.ErrTooLarge, "%s with %s", who, what)
				require.ErrorIs(t, err, grains.ErrNotExecuted, "%s with %s", who, what)
				require.ErrorContains(t, err, "Send fewer elements", "%s with %s", who, what)
			}

			for what, send := range ways(moderate) {
				require.NoError(t, send(), "%s with %s", who, what)
			}
		}

		require.NoError(t, calls(ctx, s, heavy)["a durable call"]())
		require.NoError(t, changes(ctx, s, heavy)["elements"]())
		all, err := Yard.On(guest).Len(ctx)
		require.NoError(t, err)
		require.Equal(t, heavy, all, "what silos have stored is read")
	})
}

func TestTheWeightCountsAsMemoryOfThePrincipal(t *testing.T) {
	config := silo.Config{Quota: silo.Quota{Memory: 2 << 20}}
	harbour(t, config, func(t *testing.T, s *silo.Silo, _ silo.Config) {
		guest, leave := sessionWith(t, s)
		defer leave()
		for range 10 {
			require.NoError(t, calls(t.Context(), guest, 1000)["a list"](), "the memory is given back")
		}
		err := calls(t.Context(), guest, moderate)["a list"]()
		require.ErrorIs(t, err, grains.ErrTooLarge, "it can never fit")
		require.ErrorContains(t, err, "Quota.Memory")

		phone, err := edge.Open(t.Context(), edge.Config{Sync: "wss://silo/edge", Dial: pipeTo(s), Grains: Shared(), Logger: quiet})
		require.NoError(t, err)
		defer phone.Close()
		require.NoError(t, phone.Hold(t.Context(), Yard.On(phone)))
		require.NoError(t, Yard.On(phone).Add(t.Context(), numbered(moderate)...))
		require.NoError(t, phone.Flush(t.Context()), "a hand-in does not wait for memory that never comes")
	})
}

func TestADeviceWeighsWhatAPeerSends(t *testing.T) {
	kinds := map[string]wire.Kind{}
	for _, k := range Shared() {
		kinds[k.Name()] = k
	}

	m := device.New(device.Config{Kinds: kinds, Now: func() int64 { return 1 }, Random: rand.Uint64, MaxPending: 8 << 20})
	m.Start()
	m.Meet(1)
	id := wire.NewID(Yard.Name, "")
	require.NoError(t, m.Hold(id))
	sent := uint64(0)

	// takes reports whether the device keeps a change of a peer.
	takes := func(from device.PeerID, crates int) bool {
		m.Take()
		sent++
		op := crdt.AppendSetOp(nil, crdt.SetOp[string]{Add: texts(crates)}, crdt.StringCodec[string]())
		c := commit.Change{
			Opening:  commit.Opening{Name: crdt.FirstOpening + crdt.Actor(sent), Device: sent, Born: 1},
			Variable: id,
			Number:   1,
			Last:     uint64(crates),
			Op:       op,
		}

		c.Seal()
		require.NoError(t, m.Receive(from, device.Message{Share: &device.Share{Variable: id, Changes: []commit.Change{c}}}), "the connection stays")
		return len(m.Take().Records) > 0
	}

	m.Meet(2)
	require.True(t, takes(1, 10))
	require.False(t, takes(1, 5*heavy))
	require.False(t, takes(1, 10), "it may depend on what was dropped")
	require.True(t, takes(2, 10))
}

// texts are the encodings of numbered crates.
func texts(n int) (all []string) {
	for i := range n {
		all = append(all, string(wire.AppendInt(nil, 1, i)))
	}
	return all
}

func TestAStartOfASagaNamesNoSignal(t *testing.T) {
	harbour(t, silo.Config{}, func(t *testing.T, s *silo.Silo, _ silo.Config) {
		guest, leave := sessionWith(t, s)
		defer leave()

		kind, _, _ := Shipping.Declaration()
		k := Shared()[slices.IndexFunc(Shared(), func(k wire.Kind) bool { return k.Name() == kind })]
		i := slices.IndexFunc(k.Grain().Methods, func(m wire.Handler) bool { return m != nil && m.Info().Name == "Start" })
		start := &wire.Method[string, struct{}]{Number: uint32(i), Name: "Start", Result: wire.EmptyCodec, Args: wire.Codec[string]{
			Append: func(b []byte, signal string) []byte { return wire.AppendString(b, 1, signal) },
		}}
		_, err := wire.Call(t.Context(), wire.NewRef(guest, kind, "run"), start, "paid")
		require.ErrorContains(t, err, "names no signal", "its data would be neither weighed nor shown to rules")
	})
}

func TestAHeavyChangeOfADeviceIsRefusedAlone(t *testing.T) {
	harbour(t, silo.Config{}, func(t *testing.T, s *silo.Silo, _ silo.Config) {
		ctx := t.Context()
		phone, err := edge.Open(ctx, edge.Config{Sync: "wss://silo/edge", Dial: pipeTo(s), Grains: Shared(), Logger: quiet})
		require.NoError(t, err)
		defer phone.Close()

		require.NoError(t, phone.Hold(ctx, Yard.On(phone)))
		require.ErrorIs(t, Yard.On(phone).Add(ctx, numbered(heavy)...), grains.ErrTooLarge, "the writer is told at once")

		// This device takes the crates for texts, so only the silo can tell.
		texted := variable.Set[string](Yard.Name)
		phone, err = edge.Open(ctx, edge.Config{
			Sync:   "wss://silo/edge",
			Dial:   pipeTo(s),
			Logger: quiet,
			Grains: []grains.Kind{variable.SetKind(texted, crdt.StringCodec[string]())},
		})
		require.NoError(t, err)
		defer phone.Close()

		require.NoError(t, phone.Hold(ctx, texted.On(phone)))
		require.NoError(t, texted.On(phone).Add(ctx, texts(heavy)...))
		require.NoError(t, texted.On(phone).Add(ctx, string(wire.AppendInt(nil, 1, -1))))
		_ = phone.Flush(ctx) // it may tell of the refusal
		require.Len(t, phone.Refused(), 1)
		require.ErrorContains(t, phone.Refused()[0], "Send fewer elements")

		synctest.Wait()
		all, err := Yard.On(s).Len(ctx)
		require.NoError(t, err)
		require.Equal(t, 1, all)
	})
}

// container takes 120 KiB in memory, and one byte on the wire.
type container [120 << 10]byte

func TestASmallChangeOfAGroupIsWeighedBeforeARuleDecodesIt(t *testing.T) {
	containers := variable.Set[container]("containers")
	texted := variable.Set[string]("containers")

	codec := wire.Codec[container]{
		Append: func(b []byte, c container) []byte { return append(b, c[0]) },
		Decode: func(b []byte) (c container, _ error) {
			copy(c[:1], b)
			return c, nil
		},
	}

	var shown atomic.Int32
	counts := func(context.Context, rules.Request[rules.Single], container) (bool, error) {
		shown.Add(1)
		return true, nil
	}

	config := silo.Config{
		Grains: []grains.Kind{variable.SetKind(containers, codec)},
		Rules:  []rules.Rule{rules.Read(containers, rules.Anybody), rules.Add(containers, rules.Anybody, counts)},
	}

	harbour(t, config, func(t *testing.T, s *silo.Silo, _ silo.Config) {
		ctx := t.Context()

		// This device takes the containers for texts, so only the silo can tell.
		phone, err := edge.Open(ctx, edge.Config{
			Sync:   "wss://silo/edge",
			Dial:   pipeTo(s),
			Logger: quiet,
			Grains: []grains.Kind{variable.SetKind(texted, crdt.StringCodec[string]())},
		})
		require.NoError(t, err)
		defer phone.Close()

		require.NoError(t, phone.Hold(ctx, texted.On(phone)))

		// add makes a group of two changes. The first has less than 1 KiB.
		add := func(n int) error {
			var all []string
			for i := range n {
				all = append(all, string([]byte{byte(i)}))
			}

			require.NoError(t, phone.Group(ctx, func(ctx context.Context) error {
				return errors.Join(texted.On(phone).Add(ctx, all...), texted.On(phone).Add(ctx, "\xff"))
			}))
			return phone.Flush(ctx)
		}
		require.NoError(t, add(2))
		require.Empty(t, phone.Refused())
		require.NotZero(t, shown.Swap(0))

		_ = add(200) // it may tell of the refusal
		require.NotEmpty(t, phone.Refused())
		require.ErrorContains(t, phone.Refused()[0], "Send fewer elements")
		require.Zero(t, shown.Load())
	})
}
