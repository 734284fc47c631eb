package world

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/integration/simulate/internal/app"
)

func TestABoardIsComparedWithItsEdits(t *testing.T) {
	w := &world{}
	b := &board{w: w}
	// add records an edit that has succeeded within one second.
	add := func(id int64, kind editKind, second int64, change ...app.Card) *edit {
		e := &edit{operation: ended(id, id, succeeded), kind: kind, route: atMajority, began: time.Unix(second, 0)}
		e.ended.Store(new(time.Unix(second+1, 0)))
		if kind == updateCard {
			e.change.Store(&cardChange{change[0], change[1]})
		}
		b.edits.add(e)
		return e
	}
	card := func(made, title, due, owner int64) app.Card {
		return app.Card{Made: made, Title: title, Due: due, Owner: owner}
	}
	allows := func(c app.Card) bool { return b.compare(cards{0: c}, w.durableBefore(never)) == nil }

	made := card(1, 1, 1, 1)
	add(1, setCard, 0)
	add(2, updateCard, 10, made, card(1, 2, 1, 1))
	add(3, updateCard, 10, made, card(1, 1, 0, 1))
	add(4, updateCard, 10, made, card(1, 4, 1, 1))
	require.True(t, allows(card(1, 2, 0, 1)) && allows(card(1, 4, 0, 1)), "either of two concurrent updates may win")
	require.False(t, allows(card(1, 2, 1, 1)) || allows(card(1, 1, 0, 1)), "updates of different fields both survive")
	require.False(t, allows(card(1, 2, 0, 0)) || allows(card(0, 2, 0, 0)), "a card is whole")
	require.NoError(t, b.compare(cards{0: made}, nothingRequired))
	require.Error(t, b.compare(nil, w.durableBefore(never)))

	add(5, updateCard, 10, card(1, 4, 1, 1), card(1, 5, 1, 1))
	require.False(t, allows(card(1, 4, 0, 1)), "an update replaces the value that it has read")

	add(6, removeCard, 20)
	late := add(7, updateCard, 30, made, card(1, 1, 1, 7))
	require.False(t, allows(card(1, 5, 0, 7)), "an update does not revive a card")
	require.NoError(t, b.compare(nil, w.durableBefore(never)))

	add(8, setCard, 30)
	require.True(t, allows(card(8, 8, 8, 8)))
	require.False(t, allows(card(8, 8, 8, 7)), "an update belongs to the Set that it has read")
	require.Error(t, b.compare(nil, w.durableBefore(never)))
	late.route = inTransaction
	require.True(t, allows(card(8, 8, 8, 7)), "unless it commits later")
}
