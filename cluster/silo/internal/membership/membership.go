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
	Member   view.Member // this incarnation, as it asks to be let in
	Times    view.Times
	Detector view.DetectorConfig
	Founders int                  // how many; 0 if this silo is none of them
	Forget   time.Duration        // how long nothing is heard of a store before it is taken for gone
	Now      func() time.Duration // see LeaseClock
	Views    *view.Holder
	Node     *actor.Node
	Log      *slog.Logger
}

// Membership holds the machines of package view for one incarnation of a silo: the registry, which the log feeds,
// the keeper and the detector of every silo, and the lead of the one that leads. Its methods may be called
// from any goroutine; the machines are stepped under mu, and what they ask for is done by the Driver,
// outside of it.
type Membership struct {
	self     view.Run
	addr     string
	now      func() time.Duration
	views    *view.Holder
	node     *actor.Node
	log      *slog.Logger
	times    view.Times
	founders int // how many; 0 if this silo is none of them
	forget   time.Duration

	probeEvery time.Duration // the detector's Interval; zero for its default

	standing atomic.Pointer[view.Standing]

	mu       sync.Mutex
	registry *view.Registry
	keeper   *view.Keeper
	detector *view.Detector
	ages     *view.RenewalAges
	lead     *view.Lead                // nil while this silo does not lead
	term     uint64                    // of lead
	leads    time.Time                 // since when
	heard    map[view.SiloID]time.Time // when the silence of each store began, as this leader counts it
	expelled map[view.SiloID]bool      // by an administrator, as far as this leader was told
	leaving  map[view.Run]bool         // the incarnations in the view that have begun a graceful shutdown
	lastLoss loss                      // when a silo last died or began to leave
	effects  []view.Effect             // memory for the next step
	pending  []view.Effect             // for the Driver to carry out
	wake     chan struct{}             // one: there is something pending

	format format
	silent silentVoters

	absent map[string]time.Duration // of govern's goroutine: see goneFromLedger

	serving chan struct{} // closed when the silo is active
	left    chan struct{} // closed when the silo has left as it wanted to
	removed chan struct{} // closed when it was removed
}

// New makes the machines, and gives Views an empty table. It fails if no view can hold the member.
func New(c Config) (*Membership, error) {
	c.Detector.Self = c.Member.Run
	ms := &Membership{
		self: c.Member.Run, addr: c.Member.Addr, now: c.Now, views: c.Views, node: c.Node, log: c.Log,
		times: c.Times, founders: c.Founders, forget: c.Forget,
		registry:   view.NewRegistry(),
		probeEvery: c.Detector.Interval,
		ages:       view.NewRenewalAges(c.Times),
		detector:   view.NewDetector(c.Detector, rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))),
		expelled:   map[view.SiloID]bool{}, wake: make(chan struct{}, 1),
		serving: make(chan struct{}), left: make(chan struct{}), removed: make(chan struct{}),
	}

	keeper, err := view.NewKeeper(view.KeeperConfig{Member: c.Member, Times: c.Times, WindsDown: true})
	if err != nil {
		return nil, err
	}

	ms.keeper = keeper
	ms.standing.Store(keeper.Standing())
	c.Views.Set(ms.registry.Table())

	return ms, nil
}

// Now reads the clock of leases.
func (m *Membership) Now() time.Duration { return m.now() }

// Clock returns what Now calls, for those who read it at each call of a grain.
func (m *Membership) Clock() func() time.Duration { return m.now }

// Join asks the others to let this incarnation in.
func (m *Membership) Join() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.stepAll(view.Started{})
	m.stepAll(view.Tick{}) // it asks at once
}

// Serving is closed when the silo is active.
func (m *Membership) Serving() <-chan struct{} { return m.serving }

// Removed is closed when the others have removed this incarnation.
func (m *Membership) Removed() <-chan struct{} { return m.removed }

// IsServing says that the others have let this incarnation in. So its directory is no old copy, which they would have
// refused. Such a copy would give its changes of variables numbers that have been used before.
func (m *Membership) IsServing() bool { return lifetime.IsClosed(m.serving) }

// Standing is what the silo may serve.
func (m *Membership) Standing() *view.Standing { return m.standing.Load() }

// apply applies an entry of the log; the result goes to whoever proposed it.
func (m *Membership) apply(entry []byte) ([]byte, error) {
	m.mu.Lock()
	a, err := m.registry.Apply(entry)
	if err == nil {
		m.noteLeaving(a.Table)
		m.stepAll(a)
		if own, ok := a.Table.Has(m.self); ok && own.State == view.Joining {
			m.stepAll(view.Tick{}) // it asks for its lease, and then for slots, without waiting for a tick
		}
	}
	m.mu.Unlock()

	if err != nil {
		return nil, err
	}

	// The standing was stored first, because hosts read it when they are told of a view.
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
		m.noteLeaving(a.Table)
		m.stepAll(a)
	}
	m.mu.Unlock()

	if err == nil {
		m.views.Set(a.Table)
	}

	return err
}

