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
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// Each silo takes a sample of its load at each tick of a timer. If its load could justify a move, it tells the leader of the
// membership log. That leader then asks all silos for their samples, and passes them to the controller, which decides. That is a
// round. So silos with little load send nothing.
//
// A kind of grains is co-located while it is placed on the leaders of its ledgers, and is spread over all silos otherwise.

const (
	// tickEvery is the period of a sample.
	tickEvery = 500 * time.Millisecond
	// assumedMemoryLimit replaces the memory limit of a silo that has none. It applies only to the kinds that may move.
	assumedMemoryLimit = 512 << 20
	// A pool (the slot table of some kinds) takes up to poolBytes of the view, which clients get in one message. Kinds get a pool
	// of their own only while that message stays half empty, and the view has fewer than maxPoolCount pools.
	poolBytes    = 20 << 10
	maxPoolCount = 16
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
	// Simulated is set for a silo on an in-memory network. It does not read the size of the heap, so that tests repeat exactly.
	Simulated bool
}

// Attractor is the component of a silo that adapts the placement of grains to their transactions.
type Attractor struct {
	Config
	// Meter is for the grain host, which records the run time of methods and the memory of activations in it.
	Meter *grainhost.Meter

	grains         *grainhost.Host
	counter        *counter
	roundRequested atomic.Bool // another silo has asked for a round

	// Only the goroutine of tick uses these.
	controller  *controller
	startedAt   time.Time // the origin of the controller's times
	lastTick    time.Time
	checkedView uint64 // the last view in which a complete round has found nothing to move

	mu              sync.Mutex
	rates           map[string]usage        // of the last period; the map is replaced, and never modified
	spreadReasons   map[string]spreadReason // of the last round; also replaced, and never modified
	spreadReasonsAt time.Time
}

// New returns the Attractor of an incarnation. It measures nothing before Start.
func New(c Config) *Attractor {
	meter := grainhost.NewMeter(c.Kinds)

	return &Attractor{
		Config: c, Meter: meter, counter: newCounter(c.Self.Views, c.Ledgers, meter, c.Kinds),
		controller: newController(tuning.Get().AttractGain, min(c.MaxMessage/2/poolBytes, maxPoolCount)),
	}
}

// Start serves the other silos, and ticks until the incarnation ends. The grain host must have been created with s.Meter.
func (s *Attractor) Start(grains *grainhost.Host) {
	s.grains = grains
	s.startedAt = time.Now()
	s.lastTick = s.startedAt
	s.rates = s.counter.take(tickEvery)

	s.Self.HandleForSilos(link.ServiceSample, s.serveSample)
	s.Self.Node.HandleNotify(link.ServiceSampled, func(from actor.Peer, _ []byte) {
		if from.Silo {
			s.roundRequested.Store(true)
		}
	})

	s.Life.Go(func() { s.Life.Repeat(tickEvery, s.tick) })
}

// Observe implements the Placement of package txn/host.
func (s *Attractor) Observe(a txnhost.Attempt) { s.counter.Observe(a) }

func (s *Attractor) tick() {
	t := s.Self.Views.Current()
	s.controller.recordMoves(time.Since(s.startedAt), t)

	period := time.Since(s.lastTick)
	if period < tickEvery/2 { // after a delayed tick, the ticker fires again early
		return
	}
	s.lastTick = time.Now()

	mayRelocate := s.Membership.IsServing() && s.Membership.Format() >= view.RelocateFormat
	silos := len(t.Staying())
	isOn := mayRelocate && silos > 1 && !t.FixesPlacement()
	s.Meter.Switch(isOn)
	wasOn := s.counter.enabled.Swap(isOn)

	var rates map[string]usage
	if wasOn {
		rates = s.takeRates(period)
	}

	hasColocated := slices.ContainsFunc(t.Relocations(), func(r view.Relocation) bool { return r.WithLedger })
	wantsRound := isOn && s.wantsRound(rates, silos, hasColocated)
	wasAsked := s.roundRequested.Swap(false)

	switch {
	case !mayRelocate:
	case !s.MembershipLog.IsLeader():
		if leader, known := s.MembershipLog.Leader(); known && wantsRound {
			_ = s.Self.Peers.With(link.ServiceSampled).Notify(view.SiloID(leader.ID), nil) // on failure, the next tick sends it again
		}
	case wantsRound || wasAsked || hasColocated && t.Number != s.checkedView: // a new member may have another build or setting
		s.runRound(t)
	}
}

