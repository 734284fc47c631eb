package ledgers

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
)

func TestNewsIsWholeOrSaysThatItIsLost(t *testing.T) {
	t.Parallel()

	var n reminderLog
	write := func(pos uint64, keys ...string) {
		for _, key := range keys {
			n.record(wire.NewID("k", key))
		}
		n.applied(pos)
	}

	page := func(since uint64, room int) (told string) {
		reply, _ := n.page(since, room)
		for _, s := range reply.States {
			told += s.Key.Grain.Key()
		}
		return fmt.Sprintf("%s to %d, lost %v", told, reply.Position, reply.Lost)
	}

	write(1, "a", "b")
	write(2, "c")
	write(3)
	n.record(wire.NewID("k", "d"))
	require.Equal(t, "ab to 1, lost false", page(0, 1))
	require.Equal(t, "c to 3, lost false", page(1, 1000))
	require.Equal(t, " to 4, lost false", page(4, 1000))

	write(4, strings.Repeat("x", maxReminderLogBytes))
	write(5, "e")
	require.Equal(t, " to 5, lost true", page(3, 1000))
	require.Equal(t, "e to 5, lost false", page(4, 1000))

	n.record(wire.ID{})
	n.applied(9)
	require.Equal(t, " to 9, lost true", page(5, 1000))
}
