package commit

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
)

func TestAnErasureKeepsOutcomesAndChosenSlots(t *testing.T) {
	t.Parallel()

	r := newRig(Config{})
	place := StateKey{Grain: key("ada").Grain, State: wire.PlaceState}
	d := write(attempt(r.one(Register{}).Client, 1, 1), place, Attempt{}, "7")
	d.Reply = []byte("Ada")
	d.HasReply = true
	require.Equal(t, Committed, r.one(d).Code)

	before := r.Remembered()
	for range 2 {
		require.Equal(t, Done, r.one(Erase{Grain: place.Grain, Replies: true}).Code)
		require.Equal(t, Result{Code: AlreadyCommitted, Attempt: d.Attempt}, r.one(d))
		require.Equal(t, before-len(d.Reply), r.Remembered())

		var left []Write
		r.Records(func(w Write) { left = append(left, w) })
		require.Equal(t, []Write{{Key: HiddenPlace(place.Grain), Value: []byte("7")}}, left)
	}
}

func TestTheLedgerNamesNoDeletedVariable(t *testing.T) {
	c := newDepot(t)
	id := wire.NewID("words", "ada")
	phone := c.open(1)
	phone.last.Variable = id
	c.Apply(1, EncodeEntry(Logged{Silo: "down"}, Decision{Late: true})) // from now on deltas are kept, and so is their past
	applied := phone.add("Lovelace")
	c.hand(applied, c.open(2).add("Babbage"))
	require.Equal(t, 2, bytes.Count(c.written(), []byte("Lovelace")))

	c.Drain(func(Delta) {}) // what the snapshot has brought again
	read := []Check{{id, c.Pos()}}
	c.Apply(c.Pos()+1, EncodeEntry(Erase{Grain: id, Variable: true}))
	c.Drain(func(d Delta) { require.Equal(t, Delta{Pos: c.Pos(), Variable: id}, d) })
	require.True(t, c.Since(read, 0).Changed)
	require.False(t, c.Since([]Check{{id, c.Pos()}}, 0).Changed)
	usage, _ := c.Usage(c.owner)

	answer := c.hand(applied, phone.add("Lovelace again")) // through a silo that is behind
	require.Equal(t, id, answer.Variable)
	require.Equal(t, []Refusal{{2, 2, CauseInvalid, wire.ErrDeleted.Error()}}, answer.Receipt.Refusals)
	restored, _ := c.Usage(c.owner)
	require.Equal(t, usage, restored)
	require.Equal(t, []Tag{TagOf(id)}, c.Deleted())
	require.NotRegexp(t, "\x03ada|Lovelace", string(c.written()))
	require.Equal(t, 2, bytes.Count(c.written(), []byte("Babbage")))
}

func TestChangesOfADeletedVariableStayCounted(t *testing.T) {
	c := newDepot(t)
	applied := c.open(1).add("x")
	c.hand(applied)
	c.Apply(c.Pos()+1, EncodeEntry(Erase{Grain: wordsID, Variable: true}))
	require.True(t, c.Counted(c.owner, applied.Sequence()))

	c.away(func() { c.pushes.sweep(c.now) })
	left := c.Tombstone(c.owner, 1)
	require.EqualValues(t, 1, left.Counts()(applied.Sequence()))
}

func TestADeletionKeepsTheIndexOfThePast(t *testing.T) {
	var e deltaSegment
	var want, got []Delta
	gone := wire.NewID("words", "ada")
	for pos := range uint64(300) {
		want = append(want, Delta{Pos: pos, Variable: wordsID, Bytes: []byte{byte(pos)}})
		e.add(Delta{Pos: pos, Variable: gone, Bytes: []byte("Lovelace")})
		e.add(want[pos])

		if pos%100 == 99 {
			before := e.changesOf(wordsID)
			e.remove(gone)
			require.Same(t, before, e.changesOf(wordsID))
			require.Nil(t, e.changesOf(gone))
		}
	}

	for _, at := range e.changesOf(wordsID).at {
		got = append(got, e.log.delta(at, wordsID))
	}

	require.Equal(t, want, got)
}
