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

// The leader of the membership log ends a measurement period in these steps (finishPeriod):
//
//  1. It takes the counts of all live silos. If one does not answer, the period does not count.
//  2. The planner returns moves only if the plan from the previous period would have helped in this period too. So it needs
//     consecutive complete periods, and is reset to its zero value after any gap.
//  3. The silos that serve the slots pause them (pause.go). A slot that still has running turns cancels the plan.
//  4. The leader proposes the moves to the membership log. The next view keeps new turns out of the slots, which ends the pauses.

// Config is what [Balancer] depends on.
type Config struct {
	Self          *identity.Self
	Life          *lifetime.Life
	Membership    *membership.Membership
	MembershipLog *consensus.Group // the log of the membership
	Grains        *grainhost.Host
	Every         time.Duration // silo.Config.BalanceEvery
	// Rest pauses slots until end is called, and returns those in which work is still under way. A view.Place identifies a slot:
	// it has the slot's number and its pool, the table of slots that the kinds with the same hosting silos share.
	Rest func(ctx context.Context, places []view.Place) (busy []view.Place, end func())
}

// Balancer is a silo's load balancing component.
type Balancer struct {
	Config
	periodDue  atomic.Bool                        // another silo has counted enough for a period, or the last period has failed
	rate       atomic.Uint64                      // calls per second on this silo, between the last two ticks
	movedSlots atomic.Uint64                      // the slots that have moved while this silo was the leader
	endPause   atomic.Pointer[context.CancelFunc] // ends the current pause of this silo's slots
	failing    wire.Failing
	planner    view.Planner // used only by the goroutine of tick
	lastTick   time.Time    // used only by the goroutine of tick

	mu             sync.Mutex
	calls          map[view.Place]uint64 // of this period
	periodCalls    uint64                // the sum of calls
	callsSinceTick uint64                // calls since the rate was last measured
}

// Start returns the Balancer of an incarnation. It does nothing if Every is zero.
func Start(c Config) *Balancer {
	s := &Balancer{Config: c, calls: map[view.Place]uint64{}}
	if c.Every == 0 {
		return s
	}

	c.Self.HandleForSilos(link.ServiceCounts, func(context.Context, []byte) ([]byte, error) { return s.takeCounts().Append(nil), nil })
	c.Self.HandleForSilos(link.ServiceRest, s.servePause)

	c.Self.Node.HandleNotify(link.ServiceCounted, func(from actor.Peer, _ []byte) {
		if from.Silo {
			s.periodDue.Store(true)
		}
	})

	c.Life.Go(func() { c.Life.Repeat(c.Every, s.tick) })
	return s
}

// Rate returns how many calls per second this silo has counted recently, rounded up.
func (s *Balancer) Rate() uint64 { return s.rate.Load() }

// collectCalls adds the calls that the grain host has counted to this period. The caller holds mu.
func (s *Balancer) collectCalls() {
	t := s.Self.Views.Current()
	s.Grains.TakeSlotCalls(func(kind string, slot int, calls uint64) {
		if row, ok := t.OfSlot(kind, slot); ok {
			s.calls[row.Place] += calls
			s.periodCalls += calls
			s.callsSinceTick += calls
		}
	})
}

// takeCounts returns the calls of this period, and begins the next.
func (s *Balancer) takeCounts() (load view.Load) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.collectCalls()
	for place, calls := range s.calls {
		load.Slots = append(load.Slots, view.SlotLoad{Pool: place.Pool, Slot: place.Slot, Calls: calls})
	}

	clear(s.calls)
	s.periodCalls = 0
	return load
}

// measure brings the rate up to date, and reports whether this period has enough calls.
func (s *Balancer) measure() (hasEnoughCalls bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.collectCalls()
	if elapsed := time.Since(s.lastTick); elapsed > s.Every/2 { // after a delayed tick, the ticker fires again early
		s.rate.Store(uint64(math.Ceil(float64(s.callsSinceTick) / elapsed.Seconds())))
		s.callsSinceTick = 0
		s.lastTick = time.Now()
	}

	return s.periodCalls >= uint64(tuning.Get().BalanceCalls)
}

