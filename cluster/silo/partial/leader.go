package partial

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/internal/history"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/regions"
	"github.com/martinelli-go/martinelli/txn/commit"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// This file answers the requests to the leader of ledger 0. It mirrors ledgers.Leaders and Begin in package epochs.

// Log is a silo's replica of the log of ledger 0, in place of a consensus.Group.
type Log interface {
	regions.Log

	// Barrier waits until this replica has applied all committed entries, provided that it is the leader.
	Barrier(ctx context.Context) error

	// Append commits an entry if this replica leads, and returns its result when the replica has applied it. It passes the entry
	// through Silo.Amend first. After a consensus.ErrNotLeader the entry is not in the log. After other errors it may be.
	Append(ctx context.Context, entry []byte) (result []byte, err error)

	// AskLeader carries a request to Silo.Lead of the leader. It answers link.LeaderElsewhere if no leader was reached.
	AskLeader(ctx context.Context, r *link.LeaderRequest) *link.LeaderReply
}

// leader is the state that a silo needs while it leads.
type leader struct {
	amend         func(entries [][]byte, first int) bool
	snapshotReads txnhost.Cuts

	epochMu    sync.Mutex
	epochBegun bool // this incarnation has begun its epoch
}

// Amend returns an entry as the leader would append it, with the timestamps that package stamps assigns. unapplied holds the
// preceding entries that this silo may not have applied.
func (s *Silo) Amend(unapplied [][]byte, entry []byte) []byte {
	entries := append(append([][]byte{}, unapplied...), entry)
	s.leader.amend(entries, len(unapplied))

	return entries[len(unapplied)]
}

// Lead answers a request, if this silo leads.
func (s *Silo) Lead(ctx context.Context, r *link.LeaderRequest) *link.LeaderReply {
	switch {
	case !s.Log.IsLeader():
		return notLeaderReply()
	case r.Op == link.OpPropose:
		return s.appendEntry(ctx, r.Entry)
	case r.Op == link.OpValidate:
		return s.validate(ctx, r)
	case r.Op == link.OpLoad:
		version, value, _ := s.Ledger.Get(r.Key)
		return &link.LeaderReply{Status: link.LeaderOK, Version: version, Value: value}
	}

	return &link.LeaderReply{Status: link.LeaderDenied, Detail: "a partial silo lacks this operation"}
}

func notLeaderReply() *link.LeaderReply {
	return &link.LeaderReply{Status: link.LeaderElsewhere, Detail: "the silo does not lead the ledger"}
}

func (s *Silo) appendEntry(ctx context.Context, entry []byte) *link.LeaderReply {
	if !s.beginEpoch() {
		return notLeaderReply()
	}

	// Exactly raises the entry's format to one in which the ledger refuses an amount that would overflow a counter.
	result, err := s.Log.Append(ctx, commit.Exactly(entry))
	if errors.Is(err, consensus.ErrNotLeader) {
		return notLeaderReply()
	}
	if err != nil {
		return &link.LeaderReply{Status: link.LeaderInDoubt, Detail: err.Error()}
	}

	reply := &link.LeaderReply{Status: link.LeaderOK, Result: result, Applied: s.Ledger.Pos(), Now: s.Now().UnixNano()}
	s.Eras.TellOfEra(entry, reply) // add what the proposer needs to know about the ledger's history, such as the epoch

	return reply
}

// beginEpoch begins the epoch of this incarnation if necessary, and reports whether the epoch has begun. An epoch is a period in
// the ledger's history, and each leader begins one before it appends anything.
func (s *Silo) beginEpoch() bool {
	s.leader.epochMu.Lock()
	defer s.leader.epochMu.Unlock()

	if s.leader.epochBegun {
		return true
	}
	if s.Log.Barrier(s.Life.Context()) != nil {
		return false
	}

	lastPos := s.Ledger.Pos()
	version, _, _ := s.Ledger.Get(history.Key)
	next := s.Eras.History().Begin(lastPos, time.Now(), rand.Uint64())
	next.Resumed = next.Resumed || s.Incarnation > 1 // after a restart, the ledger may have been rolled back

	_, err := s.Log.Append(s.Life.Context(), next.Entry(version, s.Ledger.NextClient()))
	s.leader.epochBegun = err == nil && s.Eras.History().Mark(lastPos+1) == next.Mark(lastPos+1)

	return s.leader.epochBegun
}

func (s *Silo) validate(ctx context.Context, r *link.LeaderRequest) *link.LeaderReply {
	if s.Log.Barrier(ctx) != nil {
		return notLeaderReply()
	}
	if r.Cut != (commit.ID{}) { // a transaction requests a snapshot read
		return s.leader.snapshotReads.Take(s.Ledger, r, maxMessage/2)
	}

	reply := &link.LeaderReply{Status: link.LeaderOK, Stale: s.Ledger.Validate(r.Reads)}

	// Checks are reads of variables, and Since reports whether those variables have changed. If they have, the reply gets the
	// deltas that bring the transaction's copies of variables (Copies) up to date.
	if len(r.Checks) > 0 {
		reply.Since = s.Ledger.Since(r.Checks, 0)
	}
	if reply.Since.Changed && !reply.Since.Missed && len(r.Copies) > 0 {
		reply.Since = s.Ledger.Since(r.Copies, maxMessage/2)
		reply.Since.Changed = true
	}

	return reply
}
