package device

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt"
	vars "github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// calmWorld is a world of counters in which nothing is denied, and each device is offline.
func calmWorld(t *testing.T) (w *world, add func(*simDevice) int) {
	t.Parallel()

	w = newWorld(2, &plain()[3], mutation{})
	for _, d := range w.devices {
		w.disconnect(d)
	}

	return w, func(d *simDevice) int {
		w.change(d)
		w.denied = 0
		w.sync(d)
		return len(w.events) - 1
	}
}

// A machine that is cloned while it runs makes two changes of one name. The later ones go to the application.
func TestAMachineThatWasClonedWhileItRan(t *testing.T) {
	for original := 1; original <= 3; original++ {
		t.Run(fmt.Sprint("the original makes ", original), func(t *testing.T) {
			w, add := calmWorld(t)
			a, clone := w.devices[0], w.devices[1]
			clone.openings.current, clone.meta.meta = a.openings.current, a.meta.meta

			for range original {
				add(a)
			}

			w.connect(a)
			for a.Count() > 0 {
				if all := w.due(); len(all) > 0 {
					all[0]()
				}
				a.Tick()
				w.act(a)
			}

			add(clone)
			add(clone)
			w.runUntilIdle()
			require.Len(t, clone.Refused(), 2)
			require.Equal(t, commit.CauseForked, clone.Refused()[0].Refusal)
			require.NotEqual(t, a.openings.current.Device, clone.openings.current.Device)

			after := add(clone)
			w.runUntilIdle()
			require.EqualValues(t, 1<<original-1|1<<after, w.applied)

			w.check()
		})
	}
}

// The ledger forgets what is older than 400 days. A new device whose clock says 1970 is not that.
func TestAFirstOpeningWithAClockFarBehind(t *testing.T) {
	w, add := calmWorld(t)
	add(w.devices[0])
	w.runUntilIdle()
	w.age()
	old := add(w.devices[1]) // it is reissued under a newer opening
	w.runUntilIdle()
	d := &simDevice{disk: map[string][]byte{}, skew: int64(time.Hour) - w.now, blind: true}
	w.add(d)
	w.open(d)
	add(d)
	w.restart(d)
	last := add(d)
	w.runUntilIdle()
	require.Empty(t, d.Refused())
	require.True(t, w.applied.known(old) && w.applied.known(last-1) && w.applied.known(last))
}

// countedState counts the copies of a whole state.
type countedState struct {
	*tracedState
	copies *int
}

func (s countedState) Clone() wire.Copyable {
	*s.copies++
	return s.tracedState.Clone()
}

// A write to a large variable must not cost its size, and neither must storing it.
func TestAWriteCostsWhatItChanges(t *testing.T) {
	t.Parallel()
	for _, s := range plain() {
		if s.counts {
			continue // their states are one row for each replica
		}

		w := newWorld(2, &s, mutation{})
		d := w.devices[0]
		copies := 0
		v := d.vars.byID[w.id]
		v.base = countedState{v.baseState().(*tracedState), &copies}

		for i := range maxActions {
			op := s.operation(d.visibleState.cached(v).(*tracedState).inner, action{i, i % 3, i % 2, i})
			if op == nil {
				continue
			}

			if record := must(d.Make(w.id, trace(1<<i, op))); record.Key != "" {
				d.drafts = append(d.drafts, draft{Record: record, id: i})
			}

			w.runUntilIdle()
		}

		require.Equal(t, 1, copies, s.kind.Name())
	}
}

func TestTheStoreOfABaseStaysInProportion(t *testing.T) {
	t.Parallel()

	set := vars.Set[int]("set")
	id := wire.NewID("set", "")
	disk := map[string][]byte{}
	written := 0
	config := Config{Kinds: map[string]wire.Kind{"set": vars.SetKind(set, ints)}, Now: func() int64 { return 1 }, Random: rand.Uint64, Keep: time.Hour}
	m := New(config)
	m.Start()
	require.NoError(t, errors.Join(m.Hold(id), m.Connect(Welcome{Cluster: "c", Now: 1})))

	take := func() Effects {
		effects := m.Take()
		for _, r := range effects.Records {
			written += len(r.Value)
		}

		write(disk, effects.Records)
		return effects
	}
	require.NoError(t, m.Receive(Silo, Message{Fetched: &Fetched{Number: take().Sends[0].Message.Fetch.Number}}))

	state := crdt.NewSet[int]()
	minter := &crdt.Minter{Actor: 1}
	sent := 0
	for i := range 20_000 {
		delta := state.Add(minter, i%5_000).Append(nil, ints)
		require.NoError(t, m.Receive(Silo, Message{Deltas: []commit.Delta{{Variable: id, Bytes: delta}}}))
		take()
		sent += len(delta)
	}

	require.Less(t, written, 6*sent)
	require.Less(t, len(disk), 1_000)
	again := New(config)
	for _, key := range slices.Sorted(maps.Keys(disk)) {
		require.NoError(t, again.Load(key, disk[key]))
	}

	require.Equal(t, state.Append(nil, ints), must(again.Read(id)).State())
}

// own is a type of an application, whose rows have replica ids that nothing can translate.
type own struct{ *crdt.GCounter }