// tick runs on every silo after each Config.Every. A follower tells the leader if it has counted enough. The leader then
// ends the period.
func (s *Balancer) tick() {
	hasEnoughCalls := s.measure()
	t := s.Self.Views.Current()
	switch {
	// Balancing requires several silos that are all active and allow it, and no slot that is already moving.
	case !t.MayBalance() || s.Membership.Format() < versions.FormatOfRests:
		s.takeCounts() // discard the counts, which no leader will ask for
		s.planner = view.Planner{}
	case !s.MembershipLog.IsLeader():
		s.planner = view.Planner{}
		if leader, known := s.MembershipLog.Leader(); known && hasEnoughCalls {
			_ = s.Self.Peers.With(link.ServiceCounted).Notify(view.SiloID(leader.ID), nil) // on failure, the next tick sends it again
		}
	case hasEnoughCalls || s.periodDue.Load():
		err := s.finishPeriod(t)
		s.periodDue.Store(err != nil)
		s.failing.NoteFor(err, 2*(s.Every+identity.AskTimeout))
	}
}

// finishPeriod ends the period on all silos, and moves slots if that is worthwhile.
func (s *Balancer) finishPeriod(t *view.Table) error {
	ctx, cancel := context.WithTimeout(s.Life.Context(), identity.AskTimeout)
	defer cancel()

	var mu sync.Mutex
	var loads []view.Load
	if err := lifetime.AtOnce(t.Living(), func(m view.Member) error {
		load, err := s.fetchLoad(ctx, m)
		mu.Lock()
		defer mu.Unlock()
		loads = append(loads, load)
		return err
	}); err != nil {
		s.planner = view.Planner{} // a silo that does not answer would seem idle
		return err
	}

	plan := s.planner.Round(t, loads)
	if len(plan.Moves) == 0 {
		return nil
	}

	if busy, err := s.pauseSlots(ctx, t, plan.Moves); err != nil || len(busy) > 0 {
		s.planner.Busy(busy)
		s.resumeSlots(t)
		return err
	}

	result, err := s.MembershipLog.Propose(ctx, view.EncodeCommands(plan))
	if err != nil {
		s.resumeSlots(t)
		return fmt.Errorf("proposing moves: %w", err)
	}

	outcomes, err := view.DecodeResult(result)
	if slices.Contains(outcomes, view.Done) {
		s.movedSlots.Add(uint64(len(plan.Moves)))
		s.Self.Log.Info("slots move to even out the load", "slots", len(plan.Moves), "membership", t.Number+1)
	}

	return err
}

func (s *Balancer) fetchLoad(ctx context.Context, m view.Member) (view.Load, error) {
	if m.ID == s.Self.ID {
		return s.takeCounts(), nil
	}

	b, err := s.Self.Peers.With(link.ServiceCounts).Request(ctx, m.ID, nil)
	if err != nil {
		return view.Load{}, fmt.Errorf("asking silo %s for its load: %w", m.Addr, err)
	}

	return view.DecodeLoad(b)
}

// Examine reports the metrics, and a health warning if load balancing cannot work.
func (s *Balancer) Examine(f *wire.Findings) {
	if s.Every == 0 || !s.Membership.IsServing() { // until then its view may be an old one
		return
	}

	f.Figure("martinelli_balance_calls_per_second", "Calls here that count as load, during the last Config.BalanceEvery.", float64(s.Rate()))
	f.Figure("martinelli_balance_moved_slots_total", "Slots that were moved by load while this silo led the membership.", float64(s.movedSlots.Load()))
	warning := func(reason, advice string) wire.Trouble {
		return wire.Trouble{Area: wire.AreaSilo, Name: "Config.BalanceEvery", What: "no slots move by load, because " + reason, Next: advice}
	}
	live := s.Self.Views.Current().Living()
	switch withoutSetting := slices.IndexFunc(live, func(m view.Member) bool { return !m.Balances() }); {
	case s.Membership.Format() < versions.FormatOfRests:
		f.Trouble(warning("a silo has an older build", "Upgrade that silo, or remove it"))
	case withoutSetting >= 0:
		f.Trouble(warning("silo "+live[withoutSetting].Addr+" lacks the setting", "Set it on all silos, or on none"))
	default:
		s.failing.Report(f, warning("silos do not answer the leader", "Check these silos, and the network between them"))
	}
}
