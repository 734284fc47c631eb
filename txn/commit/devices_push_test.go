package commit

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// depot is a ledger that takes changes of devices to one set, and the state that its deltas make.
type depot struct {
	t *testing.T
	*Ledger
	now   int64
	owner Owner
	state *crdt.Set[string]
}

var (
	words       = crdt.StringCodec[string]()
	wordsID     = wire.NewID("words", "")
	wordLattice = variable.SetKind(variable.Set[string]("words"), words).Variable().Lattice.(wire.NamingLattice)
)

func deviceLedger() *Ledger {
	return NewLedger(Config{
		Object: func(wire.ID) wire.Object { return wordLattice.New() },
		EffectAs: func(v wire.ID, own, op []byte, n *crdt.Naming) ([]byte, []byte, error) {
			if v.Kind() != wordsID.Kind() {
				return nil, nil, &Unknown{Variable: v.Kind()}
			}
			return wordLattice.EffectAs(Actor, own, op, n)
		},
	})
}

func newDepot(t *testing.T) *depot {
	t.Parallel()
	return &depot{t, deviceLedger(), time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC).UnixNano(), OwnerOf("ada"), crdt.NewSet[string]()}
}

// maker makes the changes of one incarnation.
type maker struct{ last Change }

func (c *depot) open(device uint64) *maker {
	c.now++
	return &maker{Change{Opening: Opening{crdt.FirstOpening + crdt.Actor(c.now%(1<<40)), device, c.now}, Variable: wordsID}}
}

func (m *maker) make(op crdt.SetOp[string]) Change {
	c := m.last
	c.Number, c.After, c.Last, c.Previous, c.Op = c.Number+1, c.Last, c.Last+uint64(len(op.Add)), c.Sum, crdt.AppendSetOp(nil, op, words)
	c.Seal()
	m.last = c
	return c
}

func (m *maker) add(word string) Change { return m.make(crdt.SetOp[string]{Add: []string{word}}) }

func (m *maker) remove(added Change) Change {
	return m.make(crdt.SetOp[string]{Observed: []crdt.Dot{{Actor: added.Opening.Name, Counter: added.Last}}})
}

// hand hands changes in as the device of the last, which has the answers to all of its earlier incarnations.
func (c *depot) hand(changes ...Change) Answered {
	last := changes[len(changes)-1].Opening
	return c.push(HandIn{Device: last.Device, Open: last.Born, Changes: changes})
}

// push returns the answer for the last sequence. The ledger is occasionally replaced with its snapshot.
func (c *depot) push(h HandIn) Answered {
	h.Owner = c.owner
	h.Now = c.now
	results, err := DecodeResults(c.Apply(c.Pos()+1, EncodeEntry(h)))
	require.NoError(c.t, err)
	require.Equal(c.t, Done, results[0].Code, results[0].Reason)

	handed, err := DecodeHanded(results[0].Reply)
	require.NoError(c.t, err)

	c.Drain(func(d Delta) {
		delta, err := crdt.DecodeSet(d.Bytes, words)
		require.NoError(c.t, err)
		c.state.Join(delta)
	})

	if pos := c.Pos(); pos < 40 || pos%100 == 0 {
		before := c.written()
		c.Ledger = deviceLedger()
		require.NoError(c.t, c.Restore(bytes.NewReader(before)))
		require.Equal(c.t, before, c.written())
	}

	return handed.Sequences[len(handed.Sequences)-1]
}

func (c *depot) written() []byte {
	var b bytes.Buffer
	s := c.Snapshot()
	defer s.Release()
	require.NoError(c.t, s.Write(&b))
	return b.Bytes()
}

func (c *depot) holds(elements ...string) {
	c.t.Helper()
	require.ElementsMatch(c.t, elements, slices.Collect(c.state.All()))
}

func TestAChangeIsAppliedOnceUnderTheLedgersName(t *testing.T) {
	c := newDepot(t)
	a, b := c.open(1), c.open(2)
	x, y := a.add("x"), a.add("y")
	c.hand(b.add("first"))
	c.hand(x, y)
	c.hand(b.remove(x))
	again := c.hand(x, y, a.add("z"))
	require.EqualValues(t, []uint64{2, 3}, []uint64{again.Before, again.Receipt.Count})

	c.holds("first", "y", "z")
	require.Equal(t, []crdt.Run{{Actor: Actor, From: 1, To: 4}}, slices.Collect(c.state.Context().Runs()))
	require.EqualValues(t, formatV4, EncodeEntry(HandIn{})[0])

	_, err := DecodeEntry(append([]byte{formatV3}, EncodeEntry(HandIn{})[1:]...))
	require.ErrorContains(t, err, "unknown command 8", "as builds of that format say it")
}

