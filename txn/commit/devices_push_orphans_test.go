package commit

import (
	"testing"

	"github.com/stretchr/testify/require"

	mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// typing is a ledger that takes changes of devices to one text.
type typing struct {
	t *testing.T
	*Ledger
	pen          *crdt.Pen
	typed, state *crdt.Text // on the device, and at a replica
}

func newTyping(t *testing.T) *typing {
	lattice := variable.TextKind(variable.Text("words")).Variable().Lattice.(wire.NamingLattice)
	return &typing{t, NewLedger(Config{
		Object: func(wire.ID) wire.Object { return lattice.New() },
		EffectAs: func(_ wire.ID, own, op []byte, n *crdt.Naming) ([]byte, []byte, error) {
			return lattice.EffectAs(Actor, own, op, n)
		},
	}), crdt.NewPen("", 1, 0), crdt.NewText(), crdt.NewText()}
}

func bornAt(createdAt int64) *maker {
	return &maker{Change{Opening: Opening{crdt.FirstOpening + crdt.Actor(createdAt), 1, createdAt}, Variable: wordsID}}
}

func (d *typing) splice(m *maker, pos, remove int, insert string) Change {
	delta, err := d.typed.Splice(d.pen.Draft(), pos, remove, insert)
	require.NoError(d.t, err)
	c := &m.last
	c.Number, c.Previous, c.Op = c.Number+1, c.Sum, delta.Append(nil)
	c.Seal()

	return *c
}

// hand returns the answer for the last sequence.
func (d *typing) hand(changes ...Change) Answered {
	results, err := DecodeResults(d.Apply(d.Pos()+1, EncodeEntry(HandIn{Owner: OwnerOf("ada"), Device: 1, Now: 100, Changes: changes})))
	require.NoError(d.t, err)
	require.Equal(d.t, Done, results[0].Code, results[0].Reason)

	handed, err := DecodeHanded(results[0].Reply)
	require.NoError(d.t, err)

	d.Drain(func(one Delta) {
		delta, err := crdt.DecodeText(one.Bytes)
		require.NoError(d.t, err)
		d.state.Join(delta)
	})

	return handed.Sequences[len(handed.Sequences)-1]
}

func TestAnEditFailsWithWhatItBuildsOn(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		before func(d *typing, first *Change)
		fails  bool
	}{
		"applied now":    {func(*typing, *Change) {}, false},
		"applied before": {func(d *typing, c *Change) { d.hand(*c) }, false},
		"refused now":    {func(_ *typing, c *Change) { c.Last++ }, true},
		"forked":         {func(_ *typing, c *Change) { c.Number++ }, true},
		"forgotten":      {func(d *typing, c *Change) { c.Opening.Device, d.devices.times.horizon = 2, c.Opening.Born }, true},
		"refused before": {func(d *typing, c *Change) {
			denied := *c
			denied.Op = nil
			denied.Refusal = CauseDenied
			d.hand(denied)
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			d := newTyping(t)
			m := bornAt(3)
			d.hand(d.splice(bornAt(1), 0, 0, "-"))
			first := d.splice(bornAt(2), 1, 0, "ab")
			attached := d.splice(m, 3, 0, "c")
			toThat := d.splice(m, 4, 0, "d")
			deletes := d.splice(m, 1, 1, "")
			innocent := d.splice(m, 0, 1, "")
			partner := d.splice(m, 3, 0, "e")
			innocent.Group = Group{7, 0, 2}
			partner.Group = Group{7, 1, 2}
			elsewhere := d.splice(m, 0, 0, ">")

			c.before(d, &first)
			got := d.hand(first, attached, toThat, deletes, innocent, partner, elsewhere).Receipt
			require.EqualValues(t, 6, got.Count)

			if c.fails {
				require.Equal(t, []Refusal{{1, 5, CauseInvalid, crdt.Orphaned}}, got.Refusals)
				require.Equal(t, ">-", d.state.Value())
			} else {
				require.Empty(t, got.Refusals)
				require.Equal(t, ">bcde", d.state.Value())
			}
		})
	}
}

func TestTheLedgersChecksOfEditsAreNeeded(t *testing.T) {
	t.Parallel()
	for _, off := range []mutations.Switch{false, true} {
		d := newTyping(t)
		d.pen, d.deviceFaults.anyWriter = crdt.NewPen("bob", 1, 0), off
		d.hand(d.splice(bornAt(1), 0, 0, "x"))
		require.Equal(t, off.On(), !d.state.IsEmpty(), "Ada writes with Bob's seed")

		d = newTyping(t)
		d.deviceFaults.acceptOrphans = off
		forked := d.splice(bornAt(1), 0, 0, "x")
		forked.Number++
		d.hand(forked, d.splice(bornAt(2), 1, 0, "y"))
		require.Equal(t, off.On(), !d.state.IsEmpty(), "an edit is taken that never shows")
	}
}
