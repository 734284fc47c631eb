package attract

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/identity"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/lifetime"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/membership"
	"github.com/martinelli-go/martinelli/cluster/view"
	grainhost "github.com/martinelli-go/martinelli/grains/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	blocks "github.com/martinelli-go/martinelli/txn/host"
)

// Each silo takes a sample at each tick. If its load could justify a move, it tells the leader of the membership log. That
// leader then asks all silos for their samples, and steps the controller. So silos with little load send nothing.

const (
	// tickEvery is the period of a sample.
	tickEvery = 500 * time.Millisecond
	// assumedLimit takes the place of a memory limit on a silo that has none. It is for the kinds that may move alone.
	assumedLimit = 512 << 20
	// A pool takes up to poolBytes of the view that clients get in one message. Kinds get a pool of their own only while
	// that message stays half empty, and the view has fewer than mostPools.
	poolBytes = 20 << 10
	mostPools = 16
)

// Config is what [Attractor] depends on.
type Config struct {
	Self          *identity.Self
	Life          *lifetime.Life
	Membership    *membership.Membership
	MembershipLog *consensus.Group
	LedgerLog     *consensus.Group // of ledger 0
	Ledgers       view.Ledgers
	Kinds         map[string]wire.Kind
	MaxMessage    int
	Intercepts    bool // the silo has an Incoming interceptor
	// Simulated is set for a silo on a network in memory. It does not read the size of the heap, so that tests repeat exactly.
	Simulated bool
}

// Attractor is a silo's part in placement by transactions.
type Attractor struct {
	Config
	// Meter is for the grain host.
	Meter *grainhost.Meter

	grains  *grainhost.Host
	counter *counter
	due     atomic.Bool // another silo has asked for a round

	// Only the goroutine of tick uses these.
	controller  *controller
	began       time.Time // the origin of the controller's times
	ticked      time.Time
	checkedView uint64 // the last view in which a complete round has found nothing to move

	mu          sync.Mutex
	rates       map[string]usage    // of the last period; replaced, and never modified
	obstacles   map[string]obstacle // likewise, of the last round
	obstaclesAt time.Time
}

// New returns the Attractor of an incarnation. It measures nothing before Start.
func New(c Config) *Attractor {
	meter := grainhost.NewMeter(c.Kinds)

	return &Attractor{
		Config: c, Meter: meter, counter: newCounter(c.Self.Views, c.Ledgers, meter, c.Kinds),
		controller: newController(tuning.Get().AttractGain, min(c.MaxMessage/2/poolBytes, mostPools)),
	}
}

// Start serves the other silos, and ticks until the incarnation ends. The host must have the Meter.
func (s *Attractor) Start(grains *grainhost.Host) {
	s.grains = grains
	s.began = time.Now()
	s.ticked = s.began
	s.rates = s.counter.take(tickEvery)

	s.Self.HandleForSilos(link.ServiceSample, s.serveSample)
	s.Self.Node.HandleNotify(link.ServiceSampled, func(from actor.Peer, _ []byte) {
		if from.Silo {
			s.due.Store(true)
		}
	})

	s.Life.Go(func() { s.Life.Repeat(tickEvery, s.tick) })
}

// Observe implements the Placement of package txn/host.
func (s *Attractor) Observe(a blocks.Attempt) { s.counter.Observe(a) }

func (s *Attractor) tick() {
	t := s.Self.Views.Current()
	s.controller.see(time.Since(s.began), t)

	period := time.Since(s.ticked)
	if period < tickEvery/2 { // the tick after a late one comes early
		return
	}
	s.ticked = time.Now()

	mayRelocate := s.Membership.IsServing() && s.Membership.Format() >= view.RelocateFormat
	silos := len(t.Staying())
	isOn := mayRelocate && silos > 1 && !t.FixesPlacement()
	s.Meter.Switch(isOn)
	wasOn := s.counter.on.Swap(isOn)

	var rates map[string]usage
	if wasOn {
		rates = s.takeRates(period)
	}

	hasAttracted := slices.ContainsFunc(t.Relocations(), func(r view.Relocation) bool { return r.WithLedger })
	wantsRound := isOn && s.wantsRound(rates, silos, hasAttracted)
	wasAsked := s.due.Swap(false)

	switch {
	case !mayRelocate:
	case !s.MembershipLog.IsLeader():
		if leader, known := s.MembershipLog.Leader(); known && wantsRound {
			_ = s.Self.Peers.With(link.ServiceSampled).Notify(view.SiloID(leader.ID), nil) // again at the next tick
		}
	case wantsRound || wasAsked || hasAttracted && t.Number != s.checkedView: // a new member may have another build or setting
		s.lead(t)
	}
}

func (s *Attractor) takeRates(period time.Duration) map[string]usage {
	rates := s.counter.take(period)

	s.mu.Lock()
	defer s.mu.Unlock()

	s.rates = rates
	return rates
}

