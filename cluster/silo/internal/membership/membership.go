package membership

import (
	"io"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/lifetime"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// Config is what [Membership] depends on.
type Config struct {
	Member   view.Member // this incarnation, as it asks to be admitted
	Times    view.Times
	Detector view.DetectorConfig
	Founders int                  // the number of bootstrap silos; 0 if this silo is not one of them
	Forget   time.Duration        // how long a store must be silent before it becomes removable
	Now      func() time.Duration // see LeaseClock
	Views    *view.Holder
	Node     *actor.Node
	Log      *slog.Logger
}

// Membership holds the state machines of package view for one incarnation of a silo: the registry, which the log feeds, the
// member FSM and the failure detector, which every silo runs, and the leader FSM, which only the leader runs. The registry builds
// the views, the member FSM keeps this silo's lease and slots, and the leader FSM admits and removes silos. Its methods may be
// called from any goroutine. The state machines are stepped under mu, and the Driver executes their effects outside it.
type Membership struct {
	self           view.Run
	addr           string
	now            func() time.Duration
	views          *view.Holder
	node           *actor.Node
	log            *slog.Logger
	times          view.Times
	bootstrapSilos int // the number of bootstrap silos; 0 if this silo is not one of them
	forgetAfter    time.Duration

	probeInterval time.Duration // the detector's Interval; zero for its default

	servingState atomic.Pointer[view.Standing]

	mu          sync.Mutex
	registry    *view.Registry
	memberFSM   *view.Keeper
	detector    *view.Detector
	renewalAges *view.RenewalAges
	leaderFSM   *view.Lead                // nil while this silo does not lead
	term        uint64                    // the Raft term for which leaderFSM was created
	leaderSince time.Time                 // when this silo became the leader
	lastContact map[view.SiloID]time.Time // when the silence of each store began, as this leader counts it
	expelled    map[view.SiloID]bool      // the stores that an administrator has expelled, as far as this leader knows
	leaving     map[view.Run]bool         // the incarnations in the view that have begun a graceful shutdown
	lastLoss    memberLoss                // when a silo last died or began to leave
	effects     []view.Effect             // a reusable buffer for the next step
	pending     []view.Effect             // effects that the Driver has yet to execute
	wake        chan struct{}             // capacity 1: signals that effects are pending

	format formatCache
	silent silentVoters

	missingSince map[string]time.Duration // used only by reconfigureLoop's goroutine: see removableFromLedger

	serving chan struct{} // closed when the silo is active
	left    chan struct{} // closed when the silo has left gracefully
	removed chan struct{} // closed when it was removed
}

// New creates the state machines, and sets Views to an empty table. It fails if no view can hold the member.
func New(c Config) (*Membership, error) {
	c.Detector.Self = c.Member.Run
	ms := &Membership{
		self: c.Member.Run, addr: c.Member.Addr, now: c.Now, views: c.Views, node: c.Node, log: c.Log,
		times: c.Times, bootstrapSilos: c.Founders, forgetAfter: c.Forget,
		registry:      view.NewRegistry(),
		probeInterval: c.Detector.Interval,
		renewalAges:   view.NewRenewalAges(c.Times),
		detector:      view.NewDetector(c.Detector, rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))),
		expelled:      map[view.SiloID]bool{}, wake: make(chan struct{}, 1),
		serving: make(chan struct{}), left: make(chan struct{}), removed: make(chan struct{}),
	}

	memberFSM, err := view.NewKeeper(view.KeeperConfig{Member: c.Member, Times: c.Times, WindsDown: true})
	if err != nil {
		return nil, err
	}

	ms.memberFSM = memberFSM
	ms.servingState.Store(memberFSM.Standing())
	c.Views.Set(ms.registry.Table())

	return ms, nil
}

// Now reads the lease clock.
func (m *Membership) Now() time.Duration { return m.now() }

// Clock returns the function that Now calls, for code that reads the clock on every grain call.
func (m *Membership) Clock() func() time.Duration { return m.now }