func (o *own) rows() *crdt.GCounter {
	if o == nil {
		return nil
	}
	return o.GCounter
}

func ownOf(c *crdt.GCounter) *own {
	if c == nil {
		return nil
	}
	return &own{c}
}

func (o *own) Join(d *own) *own           { return ownOf(o.GCounter.Join(d.rows())) }
func (o *own) LessOrEqual(p *own) bool    { return o.rows().LessOrEqual(p.rows()) }
func (o *own) Equal(p *own) bool          { return o.rows().Equal(p.rows()) }
func (o *own) Clone() *own                { return &own{o.rows().Clone()} }
func (o *own) IsEmpty() bool              { return o.rows().IsEmpty() }
func (o *own) Parts() []*own              { return []*own{o} }
func (o *own) Since([]byte) (*own, error) { return o, nil }

func (o *own) Effect(m *crdt.Minter, kept *own) (*own, error) {
	if o.Value() == 13 {
		panic("unlucky")
	}
	return ownOf(kept.Add(m.Actor, o.Value())), nil
}

func TestAnOwnTypeWithNamesRequiresTheSilos(t *testing.T) {
	t.Parallel()

	codec := wire.Codec[*own]{
		Append: func(b []byte, o *own) []byte { return o.rows().Append(b) },
		Decode: func(b []byte) (*own, error) {
			c, err := crdt.DecodeGCounter(b)
			return &own{c}, err
		},
	}

	kinds := map[string]wire.Kind{"own": vars.OfKind(vars.Of[*own]("own"), codec)}
	m := New(Config{Kinds: kinds, Now: func() int64 { return 1 }, Random: rand.Uint64, MaxPending: 1 << 20})
	m.Start()
	add := func(n uint64) error {
		_, err := m.Make(wire.NewID("own", ""), crdt.NewGCounter().Add(crdt.NewDraft().Actor, n).Append(nil))
		return err
	}
	require.ErrorAs(t, add(1), new(*NeedsSilo))
	require.ErrorContains(t, add(13), "makes its type panic")
}

// Whatever a silo or a peer sends, the machine does not panic, and its store can be loaded.
func FuzzMessages(f *testing.F) {
	id := wire.NewID("set", "")
	change := commit.Change{
		Opening:  commit.Opening{Name: crdt.FirstOpening, Device: 1, Born: 1},
		Variable: id,
		Number:   1,
		Last:     1,
		Op:       crdt.AppendSetOp(nil, crdt.SetOp[int]{Add: []int{1}}, ints),
	}

	receipt := commit.Receipt{Count: 2, Dots: 2, Folds: []commit.Fold{{Last: 1}}, Newest: commit.Fold{After: 1, Last: 2, To: 5}}
	delta := crdt.NewSet[int]().Add(&crdt.Minter{Actor: 1}, 7).Append(nil, ints)
	f.Add((&Message{Greeted: true, Fetch: &Fetch{1, 0, []Want{{Variable: id}}}, Counts: []Count{{change.Sequence(), 1}}}).Append(nil))

	f.Add((&Message{Share: &Share{
		Variable:  id,
		Deltas:    [][]byte{delta},
		Answers:   1,
		Confirmed: 1,
		Receipts:  []Receipt{{change.Opening.Name + 1, receipt, 1}},
		Changes:   []commit.Change{change},
	}}).Append(nil))

	f.Add((&Message{
		Deltas:  []commit.Delta{{Variable: id, Bytes: delta}},
		Fetched: &Fetched{Number: 2},
		Handed:  &commit.Handed{Sequences: []commit.Answered{{Sequence: change.Sequence(), Receipt: receipt}}},
	}).Append(nil))

	f.Add((&Message{
		Greeted: true,
		Opening: 7,
		Prunes:  []crdt.Actor{change.Opening.Name, 0},
		Graft:   true,
		Share:   &Share{Variable: id, Changes: []commit.Change{change, change}},
	}).Append(nil))

	config := Config{
		Kinds: map[string]wire.Kind{"set": vars.SetKind(vars.Set[int]("set"), ints)},
		Now:   func() int64 { return 1 }, Random: func() uint64 { return 0 }, Keep: time.Hour, MaxPending: 1 << 20, Trees: true,
	}

	f.Fuzz(func(t *testing.T, b []byte) {
		message, err := DecodeMessage(b)
		if err != nil {
			return
		}

		m := New(config)
		disk := map[string][]byte{}
		m.Start()
		m.Meet(1)
		require.NoError(t, errors.Join(m.Hold(id), m.Connect(Welcome{Cluster: "c", Now: 1, MaxMessage: 1 << 20})))
		write(disk, m.Take().Records, []Record{must(m.Make(id, change.Op))})
		m.Stored(1)

		for _, from := range []PeerID{1, Silo, 1} {
			write(disk, m.Take().Records)
			_ = m.Receive(from, message)
			m.Tick()
			_, _ = m.Read(id)
			m.Disconnect()
			require.NoError(t, m.Connect(Welcome{Cluster: "c", Now: 1, MaxMessage: 1 << 20}))
		}

		write(disk, m.Take().Records)
		again := New(config)
		for _, key := range slices.Sorted(maps.Keys(disk)) {
			require.NoError(t, again.Load(key, disk[key]))
		}
	})
}
