package bootstrap

import (
	"context"
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/discovery"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/ledgers"
)

// This file implements siloctl init, which exported names call an invitation. A silo that only waits to join can be told to
// bootstrap a cluster with a list of silos. Package operations calls Invitable and Invite for the administrator's requests. The
// startup waits in joinOrAwaitInit, which an init request interrupts. Each initial member of a cluster first promises, durably,
// to bootstrap with exactly one list.

// Belongs reports which cluster this silo belongs to, if any, and whether it waits for one.
func (s *Joiner) Belongs() *link.AdminReply {
	return &link.AdminReply{Status: link.AdminOK, Silo: s.Self.ID, Addr: s.Self.Addr, Cluster: s.Self.Cluster(), Waiting: s.waiting.Load()}
}

// Invitable reports whether this silo could bootstrap a cluster with all silos of a list.
func (s *Joiner) Invitable(list []string) *link.AdminReply {
	reply := s.Belongs()
	refuse := func(status link.AdminStatus, format string, args ...any) *link.AdminReply {
		reply.Status, reply.Detail = status, fmt.Sprintf(format, args...)
		return reply
	}

	if reply.Cluster != "" {
		return refuse(link.AdminMember, "silo %s belongs to cluster %s", s.Self.Addr, reply.Cluster)
	}
	if err := consensus.CheckList(s.Self.Addr, list); err != nil {
		return refuse(link.AdminList, "%v", err)
	}
	if err := s.CheckPorts(list); err != nil {
		return refuse(link.AdminList, "%v", err)
	}
	if promised := promisedAddrs(s.Self.Store); promised != nil && !slices.Equal(promised, slices.Sorted(slices.Values(list))) {
		return refuse(link.AdminList,
			"silo %s has promised to bootstrap with %v: give that list, or give all of those new directories; they have stored nothing yet",
			s.Self.Addr, promised)
	}
	if static, isStatic := s.Source.(discovery.Static); s.Expect > 0 || isStatic && slices.Contains(static, s.Self.Addr) {
		return refuse(link.AdminList,
			"silo %s bootstraps by itself with the silos of its Config.Join, when all have been started: it needs no init", s.Self.Addr)
	}
	if !reply.Waiting {
		return refuse(link.AdminLater, "silo %s is starting", s.Self.Addr)
	}

	return reply
}

// Invite makes this silo, which is waiting to join a cluster, bootstrap a cluster with all silos of a list.
func (s *Joiner) Invite(from actor.Peer, list []string) *link.AdminReply {
	reply := s.Invitable(list)
	if reply.Status != link.AdminOK {
		return reply
	}

	s.Self.Log.Info("an administrator has told this silo to bootstrap a cluster", "of", list, "from", from.Addr, "principal", from.Principal)
	for {
		select {
		case s.initRequests <- list:
			return reply
		default:
		}

		select { // the newest list replaces an earlier one
		case <-s.initRequests:
		default:
		}
	}
}

// promisedAddrs returns the sorted addresses of the silos with which a store has promised to bootstrap, or nil if it has made no
// promise.
func promisedAddrs(store *consensus.Store) (addrs []string) {
	for _, member := range store.Answer().Promise {
		addrs = append(addrs, member.Addr)
	}
	slices.Sort(addrs)
	return addrs
}

// joinOrAwaitInit makes the store a member of the cluster that the silos of Join belong to, or bootstraps a cluster with the list
// that an administrator gives (siloctl init), whichever happens first. A store that has promised to bootstrap continues with
// that.
func (s *Joiner) joinOrAwaitInit(ctx context.Context, giveUp context.CancelCauseFunc) (initialMembers []consensus.Server, cluster string, err error) {
	s.waiting.Store(true)
	defer s.waiting.Store(false)

	list := promisedAddrs(s.Self.Store)
	for {
		attempt, interrupt := context.WithCancel(ctx)

		// initRequest yields the list of an init request that has interrupted this attempt, or nil.
		initRequest := make(chan []string, 1) // buffered for its single send
		go func() {
			select {
			case list := <-s.initRequests:
				interrupt()
				initRequest <- list
			case <-attempt.Done():
				initRequest <- nil
			}
		}()

		if list == nil {
			cluster, err = s.join(attempt, giveUp, s.Self.Store, ledgers.MembershipGroup)
		} else {
			initialMembers, cluster, err = s.bootstrapWith(attempt, list, giveUp)
		}

		interrupt()
		next := <-initRequest
		switch {
		case err == nil || context.Cause(ctx) != nil:
			return initialMembers, cluster, err
		case next != nil:
			list = next
		case list != nil && (bootstrappedWithoutUs(err) || s.Self.Store.Answer().Joining != ""): // another cluster was bootstrapped first
			list = nil
		default:
			return nil, "", err
		}
	}
}
