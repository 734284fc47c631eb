package host

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
)

func TestPrefixesOfAVariable(t *testing.T) {
	t.Parallel()

	var p Prefixes[string]
	all := []string{"", "a", "ab", "ax", "abc", "abcd", "ab"}
	for _, prefix := range all {
		p.Put(wire.NewID("k", prefix), prefix)
	}

	require.Equal(t, []string{"", "a", "ab", "abc"}, slices.Sorted(p.Of(wire.NewID("k", "abc"))))
	require.False(t, p.covers(wire.NewID("other", "abc")))

	for _, prefix := range all {
		p.Delete(wire.NewID("k", prefix))
	}

	require.Empty(t, p.lengths)
}

// The variables are sorted, new or unloaded, and some are empty.
func TestAPrefixIsListedWithoutTheRestOfItsFamily(t *testing.T) {
	t.Parallel()

	all := &table{kinds: map[string]*family{}}
	for i := range 10_000 {
		v := newVariable(wire.NewID("k", fmt.Sprintf("%d/%d", i%1000, i/1000)), nil)
		v.nonEmpty = i/1000%4 != 3
		all.add(v)

		if i/1000%3 == 0 {
			all.unload(v, summary{1, v.nonEmpty})
		}
		if i == 7_999 {
			all.sortedOf("k")
		}
	}

	list := func(from string) (keys []string) {
		awake, rest := keyListing.findWithPrefix(all, request{kind: "k", key: "42/", body: []byte(from), amount: 100})
		require.LessOrEqual(t, len(awake)+len(rest), 10)

		for i := range keyListing.items(awake, rest) {
			keys = append(keys, i.key)
		}

		return keys
	}
	require.Equal(t, []string{"42/0", "42/1", "42/2", "42/4", "42/5", "42/6", "42/8", "42/9"}, list(""))
	require.Equal(t, []string{"42/8", "42/9"}, list("42/6\x00"))
	require.Len(t, all.kinds["k"].unsorted, 2_000, "the family was not sorted again")
}
