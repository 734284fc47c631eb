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

// This file drains and removes silos. Orders.Serve calls it when it has checked the sender. Each order is refused if it
// would lose data or a majority. A reply with link.AdminLater tells siloctl to ask again.
//
// A drain makes a running silo give its slots away and stop. A removal takes a store out for good, and is refused:
//
//  - while its silo lives, or has the only copy of the events of streams, unless the order has Force;
//  - if the membership log, ledger 0 or another ledger would have no majority that answers. Force does not change that.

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
	Events         wire.EventLog // of streams; nil if there are none
	Rights         *rights.Rights
	Files          *files.Files
	Directory      *logins.Directory // nil without global variables
	Activity       *activity.Log     // nil without a live page
	HasStreams     bool              // Config.Streams is set
	Drain          func()            // has the silo leave
	SetAside       func() []string   // lists the directories that Config.Rejoin has left

	// As in silo.Config.
	Lease    time.Duration
	Accounts deletions.Plan
}

// Admin carries out the orders that require a member of a cluster.
type Admin struct {
	Config
	// Deleter deletes accounts.
	Deleter *deletions.Deleter

	purging   chan struct{}  // one: a lock, held while files are replaced
	lastVisit lingeringVisit // guarded by purging
	swept     commit.Vector  // the erasures of other regions for which FollowErasures has dropped the kept replies
}

// New returns the Admin of an incarnation. It starts nothing.
func New(c Config) *Admin {
	s := &Admin{Config: c, purging: make(chan struct{}, 1)}
	s.Deleter = deletions.New(c.Accounts, c.Hosts, s)
	return s
}

// IsRetired says that nobody needs to wait for the variables of a dead member: it has handed them over, or was removed.
func (s *Admin) IsRetired(m view.Member) bool {
	stores, _ := s.Ledgers.MembershipLog.Members()
	_, member := stores.Find(string(m.ID))
	return !member && stores.Version != 0 || s.Rights.HasHandedOver(m)
}

// drain has this silo leave.
func (s *Admin) drain(from actor.Peer, r *link.AdminRequest) *link.AdminReply {
	table := s.Self.Views.Current()
	own, ok := table.Has(view.Run{ID: s.Self.ID, Incarnation: s.Self.Incarnation})
	switch {
	case r.Silo != s.Self.ID:
		return access.Refused(link.AdminUnknown, "the silo at %s is store %s", s.Self.Addr, s.Self.ID)
	case !ok || own.State == view.Joining:
		return access.Refused(link.AdminLater, "silo %s is joining its cluster", s.Self.Addr)
	}

	if alone := hostedAlone(table, own); own.State == view.Active && len(alone) > 0 {
		return access.Refused(link.AdminAlone,
			"no other active silo hosts %s. Start one first. If those grains may be away, stop this silo like any other process", strings.Join(alone, ", "))
	}
	if own.State == view.Active && isOnlyPossibleVoter(table, own) {
		return access.Refused(link.AdminAlone,
			"no other active silo has a data directory, so none can take this silo's vote. Start one of those that have one first")
	}
	if no := s.keepsEvents(s.Self.ID); no != nil {
		return no
	}

	s.Self.Log.Info("an administrator has this silo leave", "from", from.Addr, "principal", from.Principal)
	s.Drain()
	return &link.AdminReply{Status: link.AdminOK}
}

// isOnlyPossibleVoter reports whether other silos are active, and none of them may vote. They would stop without this silo.
// If it is the only one with a disk, they get the votes when it leaves.
func isOnlyPossibleVoter(table *view.Table, own view.Member) bool {
	others := slices.DeleteFunc(table.Living(), func(o view.Member) bool { return o.ID == own.ID || o.State != view.Active })
	mayVote := func(o view.Member) bool { return table.MayVote(o.ID) }

	return table.Disks() > 1 && len(others) > 0 && !slices.ContainsFunc(others, mayVote)
}

// hostedAlone lists what nobody could take from a silo: the kinds that no other active one hosts.
func hostedAlone(table *view.Table, own view.Member) (alone []string) {
	for _, kind := range own.Kinds {
		if !slices.ContainsFunc(table.Members, func(o view.Member) bool { return o.ID != own.ID && o.State == view.Active && o.Hosts(kind) }) {
			alone = append(alone, kind)
		}
	}

	return alone
}

