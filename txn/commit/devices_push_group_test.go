package commit

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func grouped(changes ...Change) []Change {
	for i := range changes {
		changes[i].Group = Group{ID: 7, Index: uint32(i), Size: uint32(len(changes))}
	}
	return changes
}

func TestAGroupIsAppliedOnceAndObservesItself(t *testing.T) {
	c := newDepot(t)
	a := c.open(1)
	c.hand(c.open(2).add("first"))
	x := a.add("x")
	group := grouped(x, a.add("y"), a.remove(x))
	require.EqualValues(t, 3, c.hand(group...).Receipt.Count)
	require.Zero(t, c.hand(group...).Stop)
	require.Zero(t, c.hand(group[1:]...).Stop, "a part gets its receipt")
	c.holds("first", "y")

	entry := EncodeEntry(HandIn{Changes: group})
	require.Equal(t, formatV6, Form(entry))
	entry[0] = formatV5
	_, err := DecodeEntry(entry)
	require.ErrorContains(t, err, "unknown field 14", "as builds of that format say it")
}

func TestOneRefusalRefusesTheGroup(t *testing.T) {
	for cause, spoil := range map[Cause]func(*Change){
		CauseDenied: func(c *Change) {
			c.Op = nil
			c.Refusal = CauseDenied
		},
		CauseInvalid: func(c *Change) { c.Op = []byte{0xff} },
	} {
		t.Run("", func(t *testing.T) {
			c := newDepot(t)
			a := c.open(1)
			group := grouped(a.add("x"), a.add("y"))
			spoil(&group[1])
			r := c.hand(append(group, a.add("after"))...).Receipt
			c.holds("after")
			require.Equal(t, []Refusal{{1, 2, cause, r.Refusals[0].Reason}}, r.Refusals)
			require.Equal(t, Fold{2, 3, 0}, r.Newest, "the trial has used no dot")
		})
	}
}

func TestAGroupWithAGapIsNotCounted(t *testing.T) {
	c := newDepot(t)
	a, b := c.open(1), c.open(1)
	before := b.add("before")
	group := grouped(a.add("x"), b.add("y"))
	require.Equal(t, CauseForked, c.hand(group[0]).Stop)
	require.Equal(t, CauseForked, c.hand(group...).Stop)

	c.holds()
	c.hand(before)
	c.hand(group...)
	c.holds("before", "x", "y")
}

// A copy of the store has given up one change of the group after a restore.
func TestTheRestOfAGroupIsRefused(t *testing.T) {
	c := newDepot(t)
	a := c.open(1)
	group := grouped(a.add("x"), a.add("y"))
	void := group[0]
	void.Group = Group{}
	void.Op = nil
	void.Refusal = CauseInvalid
	c.hand(void)
	require.EqualValues(t, 2, c.hand(group...).Receipt.Count)

	c.holds()
}
