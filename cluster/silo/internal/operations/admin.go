package operations

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/internal/activity"
	"github.com/martinelli-go/martinelli/cluster/internal/backfill"
	"github.com/martinelli-go/martinelli/cluster/internal/deadletter"
	"github.com/martinelli-go/martinelli/cluster/internal/logins"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/access"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/address"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/deletions"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/feeds"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/files"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/hosts"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/identity"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/ledgers"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/membership"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/rights"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file drains and removes silos. Orders.Serve calls it after checking the sender. A request is refused if it would lose data
// or a majority. A reply with link.AdminLater tells siloctl to ask again.
//
// A drain makes a running silo hand over its slots and stop. A removal takes a store out of the cluster permanently, and is
// refused:
//   - while its silo is alive, or has the only copy of the events of streams, unless the request has Force;
//   - if the membership log, ledger 0 or another ledger would be left without a responsive majority. Force does not override
//     that.

// Config is what [Admin] depends on.
type Config struct {
	Self           *identity.Self
	Membership     *membership.Membership
	Ledgers        *ledgers.Set
	Administrators access.Administrators
	Feeds          *feeds.Feeds
	Letters        *deadletter.Store
	Backfill       *backfill.Service
	Hosts          *hosts.Hosts
	Events         wire.EventLog // the events of streams; nil if there are no streams
	Rights         *rights.Rights
	Files          *files.Files
	Logins         *logins.Registry
	Directory      *logins.Directory // nil without global variables
	Activity       *activity.Log     // nil without a dashboard (package live)
	HasStreams     bool              // Config.Streams is set
	Drain          func()            // makes the silo leave
	SetAside       func() []string   // lists the old directories that Config.Rejoin has left behind

	// As in silo.Config.
	Lease    time.Duration
	Accounts deletions.Plan
}

// Admin executes the administrators' requests that require the silo to be a member of a cluster.
type Admin struct {
	Config
	// Deleter deletes accounts.
	Deleter *deletions.Deleter

	purgeLock         chan struct{}     // capacity 1: a lock, held while files are replaced
	temporaryReplicas lingeringReplicas // guarded by purgeLock
	sweptErasures     commit.Vector     // the erasures of other regions for which FollowErasures has dropped the cached replies
}

// New returns the Admin of an incarnation. It starts nothing.
func New(c Config) *Admin {
	s := &Admin{Config: c, purgeLock: make(chan struct{}, 1)}
	s.Deleter = deletions.New(c.Accounts, c.Hosts, s)
	return s
}

// IsRetired reports whether nobody needs to wait for the variables of a dead member, because it has handed them over or was
// removed.
func (s *Admin) IsRetired(m view.Member) bool {
	stores, _ := s.Ledgers.MembershipLog.Members()
	_, member := stores.Find(string(m.ID))
	return !member && stores.Version != 0 || s.Rights.HasHandedOver(m)
}

// drain makes this silo leave the cluster.
func (s *Admin) drain(from actor.Peer, r *link.AdminRequest) *link.AdminReply {
	table := s.Self.Views.Current()
	own, ok := table.Has(view.Run{ID: s.Self.ID, Incarnation: s.Self.Incarnation})
	switch {
	case r.Silo != s.Self.ID:
		return access.Refused(link.AdminUnknown, "the silo at %s is store %s", s.Self.Addr, s.Self.ID)
	case !ok || own.State == view.Joining:
		return access.Refused(link.AdminLater, "silo %s is joining its cluster", s.Self.Addr)
	}

	if exclusive := exclusivelyHostedKinds(table, own); own.State == view.Active && len(exclusive) > 0 {
		return access.Refused(link.AdminAlone,
			"no other active silo hosts %s. Start one first. If those grains may be away, stop this silo like any other process", strings.Join(exclusive, ", "))
	}
	if own.State == view.Active && isOnlyPossibleVoter(table, own) {
		return access.Refused(link.AdminAlone,
			"no other active silo has a data directory, so none can take this silo's vote. Start one of those that have one first")
	}
	if rejection := s.checkEventCopies(s.Self.ID); rejection != nil {
		return rejection
	}

	s.Self.Log.Info("an administrator drains this silo", "from", from.Addr, "principal", from.Principal)
	s.Drain()
	return &link.AdminReply{Status: link.AdminOK}
}

