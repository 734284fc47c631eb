package view

import (
	"cmp"
	"slices"
)

// The Electorate is the policy that chooses the Raft voters (voters.go). These are its rules for zones. They spread the voters so
// that the log survives the loss of a zone, keep one vote for a lost zone (one whose silos are all dead), and move the leadership
// to the configured leader zone. Without zones each silo is a zone of its own (domainOf), and the spreading changes no choice.
//
// The rules work on a serverStates, in which each voter is serving, leaving or dead. Its field ready lists the non-voters that
// are active and have caught up, and want is the desired number of voters. A store is permanently down if it is not a live member
// and will not come back. It is Awaited if it has died recently.

// evenSpreadVoters is the number of voters that needs an even spread: five voters survive the loss of a zone only if no zone has
// more than two.
const evenSpreadVoters = 5

// limitForZones lowers the desired number of voters from five to three if five would give one zone the majority and three would
// not.
func (e Electorate) limitForZones(want int) int {
	if !e.Table.Zoned() || want != evenSpreadVoters {
		return want
	}

	sizes := map[failureDomain]int{}
	for _, m := range e.Table.Members {
		isVoter := slices.ContainsFunc(e.Servers, func(v Server) bool { return v.ID == m.ID && v.Voting })
		isCounted := m.State == Active || m.State == Joining || isVoter && !e.isPermanentlyDown(m.ID)
		if isCounted && e.Table.MayVote(m.ID) {
			sizes[e.Table.domainOf(m.ID)]++
		}
	}

	// A zone may have two of five voters. If that does not add up to five, three zones can still have one voter each.
	votersAllowed := 0
	for _, size := range sizes {
		votersAllowed += min(size, want/2)
	}

	if len(sizes) >= 3 && votersAllowed < want {
		return 3
	}

	return want
}

// countInZone counts the servers in the zone of a silo.
func (t *Table) countInZone(id SiloID, servers []Server) (n int) {
	for _, v := range servers {
		if t.domainOf(v.ID) == t.domainOf(id) {
			n++
		}
	}

	return n
}

// zoneVoters returns how many serving voters the zone of a silo would have after adding extra voters. A single voter in the
// leader zone counts as none, so that this zone is the first to get a voter and the last to lose it.
func (e Electorate) zoneVoters(s serverStates, id SiloID, extra int) int {
	n := e.Table.countInZone(id, s.serving) + extra
	if zone := e.Table.ZoneOf(id); n == 1 && zone != "" && zone == e.Table.LeaderZone() {
		return 0
	}
	return n
}

// keepLostZoneVote counts one dead voter of a zone without serving voters as serving. It does so while there are too few voters,
// and no silo of a zone without voters is ready to replace it. A voter remains among the members that store variables, so the
// variables of the lost zone are not all copied to the other zones.
//
// With five voters, four are then alive, and one more may fail. With three voters no further one may fail, so in that case the
// dead voter counts only while it is Awaited. A zone whose silos have departed is not lost, and keeps no vote.
func (e Electorate) keepLostZoneVote(s *serverStates) {
	inUnservedZone := func(v Server) bool { return e.Table.countInZone(v.ID, s.serving) == 0 }
	if !e.Table.Zoned() || s.want < 3 || len(s.serving) >= s.want || len(e.Table.eligibleVoters()) < s.want-1 || slices.ContainsFunc(s.ready, inUnservedZone) {
		return
	}

	i := slices.IndexFunc(s.dead, func(v Server) bool {
		isTolerable := s.want >= evenSpreadVoters || e.Awaited != nil && e.Awaited(v.ID)
		return isTolerable && e.Table.ZoneOf(v.ID) != "" && inUnservedZone(v) && !e.isPermanentlyDown(v.ID) && !e.hasDeparted(*s, v.ID)
	})
	if i >= 0 {
		s.lostZoneVoter, s.serving = s.dead[i].ID, append(s.serving, s.dead[i])
		s.dead = slices.Delete(s.dead, i, i+1)
	}
}

// nextToPromote returns the first ready server in the zone that has the fewest voters. s.ready must not be empty.
func (e Electorate) nextToPromote(s serverStates) Server {
	return slices.MinFunc(s.ready, func(a, b Server) int { return cmp.Compare(e.zoneVoters(s, a.ID, 1), e.zoneVoters(s, b.ID, 1)) })
}

// swapVoter promotes one more server if that spreads the voters better. There are then too many voters, so demote takes the vote
// from one in the zone with the most voters.
func (e Electorate) swapVoter(s serverStates) (VoterChange, bool) {
	if !e.Table.Zoned() || len(s.ready) == 0 || !e.maySwapVoter(s) {
		return VoterChange{}, false
	}

	promoted := e.nextToPromote(s)
	inCrowdedZone := func(v Server) bool {
		return v.ID != e.Leader && e.zoneVoters(s, v.ID, 0) > e.zoneVoters(s, promoted.ID, 1)
	}
	if !slices.ContainsFunc(s.serving, inCrowdedZone) {
		return VoterChange{}, false
	}

	return VoterChange{PromoteVoter, promoted.ID, promoted.Addr}, true
}

// maySwapVoter reports whether the set of voters is complete and all of them respond.
func (e Electorate) maySwapVoter(s serverStates) bool {
	silent := func(v Server) bool { return !e.responds(v.ID) }
	return len(s.serving) == s.want && len(s.dead)+len(s.leaving) == 0 && s.allJoined(e.Table) && !slices.ContainsFunc(s.serving, silent)
}

// Successor returns a voter that should and can take over the leadership: Wanted, or else a voter in the leader zone. A leader
// that may not vote hands over to any voter that may, because it cannot demote itself.
func (e Electorate) Successor() (SiloID, bool) {
	if e.Wanted != "" && e.Table.MayVote(e.Wanted) {
		isVoter := slices.ContainsFunc(e.Servers, func(v Server) bool { return v.ID == e.Wanted && v.Voting })
		return e.Wanted, e.Wanted != e.Leader && isVoter && e.CaughtUp(e.Wanted)
	}

	mustTransfer := !e.Table.MayVote(e.Leader)
	zone := e.Table.LeaderZone()
	if !mustTransfer && (zone == "" || e.Table.ZoneOf(e.Leader) == zone) {
		return "", false
	}

	for _, v := range e.Servers {
		m, _ := e.Table.Member(v.ID)
		canLead := v.Voting && m.State == Active && e.CaughtUp(v.ID) && e.Table.MayVote(v.ID)
		if canLead && (mustTransfer || m.Zone() == zone) {
			return v.ID, true
		}
	}

	return "", false
}
