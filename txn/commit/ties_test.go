package commit

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
)

func wordsAt(key int) wire.ID { return wire.NewID(wordsID.Kind(), fmt.Sprint(key)) }

func (c *depot) groupOf(keys ...int) []Change {
	first := c.open(1).last
	var all []Change
	for _, key := range keys {
		first.Variable = wordsAt(key)
		all = append(all, (&maker{first}).add("x"))
	}
	return grouped(all...)
}

func (c *depot) tiesOf(key int) Ties {
	_, end := c.Tap([]wire.ID{wordsAt(key)}, 0)
	return end().Variables[wordsAt(key)].Ties
}

func TestAppliedGroupsTieTheirVariables(t *testing.T) {
	c := newDepot(t) // it goes through a snapshot after each entry
	c.hand(c.groupOf(0, 1)...)
	c.hand(c.groupOf(0, 2)...)
	c.hand(c.groupOf(1, 0)...)
	refused := c.groupOf(0, 3)
	refused[1].Op, refused[1].Refusal = nil, CauseDenied
	c.hand(refused...)
	family := FamilyOf(wordsID.Kind())
	require.Equal(t, Ties{All: []Tie{{TagOf(wordsAt(2)), family, 2}, {TagOf(wordsAt(1)), family, 3}}}, c.tiesOf(0))
	require.Equal(t, Ties{All: []Tie{{TagOf(wordsAt(0)), family, 2}}}, c.tiesOf(2))
	require.Zero(t, c.tiesOf(3))
}

func TestOldTiesAreForgotten(t *testing.T) {
	c := newDepot(t)
	c.hand(c.groupOf(0, 1)...)
	first := c.seats(TagOf(wordsAt(0))).all[0].circle
	crowd := func(key int) {
		keys := []int{key}
		for i := range MaxTies {
			keys = append(keys, 2+i)
		}
		c.hand(c.groupOf(keys...)...)
	}
	crowd(0)
	require.Len(t, c.tiesOf(0).All, MaxTies)
	require.EqualValues(t, 1, c.tiesOf(0).Forgotten)
	require.Len(t, c.tiesOf(1).All, 1)
	crowd(1)
	_, _, stored := c.Get(first.stateKey(circlesKind))
	require.False(t, stored, "no variable refers to it")
}
