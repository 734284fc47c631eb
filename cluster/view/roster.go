package view

import "slices"

// A cluster may have further ledgers beside ledger 0, each with replicas on a few silos. The leader of such a ledger fills
// in a Roster now and then (package cluster/silo/internal/ledgers), and makes the one change that Next returns. So the Raft
// configuration moves step by step to the silos that Ledgers.PlaceIn wants. Electorate (voters.go) does the same for the
// logs that all silos have.

// Roster is what the leader of one of several ledgers knows when it decides who has a replica.
type Roster struct {
	Table   *Table
	Servers []Server // the configuration of now
	Leader  SiloID
	// Wanted are the silos that [Ledgers.PlaceIn] has chosen; Replicas is how many it chooses where there are enough.
	Wanted   []SiloID
	Replicas int
	// Addr is the consensus listener of a member.
	Addr func(Member) string
	// CaughtUp says whether a replica answers, and its log is near the leader's.
	CaughtUp func(SiloID) bool
	// Gone says that a store has been removed from the cluster.
	Gone func(SiloID) bool
	// Crashed says that a dead silo has not shut down gracefully. Nil: all have.
	Crashed func(SiloID) bool
	// Departed reports whether a silo has left in a scale-down: see [Absence]. Nil: none has.
	Departed func(SiloID) bool
	// MayExit is that of [Electorate].
	MayExit func(SiloID) bool
}

// Next returns the next change of the configuration, or false if there is none to make now.
//
// A replica is replaced in four steps: the new one is added without a vote, it is promoted when it has caught up, the old
// one is demoted, and it is removed. So one replica is copied at a time, and the voters that answer stay a majority. A voter
// that nobody can replace keeps its vote, unless the ledger survives more failures without it, or its silo has departed.
func (r Roster) Next() (VoterChange, bool) {
	for _, step := range []func() (VoterChange, bool){r.drop, r.move, r.demote, r.promote, r.add} {
		if c, ok := step(); ok {
			return c, true
		}
	}

	return VoterChange{}, false
}

// Successor names the replica that should lead in place of the leader, if there is one that can. The first of Wanted is to
// lead. A leader that is wanted as a replica hands over only to that one. Any other leader hands over to the first wanted
// voter that has caught up.
func (r Roster) Successor() (SiloID, bool) {
	for i, id := range r.Wanted {
		if id == r.Leader || i > 0 && r.wants(r.Leader) {
			break
		}
		if s, ok := r.server(id); ok && s.Voting && r.CaughtUp(id) {
			return id, true
		}
	}

	return "", false
}

func (r Roster) wants(id SiloID) bool { return slices.Contains(r.Wanted, id) }

func (r Roster) server(id SiloID) (Server, bool) {
	i := slices.IndexFunc(r.Servers, func(s Server) bool { return s.ID == id })
	if i < 0 {
		return Server{}, false
	}
	return r.Servers[i], true
}

func (r Roster) lives(id SiloID) bool {
	m, ok := r.Table.Member(id)
	return ok && m.Alive()
}

// livesOrRestarts includes a silo that has crashed and answers again. The view admits it only a little later.
func (r Roster) livesOrRestarts(id SiloID) bool {
	return r.lives(id) || r.Crashed != nil && r.Crashed(id) && r.answers(id) && !r.Gone(id)
}

func (r Roster) answers(id SiloID) bool { return id == r.Leader || r.CaughtUp(id) }

// keepsAnswering reports whether the ledger can depend on a voter after a change.
func (r Roster) keepsAnswering(id SiloID) bool {
	return id == r.Leader || r.CaughtUp(id) && (r.MayExit == nil || !r.MayExit(id))
}

// voters counts the voters that satisfy is.
func (r Roster) voters(is func(SiloID) bool) (n int) {
	for _, s := range r.Servers {
		if s.Voting && is(s.ID) {
			n++
		}
	}

	return n
}

func anybody(SiloID) bool { return true }

// drop removes replicas that neither vote nor are wanted.
func (r Roster) drop() (VoterChange, bool) {
	for _, s := range r.Servers {
		if !s.Voting && !r.wants(s.ID) {
			return VoterChange{Op: RemoveServer, ID: s.ID}, true
		}
	}

	return VoterChange{}, false
}

