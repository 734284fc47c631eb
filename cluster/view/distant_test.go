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
	distant, usual, others := distantMember(3), r.runs[2], r.runs[:2]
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

func TestALeaseIsLongOnlyIfEveryLeaderWaitsForIt(t *testing.T) {
	t.Parallel()
	const usual = 2500 * ms
	m := distantMember(0)
	keeper, err := NewKeeper(KeeperConfig{Member: m, Times: Times{Lease: longLease}, UsualLease: usual})
	require.NoError(t, err)
	k := &keeping{newLog(t), keeper, m.Run, time.Second}
	earlier := member(1, 1)
	earlier.Versions = []Pair{{formatName, "6"}}
	k.put(Join{earlier})
	k.serve()
	require.Equal(t, k.now+usual, keeper.lease.Until())

	upgraded := member(1, 2)
	upgraded.Versions = []Pair{FormatVersion()}
	k.step(k.put(Remove{earlier.Run, 0}, Join{upgraded}))
	k.now += time.Second
	k.step(k.put(Renew{[]Renewal{{k.run, uint64(k.now)}}}))
	require.Equal(t, k.now+longLease, keeper.lease.Until())
}
