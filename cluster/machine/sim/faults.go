package sim

import (
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine"
)

// Faults configures how often each kind of fault occurs, as the mean time between two faults of that kind, and how long faults
// last. A zero duration disables that kind.
type Faults struct {
	Partition time.Duration // the nodes are split into two random groups
	OneWay    time.Duration // one direction of one link is cut
	Crash     time.Duration // a node crashes and restarts with its disk
	Wipe      time.Duration // a node crashes and restarts with an empty disk
	Pause     time.Duration // a node is suspended
	// Lasting is the mean time that a fault lasts. Default 500 ms.
	Lasting time.Duration
	// MaxDown bounds the nodes that are crashed or wiped at one time. Default: a minority.
	MaxDown int
	// MayWipe reports whether a node may lose its disk now. By default, any node may.
	MayWipe func(machine.NodeID) bool
}

// faultInjection is the state of one call of Disturb. Calm sets stopped. down holds the nodes that this call has crashed or
// wiped, until their restart is due.
type faultInjection struct {
	stopped bool
	down    map[machine.NodeID]bool
}

// Disturb injects random faults during the next d of virtual time. It returns at once; the faults occur as the test advances
// time. Faults that last beyond d end by themselves, or when Calm is called.
func (s *Sim[M]) Disturb(d time.Duration, f Faults) {
	if f.Lasting == 0 {
		f.Lasting = 500 * time.Millisecond
	}
	if f.MaxDown == 0 {
		f.MaxDown = max(0, (len(s.order)-1)/2)
	}

	injection := &faultInjection{down: map[machine.NodeID]bool{}}
	s.faults = injection
	end := s.now + d

	// repeat causes a fault repeatedly, at intervals that are exponentially distributed with the given mean.
	repeat := func(mean time.Duration, fault func()) {
		if mean == 0 {
			return
		}

		var next func()
		next = func() {
			s.After(s.expDuration(mean), func() {
				if injection.stopped || s.now >= end {
					return
				}
				fault()
				next()
			})
		}

		next()
	}

	repeat(f.Partition, func() {
		var side []machine.NodeID
		for _, id := range s.order {
			if s.rand.IntN(2) == 0 {
				side = append(side, id)
			}
		}

		s.Partition(side)
		s.After(s.expDuration(f.Lasting), s.Heal)
	})

	repeat(f.OneWay, func() {
		a, b := s.randomNode(), s.randomNode()
		if a == b {
			return
		}

		s.CutOneWay(a, b)
		s.After(s.expDuration(f.Lasting), func() { s.Mend(a, b) })
	})

	kill := func(crash func(machine.NodeID), allowed func(machine.NodeID) bool) func() {
		return func() {
			id := s.randomNode()
			if !s.Up(id) || len(injection.down) >= f.MaxDown || allowed != nil && !allowed(id) {
				return
			}

			crash(id)
			injection.down[id] = true
			s.After(s.expDuration(f.Lasting), func() {
				delete(injection.down, id)
				s.Restart(id)
			})
		}
	}

	repeat(f.Crash, kill(s.Crash, nil))
	repeat(f.Wipe, kill(s.Wipe, f.MayWipe))

	repeat(f.Pause, func() {
		id := s.randomNode()
		s.Pause(id)
		s.After(s.expDuration(f.Lasting), func() { s.Resume(id) })
	})
}

// Calm ends all fault injection: no further faults occur, all links are restored, every node is up and running, and from now on
// links neither lose nor duplicate messages.
func (s *Sim[M]) Calm() {
	if s.faults != nil {
		s.faults.stopped = true
	}

	s.cfg.Loss = 0
	s.cfg.Duplicate = 0

	for _, st := range s.links {
		st.quality = nil
	}

	s.Heal()
	for _, id := range s.order {
		s.Resume(id)
		s.Restart(id)
	}
}

func (s *Sim[M]) randomNode() machine.NodeID { return s.order[s.rand.IntN(len(s.order))] }

func (s *Sim[M]) expDuration(mean time.Duration) time.Duration {
	return time.Duration(s.rand.ExpFloat64() * float64(mean))
}
