package ledgers

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/address"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/disks"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/epochs"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/identity"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/ledgerdb"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/lifetime"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// In this file, a silo hosts its replicas of ledgers 1 and up. It opens a replica when it bootstraps the ledger, or when the
// ledger's leader has added it. It closes the replica when the leader has removed it (keeper.go). The files stay on disk: a
// replica that had forgotten its log could vote for a second leader when it is added again.
//
// The initial members are the silos that bootstrapped the cluster. Each computes the same placement of the ledgers among them, so
// they bootstrap each ledger without exchanging messages. Self.Store is the identity of the data directory. It keeps a separate
// Raft identity (consensus.Store.Part) for each ledger that this silo has ever had.

// These numbers identify the Raft groups of the membership log and of ledger 0 on their shared port. The two are separate groups,
// so that the work of one does not delay the other. Ledgers 1 and up use the following numbers.
const (
	MembershipGroup byte = 1
	LedgerGroup     byte = 2
)

// LedgerPart is the name of ledger 0's Raft group in the store's records, and the name of its directory.
const LedgerPart = "log"

// Config is what [Set] depends on.
type Config struct {
	Self          *identity.Self
	Life          *lifetime.Life
	Dir           disks.Dir
	Layout        view.Ledgers     // how many ledgers there are in addition to ledger 0
	MembershipLog *consensus.Group // the log of the membership
	LedgerLog     *consensus.Group // the log of ledger 0
	Ledger        *commit.Ledger   // ledger 0
	FSM           *FSM             // of ledger 0
	Stores        *ledgerdb.Stores
	Eras          *epochs.Eras
	Cluster       string                                  // the cluster's id
	Common        consensus.Config                        // the settings that all groups share
	Port          *consensus.Port                         // nil for an in-memory silo
	InMemory      func(number int) *consensus.MemoryStore // stores a ledger if there is no directory
}

// Set holds the Raft logs of an incarnation: the membership log, ledger 0, and this silo's replicas of the other ledgers.
type Set struct {
	Config
	holders []replicaHolder // indexed by ledger number, from 1
	// opensAndRestores counts the replicas that were opened, and the snapshots that the closed ones had received. See Arrivals.
	opensAndRestores atomic.Uint64
}

// Open returns a Set with ledger 0, and opens this silo's replicas of the other ledgers. They are closed with Life.
func Open(ctx context.Context, c Config, initialMembers []consensus.Server, seeds map[int]*consensus.Seed) (*Set, error) {
	s := &Set{Config: c, holders: make([]replicaHolder, 1+c.Layout.Count)}
	return s, s.openLedgers(ctx, initialMembers, seeds)
}

// replicaHolder holds this silo's replica of one ledger, while there is one.
type replicaHolder struct {
	open              atomic.Pointer[Replica]
	openRequests      chan uint64 // capacity 1: a version of the ledger's member list that includes this silo. The leader resends it
	temporaryRequests temporaryRequests
}

// Replica is this silo's replica of one of several ledgers.
type Replica struct {
	Number      int
	Group       *consensus.Group
	Ledger      *commit.Ledger
	feeds       feeds
	decisions   decisionOrder
	FSM         *FSM
	reminderLog reminderLog
}

// Replica returns this silo's replica of a ledger, or nil if it has none.
func (s *Set) Replica(number int) *Replica {
	if number < 1 || number >= len(s.holders) {
		return nil
	}
	return s.holders[number].open.Load()
}

// Replicas returns this silo's replicas of ledgers 1 and up.
func (s *Set) Replicas() (all []*Replica) {
	for number := range s.holders {
		if r := s.Replica(number); r != nil {
			all = append(all, r)
		}
	}

	return all
}

// All returns Replicas, and ledger 0 after them.
func (s *Set) All() []*Replica {
	return append(s.Replicas(), &Replica{Group: s.LedgerLog, Ledger: s.Ledger, FSM: s.FSM})
}

// PartOf returns the name of a ledger in the store's records and in metrics, which is also the name of its directory.
func PartOf(number int) string { return fmt.Sprint("ledger-", number) }

// Logs returns the groups of which this silo has a replica, keyed by their names in metrics.
func (s *Set) Logs() map[string]*consensus.Group {
	all := map[string]*consensus.Group{"membership": s.MembershipLog, "ledger": s.LedgerLog}
	for _, r := range s.Replicas() {
		all[PartOf(r.Number)] = r.Group
	}
	return all
}

// Members returns the members of the membership log, and those of ledger 0.
func (s *Set) Members() (membershipLog, ledger consensus.Members) {
	membershipLog, _ = s.MembershipLog.Members()
	ledger, _ = s.LedgerLog.Members()
	return membershipLog, ledger
}

