package device

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/txn/commit"
)

// A removal looks young, because the clock was ahead. It has observed an addition that the ledger forgets.
func TestALongAbsenceCountsBeyondTheFirstSession(t *testing.T) {
	t.Parallel()
	for _, restarts := range []bool{false, true} {
		w := newWorld(2, &plain()[0], mutation{})
		phone := w.devices[0]
		w.reliable = true
		w.do(phone, action{id: 0, how: 1})
		phone.skew = int64(commit.DeviceTime)
		phone.openings.reopen(false)
		w.do(phone, action{id: 1})

		for len(phone.vars.get(w.id).log) > 1 {
			if w.applied.known(0) {
				phone.session.up = nil // the removal is lost
			}
			w.due()[0]()
		}

		w.age()
		phone.skew = 0
		require.NotEmpty(t, w.atSilo().elements)

		require.NoError(t, w.sendHello(phone, 1<<20))
		phone.Disconnect()
		w.act(phone)
		w.sync(phone)

		if restarts {
			w.restart(phone)
		}

		w.runUntilIdle()
		require.True(t, w.applied.known(1), "the removal is applied")
	}
}
