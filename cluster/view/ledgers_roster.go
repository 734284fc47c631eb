package view

import "slices"

// A cluster may have additional ledgers besides ledger 0, each with replicas on a few silos. The leader of such a ledger
// periodically fills in a Roster (package cluster/silo/internal/ledgers), and makes the one change that Next returns. So the Raft
// configuration moves step by step to the silos that Ledgers.PlaceIn has chosen. Electorate (voters.go) does the same for the
// logs that are replicated on all silos.

// Roster is the input from which the leader of an additional ledger decides which silos have a replica.
type Roster struct {
	Table   *Table
	Servers []Server // the current Raft configuration
	Leader  SiloID
	// Wanted lists the silos that [Ledgers.PlaceIn] has chosen. Replicas is how many it chooses if there are enough silos.
	Wanted   []SiloID
	Replicas int
	// Addr returns the address of a member's consensus listener.
	Addr func(Member) string
	// CaughtUp reports whether a replica responds and its log is close to the leader's.
	CaughtUp func(SiloID) bool
	// Gone reports whether a store has been removed from the cluster.
	Gone func(SiloID) bool
	// Crashed reports whether a dead silo stopped without shutting down gracefully. If it is nil, no silo has crashed.
	Crashed func(SiloID) bool
	// Departed reports whether a silo has left in a scale-down: see [Absence]. If it is nil, no silo has.
	Departed func(SiloID) bool
	// MayExit has the same meaning as in [Electorate].
	MayExit func(SiloID) bool
}

// Next returns the next change of the configuration, or false if there is none to make now.
//
// A replica is replaced in four steps: the new one is added without a vote, it is promoted when it has caught up, the old one is
// demoted, and the old one is removed. So one replica is copied at a time, and the responsive voters remain a majority. A voter
// that cannot be replaced keeps its vote, unless the ledger tolerates more failures without it, or its silo has departed.
func (r Roster) Next() (VoterChange, bool) {
	for _, step := range []func() (VoterChange, bool){r.drop, r.updateAddress, r.demote, r.promote, r.add} {
		if c, ok := step(); ok {
			return c, true
		}
	}

	return VoterChange{}, false
}

// Successor returns the replica that should take over the leadership, if there is one that can. The first silo in Wanted should
// lead. A leader that is itself in Wanted hands over only to that silo. Any other leader hands over to the first wanted voter
// that has caught up.
func (r Roster) Successor() (SiloID, bool) {
	for i, id := range r.Wanted {
		if id == r.Leader || i > 0 && r.isWanted(r.Leader) {
			break
		}
		if s, ok := r.server(id); ok && s.Voting && r.CaughtUp(id) {
			return id, true
		}
	}

	return "", false
}

func (r Roster) isWanted(id SiloID) bool { return slices.Contains(r.Wanted, id) }

func (r Roster) server(id SiloID) (Server, bool) {
	i := slices.IndexFunc(r.Servers, func(s Server) bool { return s.ID == id })
	if i < 0 {
		return Server{}, false
	}
	return r.Servers[i], true
}

func (r Roster) isAlive(id SiloID) bool {
	m, ok := r.Table.Member(id)
	return ok && m.Alive()
}

// isAliveOrRestarting is like isAlive, but includes a silo that has crashed and responds again. The view admits it only a little
// later.
func (r Roster) isAliveOrRestarting(id SiloID) bool {
	return r.isAlive(id) || r.Crashed != nil && r.Crashed(id) && r.responds(id) && !r.Gone(id)
}

func (r Roster) responds(id SiloID) bool { return id == r.Leader || r.CaughtUp(id) }

// staysResponsive reports whether the ledger can depend on a voter after a change.
func (r Roster) staysResponsive(id SiloID) bool {
	return id == r.Leader || r.CaughtUp(id) && (r.MayExit == nil || !r.MayExit(id))
}

// countVoters counts the voters that satisfy match.
func (r Roster) countVoters(match func(SiloID) bool) (n int) {
	for _, s := range r.Servers {
		if s.Voting && match(s.ID) {
			n++
		}
	}

	return n
}

func anySilo(SiloID) bool { return true }

// drop removes replicas that neither vote nor are wanted.
func (r Roster) drop() (VoterChange, bool) {
	for _, s := range r.Servers {
		if !s.Voting && !r.isWanted(s.ID) {
			return VoterChange{Op: RemoveServer, ID: s.ID}, true
		}
	}

	return VoterChange{}, false
}

// updateAddress records the new address of a replica. For a server that is already in the configuration, AddServer changes only
// the address.
func (r Roster) updateAddress() (VoterChange, bool) {
	for _, s := range r.Servers {
		if c, ok := r.addAtCurrentAddress(s.ID); ok {
			return c, true
		}
	}

	return VoterChange{}, false
}

