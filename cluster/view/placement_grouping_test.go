package view

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
)

type tenant struct{ wire.Grain }

func TestAMemberShowsTheGroupingsOfManyKinds(t *testing.T) {
	t.Parallel()

	m := Member{}
	kinds := map[string]wire.Kind{}
	want := map[string]wire.Grouping{}
	for i := range MaxGrouped {
		name := fmt.Sprint("shop.Kind", i)
		want[name], m.Kinds = wire.Grouping(1+i%3), append(m.Kinds, name)
		kinds[name] = wire.NewKind(name, wire.KindOptions{}, func(*wire.Grain) *tenant { return new(tenant) })
		kinds[name].Grain().Group = want[name]
	}

	m.Versions = GroupingVersions(kinds)
	require.Len(t, m.Versions, MaxGrouped/groupedPerEntry)
	require.Equal(t, want, m.Groupings())
}
