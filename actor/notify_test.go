package actor

import (
	"fmt"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

// What silos send needs no actor. What clients send waits in a mailbox, which is bounded.
func TestNotificationsHandledAtOnce(t *testing.T) {
	t.Parallel()
	const many = 2000
	for _, silo := range []bool{true, false} {
		a := overTCP(t, Config{Silo: silo})
		b := overTCP(t, Config{Silo: true})
		got := make(chan string, many)
		b.HandleNotifyAtOnce(1, func(from Peer, p []byte) {
			if len(p) == 0 {
				panic("in a handler")
			}
			got <- fmt.Sprint(from.Addr, " ", from.Silo, " ", string(p))
		})

		require.NoError(t, a.Notify(b.Addr(), 1, nil))
		for i := range many {
			require.NoError(t, a.Notify(b.Addr(), 1, []byte(strconv.Itoa(i))))
		}

		for i := range many {
			require.Equal(t, fmt.Sprint(a.Addr(), " ", silo, " ", i), <-got)
		}

		require.Equal(t, silo, b.inboxes.system == nil)
	}
}