// isOnlyPossibleVoter reports whether other silos are active, and none of them may vote. They would stop without this silo. If
// this silo is the only one with a disk, the others become Raft voters when it leaves.
func isOnlyPossibleVoter(table *view.Table, own view.Member) bool {
	others := slices.DeleteFunc(table.Living(), func(o view.Member) bool { return o.ID == own.ID || o.State != view.Active })
	mayVote := func(o view.Member) bool { return table.MayVote(o.ID) }

	return table.Disks() > 1 && len(others) > 0 && !slices.ContainsFunc(others, mayVote)
}

// exclusivelyHostedKinds returns the kinds that no silo could take over from own, because no other active silo hosts them.
func exclusivelyHostedKinds(table *view.Table, own view.Member) (kinds []string) {
	for _, kind := range own.Kinds {
		if !slices.ContainsFunc(table.Members, func(o view.Member) bool { return o.ID != own.ID && o.State == view.Active && o.Hosts(kind) }) {
			kinds = append(kinds, kind)
		}
	}

	return kinds
}

// removeStore takes a store out of the cluster permanently. Only the leader of the membership log does that, so other silos
// forward the request. The leader only marks the store as expelled, and then removes it step by step, which the caller can follow
// in reports. A new leader does not know that the store was expelled, so the caller asks again.
func (s *Admin) removeStore(ctx context.Context, from actor.Peer, r *link.AdminRequest) *link.AdminReply {
	if !s.Ledgers.MembershipLog.IsLeader() {
		return s.forwardToLeader(ctx, r)
	}

	members, _ := s.Ledgers.MembershipLog.Members()
	known, inView := s.Self.Views.Current().Member(r.Silo)
	store, inLog := members.Find(string(r.Silo))
	switch {
	case !inView && !inLog:
		return access.Refused(link.AdminUnknown, "no store %s is a member: it was removed, or never admitted", r.Silo)
	case inView && known.Alive() && !r.Force:
		return access.Refused(link.AdminLiving, "silo %s is %s: drain it first; if it cannot be reached, "+
			"wait until the others have found it dead, or force the removal, which cuts its calls off", known.Addr, known.State)
	}

	if !r.Force {
		if rejection := s.checkEventCopies(r.Silo); rejection != nil {
			return rejection
		}
	}

	ledgerMembers, _ := s.Ledgers.LedgerLog.Members()
	inLedger, _ := ledgerMembers.Find(string(r.Silo))
	if store.Voter || inLedger.Voter {
		// A voter counts as missing if it has not answered for half a lease.
		since := time.Now().Add(-s.Lease / 2)
		if missing, lacksMajority := checkMajority(string(s.Self.ID), string(r.Silo), since, members, ledgerMembers); lacksMajority {
			return s.refuseNoMajority(missing, s.Membership.LedAt(since))
		}
	}

	if err := s.Ledgers.Needs(ctx, r.Silo); err != nil { // the cause may be an election, so siloctl retries for a while
		return access.Refused(link.AdminLater, "%v. Start the silos that are down, and wait until siloctl status shows the ledger healthy", err)
	}

	// A leader does not remove itself. It steps down, and siloctl asks again.
	if r.Silo == s.Self.ID {
		if err := s.Ledgers.MembershipLog.StepDown(); err != nil {
			return access.Refused(link.AdminLater, "silo %s leads the membership log, and cannot hand that over: %v", s.Self.Addr, err)
		}
		return access.Refused(link.AdminLater, "silo %s has handed over the leadership of the membership log", s.Self.Addr)
	}

	if !s.Membership.Expel(r.Silo) {
		return access.Refused(link.AdminLater, "silo %s does not lead the membership log any more", s.Self.Addr)
	}

	s.Self.Log.Info("an administrator removes a store", "store", string(r.Silo), "from", from.Addr, "principal", from.Principal)
	return &link.AdminReply{Status: link.AdminOK}
}

