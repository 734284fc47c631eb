package bootstrap

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/address"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/identity"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/ledgers"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/membership"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/restore"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// This file runs on silos that already belong to a cluster. They answer the join requests of stores that want to join a log
// (link.ServiceAdmit). The first byte of a join request is the number of the Raft group. A silo that has moved to another address
// repeats its join request, so that the leaders learn its address.

// AdmissionConfig is what [Admission] depends on.
type AdmissionConfig struct {
	Self          *identity.Self
	Restore       *restore.Restore
	Joiner        *Joiner
	Membership    *membership.Membership
	MembershipLog *consensus.Group // the log of the membership
	LedgerLog     *consensus.Group // the log of ledger 0
	OwnFiles      func() bool      // whether this silo has files that no other silo could reach

	// As in silo.Config.
	Rejoin bool
}

// Admission admits stores to the two logs that all silos have.
type Admission struct {
	AdmissionConfig
	groups     map[byte]*consensus.Group // by number
	lastTooOld atomic.Value              // the id of the store that was last refused for its release
}

// NewAdmission returns the Admission of an incarnation. It starts nothing.
func NewAdmission(c AdmissionConfig) *Admission {
	return &Admission{AdmissionConfig: c, groups: map[byte]*consensus.Group{ledgers.MembershipGroup: c.MembershipLog, ledgers.LedgerGroup: c.LedgerLog}}
}

var errBootstrapping = actor.Refuse("the cluster is still being bootstrapped")

// unsharedFilesMessage is the refusal of a silo that must remain the only one in its cluster. The joining silo recognizes this
// text, and gives up.
const unsharedFilesMessage = "the cluster's only silo keeps its files to itself. Restore a backup with Config.Files set, and join that cluster"

// Admitting returns the handler of link.ServiceAdmit. The parameter admission returns nil until the logs are open.
func Admitting(admission func() *Admission) actor.Handler {
	return func(ctx context.Context, from actor.Peer, payload []byte) ([]byte, error) {
		if !from.Silo {
			return nil, identity.ErrSilosOnly
		}
		if s := admission(); s != nil {
			return s.serve(ctx, from, payload)
		}

		return nil, errBootstrapping
	}
}

// serve answers a silo that wants to be a member of a log. A silo that does not lead the log forwards the request.
func (s *Admission) serve(ctx context.Context, from actor.Peer, payload []byte) ([]byte, error) {
	if len(payload) == 0 || s.groups[payload[0]] == nil {
		return nil, actor.Refuse("there is no such group here")
	}

	a, err := consensus.DecodeApplication(payload[1:])
	if err != nil {
		return nil, err
	}

	group := s.groups[payload[0]]
	if s.Restore.Active() {
		return nil, errBootstrapping
	}
	if a.ID != string(s.Self.ID) && s.OwnFiles() {
		return nil, actor.Refuse(unsharedFilesMessage)
	}

	// The joining silo's build must be from the release before this silo's, or from a newer one, and must know the format that
	// the cluster writes.
	if a.Format < view.Oldest || s.Self.IsOldApplicant(a.ID) {
		err := &view.TooOld{Addr: from.Addr}
		if s.lastTooOld.Swap(a.ID) != a.ID { // the joining silo keeps retrying, so log only once
			s.Self.Log.Warn("a silo was refused admission", "error", err)
		}
		return nil, actor.Refuse(err.Error())
	}

	t := s.Self.Views.Current()
	// AdmitsAt refuses a build that does not support the cluster's format. HasCopy reports whether a store has a replica of
	// ledger 0.
	if err := t.AdmitsAt(t.FormatOf(s.Membership.HasCopy), view.SiloID(a.ID), a.Format); err != nil {
		return nil, actor.Refuse(err.Error())
	}

	admission, err := group.Admit(ctx, a)
	// Another member has the joining silo's address. Membership.Vacate frees it if that member is dead or has moved. That is done
	// for a store that has been a member (Joined), and for a new one only with Config.Rejoin.
	if errors.As(err, new(*consensus.AddressTaken)) && (a.Joined || s.Rejoin) && s.Membership.Vacate(ctx, group, a.Server) {
		admission, err = group.Admit(ctx, a)
	}

	if notLeader := (*consensus.NotLeader)(nil); errors.As(err, &notLeader) && notLeader.Leader.Addr != "" {
		addr, addrErr := address.OfSilo(notLeader.Leader.Addr)
		if addrErr != nil || addr == from.Addr {
			return nil, err
		}
		return s.Self.Node.RequestPeer(ctx, actor.Peer{Addr: addr, Silo: true}, link.ServiceAdmit, payload)
	}

	if err != nil {
		return nil, err
	}

	return consensus.EncodeAdmission(admission)
}

// Readmit repeats the join request whenever this silo knows no leader of a log, until ctx ends. The silo may have moved, so that
// the leader cannot reach it. Any silo that gets the request forwards it.
func (s *Admission) Readmit(ctx context.Context) {
	delay := readmitEvery
	if s.Self.Before.Addr != s.Self.Addr {
		delay = readmitDelayAfterMove // the other silos may have moved, too
	}

	for ; ; delay = readmitEvery {
		s.Self.Views.Lull.Await(ctx.Done())
		if !backoff.Sleep(ctx, delay) {
			return
		}

		for number, group := range s.groups {
			if _, known := group.Leader(); !known {
				s.readmitTo(ctx, number, group)
			}
		}
	}
}

// readmitEvery is longer than an election takes. readmitDelayAfterMove is how long a silo that has moved waits before its first
// join request.
const readmitEvery, readmitDelayAfterMove = 2 * time.Second, 100 * time.Millisecond

// readmitTo sends the join request for one log to the seeds and the log's members, until one of them answers.
func (s *Admission) readmitTo(ctx context.Context, number byte, group *consensus.Group) {
	// The deadline begins after the lookup, because a slow name server would otherwise use it up each time.
	addrs, _, _ := s.Joiner.resolveJoin(ctx) // after an error, the addresses that the log knows may suffice

	ctx, cancel := context.WithTimeout(ctx, readmitEvery)
	defer cancel()

	ownLogAddr, err := address.OfLog(s.Self.Addr)
	if err != nil {
		return // the address was validated at startup
	}

	store := s.Self.Store
	if number == ledgers.LedgerGroup {
		store, err = s.Self.Store.Part(ledgers.LedgerPart)
		if err != nil {
			return
		}
	}

	a := store.Application(ownLogAddr)
	a.Format = view.Format
	b, err := consensus.EncodeApplication(a)
	if err != nil {
		return
	}

	members, _ := group.Members()
	for _, m := range members.List {
		if addr, err := address.OfSilo(m.Addr); err == nil {
			addrs = append(addrs, addr)
		}
	}

	slices.Sort(addrs)
	addrs, _, _ = s.Joiner.probeSeeds(ctx, s.Joiner.withoutSelf(slices.Compact(addrs)), s.Self.Cluster())
	for _, addr := range addrs {
		answer, err := s.Self.Node.RequestPeer(ctx, actor.Peer{Addr: addr, Silo: true}, link.ServiceAdmit, append([]byte{number}, b...))
		if err != nil {
			continue
		}

		// A store that was removed while it was down normally learns that from the members that it knows. But they may be gone
		// too.
		admission, err := consensus.DecodeAdmission(answer)
		removed := err == nil && admission.Standing == consensus.Removed && admission.ClusterID == s.Self.Cluster()
		if removed && members.Self != consensus.Removed && !s.Membership.IsServing() {
			s.Self.Dismiss() // the store can never be a member again, so this stops the silo
		}

		return
	}
}