func TestOnePrincipalCannotCountForAnother(t *testing.T) {
	c := newDepot(t)
	a := c.open(1)
	forger := *a
	c.owner = OwnerOf("mallory")
	c.hand(forger.add("forged"))
	c.owner = OwnerOf("ada")
	require.Zero(t, c.hand(a.add("own")).Stop)

	c.holds("forged", "own")
}

func TestTwoChangesOfOneName(t *testing.T) {
	c := newDepot(t)
	a := c.open(1)
	both := a.add("both")
	clone := *a
	c.hand(both, a.add("original"))
	second, third := clone.add("clone"), clone.add("after it")
	require.Equal(t, CauseForked, c.hand(both, second, third).Stop)
	require.Equal(t, CauseForked, c.hand(third).Stop)

	a.add("lost")
	require.Equal(t, CauseForked, c.hand(a.add("after a gap")).Stop)
	c.holds("both", "original")
}

func TestWhatTheLedgerRefusesIsCountedAndTold(t *testing.T) {
	c := newDepot(t)
	a := c.open(1)
	denied := a.add("denied")
	denied.Op = nil
	denied.Refusal = CauseDenied
	denied.Reason = "no"
	garbage := a.add("garbage")
	garbage.Op = []byte{0xff}
	miscounted := a.make(crdt.SetOp[string]{Add: []string{"twice", "twice"}})
	future := a.make(crdt.SetOp[string]{Observed: []crdt.Dot{{Actor: Actor, Counter: 1}}})
	stranger := a.remove(c.open(2).add("never pushed"))
	overlay := a.make(crdt.SetOp[string]{Add: []string{"kept"}, Observed: []crdt.Dot{{Actor: crdt.FirstOverlay, Counter: 1}}})
	all := []Change{denied, garbage, miscounted, future, stranger, overlay, a.remove(denied)}
	c.hand(all...)

	told := c.hand(all...).Receipt // after a lost answer
	for i, want := range []Cause{CauseDenied, CauseInvalid, CauseInvalid, CauseInvalid, CauseTooOld, 0, 0} {
		why, _ := told.Refused(uint64(i + 1))
		require.Equal(t, want, why.Cause, "change %d: %s", i+1, why.Reason)
	}

	c.holds("kept")
	require.Equal(t, 1, c.state.Context().NumRuns())

	for range 2 * maxRefusals {
		one := a.add("denied")
		one.Refusal = CauseDenied
		c.hand(one, a.add("kept"))
	}

	told = c.hand(denied).Receipt
	require.Len(t, told.Refusals, maxRefusals)
	why, _ := told.Refused(1)
	require.Equal(t, CauseForgotten, why.Cause, "it must not look applied")
}

func TestNamesAreKeptWithinABound(t *testing.T) {
	c := newDepot(t)
	a, b := c.open(1), c.open(2)
	var added []Change
	for i := range 100 {
		added = append(added, a.add(fmt.Sprint(i)))
		require.Empty(t, c.hand(added[i]).Receipt.Folds)
	}

	require.Less(t, len(c.written()), 300, "without others, one fold serves all")
	for i := range maxDotMappings + 2 {
		added = append(added, a.add(fmt.Sprint("later ", i)))
		require.Empty(t, c.hand(b.add("other"), added[100+i]).Receipt.Folds, "the answer has the new ones")
	}

	require.Empty(t, c.hand(a.remove(added[100+maxDotMappings/2])).Receipt.Refusals)
	require.False(t, c.state.Contains(fmt.Sprint("later ", maxDotMappings/2)))
	require.Equal(t, CauseTooOld, c.hand(a.remove(added[0])).Receipt.Refusals[0].Cause)
}

func TestOpeningsAreForgottenButNeverAppliedTwice(t *testing.T) {
	c := newDepot(t)
	var changes []Change
	for i := range 3 * minIncarnations { // a device that was opened often, and whose answers are lost
		changes = append(changes, c.open(1).add(fmt.Sprint(i)))
		c.push(HandIn{Device: 1, Open: changes[0].Opening.Born, Changes: changes})
	}
	require.EqualValues(t, 1, c.hand(changes[0]).Before)
	c.hand(changes[len(changes)-1])
	require.Len(t, c.rowKeys(), 3*minIncarnations)
	require.Equal(t, CauseForgotten, c.hand(changes[0]).Stop, "from a restored backup")
	require.Zero(t, c.hand(c.open(1).add("what that makes afterwards")).Stop)

	shared := c.open(2).add("shared")
	c.push(HandIn{Shared: true, Changes: []Change{shared}})
	for range 2 * minIncarnations {
		c.hand(c.open(2).add("more"))
	}
	require.Empty(t, c.hand(c.open(3).remove(shared)).Receipt.Refusals, "a peer may refer to it")

	other := c.open(4)
	for until := c.now + int64(DeviceTime); c.now <= until; {
		c.now += maxClockStep / 2
		c.hand(other.make(crdt.SetOp[string]{}))
	}
	c.hand(other.add("a year later"))
	require.Len(t, c.devices.all.base, 1)
	require.Len(t, c.rowKeys(), 3)
	require.Equal(t, CauseForgotten, c.hand(shared).Stop)
	require.Zero(t, c.hand(c.open(2).add("back")).Stop)
	require.EqualValues(t, 3*minIncarnations+2*minIncarnations+4, c.state.Context().Max(Actor))
}

