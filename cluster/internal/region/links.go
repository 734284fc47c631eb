package region

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file has the state machine that the leader of ledger 0 runs to pull from all other regions. The host, which does the I/O,
// gives Step one input at a time, and carries out the effects that it returns. Each step reads from the ledger which regions there
// are, passes the input to its link (link.go), and lets all links advance. It also proposes commit.Tidy, by which the ledger trims
// its log.
//
// Regions replicate entries: the changes that one transaction has made to the variables that they share. A stream is one request to
// another region, and the frames that answer it. A region that needs entries which have left the sender's log gets a state transfer
// instead: the states of all shared variables, in the order of their tags (the hashes of their names). The ledger stages a transfer
// (Region.Stage) until it is complete, and then joins (merges) it.

// TickEvery is how often the host gives [Links] a [Tick].
const TickEvery = 200 * time.Millisecond

// Input is an event for [Links]: [Tick], [Received], [Closed] or [Applied].
type Input interface{ input() }

// Tick signals that time has passed.
type Tick struct{}

// Received is the next frame of a stream. The host gives one for each [Read].
type Received struct {
	Stream uint64
	Frame  []byte
}

// Closed signals that a stream could not be opened, or has no more frames. Err is nil if the sender has ended the stream. A
// *commit.LinkError becomes the reason for the link's pause.
type Closed struct {
	Stream uint64
	Err    error
}

// Applied answers a [Propose], once. If Err is nil, the replica of [Config] has applied the entry.
type Applied struct {
	Ticket uint64
	Result []byte
	Err    error // the entry may have been applied despite the error
}

// Effect is an action for the host: [Open], [Read], [Close] or [Propose].
type Effect interface{ effect() }

// Open sends a request to the address of a region.
type Open struct {
	Stream  uint64
	Region  string
	Request []byte
}

// Read asks for one frame of a stream. The host reads no further by itself, which applies backpressure to the sender.
type Read struct{ Stream uint64 }

// Close closes a stream. Inputs that still arrive for it are harmless.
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
	// Ledger is the silo's replica of ledger 0. It lists the linked regions.
	Ledger *commit.Ledger
	// Check returns an error if a replica of this region could not store a delta, for example because some build lacks a field.
	// The link then pauses, and shows the error. The error must not contain the key of the variable.
	Check func(variable wire.ID, delta []byte) error
	Rand  *rand.Rand
}

// Links pulls from all other regions, and drives the ledger's maintenance work for regions. It is a machine.Machine. The silo
// that leads ledger 0 runs a new instance for as long as it leads, even if there is no other region yet.
type Links struct {
	config Config
	links  []*link

	// These fields belong to the current step.
	now    time.Duration
	region commit.Region
	out    []Effect

	repair Repair // what the region knows of lost data (repair.go), as of the last tick

	tidyProposalID uint64        // the proposal id of the Tidy in flight
	tidyAt         time.Duration // no Tidy is proposed before this time
	// staged is the tag that the ledger's state transfer had reached at stagedAt, when it last made progress.
	staged   commit.Tag
	stagedAt time.Duration
	// confirmed is the total number of entries that the other regions had reported as applied at confirmedAt, when that number
	// last changed.
	confirmed   uint64
	confirmedAt time.Duration
}

// NewLinks returns a machine that opens its streams at the first step.
func NewLinks(c Config, now time.Duration) *Links { return &Links{config: c, stagedAt: now} }

// Step implements machine.Machine.
func (m *Links) Step(now time.Duration, in Input, out []Effect) []Effect {
	m.now, m.region, m.out = now, m.config.Ledger.Region(), out
	m.syncWithLedger()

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
			l.handleClosed(in.Err)
		}
	case Applied:
		m.handleApplied(in)
	}

	for _, l := range m.links {
		l.advance()
	}

	// A Tidy makes the ledger do a bounded part of its pending work. Pressed reports whether some of that work is urgent, such as
	// joining a transfer or bounding the log. Region.Founded is false between a restore and the command that sets it up again.
	if m.tidyProposalID == 0 && now >= m.tidyAt && m.region.Founded && (m.region.Pressed() || m.isTimeToTrim(in)) {
		m.tidyProposalID = m.propose(commit.Tidy{})
	}

	out = m.out
	m.out = nil
	return out
}

