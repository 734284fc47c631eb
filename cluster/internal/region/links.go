package region

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file has the state machine that the leader of ledger 0 runs to pull from all other regions. The host gives Step one
// input at a time, and carries out the effects that it returns. Each step reads from the ledger which regions there are,
// passes the input to its link (link.go), and lets all links advance. It also proposes commit.Tidy, by which the ledger
// trims its log.

// TickEvery is how often the host gives [Links] a [Tick].
const TickEvery = 200 * time.Millisecond

// Input is what happens to [Links]: [Tick], [Received], [Closed] or [Applied].
type Input interface{ input() }

// Tick says that time has passed.
type Tick struct{}

// Received is the next frame of a stream. The host gives one for each [Read].
type Received struct {
	Stream uint64
	Frame  []byte
}

// Closed says that a stream could not be opened, or has no more frames. Err is nil if the sender has ended it. A
// *commit.LinkError is the pause of the link.
type Closed struct {
	Stream uint64
	Err    error
}

// Applied answers a [Propose], once. Without Err, the replica of [Config] has applied the entry.
type Applied struct {
	Ticket uint64
	Result []byte
	Err    error // the entry may be applied all the same
}

// Effect is what the host is to do: [Open], [Read], [Close] or [Propose].
type Effect interface{ effect() }

// Open sends a request to the address of a region.
type Open struct {
	Stream  uint64
	Region  string
	Request []byte
}

// Read asks for one frame of a stream. The host reads no further by itself, so that the sender waits.
type Read struct{ Stream uint64 }

// Close gives a stream up. Inputs that still come for it do no harm.
type Close struct{ Stream uint64 }

// Propose appends an entry to ledger 0. The host bounds how long that takes.
type Propose struct {
	Ticket uint64
	Entry  []byte
}

func (Tick) input()     {}
func (Received) input() {}
func (Closed) input()   {}
func (Applied) input()  {}

func (Open) effect()    {}
func (Read) effect()    {}
func (Close) effect()   {}
func (Propose) effect() {}

// Config is what [Links] depends on.
type Config struct {
	// Ledger is the silo's replica of ledger 0. It says which regions there are.
	Ledger *commit.Ledger
	// Check says why a replica of this region could not keep a delta, such as a field that some build lacks. The link pauses
	// then, and shows the error. It must not have the key of the variable.
	Check func(variable wire.ID, delta []byte) error
	Rand  *rand.Rand
}

// Links pulls from all other regions, and has the ledger do its work for regions. It is a machine.Machine. The silo that leads
// ledger 0 runs a new one for as long as it leads, also if there is no other region yet.
type Links struct {
	config Config
	all    []*link

	// These are those of the present step.
	now    time.Duration
	region commit.Region
	out    []Effect

	repair Repair // of the Record, as of the last tick

	tidying uint64        // the ticket of a Tidy that is under way
	tidyAt  time.Duration // none is proposed before
	// staged is how far the ledger's transfer of states was at stagedAt, when it last moved.
	staged   commit.Tag
	stagedAt time.Duration
	// confirmed is how many entries the other regions had together at confirmedAt, when that last changed.
	confirmed   uint64
	confirmedAt time.Duration
}

// NewLinks returns a machine that opens its streams at the first step.
func NewLinks(c Config, now time.Duration) *Links { return &Links{config: c, stagedAt: now} }

// Step implements machine.Machine.
func (m *Links) Step(now time.Duration, in Input, out []Effect) []Effect {
	m.now, m.region, m.out = now, m.config.Ledger.Region(), out
	m.followLedger()

	switch in := in.(type) {
	case Tick:
		rec, _ := ReadRecord(m.config.Ledger)
		m.repair = rec.Repair
	case Received:
		if l := m.find(func(l *link) bool { return l.stream == in.Stream }); l != nil {
			l.receive(in.Frame)
		}
	case Closed:
		if l := m.find(func(l *link) bool { return l.stream == in.Stream }); l != nil {
			l.closed(in.Err)
		}
	case Applied:
		m.applied(in)
	}

	for _, l := range m.all {
		l.advance()
	}

	// A Tidy has the ledger do a bounded part of its pending work. Pressed says that some of that is urgent, such as joining
	// a transfer or bounding the log. The region is not Founded between a restore and the command that sets it up again.
	if m.tidying == 0 && now >= m.tidyAt && m.region.Founded && (m.region.Pressed() || m.isTimeToTrim(in)) {
		m.tidying = m.propose(commit.Tidy{})
	}

	out = m.out
	m.out = nil
	return out
}

