package view

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/machine/sim"
)

func outliving(m Member, dead uint64) Member {
	m.Versions = append(m.Versions, OutlivedVersion(dead))
	return m
}

func TestOnlyTheRunThatIsProvenDeadIsReplacedAtOnce(t *testing.T) {
	t.Parallel()
	r := newRig(t, 3, hooks{})
	r.pass(time.Second, r.runs...)
	require.Empty(t, r.step(Asked{Join{member(0, 2)}}), "no proof")
	require.Empty(t, r.step(Asked{Join{outliving(member(0, 3), 2)}}), "a copy has crashed, and the original may live")

	next := outliving(member(1, 2), 1)
	late := r.lead.Step(r.now, Asked{Join{next}}, nil)[0].(Propose)
	r.step(r.put(Renew{[]Renewal{{r.runs[1], uint64(r.now) + 1}}}))
	require.Equal(t, []Outcome{Renewed, Occupied}, r.put(late.Commands...).Outcomes, "its last renewal was under way")
	r.step(Asked{Join{next}})
	require.True(t, r.removed(r.runs[1]))
	require.Equal(t, []Outcome{Unknown, Already}, r.put(late.Commands...).Outcomes)
	for row := range r.Table().Rows {
		require.Contains(t, []Run{r.runs[0], r.runs[2]}, row.Holder)
	}
}

func TestAJoinWithProofIsRepeatedAtEachTick(t *testing.T) {
	t.Parallel()

	k := newKeeping(t, 0)
	k.k.join.Member = outliving(member(0, 2), 1)

	for range 3 {
		require.Equal(t, []Command{k.k.join}, k.asks())
	}

	k.step(k.put(k.k.join))
	require.Len(t, k.asks(), 1, "a renewal")
	require.Empty(t, k.asks())
}

// Silos crash and restart at once, among all other faults, while their writes and replies are still under way.
func TestSlotsUnderProvenCrashes(t *testing.T) {
	t.Parallel()

	var replaced atomic.Bool
	t.Cleanup(func() { require.True(t, replaced.Load(), "no seed has replaced a run in one entry") })

	sim.Run(t, simSeeds(20), simNetwork(), func(t *testing.T, s *sim.Sim[message]) {
		w := newSimWorld(s, 3+int(s.Seed()%3), hooks{})
		for i := range 8 {
			s.After(time.Duration(i+1)*1500*ms, func() {
				id := w.silos[s.Rand().IntN(len(w.silos))]
				dead := w.running[id].run
				s.Crash(id)
				w.paused[id] = false
				s.Restart(id)
				join := &w.running[id].keeper.join
				join.Member = outliving(join.Member, dead.Incarnation)
			})
		}

		require.NoError(t, w.run())
		if slices.ContainsFunc(w.log.applied, func(a Applied) bool { return slices.Equal(a.Outcomes, []Outcome{Done, Done}) }) {
			replaced.Store(true)
		}
	})
}
