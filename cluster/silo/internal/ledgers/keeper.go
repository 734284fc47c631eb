package ledgers

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/health"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/identity"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/lifetime"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/membership"
	"github.com/martinelli-go/martinelli/cluster/view"
	variablehost "github.com/martinelli-go/martinelli/grains/variable/host"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// The Keeper runs one goroutine (hostLedger) for each ledger from 1 up. The goroutine waits for a request to open the replica (an
// open request, link.ServiceRecall) from the ledger's leader, opens the replica, runs it until the leader removes it, and closes
// it again. keeper_reconfigure.go contains the leader's side. The files of a closed replica stay on disk, and the store may be
// added again. So the request carries a version of the member list that includes this store, and the replica ignores removals
// before that version.
//
// The Keeper also runs Blocks.Tend, the recovery loop, for each ledger. On a leader, it finishes the cross-ledger transactions
// whose two-phase commit was driven by a silo that has died.

// KeeperConfig is what [Keeper] depends on.
type KeeperConfig struct {
	Self       *identity.Self
	Life       *lifetime.Life
	Health     *health.Health
	Membership *membership.Membership
	Ledgers    *Set
	Variables  *variablehost.Host
	Blocks     *txnhost.Coordinator
	// HandedOver reports whether a member is dead, and has handed its variables over after ledger 0 logged a view marker
	// (commit.MarkView) whose membership table shows it as leaving.
	HandedOver func(view.Member) bool
}

// Keeper is the maintenance task of the ledgers in a Set: it does their background work.
type Keeper struct {
	KeeperConfig
}

// NewKeeper returns the Keeper of an incarnation. It starts nothing.
func NewKeeper(c KeeperConfig) *Keeper {
	return &Keeper{KeeperConfig: c}
}

// Start maintains the ledgers until the incarnation ends.
func (s *Keeper) Start() {
	s.Life.Go(func() { s.followElections(s.Life.Context(), 0, s.Ledgers.LedgerLog) })
	s.Life.Go(func() { s.logViewMarkers(s.Life.Context()) })
	if s.Ledgers.Layout.Count == 0 {
		return
	}

	s.Self.Node.HandleNotify(link.ServiceRecall, s.handleOpenRequest)
	s.Life.Go(func() { s.Blocks.Tend(s.Life.Context(), 0, s.Ledgers.Ledger, s.Ledgers.LedgerLog.IsLeader) })

	for number := 1; number <= s.Ledgers.Layout.Count; number++ {
		s.Life.Go(func() {
			if err := s.hostLedger(s.Life.Context(), number); err != nil && s.Life.Err() == nil {
				s.Life.Fail(fmt.Errorf("silo: ledger %d: %w", number, err))
			}
		})
	}
}

// hostLedger opens and closes the replica of a ledger, as its leader decides, until ctx ends.
func (s *Keeper) hostLedger(ctx context.Context, number int) error {
	holder := &s.Ledgers.holders[number]
	for {
		if r := holder.open.Load(); r != nil {
			s.runReplica(ctx, r)
			if ctx.Err() != nil {
				return nil
			}

			s.Ledgers.opensAndRestores.Add(r.Group.Restores()) // Set.Arrivals itself only counts the snapshots that open replicas have received
			holder.open.Store(nil)
			faults.Pause("ledgers/replica-closed")

			if err := r.Group.Close(); err != nil {
				return err
			}

			r.Ledger.Close()
			select {
			case <-holder.openRequests: // discard an open request from before the removal
			default:
			}
		}

		select {
		case version := <-holder.openRequests:
			faults.Pause("ledgers/replica-recalled")
			// KeptPart returns the store's identity in this ledger's Raft group, and Recall prepares it to be opened as a
			// replica.
			raftIdentity, err := s.Self.Store.KeptPart(PartOf(number))
			if err == nil {
				err = raftIdentity.Recall(consensus.PartOf(s.Ledgers.Cluster, PartOf(number)), version)
			}
			if err == nil {
				err = s.Ledgers.openReplica(ctx, number, raftIdentity, nil)
			}

			if err != nil {
				return err
			}
		case <-ctx.Done():
			return nil
		}
	}
}

