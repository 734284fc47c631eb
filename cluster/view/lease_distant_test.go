package view

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const longLease = 8 * time.Second

func distantMember(n int) Member {
	m := member(n, 1)
	m.Versions = []Pair{DistantVersion(longLease), FormatVersion()}
	return m
}

func TestALeaderWaitsForTheLeaseThatAMemberShows(t *testing.T) {
	t.Parallel()

	r := newRig(t, 3, hooks{})
	distant := distantMember(3)
	usual := r.runs[2]
	others := r.runs[:2]
	r.lead.Step(r.now, r.put(Join{distant}), nil)
	r.pass(time.Second, append(r.runs, distant.Run)...)
	r.step(Expel{distant.Run})
	r.step(Expel{usual})
	r.pass(Times{}.Wait()+100*ms, others...)
	require.True(t, r.removed(usual))

	r.pass(longLease-Times{}.Wait(), others...)
	require.False(t, r.removed(distant.Run))
	r.pass(longLease/10, others...)
	require.True(t, r.removed(distant.Run))
}

func TestADistantMemberHoldsTheLeaseThatItShows(t *testing.T) {
	t.Parallel()

	m := distantMember(0)
	keeper, err := NewKeeper(KeeperConfig{Member: m, Times: Times{Lease: longLease}})
	require.NoError(t, err)
	k := &keeping{newLog(t), keeper, m.Run, time.Second}
	k.serve()
	require.Equal(t, k.now+longLease, keeper.lease.Until())
}