// move notes the new address of a replica. For a server that is there already, AddServer changes only the address.
func (r Roster) move() (VoterChange, bool) {
	for _, s := range r.Servers {
		if c, ok := r.at(s.ID); ok {
			return c, true
		}
	}

	return VoterChange{}, false
}

// at returns the change that adds a living member at its current address, unless a replica already has that address.
func (r Roster) at(id SiloID) (VoterChange, bool) {
	m, ok := r.Table.Member(id)
	if !ok || !m.Alive() || slices.ContainsFunc(r.Servers, func(s Server) bool { return s.Addr == r.Addr(m) }) {
		return VoterChange{}, false
	}
	return VoterChange{AddServer, id, r.Addr(m)}, true
}

// demote takes the vote from one that is not wanted, from those that do not answer first.
func (r Roster) demote() (VoterChange, bool) {
	all := r.voters(anybody)
	living := r.voters(r.livesOrRestarts)

	// helps: a majority would be smaller without the dead voters. That counts only once all wanted silos vote,
	// because until then a replacement is coming, which is the better cure.
	wantedVote := len(r.Wanted) > 0 && r.voters(r.wants) == len(r.Wanted)
	helps := wantedVote && living/2 != all/2
	for _, answers := range []bool{false, true} {
		for _, s := range r.Servers {
			if !s.Voting || s.ID == r.Leader || r.wants(s.ID) || r.answers(s.ID) != answers || answers && r.demotedLater(s.ID) {
				continue
			}

			// A vote is needless if there are too many, or if its silo is dead and is gone for good, has departed or only
			// enlarges the majority. dispensable checks that a majority of the remaining voters answers.
			needless := all > r.Replicas || !r.livesOrRestarts(s.ID) && (helps || r.Gone(s.ID) || r.hasDeparted(s.ID))

			// A diskless silo loses its vote even if too few silos have disks to replace it.
			barred := wantedVote && !r.Table.MayVote(s.ID)
			if (needless || barred) && dispensable(s.ID, r.Servers, r.keepsAnswering) {
				return VoterChange{Op: DemoteVoter, ID: s.ID}, true
			}
		}
	}

	return VoterChange{}, false
}

// hasDeparted reports whether the ledger can stop waiting for a dead voter that nobody replaces.
func (r Roster) hasDeparted(id SiloID) bool {
	remaining := r.voters(r.wants)
	return r.Departed != nil && remaining == len(r.Wanted) && remaining >= minVotersAfterDeparture && !r.answers(id) && r.Departed(id)
}

// demotedLater says that another unwanted voter should go first, because its zone has more voters. That may be the leader,
// which hands over.
func (r Roster) demotedLater(id SiloID) bool {
	voters := slices.DeleteFunc(slices.Clone(r.Servers), func(s Server) bool { return !s.Voting })
	return r.Table.Zoned() && slices.ContainsFunc(voters, func(s Server) bool {
		return !r.wants(s.ID) && r.Table.countInZone(s.ID, voters) > r.Table.countInZone(id, voters)
	})
}

// AwaitsZone says that a voter is in a lost zone, and that all other voters stay. Then the ledger can wait a while for the zone.
func (r Roster) AwaitsZone() (lost bool) {
	for _, s := range r.Servers {
		m, _ := r.Table.Member(s.ID)
		switch {
		case !s.Voting, m.State == Active, m.State == Joining: // no voter, or one that stays
		case r.Table.ZoneLost(s.ID) && !r.Gone(s.ID) && !r.answers(s.ID): // one that answers has left, and waits to be replaced
			lost = true
		default:
			return false
		}
	}

	return lost
}

// promote gives a vote to a replica that has caught up. drop has already removed those that are not wanted.
func (r Roster) promote() (VoterChange, bool) {
	for _, s := range r.Servers {
		if !s.Voting && r.CaughtUp(s.ID) {
			return VoterChange{PromoteVoter, s.ID, s.Addr}, true
		}
	}

	return VoterChange{}, false
}

// add brings in one that is wanted, unless another is still being copied.
func (r Roster) add() (VoterChange, bool) {
	if r.voters(anybody) < len(r.Servers) {
		return VoterChange{}, false
	}

	for _, id := range r.Wanted {
		if _, has := r.server(id); !has {
			if c, ok := r.at(id); ok {
				return c, true
			}
		}
	}

	return VoterChange{}, false
}
