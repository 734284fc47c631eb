package consensus

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/martinelli-go/martinelli/cluster/internal/idle"
)

// This file implements membership changes, which the leader makes one store at a time. Add, Promote, Demote and Remove all call
// changeMembers. It takes Group.changeLock, checks that the caller has seen the newest configuration, and submits the change to
// raft. The caller decides which stores should be members or voters. Config.disabled has the switches with which tests turn safety
// rules off.

// MembersChanged reports that a change was based on an outdated configuration. Nothing was done: call Members, and decide again.
type MembersChanged struct {
	Decided uint64 // the Members.Version that the change was based on
	Now     uint64 // the newest version that is applied here; equal to Decided if the newer change is not applied yet
}

func (e *MembersChanged) Error() string {
	return fmt.Sprintf("the members have changed since version %d, it is %d or later now: decide again", e.Decided, e.Now)
}

// BadChange reports an invalid membership change. Nothing was done.
type BadChange struct{ ID, Reason string }

func (e *BadChange) Error() string { return fmt.Sprintf("membership of store %q: %s", e.ID, e.Reason) }

// AddressTaken reports that another member has the address of the store that is being added or moved. Nothing was done. If the
// other member is the store's predecessor, whose data directory was lost, remove that member first.
type AddressTaken struct{ Addr, By string }

func (e *AddressTaken) Error() string {
	return fmt.Sprintf("address %s belongs to store %s: remove that store first, or give this silo another address", e.Addr, e.By)
}

// NotCaughtUp reports that a store cannot become a voter yet, because it would count towards the quorum without being able to
// acknowledge entries. Nothing was done; try again later.
type NotCaughtUp struct {
	ID          string
	Behind      uint64    // in entries of the raft log
	LastContact time.Time // zero if the store has never responded
}

func (e *NotCaughtUp) Error() string {
	if e.LastContact.IsZero() {
		return fmt.Sprintf("store %s cannot vote yet: it has not answered this leader", e.ID)
	}
	return fmt.Sprintf("store %s cannot vote yet: it is %d log entries behind and answered last at %s", e.ID, e.Behind, e.LastContact.Format(time.TimeOnly))
}

// maxPromotionLag is the number of log entries that a store may be behind when it is promoted. About that many are in flight
// under load.
const maxPromotionLag = 512

// Add adds a store as a nonvoter, or updates the address of a member without changing its right to vote. The store need not be
// reachable yet; as soon as it is, it receives the log or a snapshot. A store must have promised to join this cluster before it
// is added. [Group.Admit] checks that.
//
// Add, Promote, Demote and Remove must be called on the leader. baseVersion is the Members.Version that the caller based its
// decision on. If there is a newer configuration, the change is rejected with *MembersChanged, so only the first of two changes
// based on the same version succeeds. A change that is already in effect succeeds at no cost. Once a change is done, Members on
// this replica reflects it.
//
// An error that matches [ErrInDoubt] means that the change may happen, now or later: check Members under the next leader. Any
// other error means that nothing has happened and nothing will: ErrNotLeader, ErrNotSubmitted, ErrClosed, ErrRemoved,
// *MembersChanged, *BadChange, *AddressTaken, *NotCaughtUp. A change costs one log entry, and changes run one at a time.
func (g *Group) Add(ctx context.Context, s Server, baseVersion uint64) error {
	return g.changeMembers(ctx, baseVersion, func(members Members) (changeRequest, error) {
		if s.ID == "" || s.Addr == "" || len(s.ID) > maxStoreID {
			return nil, &BadChange{s.ID, fmt.Sprintf("an id of 1 to %d bytes and an address are needed, not %q at %q", maxStoreID, s.ID, s.Addr)}
		}

		for _, m := range members.List {
			switch {
			case m.Server == s:
				return nil, nil
			case m.Addr == s.Addr:
				return nil, &AddressTaken{Addr: s.Addr, By: m.ID}
			}
		}

		// For a voter, AddNonvoter changes only the address.
		return func(prev uint64, timeout time.Duration) raft.IndexFuture {
			return g.raft.AddNonvoter(raft.ServerID(s.ID), raft.ServerAddress(s.Addr), prev, timeout)
		}, nil
	})
}

// Promote makes a member a voter. It fails with *NotCaughtUp while the store does not respond or lags behind, because a voter
// that cannot acknowledge entries weakens the group. See Add for baseVersion and errors.
func (g *Group) Promote(ctx context.Context, id string, baseVersion uint64) error {
	return g.changeMembers(ctx, baseVersion, func(members Members) (changeRequest, error) {
		m, ok := members.Find(id)
		switch {
		case !ok:
			return nil, &BadChange{id, "it is not a member: add it first"}
		case m.Voter:
			return nil, nil
		case !m.CaughtUp && !g.cfg.disabled.promotions.On():
			return nil, &NotCaughtUp{ID: id, Behind: m.Behind, LastContact: m.LastContact}
		}

		return func(prev uint64, timeout time.Duration) raft.IndexFuture {
			return g.raft.AddVoter(raft.ServerID(id), raft.ServerAddress(m.Addr), prev, timeout)
		}, nil
	})
}