// Join asks the other silos to admit this incarnation.
func (m *Membership) Join() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.stepAll(view.Started{})
	m.stepAll(view.Tick{}) // send the request immediately
}

// Serving is closed when the silo is active.
func (m *Membership) Serving() <-chan struct{} { return m.serving }

// Removed is closed when the others have removed this incarnation.
func (m *Membership) Removed() <-chan struct{} { return m.removed }

// IsServing reports whether the other silos have admitted this incarnation. If so, its directory is not an old copy of a data
// directory, which they would have refused. Such a copy would reuse sequence numbers for its changes to variables.
func (m *Membership) IsServing() bool { return lifetime.IsClosed(m.serving) }

// Standing returns the serving state: what the silo may serve now.
func (m *Membership) Standing() *view.Standing { return m.servingState.Load() }

// apply applies an entry of the log; the result goes to whoever proposed it.
func (m *Membership) apply(entry []byte) ([]byte, error) {
	m.mu.Lock()
	a, err := m.registry.Apply(entry)
	if err == nil {
		m.recordLeaving(a.Table)
		m.stepAll(a)
		if own, ok := a.Table.Has(m.self); ok && own.State == view.Joining {
			m.stepAll(view.Tick{}) // request the lease, and then slots, without waiting for a tick
		}
	}
	m.mu.Unlock()

	if err != nil {
		return nil, err
	}

	// The serving state was stored first, because the hosts of grains and dataflow read it when they are told of a view.
	m.views.Set(a.Table)
	return a.Result(), nil
}

func (m *Membership) snapshot() []byte {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.registry.Snapshot()
}

func (m *Membership) restore(r io.Reader) error {
	m.mu.Lock()
	err := m.registry.Restore(r)
	a := m.registry.Current()
	if err == nil {
		m.recordLeaving(a.Table)
		m.stepAll(a)
	}
	m.mu.Unlock()

	if err == nil {
		m.views.Set(a.Table)
	}

	return err
}

// stepAll steps all state machines; mu is held.
func (m *Membership) stepAll(input view.Input) {
	now := m.now()
	effects := m.memberFSM.Step(now, input, m.effects[:0])
	m.servingState.Store(m.memberFSM.Standing())
	effects = m.detector.Step(now, input, effects)
	effects = m.renewalAges.Step(now, input, effects)
	if m.leaderFSM != nil {
		effects = m.leaderFSM.Step(now, input, effects)
	}

	m.queueEffects(effects)
}

// step steps all state machines with an input. Those that do not handle the input ignore it.
func (m *Membership) step(input view.Input) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.stepAll(input)
}

// queueEffects passes effects to the goroutine that executes them; mu is held.
func (m *Membership) queueEffects(effects []view.Effect) {
	if len(effects) == 0 {
		return
	}

	m.pending = append(m.pending, effects...)
	clear(effects)
	m.effects = effects

	select {
	case m.wake <- struct{}{}:
	default:
	}
}

// tickInterval returns the time between two ticks. It is well below the gaps from which a state machine concludes that this silo
// has stalled: Times.Stall for the leader FSM, and half the probe interval for the detector. Those gaps come from two separate
// settings, Lease and Silence, so either may be the shorter.
func (m *Membership) tickInterval() time.Duration {
	interval := 50 * time.Millisecond
	if m.times.Stall > 0 {
		interval = m.times.Stall / 3
	}
	if limit := m.probeInterval / 5; limit > 0 {
		interval = min(interval, limit)
	}

	return interval
}

func (m *Membership) leaderFSMConfig() view.LeadConfig {
	return view.LeadConfig{Times: m.times, Founders: m.bootstrapSilos, Format: m.formatOf}
}

func (m *Membership) formatOf(t *view.Table) int { return t.FormatOf(m.HasCopy) }

