package balance

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/identity"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/lifetime"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/membership"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/versions"
	"github.com/martinelli-go/martinelli/cluster/view"
	grainhost "github.com/martinelli-go/martinelli/grains/host"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// The leader of the membership log ends a round in these steps (lead):
//
//  1. It takes the counts of all living silos. If one does not answer, the round does not count.
//  2. The planner returns moves only if the plan from the round before would have helped in this round too. So it needs
//     complete rounds in sequence, and is reset to its zero value after any gap.
//  3. The holders let the slots rest (rest.go). A busy slot ends the plan.
//  4. The leader proposes the moves to the membership log. The next view then seals the slots, which ends the rests.

// Config is what [Balancer] depends on.
type Config struct {
	Self          *identity.Self
	Life          *lifetime.Life
	Membership    *membership.Membership
	MembershipLog *consensus.Group // the log of the membership
	Grains        *grainhost.Host
	Every         time.Duration // silo.Config.BalanceEvery
	// Rest pauses slots until end is called, and returns those in which work is still under way.
	Rest func(ctx context.Context, places []view.Place) (busy []view.Place, end func())
}

// Balancer is a silo's part in moves by load.
type Balancer struct {
	Config
	due     atomic.Bool                        // another silo has counted enough for a round, or the last round has failed
	rate    atomic.Uint64                      // calls a second here, between the last two ticks
	moved   atomic.Uint64                      // slots, while this silo led
	endRest atomic.Pointer[context.CancelFunc] // ends the present rest of this silo's slots
	failing wire.Failing
	planner view.Planner // of tick's goroutine
	ticked  time.Time    // likewise

	mu        sync.Mutex
	calls     map[view.Place]uint64 // of this round
	inRound   uint64                // their sum
	sinceTick uint64                // calls since the rate was last measured
}

// Start returns the Balancer of an incarnation. It does nothing if Every is zero.
func Start(c Config) *Balancer {
	s := &Balancer{Config: c, calls: map[view.Place]uint64{}}
	if c.Every == 0 {
		return s
	}

	c.Self.HandleForSilos(link.ServiceCounts, func(context.Context, []byte) ([]byte, error) { return s.endRound().Append(nil), nil })
	c.Self.HandleForSilos(link.ServiceRest, s.serveRest)

	c.Self.Node.HandleNotify(link.ServiceCounted, func(from actor.Peer, _ []byte) {
		if from.Silo {
			s.due.Store(true)
		}
	})

	c.Life.Go(func() { c.Life.Repeat(c.Every, s.tick) })
	return s
}

// Rate is how many calls a second this silo has counted lately, rounded up.
func (s *Balancer) Rate() uint64 { return s.rate.Load() }

// gather adds what the host has counted to this round; mu is held.
func (s *Balancer) gather() {
	t := s.Self.Views.Current()
	s.Grains.TakeSlotCalls(func(kind string, slot int, calls uint64) {
		if row, ok := t.OfSlot(kind, slot); ok {
			s.calls[row.Place] += calls
			s.inRound += calls
			s.sinceTick += calls
		}
	})
}

// endRound returns the calls of this round, and begins the next.
func (s *Balancer) endRound() (load view.Load) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.gather()
	for at, calls := range s.calls {
		load.Slots = append(load.Slots, view.SlotLoad{Pool: at.Pool, Slot: at.Slot, Calls: calls})
	}

	clear(s.calls)
	s.inRound = 0
	return load
}

// measure brings the rate up to date, and says whether this round has enough calls.
func (s *Balancer) measure() (enough bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.gather()
	if passed := time.Since(s.ticked); passed > s.Every/2 { // the tick after a late one comes early
		s.rate.Store(uint64(math.Ceil(float64(s.sinceTick) / passed.Seconds())))
		s.sinceTick = 0
		s.ticked = time.Now()
	}

	return s.inRound >= uint64(tuning.Get().BalanceCalls)
}

