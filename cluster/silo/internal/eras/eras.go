package eras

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

// This file reads the history from this silo's replica of ledger 0, and makes marks from it. It also begins an era, once for
// each incarnation that appends to ledger 0 as its leader.

// Config is what [Eras] depends on.
type Config struct {
	Self       *identity.Self
	Membership *membership.Membership
	Ledger     *commit.Ledger // ledger 0
}

// Eras is what an incarnation knows of the eras of ledger 0.
type Eras struct {
	Config
	read      atomic.Pointer[readHistory] // the last version that was decoded
	begun     atomic.Bool                 // this incarnation has begun its era
	beginning singleflight.Group
	told      atomic.Pointer[history.Mark] // the latest that a leader has answered a hand-in with
}

// New returns the Eras of an incarnation. It starts nothing.
func New(c Config) *Eras {
	return &Eras{Config: c}
}

// readHistory is one version of the record.
type readHistory struct {
	history.History
	version commit.Attempt
}

// History returns what this silo's replica of ledger 0 says of its past.
func (s *Eras) History() history.History { return s.readHistory().History }

func (s *Eras) readHistory() *readHistory {
	version, value, _ := s.Ledger.Get(history.Key)
	if known := s.read.Load(); known != nil && known.version == version {
		return known
	}

	h, err := history.Decode(value)
	if err != nil {
		s.Self.Log.Warn("this silo takes the cluster for one that was never restored", "error", err)
	}

	known := &readHistory{h, version}
	s.read.Store(known)
	return known
}

// Mark names the state of this silo's replica of ledger 0.
func (s *Eras) Mark() history.Mark {
	pos := s.Ledger.Pos() // before the history is read
	return s.History().Mark(pos)
}

// markAt names the state at the position of a hand-in, or a later one. If this silo's replica is behind that position, it
// does not know the era, and the mark that the leader has told stands in.
func (s *Eras) markAt(pos uint64) history.Mark {
	if pos <= s.Ledger.Pos() {
		return s.History().Mark(pos)
	}
	if told := s.told.Load(); told != nil && told.Position >= pos {
		return *told
	}

	return s.Mark() // the leader is of an earlier release
}

// MarkForDevices is markAt; 0 stands for the position of the replica here.
func (s *Eras) MarkForDevices(pos uint64) device.Mark {
	m := s.markAt(cmp.Or(pos, s.Ledger.Pos()))
	return device.Mark{Era: m.Era, Position: m.Position}
}

// TellOfEra adds to the leader's answer what the proposer of an entry needs to know of the ledger's past. The hand-in of a
// device gets its era. A client that registers gets the sequence after which its ids begin.
func (s *Eras) TellOfEra(entry []byte, reply *link.LeaderReply) {
	// Longer entries are no commit.Register, and are not decoded. The two formats below are those of hand-ins.
	const longestRegister = 32
	if form := commit.Form(entry); form == versions.FormatOfDevices || form == versions.FormatOfGroups {
		reply.Era = s.History().Mark(reply.Applied).Era
	} else if len(entry) <= longestRegister {
		if all, _ := commit.DecodeEntry(entry); len(all) == 1 {
			if _, registers := all[0].(commit.Register); registers {
				reply.After = s.firstSequence()
			}
		}
	}
}

// firstSequence returns the sequence after which the ids of a new client number begin. It is 0 beside silos of earlier releases.
// Their ledgers hang if a number has a small sequence and then a large one, as it may after a start from copies.
func (s *Eras) firstSequence() uint64 {
	if t := s.Self.Views.Current(); t != nil && versions.HasEarlierRelease(t) { // a leader need not serve yet
		return 0
	}
	return s.History().Sequence(time.Now())
}

// HearOfEra keeps the mark in the answer to a hand-in.
func (s *Eras) HearOfEra(reply *link.LeaderReply) {
	for told := s.told.Load(); reply.Era != 0 && (told == nil || told.Position < reply.Applied); told = s.told.Load() {
		s.told.CompareAndSwap(told, &history.Mark{Era: reply.Era, Position: reply.Applied})
	}
}

// CrossingSuffix returns what the ids of new crossings of invariants end with. It is empty while a silo of an earlier
// release may take a crossing over, because that silo would repeat it without the suffix.
func (s *Eras) CrossingSuffix() string {
	if !s.Membership.IsServing() || versions.HasEarlierRelease(s.Self.Views.Current()) { // before it serves, the view may be an old one
		return ""
	}
	return s.History().Suffix()
}

// Begin begins the era of this incarnation, unless it has begun. Call it before each entry that is appended to ledger 0,
// whose Raft group is group. After an error nothing may be appended.
func (s *Eras) Begin(ctx context.Context, group *consensus.Group) error {
	if s.begun.Load() {
		return nil
	}

	select {
	case try := <-s.beginning.DoChan("", func() (any, error) { return nil, s.begin(group) }):
		return try.Err
	case <-ctx.Done():
		return &consensus.NotSubmitted{Cause: ctx.Err()}
	}
}

// begin is one try, which all callers share. An era's entry names the position before it, so no other entry may be on its way.
// Hence a try outlasts callers that give up. It ends with the leadership or the group at the latest.
func (s *Eras) begin(group *consensus.Group) error {
	if s.begun.Load() {
		return nil
	}
	if err := group.Barrier(context.Background()); err != nil { // it also settles the entry of an earlier try
		return err
	}

	after := s.Ledger.Pos()
	known := s.readHistory()
	next := known.Begin(after, time.Now(), rand.Uint64())

	// The ledger may have gone back if this store has run before, because it may be a copy. Entries before the first era are
	// of an earlier release, which has noted nothing.
	next.Resumed = known.Resumed || s.Self.Before.Number != 0 || len(known.Eras) == 0 && after > 0
	entry, err := group.Submit(next.Entry(known.version, s.Ledger.NextClient()))
	if err != nil {
		return err
	}

	// The era has begun if the history now has it at the position after+1. If not, its entry may be in doubt. But the
	// caller's entry was not submitted, so the error must not say "in doubt".
	if _, err := entry.Wait(context.Background()); err != nil || s.History().Mark(after+1) != next.Mark(after+1) {
		return &consensus.NotLeader{}
	}

	s.begun.Store(true)
	return nil
}

// Begun says whether this incarnation has begun an era.
func (s *Eras) Begun() bool { return s.begun.Load() }