// runReplica does the background work of a replica until the replica has been removed, or ctx ends.
func (s *Keeper) runReplica(ctx context.Context, r *Replica) {
	var tasks sync.WaitGroup
	defer tasks.Wait()

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	tasks.Go(func() { s.Blocks.Tend(ctx, r.Number, r.Ledger, r.Group.IsLeader) })
	tasks.Go(func() { s.manageReplicas(ctx, r) })
	tasks.Go(func() { s.followElections(ctx, r.Number, r.Group) })

	tasks.Go(func() {
		if s.awaitOrphaned(ctx, r) {
			cancel()
		}
	})

	identity.AwaitRemoval(ctx, r.Group)
}

// orphanCheckInterval is how often a replica that is waiting to be added checks that it is still needed.
const orphanCheckInterval = 3 * time.Second

// awaitOrphaned reports whether the leader has removed a replica before the replica applied its own addition. Such a replica may
// know no members, so nobody tells it of its removal. It counts as orphaned if the placement (the silos that should have the
// ledger) does not include this silo, and it knows no leader although the ledger answers. A false positive does no harm while the
// ledger has a leader, because the leader sends open requests to its silent members.
func (s *Keeper) awaitOrphaned(ctx context.Context, r *Replica) bool {
	for backoff.Sleep(ctx, orphanCheckInterval) {
		if members, _ := r.Group.Members(); members.Self != consensus.Waiting {
			break
		}

		hasLeader := func() bool {
			_, ok := r.Group.Leader()
			return ok
		}
		if hasLeader() || !s.hasCurrentMembership() || slices.Contains(s.placement(r.Number), s.Self.ID) {
			continue
		}

		requestCtx, cancel := context.WithTimeout(ctx, orphanCheckInterval)
		_, err := s.Blocks.Position(requestCtx, r.Number)
		cancel()

		if err == nil && !hasLeader() {
			faults.Probe("ledgers/stray-replica")
			return true
		}
	}

	return false
}

// followElections sends this silo's requests to each new leader of a ledger, as soon as the local replica learns of it.
func (s *Keeper) followElections(ctx context.Context, number int, group *consensus.Group) {
	for {
		_, changed := group.Leadership()
		if leader, ok := s.Self.LeaderIn(group); ok {
			s.Blocks.Leader.Elected(number, leader)
		}

		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// sendOpenRequest tells a silo that it belongs to a version of a ledger's member list, so that it opens its replica. Version 0
// instead asks that silo, if it leads, to add this silo as a temporary non-voting replica. A former replica requests that during
// an erasure, so that the leader's entries overwrite the log that is left on its disk.
//
// The message is two varints: the number of the ledger, and the version of its member list.
func (s *Set) sendOpenRequest(id view.SiloID, number int, version uint64) {
	b := protowire.AppendVarint(protowire.AppendVarint(nil, uint64(number)), version)
	_ = s.Self.Peers.With(link.ServiceRecall).Notify(id, b) // the caller repeats this until the replica answers
}

// handleOpenRequest is the handler of link.ServiceRecall.
func (s *Keeper) handleOpenRequest(from actor.Peer, b []byte) {
	number, n := protowire.ConsumeVarint(b)
	if n < 0 || number < 1 || number > uint64(s.Ledgers.Layout.Count) || s.Self.SiloAt(from) == "" {
		return
	}

	if version, n := protowire.ConsumeVarint(b[n:]); n > 0 && version == 0 {
		s.Ledgers.holders[number].temporaryRequests.add(s.Self.SiloAt(from))
	} else if n > 0 {
		select {
		case s.Ledgers.holders[number].openRequests <- version:
		default:
		}
	}
}
