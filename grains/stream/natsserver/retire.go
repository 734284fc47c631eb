package natsserver

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// This file retires the servers of silos that leave in a scale-down: the meta leader moves their replicas, and removes their
// votes. A silo that stops cannot know whether it will return, and retiring is too expensive for every restart. So a server is
// marked in serverSet.Retiring in only two cases:
//
//   - The servers that stay would be a minority of the voters, or of the replicas of a stream. A stopping silo detects that,
//     marks all servers that do not stay, and keeps its own server running until it is retired (handover.go).
//   - Its silo has departed: it has been down for longer than a restart takes. The leader marks the server.
//
// A server loses its vote only when a majority of each stream's replicas is complete on the servers that remain. They then have
// every acknowledged event. If its silo returns, it is a standby (a non-voting server) until NATS readmits it, and then joins
// without data.

const (
	// minRemaining is how many servers must remain when others retire. Fewer could not store three replicas.
	minRemaining = 3
	// readmitDelay is how long NATS refuses a server that was removed from the meta group.
	readmitDelay = 5 * time.Minute
)

// FollowSilos is for silos. The function states returns the store ids of the silos that are running and are not leaving, and of
// those that have departed. It returns none while the silo does not know them, or while the cluster has silos of release 0.5.
func (s *supervisor) FollowSilos(states func() (staying, departed []string)) {
	s.siloStates.Store(&states)
}

// silos calls the function that was passed to FollowSilos, if any.
func (s *supervisor) silos() (staying, departed []string) {
	states := s.siloStates.Load()
	if states == nil {
		return nil, nil
	}

	return (*states)()
}

// intersect returns the ids that are also in others.
func intersect(ids, others []string) []string {
	return slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return !slices.Contains(others, id) })
}

// without returns the ids that are not in others.
func without(ids, others []string) []string {
	return slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return slices.Contains(others, id) })
}

// isRetired reports whether a server has retired, and has not joined again.
func (set serverSet) isRetired(id string) bool {
	_, recorded := set.Retired[id]
	return recorded && !slices.Contains(set.Servers, id)
}

// awaitsReadmission reports whether a server has retired so recently that NATS would refuse it.
func (set serverSet) awaitsReadmission(id string) bool {
	return set.isRetired(id) && time.Since(set.Retired[id]) < readmitDelay
}

// dueToRetire returns the new value of Retiring. It adds the departed servers, and drops the servers whose silos have returned
// while they still vote. The result is empty if too few servers would remain.
func (set serverSet) dueToRetire(staying, departed, voters, removed []string) []string {
	returned := intersect(staying, voters)
	due := intersect(set.Servers, slices.Concat(without(set.Retiring, returned), departed))
	if len(without(set.Servers, slices.Concat(due, removed))) < minRemaining {
		return nil
	}

	return due
}

// withRetired returns the set after the servers in Retiring have lost their votes.
func (set serverSet) withRetired(members map[string]string) serverSet {
	retired := map[string]time.Time{}
	maps.Copy(retired, set.Retired)
	maps.DeleteFunc(retired, func(id string, _ time.Time) bool { return members[id] == "" || !set.isRetired(id) })
	for _, id := range set.Retiring {
		retired[id] = time.Now().UTC()
	}

	if slices.Contains(set.Retiring, set.Joining) {
		set.Joining = ""
	}
	set.Servers = without(set.Servers, set.Retiring)
	set.Retiring = nil
	set.Retired = retired

	return set
}

// retire takes the next step in retiring servers. Only the leader's silo calls it. changed reports that the set or the leader
// has changed, so the caller's information is out of date.
func (s *supervisor) retire(set serverSet, replace func(serverSet) error, members map[string]string, removed []string, l layout) (changed bool, err error) {
	staying, departed := s.silos()
	if len(staying) == 0 {
		return false, nil
	}

	if due := set.dueToRetire(staying, departed, l.voters.all, removed); !slices.Equal(due, set.Retiring) {
		set.Retiring = due
		return true, replace(set)
	}
	if len(set.Retiring) == 0 {
		return false, nil
	}

	remaining := without(set.Servers, slices.Concat(set.Retiring, removed))
	ready := intersect(remaining, l.voters.ready)
	if 2*len(ready) <= len(remaining) {
		return false, fmt.Errorf("the servers of departing silos keep their votes, because only %d of the %d others answer", len(ready), len(remaining))
	}
	if slices.Contains(set.Retiring, s.site.Store) {
		return true, s.transferLeadership(ready[0])
	}

	haveMajorities, err := s.ensureStreamMajorities(l, remaining)
	if !haveMajorities || err != nil {
		return false, err
	}
	if err := s.removeServers(remaining); err != nil {
		return false, err
	}

	return true, replace(set.withRetired(members))
}