// tick runs on every silo after each Config.Every. A follower tells the leader if it has counted enough. The leader then
// ends the round.
func (s *Balancer) tick() {
	enough := s.measure()
	t := s.Self.Views.Current()
	switch {
	// Balancing requires several silos that are all active and allow it, and no slot that moves already.
	case !t.MayBalance() || s.Membership.Format() < versions.FormatOfRests:
		s.endRound() // nobody will ask for it
		s.planner = view.Planner{}
	case !s.MembershipLog.IsLeader():
		s.planner = view.Planner{}
		if leader, known := s.MembershipLog.Leader(); known && enough {
			_ = s.Self.Peers.With(link.ServiceCounted).Notify(view.SiloID(leader.ID), nil) // again at the next tick
		}
	case enough || s.due.Load():
		err := s.lead(t)
		s.due.Store(err != nil)
		s.failing.NoteFor(err, 2*(s.Every+identity.AskTimeout))
	}
}

// lead ends the round on all silos, and moves slots if that pays.
func (s *Balancer) lead(t *view.Table) error {
	ctx, cancel := context.WithTimeout(s.Life.Context(), identity.AskTimeout)
	defer cancel()

	var mu sync.Mutex
	var loads []view.Load
	if err := lifetime.AtOnce(t.Living(), func(m view.Member) error {
		load, err := s.ask(ctx, m)
		mu.Lock()
		defer mu.Unlock()
		loads = append(loads, load)
		return err
	}); err != nil {
		s.planner = view.Planner{} // a silo that is silent would seem idle
		return err
	}

	steer := s.planner.Round(t, loads)
	if len(steer.Moves) == 0 {
		return nil
	}

	if busy, err := s.rest(ctx, t, steer.Moves); err != nil || len(busy) > 0 {
		s.planner.Busy(busy)
		s.endRests(t)
		return err
	}

	result, err := s.MembershipLog.Propose(ctx, view.EncodeCommands(steer))
	if err != nil {
		s.endRests(t)
		return fmt.Errorf("proposing moves: %w", err)
	}

	outcomes, err := view.DecodeResult(result)
	if slices.Contains(outcomes, view.Done) {
		s.moved.Add(uint64(len(steer.Moves)))
		s.Self.Log.Info("slots move to even out the load", "slots", len(steer.Moves), "membership", t.Number+1)
	}

	return err
}

func (s *Balancer) ask(ctx context.Context, m view.Member) (view.Load, error) {
	if m.ID == s.Self.ID {
		return s.endRound(), nil
	}

	b, err := s.Self.Peers.With(link.ServiceCounts).Request(ctx, m.ID, nil)
	if err != nil {
		return view.Load{}, fmt.Errorf("asking silo %s for its load: %w", m.Addr, err)
	}

	return view.DecodeLoad(b)
}

// Examine tells the figures, and why slots cannot move by load.
func (s *Balancer) Examine(f *wire.Findings) {
	if s.Every == 0 || !s.Membership.IsServing() { // until then its view may be an old one
		return
	}

	f.Figure("martinelli_balance_calls_per_second", "Calls here that count as load, during the last Config.BalanceEvery.", float64(s.Rate()))
	f.Figure("martinelli_balance_moved_slots_total", "Slots that were moved by load while this silo led the membership.", float64(s.moved.Load()))
	trouble := func(why, next string) wire.Trouble {
		return wire.Trouble{Area: wire.AreaSilo, Name: "Config.BalanceEvery", What: "no slots move by load, because " + why, Next: next}
	}
	living := s.Self.Views.Current().Living()
	switch lacks := slices.IndexFunc(living, func(m view.Member) bool { return !m.Balances() }); {
	case s.Membership.Format() < versions.FormatOfRests:
		f.Trouble(trouble("a silo has an older build", "Upgrade that silo, or remove it"))
	case lacks >= 0:
		f.Trouble(trouble("silo "+living[lacks].Addr+" lacks the setting", "Set it on all silos, or on none"))
	default:
		s.failing.Report(f, trouble("silos do not answer the leader", "Check these silos, and the network between them"))
	}
}
