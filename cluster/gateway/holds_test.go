package gateway

import (
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

func TestEagerDeviceIsRejected(t *testing.T) {
	t.Parallel()

	id := wire.NewID("notes", "ada")
	wants := make([]device.Want, device.MaxWants+1)
	changes := make([]commit.Change, device.MaxChanges+1)

	for i := range wants {
		wants[i].Variable = id
	}

	for i := range changes {
		changes[i] = commit.Change{Opening: commit.Opening{Name: crdt.FirstOpening | 1, Device: 1, Born: 1}, Variable: id, Number: 1}
	}

	for name, c := range map[string]struct {
		deviceSession *deviceSession
		message       device.Message
		err           error
	}{
		"too many fetches": {&deviceSession{fetches: device.MaxFetches}, device.Message{Fetch: &device.Fetch{Number: 1, Wants: wants[:1]}}, errOverLimit},
		"too many wants":   {&deviceSession{}, device.Message{Fetch: &device.Fetch{Number: 1, Wants: wants}}, wire.ErrDecode},
		"a second push":    {&deviceSession{pushing: true}, device.Message{HandIn: &commit.HandIn{Device: 1, Changes: changes[:1]}}, errOverLimit},
		"too many changes": {&deviceSession{}, device.Message{HandIn: &commit.HandIn{Device: 1, Changes: changes}}, wire.ErrDecode},
	} {
		c.deviceSession.holds = &Holds{}
		require.ErrorIs(t, c.deviceSession.handleMessage(c.message.Append(nil)), c.err, name)
	}
}

func TestHoldsOfADeviceAreBounded(t *testing.T) {
	t.Parallel()

	d := &deviceSession{holds: &Holds{}, node: &Guest{}}
	hold := func(i int) error {
		return d.applyDecision(d.requestHold(wire.NewID("notes", strconv.Itoa(i)), 1), 1, nil)
	}
	for i := range maxHeld {
		require.NoError(t, hold(i))
	}

	require.ErrorContains(t, hold(maxHeld), "Release some")
	require.Equal(t, maxHeld, d.held.Len())
	require.NoError(t, hold(0), "what is held may be fetched again")
}