// removeStore takes a store out of the cluster for good. Only the leader of the membership log does that, and other silos
// pass the order on. The leader only marks the store as expelled, and then removes it step by step, which the asker sees in
// reports. A new leader does not know the mark, so it is asked again.
func (s *Admin) removeStore(ctx context.Context, from actor.Peer, r *link.AdminRequest) *link.AdminReply {
	if !s.Ledgers.MembershipLog.IsLeader() {
		return s.passOn(ctx, r)
	}

	members, _ := s.Ledgers.MembershipLog.Members()
	known, inView := s.Self.Views.Current().Member(r.Silo)
	store, inLog := members.Find(string(r.Silo))
	switch {
	case !inView && !inLog:
		return access.Refused(link.AdminUnknown, "no store %s is a member: it was removed, or never let in", r.Silo)
	case inView && known.Alive() && !r.Force:
		return access.Refused(link.AdminLiving, "silo %s is %s: drain it first; if it cannot be reached, "+
			"wait until the others have found it dead, or force the removal, which cuts its calls off", known.Addr, known.State)
	}

	if !r.Force {
		if no := s.keepsEvents(r.Silo); no != nil {
			return no
		}
	}

	data, _ := s.Ledgers.LedgerLog.Members()
	inLedger, _ := data.Find(string(r.Silo))
	if store.Voter || inLedger.Voter {
		// A voter counts as missing if it has not answered for half a lease.
		since := time.Now().Add(-s.Lease / 2)
		if missing, few := minority(string(s.Self.ID), string(r.Silo), since, members, data); few {
			return s.tooFew(missing, s.Membership.LedAt(since))
		}
	}

	if err := s.Ledgers.Needs(ctx, r.Silo); err != nil { // it may be an election, so the administrator asks again for a while
		return access.Refused(link.AdminLater, "%v. Start the silos that are down, and wait until siloctl status shows the ledger healthy", err)
	}

	// A leader does not remove itself. It steps down, and siloctl asks again.
	if r.Silo == s.Self.ID {
		if err := s.Ledgers.MembershipLog.StepDown(); err != nil {
			return access.Refused(link.AdminLater, "silo %s leads the membership log, and cannot hand that over: %v", s.Self.Addr, err)
		}
		return access.Refused(link.AdminLater, "silo %s has handed over the lead of the membership log", s.Self.Addr)
	}

	if !s.Membership.Expel(r.Silo) {
		return access.Refused(link.AdminLater, "silo %s does not lead the membership log any more", s.Self.Addr)
	}

	s.Self.Log.Info("an administrator has a store removed", "store", string(r.Silo), "from", from.Addr, "principal", from.Principal)
	return &link.AdminReply{Status: link.AdminOK}
}

// minority says whether the membership log (views) or ledger 0 would lack a living majority without one store. It also lists
// the voters that have been silent since a time. It runs on the leader of the membership log, which hears all members of
// that log but may not lead the ledger. So a voter that is only in the ledger may count as missing.
func minority(self, without string, since time.Time, views, ledger consensus.Members) (missing []string, few bool) {
	for _, log := range []consensus.Members{views, ledger} {
		voters, lost := 0, 0
		for _, m := range log.List {
			if !m.Voter || m.ID == without {
				continue
			}

			voters++
			known, _ := views.Find(m.ID)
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

		few = few || 2*(voters-lost) <= voters
	}

	return missing, few
}

// tooFew refuses a removal after which a majority would be missing. Only the leader hears from the others, so one that
// has not led for that long cannot say who does not answer.
func (s *Admin) tooFew(missing []string, led bool) *link.AdminReply {
	if !led {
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

// passOn has the leader of the membership log do what is asked for. Passed marks the request, so that it is passed on only
// once.
func (s *Admin) passOn(ctx context.Context, r *link.AdminRequest) *link.AdminReply {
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

	passed := *r
	passed.Passed = true
	b, err := s.Self.Node.RequestPeer(ctx, actor.Peer{Addr: addr, Silo: true}, link.ServiceAdmin, passed.Append(nil))
	if err != nil {
		return access.Refused(link.AdminLater, "silo %s, which leads the membership log, does not answer: %v", addr, err)
	}

	reply, err := link.DecodeAdminReply(b)
	if err != nil {
		return access.Refused(link.AdminLater, "the answer of %s: %v", addr, err)
	}

	return reply
}

// keepsEvents refuses an administrator's order that would take away the only copy of the events; nil if it does not.
func (s *Admin) keepsEvents(store view.SiloID) *link.AdminReply {
	if !s.HasStreams {
		return nil
	}

	select {
	case <-s.Membership.Serving():
	default:
		return access.Refused(link.AdminLater, "silo %s is joining its cluster", s.Self.Addr)
	}

	keeper, ok := s.Events.(wire.EventKeeper)
	if !ok {
		return nil
	}

	switch alone, err := keeper.KeepsAlone(string(store)); {
	case err != nil:
		return access.Refused(link.AdminLater, "the events of streams may still need it: %v", err)
	case alone:
		return access.Refused(link.AdminAlone, "it has the only copy of the events of streams, and of states that are kept with them. "+
			"Keep it running until they have moved to the other silos. A forced removal gives them up")
	}

	return nil
}

// ServeMigrations is the handler of link.ServiceMigrations.
func (s *Admin) ServeMigrations(ctx context.Context, from actor.Peer, _ []byte) ([]byte, error) {
	if s.Membership.IsServing() && s.Administrators.Include(from) {
		soon, cancel := context.WithTimeout(ctx, identity.AskTimeout)
		defer cancel()
		s.Backfill.Refresh(soon)
	}

	all := s.Backfill.Report()
	if !s.Administrators.Include(from) { // keys and errors may be personal data
		for i := range all {
			all[i].Failures = nil
		}
	}

	return json.Marshal(all)
}