// stepAll steps all machines; mu is held.
func (m *Membership) stepAll(in view.Input) {
	now := m.now()
	out := m.keeper.Step(now, in, m.effects[:0])
	m.standing.Store(m.keeper.Standing())
	out = m.detector.Step(now, in, out)
	out = m.ages.Step(now, in, out)
	if m.lead != nil {
		out = m.lead.Step(now, in, out)
	}

	m.queueEffects(out)
}

// step steps all machines with an input; those that do not take it ignore it.
func (m *Membership) step(in view.Input) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.stepAll(in)
}

// queueEffects passes effects to the goroutine that carries them out; mu is held.
func (m *Membership) queueEffects(out []view.Effect) {
	if len(out) == 0 {
		return
	}

	m.pending = append(m.pending, out...)
	clear(out)
	m.effects = out

	select {
	case m.wake <- struct{}{}:
	default:
	}
}

// tickEvery is the time between two ticks. It is well below the gaps from which a machine concludes that this silo has stood
// still: Times.Stall for the lead, and half the interval of probes for the detector. Those come from two settings, Lease and
// Silence, so either may be the shorter.
func (m *Membership) tickEvery() time.Duration {
	every := 50 * time.Millisecond
	if m.times.Stall > 0 {
		every = m.times.Stall / 3
	}
	if most := m.probeEvery / 5; most > 0 {
		every = min(every, most)
	}

	return every
}

func (m *Membership) leadConfig() view.LeadConfig {
	return view.LeadConfig{Times: m.times, Founders: m.founders, Format: m.formatOf}
}

func (m *Membership) formatOf(t *view.Table) int { return t.FormatOf(m.HasCopy) }

// Asked is the handler of link.ServiceAsk, by which the keeper of another silo sends a command to the leader. A silo may
// speak only for itself. So the command's incarnation must be the one at the other end of the connection.
func (m *Membership) Asked(from actor.Peer, payload []byte) {
	commands, err := view.DecodeCommands(payload)
	if err != nil || len(commands) != 1 || !from.Silo {
		m.refuse("a request for the membership", from, err)
		return
	}

	if j, ok := commands[0].(view.Join); ok && m.isExpelled(j.Member.ID) {
		return // for good
	}

	run, addr, ok := m.author(commands[0])
	if !ok || addr != from.Addr || run.Incarnation != from.Incarnation || from.Store != "" && from.Store != string(run.ID) {
		m.refuse("a request for the membership in another's name", from, nil)
		return
	}

	m.noteAsked(run.ID)
	m.step(view.Asked{Command: commands[0]})
}

// author returns the incarnation that a command speaks for, and its address. ok is false for a command that silos do not
// send.
func (m *Membership) author(c view.Command) (run view.Run, addr string, ok bool) {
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

// Voted is the handler of link.ServiceVote.
func (m *Membership) Voted(from actor.Peer, payload []byte) {
	v, err := view.DecodeVote(payload)
	if err != nil || !m.is(from, v.By) {
		m.refuse("a vote", from, err)
		return
	}

	m.step(v)
}

// Probed is the handler of link.ServiceProbe. A probe begins with the number of its sender's view. The keeper is told
// (view.Heard) if that is newer than this silo's.
func (m *Membership) Probed(from actor.Peer, payload []byte) {
	number, n := protowire.ConsumeVarint(payload)
	if n < 0 {
		return
	}

	p, err := view.DecodeProbe(payload[n:])
	if err != nil || !m.is(from, p.From) {
		return // its sender is new or has ended; a new one probes again
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	if number > m.views.Current().Number {
		m.stepAll(view.Heard{Number: number})
	}

	m.stepAll(view.Probed{Probe: p})
}

// is says whether a message came from that incarnation. from.Store is compared only if the connection has named one.
func (m *Membership) is(from actor.Peer, run view.Run) bool {
	member, ok := m.views.Current().Has(run)
	return ok && from.Silo && member.Addr == from.Addr && run.Incarnation == from.Incarnation && (from.Store == "" || from.Store == string(run.ID))
}

func (m *Membership) refuse(what string, from actor.Peer, err error) {
	m.log.Debug("refused: "+what, "from", from.Addr, "error", err)
}

// LedAt says whether this silo leads, and has since before then.
func (m *Membership) LedAt(then time.Time) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.lead != nil && m.leads.Before(then)
}

// Expel has the leader remove a store for good: its incarnation, if one lives, when its lease has run out, then its
// replica of the log. It says whether this silo leads.
func (m *Membership) Expel(id view.SiloID) bool {
	m.mu.Lock()
	defer m.mu.Unlock()

	if m.lead == nil {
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

	if m.lead == nil {
		return nil
	}

	return m.lead.Suspects()
}
