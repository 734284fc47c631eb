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
	variables "github.com/martinelli-go/martinelli/grains/variable/host"
	blocks "github.com/martinelli-go/martinelli/txn/host"
)

// The Keeper has one goroutine for each ledger from 1 (hostLedger). That waits for a recall from the ledger's leader, opens
// the replica, tends it until the leader removes it, and closes it again. govern.go has the leader's side. The files of a
// closed replica stay, and the store may be added again. So a recall has a version of the members that includes this store,
// and the replica ignores the removals before that version.
//
// The Keeper also runs Blocks.Tend for each ledger. On a leader, that finishes the blocks over several ledgers whose
// router, the silo that drives their two phases, has died.

// KeeperConfig is what [Keeper] depends on.
type KeeperConfig struct {
	Self       *identity.Self
	Life       *lifetime.Life
	Health     *health.Health
	Membership *membership.Membership
	Ledgers    *Set
	Variables  *variables.Host
	Blocks     *blocks.Coordinator
	// HandedOver reports whether a member is dead, and has handed its variables over after a mark in which it leaves.
	HandedOver func(view.Member) bool
}

// Keeper does the background work of the ledgers in a Set.
type Keeper struct {
	KeeperConfig
}

// NewKeeper returns the Keeper of an incarnation. It starts nothing.
func NewKeeper(c KeeperConfig) *Keeper {
	return &Keeper{KeeperConfig: c}
}

// Start looks after the ledgers until the incarnation ends.
func (s *Keeper) Start() {
	s.Life.Go(func() { s.followElections(s.Life.Context(), 0, s.Ledgers.LedgerLog) })
	s.Life.Go(func() { s.logMarks(s.Life.Context()) })
	if s.Ledgers.Layout.Count == 0 {
		return
	}

	s.Self.Node.HandleNotify(link.ServiceRecall, s.recalled)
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
	at := &s.Ledgers.holders[number]
	for {
		if r := at.open.Load(); r != nil {
			s.tend(ctx, r)
			if ctx.Err() != nil {
				return nil
			}

			s.Ledgers.arrivals.Add(r.Group.Restores()) // Arrivals counts only the restores of open replicas itself
			at.open.Store(nil)
			faults.Pause("ledgers/replica-closed")

			if err := r.Group.Close(); err != nil {
				return err
			}

			r.Ledger.Close()
			select {
			case <-at.recalled: // from before the removal
			default:
			}
		}

		select {
		case version := <-at.recalled:
			faults.Pause("ledgers/replica-recalled")
			part, err := s.Self.Store.KeptPart(PartOf(number))
			if err == nil {
				err = part.Recall(consensus.PartOf(s.Ledgers.Cluster, PartOf(number)), version)
			}
			if err == nil {
				err = s.Ledgers.openReplica(ctx, number, part, nil)
			}

			if err != nil {
				return err
			}
		case <-ctx.Done():
			return nil
		}
	}
}

// tend does the work of a replica until it has been removed, or ctx ends.
func (s *Keeper) tend(ctx context.Context, r *Replica) {
	var tasks sync.WaitGroup
	defer tasks.Wait()

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	tasks.Go(func() { s.Blocks.Tend(ctx, r.Number, r.Ledger, r.Group.IsLeader) })
	tasks.Go(func() { s.governLedger(ctx, r) })
	tasks.Go(func() { s.followElections(ctx, r.Number, r.Group) })

	tasks.Go(func() {
		if s.awaitStray(ctx, r) {
			cancel()
		}
	})

	identity.AwaitRemoval(ctx, r.Group)
}

// strayEvery is how often a replica that waits for its addition checks that it is still needed.
const strayEvery = 3 * time.Second

// awaitStray says whether the leader has removed a replica before that has applied its own addition. Such a replica may know
// no members, so nobody tells it of its removal. It counts as a stray if it is not wanted here, and hears of no leader
// although the ledger answers. A mistake does no harm while the ledger has a leader, which recalls its silent members.
func (s *Keeper) awaitStray(ctx context.Context, r *Replica) bool {
	for backoff.Sleep(ctx, strayEvery) {
		if members, _ := r.Group.Members(); members.Self != consensus.Waiting {
			break
		}

		isLed := func() bool {
			_, led := r.Group.Leader()
			return led
		}
		if isLed() || !s.knowsMembers() || slices.Contains(s.wanted(r.Number), s.Self.ID) {
			continue
		}

		asking, cancel := context.WithTimeout(ctx, strayEvery)
		_, err := s.Blocks.Position(asking, r.Number)
		cancel()

		if err == nil && !isLed() {
			faults.Probe("ledgers/stray-replica")
			return true
		}
	}

	return false
}

// followElections sends this silo's requests to each new leader of a ledger, as soon as the replica here has heard of it.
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

// recall tells a silo that it is in a version of a ledger's members, so that it opens its replica. Version 0 instead asks
// that silo, if it leads, to add this one as a visitor, which is a temporary replica. A former replica asks for that during
// an erasure, so that the leader's entries overwrite the log that is left on its disk.
//
// The message is two varints: the number of the ledger, and the version of its member list.
func (s *Set) recall(id view.SiloID, number int, version uint64) {
	b := protowire.AppendVarint(protowire.AppendVarint(nil, uint64(number)), version)
	_ = s.Self.Peers.With(link.ServiceRecall).Notify(id, b) // again until its replica answers
}

// recalled is the handler of link.ServiceRecall.
func (s *Keeper) recalled(from actor.Peer, b []byte) {
	number, n := protowire.ConsumeVarint(b)
	if n < 0 || number < 1 || number > uint64(s.Ledgers.Layout.Count) || s.Self.SiloAt(from) == "" {
		return
	}

	if version, n := protowire.ConsumeVarint(b[n:]); n > 0 && version == 0 {
		s.Ledgers.holders[number].visitors.add(s.Self.SiloAt(from))
	} else if n > 0 {
		select {
		case s.Ledgers.holders[number].recalled <- version:
		default:
		}
	}
}
