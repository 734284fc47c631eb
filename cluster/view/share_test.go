package view

import (
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
)

func TestAShareHasTheKeysOfItsSlots(t *testing.T) {
	t.Parallel()
	s := Share{Kind: "family", Prefix: "p/", By: "owner", Slots: SlotsWhere(func(slot int) bool { return slot%3 == 0 })}
	for i := range 200 {
		key := strconv.Itoa(i)
		require.Equal(t, Slot(wire.NewID("owner", key))%3 == 0, s.Has(wire.NewID("family", "p/"+key)))
		require.False(t, s.Has(wire.NewID("family", key)))
		require.False(t, s.Has(wire.NewID("other", "p/"+key)))
	}
}