// isTimeToTrim says whether a Tidy should take out entries that all regions have. After a long partition the log needs
// thousands of those commands, and no block commits during one. So at most one comes at each tick, and none while another
// region still catches up. Meanwhile each block and each confirmation trims more than it adds.
func (m *Links) isTimeToTrim(in Input) bool {
	_, ticked := in.(Tick)
	return ticked && m.now-m.confirmedAt >= 2*reportEvery && m.region.Untidy()
}

// followLedger keeps one link for each region that is not removed, and notes when transfers and confirmations move.
func (m *Links) followLedger() {
	var confirmed uint64
	for _, other := range m.region.Others {
		for _, serial := range other.Has {
			confirmed += serial.Number
		}

		l := m.find(func(l *link) bool { return l.name == other.ID.Name })
		wanted := m.region.Founded && !other.Removed
		switch {
		case l == nil && wanted:
			m.all = append(m.all, &link{links: m, name: other.ID.Name, workedAt: m.now, lag: newLag(m.now, other.Has)})
		case l != nil && !wanted:
			l.close()
			m.all = slices.DeleteFunc(m.all, func(one *link) bool { return one == l })
		}
	}

	if confirmed != m.confirmed {
		m.confirmed = confirmed
		m.confirmedAt = m.now
	}

	if done := m.region.Stage.Transfer.Done; done != m.staged {
		m.staged = done
		m.stagedAt = m.now
	}
}

func (m *Links) find(is func(*link) bool) *link {
	if i := slices.IndexFunc(m.all, is); i >= 0 {
		return m.all[i]
	}
	return nil
}

func (m *Links) applied(a Applied) {
	refusal := refusalOf(a)
	if a.Ticket == m.tidying {
		m.tidying = 0
		if refusal != nil {
			m.tidyAt = m.now + retryTime
		}
	} else if l := m.find(func(l *link) bool { return l.ticket == a.Ticket }); l != nil {
		l.applied(refusal)
	}
}

// refusalOf returns why not all of a proposal was taken, or nil.
func refusalOf(a Applied) *commit.LinkError {
	var results []commit.Result
	if a.Err == nil {
		results, a.Err = commit.DecodeResults(a.Result)
	}

	if a.Err != nil {
		return commit.LinkUnreachable.Errorf("the ledger of this region takes no entries: %v", a.Err)
	}

	for _, r := range results {
		if refusal := commit.LinkErrorOf(r); refusal != nil {
			return refusal
		}
	}

	return nil
}

// mayGetStates says whether a link may ask for states now. The ledger stores those of one region at a time. So no other link
// may be getting any, and the unfinished transfer of another region is replaced only when it has stood still for
// statesSilence.
func (m *Links) mayGetStates(l *link) bool {
	if m.find(func(other *link) bool { return other.states && !other.isIdle() }) != nil {
		return false
	}
	sender := m.region.Stage.Sender
	return sender == "" || sender == l.name || m.now-m.stagedAt >= statesSilence
}

func (m *Links) isGone(variable wire.ID) bool {
	return m.region.IsDropped(variable.Kind()) || m.config.Ledger.IsDeleted(variable)
}

// newID names a stream or a proposal. It is random, because the ledger must tell the streams of two machines apart.
func (m *Links) newID() uint64 { return m.config.Rand.Uint64() | 1 }

func (m *Links) propose(commands ...commit.Command) (ticket uint64) {
	ticket = m.newID()
	m.out = append(m.out, Propose{ticket, commit.EncodeEntry(commands...)})
	return ticket
}