// Demote makes a voter a nonvoter. A leader that demotes itself steps down when the change is committed. The last voter cannot be
// demoted (*BadChange). See Add for baseVersion and errors.
func (g *Group) Demote(ctx context.Context, id string, baseVersion uint64) error {
	return g.changeMembers(ctx, baseVersion, func(members Members) (changeRequest, error) {
		m, ok := members.Find(id)
		switch {
		case !ok:
			return nil, &BadChange{id, "it is not a member"}
		case !m.Voter:
			return nil, nil
		case members.Voters() == 1:
			return nil, &BadChange{id, "it is the only voter: promote another first"}
		}

		return func(prev uint64, timeout time.Duration) raft.IndexFuture {
			return g.raft.DemoteVoter(raft.ServerID(id), prev, timeout)
		}, nil
	})
}

// Remove permanently removes a store from the group. A store that is offline learns of its removal when it comes back. A leader
// that removes itself steps down when the change is committed, and the remaining voters elect a new leader. The last voter cannot
// be removed (*BadChange). See Add for baseVersion and errors.
func (g *Group) Remove(ctx context.Context, id string, baseVersion uint64) error {
	return g.changeMembers(ctx, baseVersion, func(members Members) (changeRequest, error) {
		m, ok := members.Find(id)
		switch {
		case !ok:
			return nil, nil
		case m.Voter && members.Voters() == 1:
			return nil, &BadChange{id, "it is the only voter: promote another first"}
		}

		return func(prev uint64, timeout time.Duration) raft.IndexFuture {
			return g.raft.RemoveServer(raft.ServerID(id), prev, timeout)
		}, nil
	})
}

// changeRequest submits a change to raft. Raft refuses it unless prev is the index of the newest configuration. timeout bounds
// the wait for raft to accept it.
type changeRequest func(prev uint64, timeout time.Duration) raft.IndexFuture

// changeMembers makes one membership change. buildRequest receives the members at baseVersion, and returns the request, or nil if
// nothing needs to change. Raft accepts whatever buildRequest accepts, unless the log has a newer configuration.
func (g *Group) changeMembers(ctx context.Context, baseVersion uint64, buildRequest func(Members) (changeRequest, error)) error {
	if err := ctx.Err(); err != nil {
		return &NotSubmitted{Cause: err}
	}
	if g.isClosed() {
		return ErrClosed
	}

	select {
	case g.changeLock <- struct{}{}:
		defer func() { <-g.changeLock }()
	case <-ctx.Done():
		return &NotSubmitted{Cause: ctx.Err()}
	case <-g.closed:
		return ErrClosed
	}

	if err := g.awaitEstablished(ctx); err != nil {
		return err
	}

	members, _ := g.Members()
	if baseVersion != members.Version && !g.cfg.disabled.versions.On() {
		return &MembersChanged{Decided: baseVersion, Now: members.Version}
	}

	submit, err := buildRequest(members)
	if err != nil || submit == nil {
		return err
	}

	if g.cfg.disabled.versions.On() {
		baseVersion = 0 // raft then skips its version check
	}

	return g.submitChange(ctx, baseVersion, submit)
}

// submitChange submits a change and waits for raft's answer. If the wait ends first, the change is in doubt.
func (g *Group) submitChange(ctx context.Context, baseVersion uint64, submit changeRequest) error {
	g.cfg.Lull.Stir(idle.AfterChange) // in tests, keeps the clock from skipping idle time for a while
	timeout := enqueueTimeout
	if deadline, ok := ctx.Deadline(); ok {
		timeout = max(min(timeout, time.Until(deadline)), time.Millisecond)
	}

	result := make(chan error, 1)
	go func() { // ends when raft shuts down, at the latest
		future := withShutdown(submit(baseVersion, timeout), g.raftStopped)
		err := future.Error()
		result <- g.classifyChange(err, future.Index(), baseVersion)
	}()

	select {
	case err := <-result:
		return err
	case <-ctx.Done():
	case <-g.failed:
		return &InDoubt{Cause: g.fsmAdapter.failure()}
	case <-g.done:
		return &InDoubt{Cause: raft.ErrRaftShutdown}
	}

	select {
	case err := <-result: // if both are ready, prefer the outcome
		return err
	default:
		return &InDoubt{Cause: ctx.Err()}
	}
}

// classifyChange translates raft's result for a membership change into this package's errors. index is zero if the change was
// never appended.
func (g *Group) classifyChange(err error, index, baseVersion uint64) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipTransferInProgress), errors.Is(err, raft.ErrEnqueueTimeout):
		return classify(err, g.leaderOtherThanSelf())
	case index == 0 && errors.Is(err, raft.ErrRaftShutdown):
		return ErrClosed
	case index == 0: // buildRequest (see changeMembers) has excluded raft's other reasons to refuse, so the log has a newer configuration
		members, _ := g.memberTracker.members()
		return &MembersChanged{Decided: baseVersion, Now: members.Version}
	}

	return &InDoubt{Cause: err}
}

// awaitEstablished waits while this replica is a newly elected leader. It returns nil once the leader has applied everything that
// was committed before its term, including its predecessors' configurations.
func (g *Group) awaitEstablished(ctx context.Context) error {
	for {
		_, changed := g.Leadership()
		if err := g.checkProposable(); !errors.Is(err, errNotEstablished) {
			return err
		}

		select {
		case <-changed:
		case <-ctx.Done():
			return &NotSubmitted{Cause: ctx.Err()}
		case <-g.closed:
			return ErrClosed
		}
	}
}