func TestASiloWithAWrongClockForgetsNobody(t *testing.T) {
	c := newDepot(t)
	a, b := c.open(1), c.open(2)
	c.hand(a.add("x"))

	for range 3 {
		c.now += 2 * int64(DeviceTime)
		c.hand(b.add("ahead"))
		c.now += sweepInterval
		c.hand(b.add("a day later"))
		c.now -= 2 * int64(DeviceTime)
		require.Zero(t, c.hand(a.add("y")).Stop)
	}
}

func TestWhoMayWriteNothingCannotFillTheLedger(t *testing.T) {
	c := newDepot(t)
	var all []Change
	for i := range 2 * maxDeniedBytes / deniedSize(wordsID) {
		one := c.open(uint64(i + 1)).add("x")
		one.Refusal = CauseDenied
		one.Reason = "no"
		all = append(all, one)
	}

	for part := range slices.Chunk(all, 512) {
		c.hand(part...)
	}

	last := c.hand(all[len(all)-1])
	require.Equal(t, []any{CauseDenied, "no"}, []any{last.Stop, last.Reason})
	require.Len(t, c.devices.all.base, maxDeniedBytes/deniedSize(wordsID)+1)
	require.Zero(t, c.hand(c.open(1<<40).add("allowed")).Stop)
}

func TestAnAnswerHasAllItsRefusals(t *testing.T) {
	c := newDepot(t)
	a := c.open(1)
	var all []Change
	for range 2 * maxRefusals {
		applied, denied := a.add("x"), a.add("y")
		denied.Refusal = CauseDenied
		all = append(all, applied, denied)
	}

	answer := c.hand(all...)
	for _, one := range all {
		why, _ := answer.Receipt.Refused(one.Number)
		require.Equal(t, one.Refusal, why.Cause)
	}

	require.Len(t, c.hand(all...).Receipt.Refusals, maxRefusals)
}

func TestASnapshotIsNotChangedByLaterHandIns(t *testing.T) {
	c := newDepot(t)
	a, b := c.open(1), c.open(2)
	for range 41 {
		c.hand(a.add("a"), b.add("b"))
	}

	want := c.written()
	s := c.Snapshot()
	defer s.Release()

	denied := a.add("denied")
	denied.Refusal = CauseDenied
	c.hand(denied, a.add("a"), b.add("b"))

	for range 2 * minIncarnations {
		c.hand(c.open(1).add("more"))
	}

	var got bytes.Buffer
	require.NoError(t, s.Write(&got))
	require.Equal(t, want, got.Bytes())
}

func TestAHandInOfAnUnknownVariableHalts(t *testing.T) {
	c := newDepot(t)
	change := c.open(1).add("x")
	change.Variable = wire.NewID("newer", "")
	require.Nil(t, c.Apply(1, EncodeEntry(HandIn{Changes: []Change{change}})))
	require.ErrorAs(t, c.Halted(), new(*Unknown))
}

// Whatever a device sends, the ledger goes on, and its snapshot can be read.
func FuzzHandIn(f *testing.F) {
	a := &maker{Change{Opening: Opening{crdt.FirstOpening, 1, 5}, Variable: wordsID}}
	x := a.add("x")
	f.Add(HandIn{Device: 1, Open: 9, Changes: []Change{x, a.remove(x), a.add("y")}}.Append(nil))

	f.Fuzz(func(t *testing.T, b []byte) {
		h, err := DecodeHandIn(b)
		if err != nil || len(h.Changes) == 0 {
			return
		}

		for i := range h.Changes {
			h.Changes[i].Variable = wire.NewID(wordsID.Kind(), h.Changes[i].Variable.Key())
		}

		c := &depot{t, deviceLedger(), 1 << 60, OwnerOf("ada"), crdt.NewSet[string]()}
		c.push(h)
		c.push(h)

		for r := range c.state.Context().Runs() {
			require.False(t, r.Actor.OnDevice())
		}
	})
}