// Standing reports whether a store is a voter of a log, a member without a vote, or not a member.
func Standing(stores consensus.Members, id view.SiloID) link.LogStanding {
	m, member := stores.Find(string(id))
	switch {
	case m.Voter:
		return link.Voter
	case member:
		return link.NonVoter
	}

	return link.NotInLog
}

// openLedgers opens the replicas that this silo already had, and bootstraps the ledgers that the placement among the initial
// members assigns to it. seeds holds the initial snapshots after a restore, keyed by ledger number. Store.KeptPart returns the
// Raft identity for a ledger, and creates it if necessary. Keeps reports whether it exists, and FoundPart bootstraps it.
func (s *Set) openLedgers(ctx context.Context, initialMembers []consensus.Server, seeds map[int]*consensus.Seed) error {
	if s.Layout.Count == 0 {
		return nil
	}

	s.Life.Opened(func(context.Context) error {
		return lifetime.AtOnce(s.Replicas(), func(r *Replica) error { return r.Group.Close() })
	})

	var ids []view.SiloID
	for _, f := range initialMembers {
		ids = append(ids, view.SiloID(f.ID))
	}

	for i, placed := range s.Layout.Place(ids) {
		number := i + 1
		bootstraps := slices.Contains(placed, s.Self.ID)
		s.holders[number].openRequests = make(chan uint64, 1)

		if !bootstraps && !s.Self.Store.Keeps(PartOf(number)) {
			continue
		}

		raftIdentity, err := s.Self.Store.KeptPart(PartOf(number))
		if err == nil && bootstraps {
			initialReplicas := slices.DeleteFunc(slices.Clone(initialMembers), func(f consensus.Server) bool {
				return !slices.Contains(placed, view.SiloID(f.ID))
			})
			_, _, err = s.Self.Store.FoundPart(PartOf(number), initialReplicas)
		}

		// If the store has not joined this ledger's group yet, or was removed from it, the replica waits until the leader tells
		// it to open.
		if err == nil && raftIdentity.Cluster() != "" && !raftIdentity.Removed() {
			err = s.openReplica(ctx, number, raftIdentity, seeds[number])
		}

		if err != nil {
			return fmt.Errorf("silo: ledger %d: %w", number, err)
		}
	}

	return nil
}

// openReplica opens the replica of a ledger, and puts it into its holder. seed, the initial snapshot, is nil except after a
// restore.
func (s *Set) openReplica(ctx context.Context, number int, raftIdentity *consensus.Store, seed *consensus.Seed) (err error) {
	r := &Replica{Number: number, Ledger: s.Stores.Ledger(commit.Config{Number: number})}
	r.FSM = &FSM{ledger: r.Ledger, number: r.Number, onApplied: r.reminderLog.applied, fail: s.Life.Fail, stores: s.Stores, localStore: s.Self.Store}
	r.Ledger.Watch(wire.ReminderState, r.reminderLog.record)
	c := s.Common

	// The setting Returns means that a store which was removed may be added again.
	c.ClusterID = raftIdentity.Cluster()
	c.Identity = raftIdentity
	c.Returns = true
	c.Seed = seed
	c.Founders = nil
	c.Dir = s.Dir.Below(PartOf(number))
	c.Store = s.InMemory(number)
	c.Segment = 4 << 20
	c.FSM = r.FSM
	c.Form = commit.Form
	c.CommitLag = tuning.Get().LedgerLag
	c.Group = LedgerGroup + byte(number)
	c.Logger = s.Self.Log.With("ledger", number)

	bootstrapInfo, _ := raftIdentity.Founded()
	for _, f := range bootstrapInfo.Founders {
		addr, _ := address.OfLog(f.Addr) // checked when the cluster was bootstrapped
		c.Founders = append(c.Founders, consensus.Server{ID: f.ID, Addr: addr})
	}

	if s.Port != nil {
		c.Listener = s.Port.Group(c.Group)
	}

	r.Group, err = consensus.Open(ctx, c)
	if err != nil {
		return err
	}

	s.opensAndRestores.Add(1)
	s.holders[number].open.Store(r)
	return nil
}

// ledgerLeader returns the leader of ledger 0, as far as this silo knows.
func (s *Set) ledgerLeader() (link.LeaderAt, bool) { return s.Self.LeaderIn(s.LedgerLog) }

// leaderOf returns the leader of a ledger from 1 up, if this silo has a replica that knows it.
func (s *Set) leaderOf(number int) (link.LeaderAt, bool) {
	r := s.Replica(number)
	if r == nil {
		return link.LeaderAt{}, false
	}
	return s.Self.LeaderIn(r.Group)
}
