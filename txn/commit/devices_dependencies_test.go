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
	refused[1].Op = nil
	refused[1].Refusal = CauseDenied
	c.hand(refused...)
	family := FamilyOf(wordsID.Kind())
	require.Equal(t, Ties{All: []Tie{{TagOf(wordsAt(2)), family, 2}, {TagOf(wordsAt(1)), family, 3}}}, c.tiesOf(0))
	require.Equal(t, Ties{All: []Tie{{TagOf(wordsAt(0)), family, 2}}}, c.tiesOf(2))
	require.Zero(t, c.tiesOf(3))
}

// stored returns how many variable sets and queues the ledger has.
func (c *depot) stored() (circles, queues int) {
	kinds := map[string]int{}
	c.States(func(w Write) { kinds[w.Key.Grain.Kind()]++ })
	return kinds[variableSetsKind], kinds[queuesKind]
}

// crowd returns a key and the most others that a variable can be tied to, from one on.
func crowd(key, from int) []int {
	keys := []int{key}
	for i := range MaxTies {
		keys = append(keys, from+i)
	}
	return keys
}

func TestAVariableForgetsItsOldestTies(t *testing.T) {
	c := newDepot(t)
	c.hand(c.groupOf(0, 1)...)
	c.hand(c.groupOf(crowd(0, 2)...)...)
	require.Len(t, c.tiesOf(0).All, MaxTies)
	require.EqualValues(t, 1, c.tiesOf(0).Forgotten)
	require.Len(t, c.tiesOf(1).All, 1)
}

func TestTheTiesOfAPrincipalAreBounded(t *testing.T) {
	c := newDepot(t)
	c.hand(c.groupOf(-1, -2)...)
	c.owner = OwnerOf("mallory")
	fit := maxVariableSetBytes / variableSet{memberCount: MaxTies + 1}.size()
	for key := range fit + 20 {
		c.Apply(c.Pos()+1, EncodeEntry(HandIn{Owner: c.owner, Now: c.now, Changes: c.groupOf(crowd(key, 1000)...)}))
	}

	circles, _ := c.stored()
	require.Equal(t, 1+fit, circles)
	require.Equal(t, Ties{Forgotten: 21}, c.tiesOf(19), "its friends' copies wait for that group")
	require.Len(t, c.tiesOf(20).All, MaxTies)
	require.Len(t, c.tiesOf(-1).All, 1, "another principal keeps its ties")
}

func TestTiesExpireUnlessTheirGroupIsRepeated(t *testing.T) {
	c := newDepot(t)
	c.hand(c.groupOf(0, 1)...)
	c.hand(c.groupOf(2, 3)...)
	c.owner = OwnerOf("bob") // who keeps one of Ada's variable sets in use

	pass := func(days int, keys ...int) {
		for range days / 10 {
			c.now += 10 * sweepInterval
			c.hand(c.groupOf(keys...)...)
		}
	}

	pass(20, 2, 3)
	require.NotEmpty(t, c.tiesOf(0).All)
	pass(20, 2, 3)
	require.Equal(t, Ties{Forgotten: 1}, c.tiesOf(0))
	require.Equal(t, Ties{All: []Tie{{TagOf(wordsAt(3)), FamilyOf(wordsID.Kind()), c.Pos()}}}, c.tiesOf(2))

	pass(400, 2, 3)
	require.Zero(t, c.groups.variableSetQueue(OwnerOf("ada")), "her devices are forgotten")
	require.Len(t, c.tiesOf(2).All, 1)

	pass(70, 4)
	circles, queues := c.stored()
	require.Zero(t, circles+queues)
}

func TestAWrongClockEndsNoTies(t *testing.T) {
	c := newDepot(t)
	c.hand(c.groupOf(0, 1)...)

	for _, step := range []int64{1000 * sweepInterval, -1000 * sweepInterval} {
		c.now += step
		c.hand(c.groupOf(2, 3)...)
		require.Len(t, c.tiesOf(0).All, 1)
	}
}
