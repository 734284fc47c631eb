package view

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/machine/sim"
)

// follow lets time pass on a follower that applies nothing.
func (r *rig) follow(ages *RenewalAges, d time.Duration) {
	for end := r.now + d; r.now < end; {
		r.now += 50 * ms
		ages.Step(r.now, Tick{}, nil)
	}
}

func TestWhenANewLeaderRemovesAMember(t *testing.T) {
	t.Parallel()

	const wait, never = 2750 * ms, 4 * time.Second
	for name, test := range map[string]struct {
		leaderless time.Duration // from the last renewal to the election
		jump       time.Duration // of the follower's clock, before the election
		unseen     bool          // the log has a renewal that the ages lack
		acquitted  bool          // nobody votes against the member
		asks       bool          // the member asks the new leader for a renewal
		deaf       bool          // the new leader finds itself unreachable
		want       time.Duration // from the election to the removal
	}{
		"the lease runs on through the election":           {leaderless: time.Second, want: wait - time.Second},
		"after a long outage the member has time to ask":   {leaderless: time.Minute, want: time.Second},
		"a long outage alone removes nobody":               {leaderless: time.Minute, acquitted: true, want: never},
		"a member that asks gets the whole time":           {leaderless: time.Minute, asks: true, want: wait},
		"an unreachable leader forgets the ages":           {leaderless: time.Minute, deaf: true, want: wait},
		"a jump of the clock counts as one stall":          {leaderless: time.Second, jump: time.Hour, want: wait - time.Second - 150*ms},
		"the age of an earlier renewal counts for nothing": {leaderless: time.Second, unseen: true, want: wait},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			r := newRig(t, 3, hooks{})
			victim := r.runs[2]
			others := r.runs[:2]
			r.pass(time.Second, r.runs...)

			ages := NewRenewalAges(Times{})
			ages.Step(r.now, r.Current(), nil)
			r.follow(ages, test.leaderless)
			r.now += test.jump
			if test.unseen {
				r.put(Renew{[]Renewal{{victim, uint64(r.now)}}})
			}

			elected := r.now
			r.lead = NewLead(LeadConfig{}, r.now, r.Current())
			r.lead.Inherit(ages)
			if test.deaf {
				r.step(Unreachable{})
			}

			for !r.removed(victim) && r.now-elected < never {
				for _, by := range others {
					r.step(Vote{By: by, About: victim, Dead: !test.acquitted})
				}
				if test.asks {
					r.step(Asked{Renew{[]Renewal{{victim, uint64(r.now)}}}})
				}
				r.pass(50*ms, others...)
			}

			require.Equal(t, test.want, r.now-elected)
			require.False(t, r.removed(others[0]))
			require.False(t, r.removed(others[1]))
		})
	}
}

// distantSimLease is the lease of the simulation's distant silos. Votes make the leader deny the renewals of such a silo long
// before its lease ends.
const distantSimLease = 6 * time.Second

// runSuccessions isolates one silo after the other, and ends the leader while that silo's lease runs. Meanwhile the possible
// successors lag, restart, stand still, or see their clocks jump.
func runSuccessions(s *sim.Sim[message], h hooks) (*simWorld, error) {
	w := newSimWorld(s, 5, h)
	random := s.Rand()

	w.distant = map[machine.NodeID]bool{}
	for _, id := range w.silos {
		if random.IntN(2) == 0 {
			w.distant[id] = true
			s.Crash(id)
			s.Restart(id)
		}
	}

	for range 2 {
		s.RunFor(6 * time.Second)

		victim := w.silos[random.IntN(len(w.silos))]
		w.cutFor(8*time.Second, w.silos, func(from, to machine.NodeID) bool { return from == victim || to == victim })

		for _, id := range slices.DeleteFunc(slices.Clone(w.silos), func(id machine.NodeID) bool { return id == victim }) {
			s.After(w.between(0, 3*time.Second), func() { w.disturb(id) })
		}

		s.RunFor(w.between(0, 3*time.Second))
		w.pause(w.log.leader, w.between(time.Second, 3*time.Second))
		s.RunFor(8 * time.Second)
	}

	return w, w.check()
}

// disturb does something to a silo that affects when it applies renewals, or how it measures their age.
func (w *simWorld) disturb(id machine.NodeID) {
	switch w.sim.Rand().IntN(6) {
	case 0:
		w.lags[id] = w.sim.Now() + w.between(200*ms, 2*time.Second)
	case 1:
		w.pause(id, w.between(200*ms, 2*time.Second))
	case 2:
		w.resume(id)
		w.sim.Crash(id)
		w.sim.Restart(id)
	case 3:
		w.jumps[id] += w.between(time.Second, 6*time.Second)
	}
}

func TestNewLeadersWaitForEveryLease(t *testing.T) {
	t.Parallel()

	sim.Run(t, simSeeds(60), simNetwork(), func(t *testing.T, s *sim.Sim[message]) {
		w, err := runSuccessions(s, hooks{})
		require.NoError(t, err)
		require.Greater(t, w.log.term, 1, "no leader was replaced")
	})
}

func TestWrongRenewalAgesAreNoticed(t *testing.T) {
	t.Parallel()
	faults.Need(t)

	for name, off := range map[string]hooks{
		"a jump of a follower's clock counts":      {countFollowerStalls: true},
		"a renewal gets the age of an earlier one": {keepFirstRenewalTime: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			for seed := uint64(1); seed <= 200; seed++ {
				if _, err := runSuccessions(sim.New(seed, simNetwork()), off); err != nil {
					t.Logf("seed %d: %v", seed, err)
					return
				}
			}
			t.Fatal("no seed showed it")
		})
	}
}