// wantsRound reports whether a move could gain enough if all silos had this load, or attracted kinds may be filling this silo's memory.
func (s *Attractor) wantsRound(rates map[string]usage, silos int, hasAttracted bool) bool {
	var all usage
	for _, kind := range slices.Sorted(maps.Keys(rates)) {
		all.add(rates[kind])
	}

	predicted := predict(all, silos, 1)
	load := max(predicted.spread, predicted.attracted)
	if load*time.Duration(silos) >= s.controller.minGain {
		return true
	}

	// Without calls, the grain host frees memory by itself.
	return hasAttracted && load > 0 && s.sample().isShort()
}

// sample returns the rates of the last period, with the present state of the memory.
func (s *Attractor) sample() sample {
	s.mu.Lock()
	result := sample{Kinds: maps.Clone(s.rates), MemoryLimit: s.grains.MemoryLimit}
	s.mu.Unlock()

	bytes := grainhost.MemoryByKind(s.grains)
	for kind, u := range result.Kinds {
		u.Bytes = bytes[kind]
		u.Pinned = s.Meter.IsPinned(s.Kinds[kind].Grain())
		result.Kinds[kind] = u
		result.Memory += u.Bytes
	}

	switch {
	case result.MemoryLimit <= 0:
		result.MemoryLimit = assumedLimit
	case !s.Simulated:
		result.Memory = grainhost.LiveHeap()
	}

	return result
}

// serveSample is the handler of link.ServiceSample.
func (s *Attractor) serveSample(_ context.Context, request []byte) ([]byte, error) {
	var q question
	if err := json.Unmarshal(request, &q); err != nil {
		return nil, err
	}

	s.setObstacles(q.Obstacles)
	return json.Marshal(s.sample())
}

func (s *Attractor) setObstacles(obstacles map[string]obstacle) {
	if len(obstacles) == 0 { // a round in which no conflict happened to be counted says nothing
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	s.obstacles = obstacles
	s.obstaclesAt = time.Now()
}

// recentObstacles returns the obstacles that a round has found within so much time.
func (s *Attractor) recentObstacles(within time.Duration) map[string]obstacle {
	s.mu.Lock()
	defer s.mu.Unlock()

	if time.Since(s.obstaclesAt) >= within {
		return nil
	}

	return s.obstacles
}

func (s *Attractor) obstacleTo(kind string) obstacle { return s.recentObstacles(adviceLife)[kind] }

// lead makes a round, and proposes what the controller decides. A proposal that fails is made again in a later round.
func (s *Attractor) lead(t *view.Table) {
	leader, _ := s.LedgerLog.Leader()
	r := round{table: t, leader: view.SiloID(leader.ID), samples: s.collect(t)}

	d := s.controller.step(time.Since(s.began), r)
	s.setObstacles(d.obstacles)

	if len(d.move.Kinds) == 0 {
		if len(r.samples) == len(t.Living()) {
			s.checkedView = t.Number
		}
		return
	}

	faults.Pause("placement/move-decided")

	ctx, cancel := context.WithTimeout(s.Life.Context(), identity.AskTimeout)
	defer cancel()

	result, err := s.MembershipLog.Propose(ctx, view.EncodeCommands(d.move))
	if err != nil {
		return
	}

	if outcomes, _ := view.DecodeResult(result); slices.Contains(outcomes, view.Done) {
		s.logMove(d)
	}
}

// collect asks all living silos for their samples. It leaves out those that do not answer in time.
func (s *Attractor) collect(t *view.Table) map[view.SiloID]sample {
	ctx, cancel := context.WithTimeout(s.Life.Context(), maxGap/2)
	defer cancel()

	request, _ := json.Marshal(question{Obstacles: s.recentObstacles(maxGap)}) // names and numbers

	var mu sync.Mutex
	samples := map[view.SiloID]sample{}
	_ = lifetime.AtOnce(t.Living(), func(m view.Member) error {
		answer, err := s.ask(ctx, m.ID, request)
		if err != nil {
			return err
		}

		mu.Lock()
		defer mu.Unlock()

		samples[m.ID] = answer
		return nil
	})

	return samples
}

func (s *Attractor) ask(ctx context.Context, id view.SiloID, request []byte) (answer sample, _ error) {
	if id == s.Self.ID {
		return s.sample(), nil
	}

	reply, err := s.Self.Peers.With(link.ServiceSample).Request(ctx, id, request)
	if err != nil {
		return answer, err
	}

	err = json.Unmarshal(reply, &answer)
	return answer, err
}

func (s *Attractor) logMove(d decision) {
	details := []any{"kinds", d.move.Kinds, "because", d.move.Motive.String(), "membership", d.move.View + 1}
	if d.costs != (costs{}) {
		details = append(details,
			"busy_per_second_if_spread", d.costs.spread.Round(time.Millisecond),
			"busy_per_second_at_leader", d.costs.attracted.Round(time.Millisecond))
	}

	if d.move.WithLedger {
		faults.Probe("placement/kinds-attracted")
		s.Self.Log.Info("grains move to their ledger's leader", details...)
		return
	}

	faults.Probe("placement/kinds-spread")
	s.Self.Log.Info("grains are spread over the silos again", details...)
}
