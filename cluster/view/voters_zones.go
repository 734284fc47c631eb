package view

import (
	"cmp"
	"slices"
)

// These are the Electorate's rules for zones (see voters.go). They spread the voters so that the log survives the loss of a
// zone, keep one vote for a lost zone, and move the lead to the zone that the silos want. Without zones each silo is a zone
// of its own (domainOf), and the spreading changes no choice.
//
// The rules work on a survey of the log's servers. Its voters are serving, leaving or dead. ready are the non-voters that
// are active and have caught up, and want is how many voters there should be. A store is gone if it is no living member and
// will not come back. It is Awaited if it has died a short while ago.

// evenVoters is the number of voters that needs an even spread: five survive the loss of a zone only if no zone has more
// than two.
const evenVoters = 5

// spreadable lowers five voters to three where five would give one zone the majority, and three do not.
func (e Electorate) spreadable(want int) int {
	if !e.Table.Zoned() || want != evenVoters {
		return want
	}

	sizes := map[domain]int{}
	for _, m := range e.Table.Members {
		votes := slices.ContainsFunc(e.Servers, func(v Server) bool { return v.ID == m.ID && v.Voting })
		counts := m.State == Active || m.State == Joining || votes && !e.gone(m.ID)
		if counts && e.Table.MayVote(m.ID) {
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

// zoneVoters is how many serving voters the zone of a silo would have after more were added. A single voter in the leaders'
// zone counts as none, so that this zone is the first to get a voter and the last to lose it.
func (e Electorate) zoneVoters(s survey, id SiloID, more int) int {
	n := e.Table.countInZone(id, s.serving) + more
	if zone := e.Table.ZoneOf(id); n == 1 && zone != "" && zone == e.Table.LeaderZone() {
		return 0
	}
	return n
}

// keepLostZoneVote counts one dead voter of a zone without serving voters as serving. It does so while voters are lacking,
// and no silo of a zone without voters is ready to replace it. A voter stays a keeper of variables, so the variables of the
// lost zone are not all copied to the other zones.
//
// Of five voters four then live, and one more may fail. Of three voters none may fail, so there the dead voter counts only
// while it is Awaited. A zone whose silos have departed is not lost, and keeps no vote.
func (e Electorate) keepLostZoneVote(s *survey) {
	alone := func(v Server) bool { return e.Table.countInZone(v.ID, s.serving) == 0 }
	if !e.Table.Zoned() || s.want < 3 || len(s.serving) >= s.want || len(e.Table.eligibleVoters()) < s.want-1 || slices.ContainsFunc(s.ready, alone) {
		return
	}

	i := slices.IndexFunc(s.dead, func(v Server) bool {
		bearable := s.want >= evenVoters || e.Awaited != nil && e.Awaited(v.ID)
		return bearable && e.Table.ZoneOf(v.ID) != "" && alone(v) && !e.gone(v.ID) && !e.hasDeparted(*s, v.ID)
	})
	if i >= 0 {
		s.lostZoneVoter, s.serving = s.dead[i].ID, append(s.serving, s.dead[i])
		s.dead = slices.Delete(s.dead, i, i+1)
	}
}

// candidate is the first ready server of the zone that has the fewest voters. There must be one.
func (e Electorate) candidate(s survey) Server {
	return slices.MinFunc(s.ready, func(a, b Server) int { return cmp.Compare(e.zoneVoters(s, a.ID, 1), e.zoneVoters(s, b.ID, 1)) })
}

// exchange gives one more server a vote if that spreads the voters better. Then they are too many, and demote takes the vote of
// one in the most crowded zone.
func (e Electorate) exchange(s survey) (VoterChange, bool) {
	if !e.Table.Zoned() || len(s.ready) == 0 || !e.mayExchange(s) {
		return VoterChange{}, false
	}

	to := e.candidate(s)
	crowded := func(v Server) bool { return v.ID != e.Leader && e.zoneVoters(s, v.ID, 0) > e.zoneVoters(s, to.ID, 1) }
	if !slices.ContainsFunc(s.serving, crowded) {
		return VoterChange{}, false
	}

	return VoterChange{PromoteVoter, to.ID, to.Addr}, true
}

// mayExchange says that the voters are complete, and that all answer.
func (e Electorate) mayExchange(s survey) bool {
	silent := func(v Server) bool { return !e.answers(v.ID) }
	return len(s.serving) == s.want && len(s.dead)+len(s.leaving) == 0 && s.allCame(e.Table) && !slices.ContainsFunc(s.serving, silent)
}

// Successor names a voter that should lead in place of the leader, and can: Wanted, or else one in the leaders' zone. A leader
// that may not vote hands over to any voter that may, because it cannot take its own vote.
func (e Electorate) Successor() (SiloID, bool) {
	if e.Wanted != "" && e.Table.MayVote(e.Wanted) {
		votes := slices.ContainsFunc(e.Servers, func(v Server) bool { return v.ID == e.Wanted && v.Voting })
		return e.Wanted, e.Wanted != e.Leader && votes && e.CaughtUp(e.Wanted)
	}

	mustYield := !e.Table.MayVote(e.Leader)
	zone := e.Table.LeaderZone()
	if !mustYield && (zone == "" || e.Table.ZoneOf(e.Leader) == zone) {
		return "", false
	}

	for _, v := range e.Servers {
		m, _ := e.Table.Member(v.ID)
		canLead := v.Voting && m.State == Active && e.CaughtUp(v.ID) && e.Table.MayVote(v.ID)
		if canLead && (mustYield || m.Zone() == zone) {
			return v.ID, true
		}
	}

	return "", false
}
