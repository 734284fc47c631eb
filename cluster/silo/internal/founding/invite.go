package founding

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

// This file implements siloctl init. A silo that only waits to join can be told to found a cluster with a list of silos.
// Package operations calls Invitable and Invite for the administrator's requests. The start waits in joinOrFound, which an
// invitation interrupts.

// Belongs says which cluster this silo belongs to, if any, and whether it waits for one.
func (s *Joiner) Belongs() *link.AdminReply {
	return &link.AdminReply{Status: link.AdminOK, Silo: s.Self.ID, Addr: s.Self.Addr, Cluster: s.Self.Cluster(), Waiting: s.waits.Load()}
}

// Invitable says whether this silo could found a cluster with all of a list.
func (s *Joiner) Invitable(list []string) *link.AdminReply {
	reply := s.Belongs()
	no := func(status link.AdminStatus, format string, args ...any) *link.AdminReply {
		reply.Status, reply.Detail = status, fmt.Sprintf(format, args...)
		return reply
	}

	if reply.Cluster != "" {
		return no(link.AdminMember, "silo %s belongs to cluster %s", s.Self.Addr, reply.Cluster)
	}
	if err := consensus.CheckList(s.Self.Addr, list); err != nil {
		return no(link.AdminList, "%v", err)
	}
	if err := s.CheckPorts(list); err != nil {
		return no(link.AdminList, "%v", err)
	}
	if promised := promisedWith(s.Self.Store); promised != nil && !slices.Equal(promised, slices.Sorted(slices.Values(list))) {
		return no(link.AdminList,
			"silo %s has promised to found with %v: give that list, or give all of those new directories; they have stored nothing yet", s.Self.Addr, promised)
	}
	if written, is := s.Source.(discovery.Static); s.Expect > 0 || is && slices.Contains(written, s.Self.Addr) {
		return no(link.AdminList, "silo %s founds by itself with the silos of its Config.Join, when all have been started: it needs no init", s.Self.Addr)
	}
	if !reply.Waiting {
		return no(link.AdminLater, "silo %s is starting", s.Self.Addr)
	}

	return reply
}

// Invite has this silo, which waits for a cluster to join, found one with all of a list.
func (s *Joiner) Invite(from actor.Peer, list []string) *link.AdminReply {
	reply := s.Invitable(list)
	if reply.Status != link.AdminOK {
		return reply
	}

	s.Self.Log.Info("an administrator has this silo found a cluster", "of", list, "from", from.Addr, "principal", from.Principal)
	for {
		select {
		case s.invited <- list:
			return reply
		default:
		}

		select { // the newest one counts
		case <-s.invited:
		default:
		}
	}
}

// promisedWith lists, sorted, the silos with which a store has promised to found; nil where it has not.
func promisedWith(store *consensus.Store) (addrs []string) {
	for _, founder := range store.Answer().Promise {
		addrs = append(addrs, founder.Addr)
	}
	slices.Sort(addrs)
	return addrs
}

// joinOrFound makes the store a member of the cluster that the silos of Join belong to, or founds one with the
// list that an administrator gives (siloctl init), whichever is there first. A store that has promised to found goes
// on with that.
func (s *Joiner) joinOrFound(ctx context.Context, giveUp context.CancelCauseFunc) (founders []consensus.Server, cluster string, err error) {
	s.waits.Store(true)
	defer s.waits.Store(false)

	list := promisedWith(s.Self.Store)
	for {
		attempt, interrupt := context.WithCancel(ctx)

		// told yields the list of an invitation that has interrupted this attempt, or nil.
		told := make(chan []string, 1) // one: sent once
		go func() {
			select {
			case list := <-s.invited:
				interrupt()
				told <- list
			case <-attempt.Done():
				told <- nil
			}
		}()

		if list == nil {
			cluster, err = s.join(attempt, giveUp, s.Self.Store, ledgers.MembershipGroup)
		} else {
			founders, cluster, err = s.agree(attempt, list, giveUp)
		}

		interrupt()
		next := <-told
		switch {
		case err == nil || context.Cause(ctx) != nil:
			return founders, cluster, err
		case next != nil:
			list = next
		case list != nil && (tooLate(err) || s.Self.Store.Answer().Joining != ""): // another cluster was there first
			list = nil
		default:
			return nil, "", err
		}
	}
}
