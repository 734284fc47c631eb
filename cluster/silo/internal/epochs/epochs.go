package epochs

import (
	"cmp"
	"context"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/cluster/internal/history"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/identity"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/membership"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/versions"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file reads the history from this silo's replica of ledger 0, and creates history markers from it. It also begins an epoch, once
// for each incarnation that appends to ledger 0 as its leader. An epoch (Era in the API) is a range of the ledger's entries with
// a unique id, and the history lists the epochs and restores. A history marker (Mark) is an epoch and a position. Readers keep
// one, so that a later rollback of the cluster can be detected.

// Config is what [Eras] depends on.
type Config struct {
	Self       *identity.Self
	Membership *membership.Membership
	Ledger     *commit.Ledger // ledger 0
}

// Eras is an incarnation's view of the restore epochs of ledger 0.
type Eras struct {
	Config
	cached       atomic.Pointer[versionedHistory] // the last version that was decoded
	begun        atomic.Bool                      // this incarnation has begun its epoch
	beginFlight  singleflight.Group
	leaderMarker atomic.Pointer[history.Mark] // the latest marker with which a leader has answered a device's push
}

// New returns the Eras of an incarnation. It starts nothing.
func New(c Config) *Eras {
	return &Eras{Config: c}
}

// versionedHistory is one version of the history record.
type versionedHistory struct {
	history.History
	version commit.Attempt
}

// History returns the history of epochs and restores, as this silo's replica of ledger 0 has it.
func (s *Eras) History() history.History { return s.readHistory().History }

func (s *Eras) readHistory() *versionedHistory {
	version, value, _ := s.Ledger.Get(history.Key)
	if known := s.cached.Load(); known != nil && known.version == version {
		return known
	}

	h, err := history.Decode(value)
	if err != nil {
		s.Self.Log.Warn("this silo assumes that the cluster was never restored", "error", err)
	}

	known := &versionedHistory{h, version}
	s.cached.Store(known)
	return known
}

// Mark returns the marker of the current state of this silo's replica of ledger 0.
func (s *Eras) Mark() history.Mark {
	pos := s.Ledger.Pos() // read before the history
	return s.History().Mark(pos)
}

// markerAt returns the marker of the state at the position of a device's push, or of a later state. If this silo's replica is
// behind that position, it does not know the epoch, so the marker that the leader has reported is used instead.
func (s *Eras) markerAt(pos uint64) history.Mark {
	if pos <= s.Ledger.Pos() {
		return s.History().Mark(pos)
	}
	if reported := s.leaderMarker.Load(); reported != nil && reported.Position >= pos {
		return *reported
	}

	return s.Mark() // the leader runs an earlier release
}

// MarkForDevices is markerAt for devices. A pos of 0 stands for the position of this silo's replica.
func (s *Eras) MarkForDevices(pos uint64) device.Mark {
	m := s.markerAt(cmp.Or(pos, s.Ledger.Pos()))
	return device.Mark{Era: m.Era, Position: m.Position}
}

// TellOfEra adds to the leader's reply what the proposer of an entry needs to know about the ledger's history. A device's push
// gets its epoch. A client that registers gets the sequence after which its ids begin.
func (s *Eras) TellOfEra(entry []byte, reply *link.LeaderReply) {
	// A longer entry cannot be a commit.Register, and is not decoded. The two formats below are those of devices' pushes.
	const maxRegisterSize = 32
	if minFormat := commit.Form(entry); minFormat == versions.FormatOfDevices || minFormat == versions.FormatOfGroups {
		reply.Era = s.History().Mark(reply.Applied).Era
	} else if len(entry) <= maxRegisterSize {
		if all, _ := commit.DecodeEntry(entry); len(all) == 1 {
			if _, isRegister := all[0].(commit.Register); isRegister {
				reply.After = s.firstSequence()
			}
		}
	}
}

// firstSequence returns the sequence after which the ids of a new client number begin. It is 0 while the cluster has silos of
// earlier releases. Their ledgers hang if a client number has a small sequence and then a large one, as it may after a start from
// copies of the data directories. The id of a transaction consists of a client number, which the ledger assigns, and a sequence.
func (s *Eras) firstSequence() uint64 {
	if t := s.Self.Views.Current(); t != nil && versions.HasEarlierRelease(t) { // a leader may not be serving yet
		return 0
	}
	return s.History().Sequence(time.Now())
}

// HearOfEra stores the marker from the leader's reply to a device's push.
func (s *Eras) HearOfEra(reply *link.LeaderReply) {
	for previous := s.leaderMarker.Load(); reply.Era != 0 && (previous == nil || previous.Position < reply.Applied); previous = s.leaderMarker.Load() {
		s.leaderMarker.CompareAndSwap(previous, &history.Mark{Era: reply.Era, Position: reply.Applied})
	}
}

// CrossingSuffix returns the suffix of the ids of new threshold crossings of invariants. It is empty while a silo of an earlier
// release may take a crossing over, because that silo would repeat it without the suffix.
func (s *Eras) CrossingSuffix() string {
	if !s.Membership.IsServing() || versions.HasEarlierRelease(s.Self.Views.Current()) { // before the silo serves, its view may be stale
		return ""
	}
	return s.History().Suffix()
}

// Begin begins the epoch of this incarnation, unless it has begun. Call it before each entry that is appended to ledger 0, whose
// Raft group is group. After an error nothing may be appended.
func (s *Eras) Begin(ctx context.Context, group *consensus.Group) error {
	if s.begun.Load() {
		return nil
	}

	select {
	case result := <-s.beginFlight.DoChan("", func() (any, error) { return nil, s.begin(group) }):
		return result.Err
	case <-ctx.Done():
		return &consensus.NotSubmitted{Cause: ctx.Err()}
	}
}

// begin makes one attempt to begin the epoch, which all callers share. An epoch's entry names the position before it, so no other
// entry may be in flight. Hence an attempt outlasts callers that give up. It ends at the latest when the leadership or the group
// ends.
func (s *Eras) begin(group *consensus.Group) error {
	if s.begun.Load() {
		return nil
	}
	if err := group.Barrier(context.Background()); err != nil { // afterwards, the outcome of an earlier attempt's entry is known
		return err
	}

	after := s.Ledger.Pos()
	known := s.readHistory()
	next := known.Begin(after, time.Now(), rand.Uint64())

	// The ledger may have been rolled back if this store has run before, because it may be a copy. Entries before the first epoch
	// are from an earlier release, which has recorded no history.
	next.Resumed = known.Resumed || s.Self.Before.Number != 0 || len(known.Eras) == 0 && after > 0
	entry, err := group.Submit(next.Entry(known.version, s.Ledger.NextClient()))
	if err != nil {
		return err
	}

	// The epoch has begun if the history now has it at the position after+1. If not, its entry may be in doubt. But the caller's
	// entry was not submitted, so the error must not say "in doubt".
	if _, err := entry.Wait(context.Background()); err != nil || s.History().Mark(after+1) != next.Mark(after+1) {
		return &consensus.NotLeader{}
	}

	s.begun.Store(true)
	return nil
}

// Begun reports whether this incarnation has begun an epoch.
func (s *Eras) Begun() bool { return s.begun.Load() }