// checkMajority reports whether the membership log or ledger 0 would lack a live majority without one store. It also lists the
// voters that have been silent since the given time. It runs on the leader of the membership log, which hears from all members of
// that log, but may not lead the ledger. So a voter that is only in the ledger may count as missing.
func checkMajority(self, excluded string, since time.Time, logMembers, ledger consensus.Members) (missing []string, lacksMajority bool) {
	for _, log := range []consensus.Members{logMembers, ledger} {
		voters, lost := 0, 0
		for _, m := range log.List {
			if !m.Voter || m.ID == excluded {
				continue
			}

			voters++
			known, _ := logMembers.Find(m.ID)
			if m.ID == self || m.LastContact.After(since) || known.LastContact.After(since) {
				continue
			}

			lost++
			addr, err := address.OfSilo(m.Addr)
			if err != nil {
				addr = m.Addr
			}
			if !slices.Contains(missing, addr) {
				missing = append(missing, addr)
			}
		}

		lacksMajority = lacksMajority || 2*(voters-lost) <= voters
	}

	return missing, lacksMajority
}

// refuseNoMajority refuses a removal that would leave no majority. Only the leader hears from the other silos, so a silo that has
// not led for long enough cannot tell which of them do not answer.
func (s *Admin) refuseNoMajority(missing []string, ledLongEnough bool) *link.AdminReply {
	if !ledLongEnough {
		return access.Refused(link.AdminLater, "silo %s has just begun to lead the membership log, and has not heard from %s yet", s.Self.Addr, orNone(missing))
	}
	return access.Refused(link.AdminMajority,
		"without it, nothing could be decided any more, because %s do not answer. Start those again from their directories first", orNone(missing))
}

func orNone(names []string) string {
	if len(names) == 0 {
		return "none"
	}
	return strings.Join(names, ", ")
}

// forwardToLeader forwards a request to the leader of the membership log. It sets the request's field Passed, so that the request
// is forwarded only once.
func (s *Admin) forwardToLeader(ctx context.Context, r *link.AdminRequest) *link.AdminReply {
	leader, ok := s.Ledgers.MembershipLog.Leader()
	switch {
	case r.Passed:
		return access.Refused(link.AdminLater, "silo %s does not lead the membership log", s.Self.Addr)
	case !ok:
		return access.Refused(link.AdminLater, "silo %s knows no leader of the membership log: a majority of the voting silos must be up", s.Self.Addr)
	}

	addr, err := address.OfSilo(leader.Addr)
	if err != nil {
		return access.Refused(link.AdminLater, "the address of the membership log's leader: %v", err)
	}

	forwarded := *r
	forwarded.Passed = true
	b, err := s.Self.Node.RequestPeer(ctx, actor.Peer{Addr: addr, Silo: true}, link.ServiceAdmin, forwarded.Append(nil))
	if err != nil {
		return access.Refused(link.AdminLater, "silo %s, which leads the membership log, does not answer: %v", addr, err)
	}

	reply, err := link.DecodeAdminReply(b)
	if err != nil {
		return access.Refused(link.AdminLater, "the answer of %s: %v", addr, err)
	}

	return reply
}

// checkEventCopies returns a reply that refuses to remove a store if that would take away the only copy of the events, and otherwise nil.
func (s *Admin) checkEventCopies(store view.SiloID) *link.AdminReply {
	if !s.HasStreams {
		return nil
	}

	select {
	case <-s.Membership.Serving():
	default:
		return access.Refused(link.AdminLater, "silo %s is joining its cluster", s.Self.Addr)
	}

	eventStorage, ok := s.Events.(wire.EventKeeper)
	if !ok {
		return nil
	}

	switch hasOnlyCopy, err := eventStorage.KeepsAlone(string(store)); {
	case err != nil:
		return access.Refused(link.AdminLater, "the events of streams may still need it: %v", err)
	case hasOnlyCopy:
		return access.Refused(link.AdminAlone, "it has the only copy of the events of streams, and of states that are kept with them. "+
			"Keep it running until they have moved to the other silos. A forced removal gives them up")
	}

	return nil
}

// ServeMigrations is the handler of link.ServiceMigrations.
func (s *Admin) ServeMigrations(ctx context.Context, from actor.Peer, _ []byte) ([]byte, error) {
	if s.Membership.IsServing() && s.Administrators.Include(from) {
		refreshCtx, cancel := context.WithTimeout(ctx, identity.AskTimeout)
		defer cancel()
		s.Backfill.Refresh(refreshCtx)
	}

	all := s.Backfill.Report()
	if !s.Administrators.Include(from) { // keys and errors may be personal data
		for i := range all {
			all[i].Failures = nil
		}
	}

	return json.Marshal(all)
}