// isTimeToTrim reports whether a Tidy should remove entries that all regions have. After a long partition the log needs thousands
// of Tidy commands, and no transaction commits during one. So at most one is proposed per tick, and none while another region is
// still catching up. In the meantime, each transaction and each confirmation (another region's report of its vector) trims more
// than it adds. Untidy reports whether the ledger has any maintenance work to do.
func (m *Links) isTimeToTrim(in Input) bool {
	_, ticked := in.(Tick)
	return ticked && m.now-m.confirmedAt >= 2*reportInterval && m.region.Untidy()
}

// syncWithLedger keeps one link for each region that is not removed, and records when transfers and confirmations make progress.
func (m *Links) syncWithLedger() {
	var confirmed uint64
	for _, other := range m.region.Others {
		for _, serial := range other.Has {
			confirmed += serial.Number
		}

		l := m.find(func(l *link) bool { return l.name == other.ID.Name })
		wanted := m.region.Founded && !other.Removed
		switch {
		case l == nil && wanted:
			m.links = append(m.links, &link{parent: m, name: other.ID.Name, workedAt: m.now, lag: newLag(m.now, other.Has)})
		case l != nil && !wanted:
			l.close()
			m.links = slices.DeleteFunc(m.links, func(candidate *link) bool { return candidate == l })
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

func (m *Links) find(match func(*link) bool) *link {
	if i := slices.IndexFunc(m.links, match); i >= 0 {
		return m.links[i]
	}
	return nil
}

func (m *Links) handleApplied(a Applied) {
	linkErr := proposalError(a)
	if a.Ticket == m.tidyProposalID {
		m.tidyProposalID = 0
		if linkErr != nil {
			m.tidyAt = m.now + retryDelay
		}
	} else if l := m.find(func(l *link) bool { return l.proposalID == a.Ticket }); l != nil {
		l.handleApplied(linkErr)
	}
}

// proposalError returns the reason why a proposal was not fully accepted, or nil.
func proposalError(a Applied) *commit.LinkError {
	var results []commit.Result
	if a.Err == nil {
		results, a.Err = commit.DecodeResults(a.Result)
	}

	if a.Err != nil {
		return commit.LinkUnreachable.Errorf("the ledger of this region does not accept entries: %v", a.Err)
	}

	for _, r := range results {
		if linkErr := commit.LinkErrorOf(r); linkErr != nil {
			return linkErr
		}
	}

	return nil
}

// mayRequestTransfer reports whether a link may request a state transfer now. The ledger stages the states of only one region at a
// time. So no other link may be receiving a transfer, and another region's unfinished transfer is replaced only after it has made
// no progress for transferSilenceTimeout.
func (m *Links) mayRequestTransfer(l *link) bool {
	if m.find(func(other *link) bool { return other.isTransfer && !other.isIdle() }) != nil {
		return false
	}
	sender := m.region.Stage.Sender
	return sender == "" || sender == l.name || m.now-m.stagedAt >= transferSilenceTimeout
}

func (m *Links) isDeletedOrDropped(variable wire.ID) bool {
	return m.region.IsDropped(variable.Kind()) || m.config.Ledger.IsDeleted(variable)
}

// newID returns an id for a stream or a proposal. It is random, because the ledger must tell the streams of two machines apart.
func (m *Links) newID() uint64 { return m.config.Rand.Uint64() | 1 }

func (m *Links) propose(commands ...commit.Command) (proposalID uint64) {
	proposalID = m.newID()
	m.out = append(m.out, Propose{proposalID, commit.EncodeEntry(commands...)})
	return proposalID
}