// Asked is the handler of link.ServiceAsk, by which the member FSM of another silo sends a command to the leader. A silo may
// speak only for itself. So the command's incarnation must be the one at the other end of the connection.
func (m *Membership) Asked(from actor.Peer, payload []byte) {
	commands, err := view.DecodeCommands(payload)
	if err != nil || len(commands) != 1 || !from.Silo {
		m.logRefusal("a request for the membership", from, err)
		return
	}

	if j, ok := commands[0].(view.Join); ok && m.isExpelled(j.Member.ID) {
		return // an expelled store is never admitted again
	}

	run, addr, ok := m.senderOf(commands[0])
	if !ok || addr != from.Addr || run.Incarnation != from.Incarnation || from.Store != "" && from.Store != string(run.ID) {
		m.logRefusal("a membership request on behalf of another silo", from, nil)
		return
	}

	m.recordRequest(run.ID)
	m.step(view.Asked{Command: commands[0]})
}

// senderOf returns the incarnation on whose behalf a command is sent, and its address. ok is false for a command that silos do
// not send.
func (m *Membership) senderOf(c view.Command) (run view.Run, addr string, ok bool) {
	switch c := c.(type) {
	case view.Join:
		return c.Member.Run, c.Member.Addr, true
	case view.Ready:
		run = c.Run
	case view.Leave:
		run = c.Run
	case view.Left:
		run = c.Run
	case view.Release:
		run = c.Run
	case view.Renew:
		if len(c.Renewals) != 1 {
			return run, "", false
		}
		run = c.Renewals[0].Run
	default:
		return run, "", false
	}

	member, ok := m.views.Current().Has(run)
	return run, member.Addr, ok
}

// Voted is the handler of link.ServiceVote. A vote is the report of another silo's failure detector, and not a Raft vote.
func (m *Membership) Voted(from actor.Peer, payload []byte) {
	v, err := view.DecodeVote(payload)
	if err != nil || !m.isFrom(from, v.By) {
		m.logRefusal("a vote", from, err)
		return
	}

	m.step(v)
}

// Probed is the handler of link.ServiceProbe. A probe begins with the number of its sender's view. The member FSM is told
// (view.Heard) if that is newer than this silo's.
func (m *Membership) Probed(from actor.Peer, payload []byte) {
	number, n := protowire.ConsumeVarint(payload)
	if n < 0 {
		return
	}

	p, err := view.DecodeProbe(payload[n:])
	if err != nil || !m.isFrom(from, p.From) {
		return // its sender is new or has ended; a new one probes again
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	if number > m.views.Current().Number {
		m.stepAll(view.Heard{Number: number})
	}

	m.stepAll(view.Probed{Probe: p})
}

// isFrom reports whether a message came from the given incarnation. from.Store is compared only if the connection has named a
// store.
func (m *Membership) isFrom(from actor.Peer, run view.Run) bool {
	member, ok := m.views.Current().Has(run)
	return ok && from.Silo && member.Addr == from.Addr && run.Incarnation == from.Incarnation && (from.Store == "" || from.Store == string(run.ID))
}

func (m *Membership) logRefusal(request string, from actor.Peer, err error) {
	m.log.Debug("refused: "+request, "from", from.Addr, "error", err)
}

// LedAt reports whether this silo is the leader, and has been since before the given time.
func (m *Membership) LedAt(since time.Time) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.leaderFSM != nil && m.leaderSince.Before(since)
}

// Expel makes the leader remove a store permanently. It first removes the store's incarnation, if one is alive, once its lease
// has expired, and then its replica of the log. Expel reports whether this silo is the leader.
func (m *Membership) Expel(id view.SiloID) bool {
	m.mu.Lock()
	defer m.mu.Unlock()

	if m.leaderFSM == nil {
		return false
	}

	m.expelled[id] = true
	if member, ok := m.registry.Table().Member(id); ok && member.Alive() {
		m.stepAll(view.Expel{Run: member.Run})
	}

	return true
}

func (m *Membership) isExpelled(id view.SiloID) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.expelled[id]
}

// Suspects returns the members that may be dead, if this silo leads the membership log.
func (m *Membership) Suspects() []view.Suspect {
	m.mu.Lock()
	defer m.mu.Unlock()

	if m.leaderFSM == nil {
		return nil
	}

	return m.leaderFSM.Suspects()
}