// addAtCurrentAddress returns the change that adds a live member at its current address, unless a replica already has that
// address.
func (r Roster) addAtCurrentAddress(id SiloID) (VoterChange, bool) {
	m, ok := r.Table.Member(id)
	if !ok || !m.Alive() || slices.ContainsFunc(r.Servers, func(s Server) bool { return s.Addr == r.Addr(m) }) {
		return VoterChange{}, false
	}
	return VoterChange{AddServer, id, r.Addr(m)}, true
}

// demote takes the vote from a voter that is not wanted, starting with voters that do not respond.
func (r Roster) demote() (VoterChange, bool) {
	total := r.countVoters(anySilo)
	alive := r.countVoters(r.isAliveOrRestarting)

	// shrinksMajority is true if a majority would be smaller without the dead voters. That counts only once all wanted silos
	// vote, because until then a replacement is coming, which is the better remedy.
	allWantedVote := len(r.Wanted) > 0 && r.countVoters(r.isWanted) == len(r.Wanted)
	shrinksMajority := allWantedVote && alive/2 != total/2
	for _, responds := range []bool{false, true} {
		for _, s := range r.Servers {
			if !s.Voting || s.ID == r.Leader || r.isWanted(s.ID) || r.responds(s.ID) != responds || responds && r.isDemotedLater(s.ID) {
				continue
			}

			// A vote is unneeded if there are too many voters, or if its silo is dead and is permanently down, has departed or
			// only enlarges the majority. keepsQuorumWithout checks that a majority of the remaining voters responds.
			isUnneeded := total > r.Replicas || !r.isAliveOrRestarting(s.ID) && (shrinksMajority || r.Gone(s.ID) || r.hasDeparted(s.ID))

			// A diskless silo loses its vote even if too few silos have disks to replace it.
			isIneligible := allWantedVote && !r.Table.MayVote(s.ID)
			if (isUnneeded || isIneligible) && keepsQuorumWithout(s.ID, r.Servers, r.staysResponsive) {
				return VoterChange{Op: DemoteVoter, ID: s.ID}, true
			}
		}
	}

	return VoterChange{}, false
}

// hasDeparted reports whether the ledger can stop waiting for a dead voter that nobody replaces.
func (r Roster) hasDeparted(id SiloID) bool {
	remaining := r.countVoters(r.isWanted)
	return r.Departed != nil && remaining == len(r.Wanted) && remaining >= minVotersAfterDeparture && !r.responds(id) && r.Departed(id)
}

// isDemotedLater reports whether another unwanted voter should be demoted first, because its zone has more voters. That voter may
// be the leader, which then hands over the leadership.
func (r Roster) isDemotedLater(id SiloID) bool {
	voters := slices.DeleteFunc(slices.Clone(r.Servers), func(s Server) bool { return !s.Voting })
	return r.Table.Zoned() && slices.ContainsFunc(voters, func(s Server) bool {
		return !r.isWanted(s.ID) && r.Table.countInZone(s.ID, voters) > r.Table.countInZone(id, voters)
	})
}

// AwaitsZone reports whether a voter is in a zone without live members while all other voters are joining or active. The ledger
// can then wait a while for the zone.
func (r Roster) AwaitsZone() (lost bool) {
	for _, s := range r.Servers {
		m, _ := r.Table.Member(s.ID)
		switch {
		case !s.Voting, m.State == Active, m.State == Joining: // a non-voter, or a voter that is joining or active
		case r.Table.ZoneLost(s.ID) && !r.Gone(s.ID) && !r.responds(s.ID): // a silo that responds has left, and is waiting to be replaced
			lost = true
		default:
			return false
		}
	}

	return lost
}

// promote gives a vote to a replica that has caught up. drop has already removed the replicas that are not wanted.
func (r Roster) promote() (VoterChange, bool) {
	for _, s := range r.Servers {
		if !s.Voting && r.CaughtUp(s.ID) {
			return VoterChange{PromoteVoter, s.ID, s.Addr}, true
		}
	}

	return VoterChange{}, false
}

// add adds a wanted silo as a replica, unless another replica is still being copied.
func (r Roster) add() (VoterChange, bool) {
	if r.countVoters(anySilo) < len(r.Servers) {
		return VoterChange{}, false
	}

	for _, id := range r.Wanted {
		if _, exists := r.server(id); !exists {
			if c, ok := r.addAtCurrentAddress(id); ok {
				return c, true
			}
		}
	}

	return VoterChange{}, false
}
