package commit

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt"
)

func (c *depot) rowKeys() (keys []string) {
	require.NoError(c.t, c.devices.rows.CaptureRows().Scan("", "", func(key, _ string) bool {
		keys = append(keys, key)
		return true
	}))
	return keys
}

func TestNobodySeesHowManyDevicesAreBuried(t *testing.T) {
	const n = 2000
	lazy := newDepot(t)
	eager := &depot{t: t, Ledger: deviceLedger(), owner: lazy.owner}

	var all []Change
	for device := range uint64(n) {
		all = append(all, lazy.open(device+1).add("x"))
	}

	hand := func(changes ...Change) {
		before := len(lazy.rowKeys())
		entry := EncodeEntry(HandIn{Owner: lazy.owner, Now: lazy.now, Changes: changes})
		require.Equal(t, eager.Apply(eager.Pos()+1, entry), lazy.Apply(lazy.Pos()+1, entry))
		require.Less(t, before-len(lazy.rowKeys()), 3*300)

		for len(eager.devices.expired) > 0 {
			eager.devices.purgeSome()
		}

		require.Equal(t, eager.written(), lazy.written())
		require.Equal(t, eager.tombstone(n), lazy.tombstone(n))
		require.Equal(t, eager.Receipts(TagOf(wordsID)), lazy.Receipts(TagOf(wordsID)))
		require.Equal(t, eager.Counted(lazy.owner, all[n-1].Sequence()), lazy.Counted(lazy.owner, all[n-1].Sequence()))
	}

	for hand(all...); len(lazy.devices.expired) == 0; hand() {
		lazy.now += maxClockStep
	}

	namesake := lazy.open(n + 1)
	namesake.last.Opening.Name = all[n-5].Opening.Name
	hand(all[n-2], lazy.open(n-2).add("back"), lazy.open(n+2).remove(all[n-4]), namesake.add("y"))
	require.NotEmpty(t, lazy.devices.expired)

	for range n / 256 {
		hand()
	}

	require.Len(t, lazy.rowKeys(), 3*3)
}

func TestNoRowNamesADeletedVariable(t *testing.T) {
	c := newDepot(t)
	c.hand(c.open(1).add("gone, and not buried"))
	c.away(func() { c.pushes.sweep(c.now) })
	require.Len(t, c.devices.expired, 1)

	c.Apply(c.Pos()+1, EncodeEntry(Erase{Grain: wordsID, Variable: true}))
	require.Empty(t, c.rowKeys())
}

// Became holds only the read lock, so other readers run concurrently with it.
func TestBecameChangesNothing(t *testing.T) {
	c := newDepot(t)
	one := c.open(1).add("x")
	c.hand(one)
	var got []crdt.Run
	became := func() error {
		return c.Became(c.owner, wordsID, crdt.Run{Actor: one.Opening.Name, From: 1, To: 1}, func(r crdt.Run) { got = append(got, r) })
	}
	require.NoError(t, became())

	c.away(func() { c.pushes.sweep(c.now) })
	before := c.rowKeys()
	require.ErrorIs(t, became(), ErrNameLost)
	require.Equal(t, []crdt.Run{{Actor: Actor, From: 1, To: 1}}, got)
	require.Equal(t, before, c.rowKeys())
	require.Len(t, c.devices.expired, 1)
}

// blindStore fails at the first read of a row.
type blindStore struct {
	Store
	err error
}

func (s *blindStore) Err() error { return s.err }

func (s *blindStore) Row(string) (string, bool) {
	s.err = errors.New("a bad block")
	return "", false
}

func TestAnUnreadReceiptRepeatsNoChange(t *testing.T) {
	c := newDepot(t)
	one := c.open(1).add("x")
	c.hand(one)
	c.states.store = &blindStore{}
	c.devices.rows = c.states.store
	require.Nil(t, c.Apply(c.Pos()+1, EncodeEntry(HandIn{Owner: c.owner, Now: c.now, Changes: []Change{one}})))
	require.Empty(t, c.variables.undrained)
}