// isCompleteOn reports whether the given servers can continue a stream by themselves. They must have a majority of its replicas,
// one of them with every acknowledged event. The other replicas need only be nearly current (peers.nearlyCurrent), because while
// events keep coming, NATS reports only the fastest follower as current. That is not enough while a replica is moving between
// servers, because a nearly current replica may then be new.
func (p peers) isCompleteOn(servers []string) bool {
	current := len(intersect(p.ready, servers))
	usable := current
	if !p.moving {
		usable += len(intersect(p.nearlyCurrent, servers))
	}

	return current > 0 && 2*usable > len(p.all)
}

// ensureStreamMajorities reports whether a majority of each stream's replicas is complete on the remaining servers. It starts to
// move one replica of each stream that has too few replicas there. All streams move at once, because the silos that stop have
// only seconds.
func (s *supervisor) ensureStreamMajorities(l layout, remaining []string) (haveMajorities bool, err error) {
	load := l.load()
	haveMajorities = l.allListed
	for _, p := range l.streams {
		if p.isCompleteOn(remaining) {
			continue
		}

		haveMajorities = false
		remainingReplicas := intersect(p.all, remaining)
		targets := without(intersect(remaining, l.voters.ready), p.all)
		sources := intersect(without(p.all, remaining), slices.Concat(p.ready, p.nearlyCurrent))
		if p.moving || 2*len(remainingReplicas) > len(p.all) || len(targets) == 0 || len(sources) == 0 {
			continue
		}

		sameZone := func(id string) int { return len(l.zones.in(l.zones[id], remainingReplicas)) }
		target := slices.MinFunc(targets, func(a, b string) int { return cmp.Or(sameZone(a)-sameZone(b), load[a]-load[b]) })
		load[target]++
		err = errors.Join(err, s.moveReplica(p.stream, sources[0], target))
	}

	return haveMajorities, err
}

// transferLeadership makes another server the meta leader.
func (s *supervisor) transferLeadership(id string) error {
	c, err := s.connect(s.local.Server, systemUser)
	if err != nil {
		return err
	}
	defer c.Close()

	var reply server.JSApiLeaderStepDownResponse
	request := server.JSApiLeaderStepdownRequest{Placement: &server.Placement{Preferred: id}}
	if err := s.callAPI(c, server.JSApiLeaderStepDown, request, &reply, &reply.ApiResponse); err != nil {
		return fmt.Errorf("transfer the meta leadership to silo %s: %w", id, err)
	}

	return nil
}

// hasStoppingServer reports whether a server of the set is still running although its silo is leaving the cluster or is down.
func (s *supervisor) hasStoppingServer(set serverSet) bool {
	staying, _ := s.silos()
	reached := reachableFrom(s.local.Server)

	return len(staying) > 0 && slices.ContainsFunc(without(set.Servers, staying), func(id string) bool { return reached[id] })
}

// applyOwnRetirement adapts this silo's server to its own retirement, and reports whether step may continue. A silo that is
// stopping does not restart its server: the running one still forwards requests. Any other silo discards what its retired server
// has stored, so that it joins again without data.
func (s *supervisor) applyOwnRetirement(set serverSet) (proceed bool) {
	retired := set.isRetired(s.site.Store)
	if s.stopping.Load() && s.local != nil {
		return !retired && (!slices.Contains(set.Retiring, s.site.Store) || s.local.JetStreamIsLeader())
	}

	if retired && (s.local == nil || !s.local.standby) {
		s.stop()
		s.removeOldEpochs(set.Epoch)
	}

	return true
}

// Needs is for silos, which call it before they automatically remove the store id of an unresponsive silo from the cluster. It
// returns an error while the server of that store has not finished retiring, because it may have the only replicas of streams.
func (s *supervisor) Needs(store string) error {
	set, _, err := s.readSet()
	if err != nil {
		return fmt.Errorf("read the list of servers: %w", err)
	}
	if slices.Contains(set.Retiring, store) {
		return errors.New("its server of streams has not handed its events over")
	}

	return nil
}
