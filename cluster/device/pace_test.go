package device

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOnlyBurstsWaitForTheTick(t *testing.T) {
	var p pace
	var made, sent uint64
	// tick makes changes, each of which could be handed in before the next, and counts the hand-ins.
	tick := func(changes int) (handIns int) {
		p.tick(made)
		for i := 0; ; i++ {
			if sent < made && p.allows(sent+1, made) {
				sent, p.used, handIns = made, p.used+1, handIns+1
			}
			if i == changes {
				return handIns
			}
			made++
		}
	}
	require.Equal(t, 3, tick(3))
	require.Equal(t, promptHandIns, tick(20))
	require.Equal(t, 1, tick(20))
	require.Equal(t, 3, tick(2*enoughChanges), "large ones do not wait")
	tick(1)
	require.Equal(t, 2, tick(2), "the burst is over")

	tick(20)
	require.False(t, p.allows(sent+1, made))
	p.hurried = made
	require.True(t, p.allows(sent+1, made))
}