func (s *Attractor) takeRates(period time.Duration) map[string]usage {
	rates := s.counter.take(period)

	s.mu.Lock()
	defer s.mu.Unlock()

	s.rates = rates
	return rates
}

// wantsRound reports whether a move could save controller.minGain if all silos had this silo's load, or co-located kinds may be
// filling this silo's memory.
func (s *Attractor) wantsRound(rates map[string]usage, silos int, hasColocated bool) bool {
	var all usage
	for _, kind := range slices.Sorted(maps.Keys(rates)) {
		all.add(rates[kind])
	}

	predicted := predict(all, silos, 1)
	load := max(predicted.spread, predicted.colocated)
	if load*time.Duration(silos) >= s.controller.minGain {
		return true
	}

	// Without calls, the grain host frees memory by itself.
	return hasColocated && load > 0 && s.sample().isLowOnMemory()
}

// sample returns the rates of the last period, with the current memory usage.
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
		result.MemoryLimit = assumedMemoryLimit
	case !s.Simulated:
		result.Memory = grainhost.LiveHeap()
	}

	return result
}

// serveSample is the handler of link.ServiceSample.
func (s *Attractor) serveSample(_ context.Context, request []byte) ([]byte, error) {
	var q sampleRequest
	if err := json.Unmarshal(request, &q); err != nil {
		return nil, err
	}

	s.setSpreadReasons(q.Obstacles)
	return json.Marshal(s.sample())
}

func (s *Attractor) setSpreadReasons(spreadReasons map[string]spreadReason) {
	if len(spreadReasons) == 0 { // a round that happened to count no conflicts carries no information
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	s.spreadReasons = spreadReasons
	s.spreadReasonsAt = time.Now()
}

// recentSpreadReasons returns the last spread reasons that a round has found, or nil if they are older than maxAge.
func (s *Attractor) recentSpreadReasons(maxAge time.Duration) map[string]spreadReason {
	s.mu.Lock()
	defer s.mu.Unlock()

	if time.Since(s.spreadReasonsAt) >= maxAge {
		return nil
	}

	return s.spreadReasons
}

func (s *Attractor) spreadReasonFor(kind string) spreadReason {
	return s.recentSpreadReasons(adviceTTL)[kind]
}

// runRound runs one round on the leader, and proposes what the controller decides. A proposal that fails is made again in a later
// round.
func (s *Attractor) runRound(t *view.Table) {
	leader, _ := s.LedgerLog.Leader()
	r := round{table: t, leader: view.SiloID(leader.ID), samples: s.collect(t)}

	d := s.controller.step(time.Since(s.startedAt), r)
	s.setSpreadReasons(d.spreadReasons)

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

// collect asks all live silos for their samples. It leaves out those that do not answer in time.
func (s *Attractor) collect(t *view.Table) map[view.SiloID]sample {
	ctx, cancel := context.WithTimeout(s.Life.Context(), maxGap/2)
	defer cancel()

	request, _ := json.Marshal(sampleRequest{Obstacles: s.recentSpreadReasons(maxGap)}) // cannot fail: it encodes only names and numbers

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
			"busy_per_second_at_leader", d.costs.colocated.Round(time.Millisecond))
	}

	if d.move.WithLedger {
		faults.Probe("placement/kinds-attracted")
		s.Self.Log.Info("grains move to their ledger's leader", details...)
		return
	}

	faults.Probe("placement/kinds-spread")
	s.Self.Log.Info("grains are spread over the silos again", details...)
}
