package view

import (
	"cmp"
	"fmt"
	"slices"
)

// The Electorate decides which silos vote in the logs that are replicated on all silos: the membership log and ledger 0. The
// leader of each log fills in an Electorate (package cluster/silo/internal/membership), and makes the one change that Next
// returns. Next first classifies the servers by their state (serverStates), and then tries its rules in order. voters_zones.go
// has the rules for zones. A silo has departed if it has handed its variables over, and has been away for longer than a restart takes.

// Server is one replica in the Raft configuration of a log.
type Server struct {
	ID     SiloID
	Addr   string // the address of its consensus listener
	Voting bool
}

// VoterOp is a change to one server in the configuration.
type VoterOp uint8

const (
	AddServer    VoterOp = iota + 1 // adds a non-voter, or changes a server's address
	PromoteVoter                    // a non-voter becomes a voter
	DemoteVoter                     // a voter becomes a non-voter
	RemoveServer                    // removes a replica permanently: that store can never come back
)

func (o VoterOp) String() string {
	names := [...]string{"", "add", "promote", "demote", "remove"}
	if int(o) < len(names) && o > 0 {
		return names[o]
	}
	return fmt.Sprintf("VoterOp(%d)", uint8(o))
}

// VoterChange is one step towards the desired configuration.
type VoterChange struct {
	Op VoterOp
	// ID and Addr identify the server. A removal or a demotion needs no address.
	ID   SiloID
	Addr string
}

// Electorate is the input from which the leader decides which silos vote.
type Electorate struct {
	Table   *Table
	Servers []Server // the current Raft configuration
	Leader  SiloID   // is never demoted or removed: a leaving leader first hands over the leadership
	// Addr returns the address of a member's consensus listener.
	Addr func(Member) string
	// CaughtUp reports whether a replica responds and its log is close to the leader's, so that its vote would count immediately.
	CaughtUp func(SiloID) bool
	// Gone reports whether a store is permanently down. Either an administrator has expelled it, or the leaders have had no
	// contact with it for the configured time, which is an hour by default. That time starts no earlier than when the store is
	// added, so a store that has just been admitted, and whose Join is still in flight, does not count. If Gone is nil, no store
	// is ever permanently down.
	Gone func(SiloID) bool
	// Departed reports whether a silo has left in a scale-down: see [Absence]. If it is nil, no silo has.
	Departed func(SiloID) bool
	// Awaited reports whether a silo has died recently and may be back soon. If it is nil, no silo is awaited.
	Awaited func(SiloID) bool
	// Crashed reports whether a dead silo stopped without shutting down gracefully. If it is nil, no silo has crashed.
	Crashed func(SiloID) bool
	// MayExit reports whether a silo that has left may exit at any moment, because it has not seen that another silo has died or
	// begun to leave since then. A silo that has seen this keeps running while its vote is needed. If MayExit is nil, it is false
	// for all silos.
	MayExit func(SiloID) bool
	// Settled is true if no silo has died or begun to leave very recently. The remaining silos are then not about to stop too, as
	// they do when the whole cluster shuts down.
	Settled bool
	// Wanted is the silo that should lead: see [Table.WantedLeader]. If it is "", any silo in the leader zone may lead.
	Wanted SiloID
	// Max is the maximum number of voters. Default 5.
	Max int
}

// Next returns the next single change, or false if no change is needed. The leader calls it after each view, after each completed
// change, and periodically, because the results of CaughtUp change over time.
//
// The desired number of voters is the number of serving silos, but not fewer than there were before, and at most Max. It is odd
// unless it is two, because a fourth voter tolerates no additional failure. Existing voters keep their votes. A dead voter is
// replaced. While there is no replacement, it keeps its vote unless demoting it would let the log tolerate another failure,
// because it may come back and vote. That ends when it has Departed, provided that three voters remain. So a cluster that shrinks
// from five silos to four has three voters, like a new cluster of four.
//
// Voters are spread over zones: see voters_zones.go. Diskless silos among silos with disks are not counted, and lose their
// votes like silos that leave: see voters_diskless.go.
//
// Removal is permanent, so a voter is always demoted first. A store without a vote remains a replica, at little cost, until it is
// permanently down (Gone). If it comes back before that, it still has its log, catches up, and may be promoted again.
func (e Electorate) Next() (VoterChange, bool) {
	s := e.serverStates()
	for _, step := range []func(serverStates) (VoterChange, bool){e.add, e.drop, e.promote, e.demoteDead, e.demote, e.swapVoter, e.promoteWanted} {
		if c, ok := step(s); ok {
			return c, true
		}
	}

	return VoterChange{}, false
}

// serverStates classifies the servers of the Raft configuration by their state in the view.
type serverStates struct {
	servers       map[SiloID]Server
	serving       []Server // voters that are joining or active, or bootstrap silos that have not joined yet
	leaving       []Server // voters that are leaving, or that may not vote
	dead          []Server // voters whose last incarnation has ended, and those that are permanently down
	ready         []Server // non-voters that may be promoted
	want          int      // the desired number of voters
	lostZoneVoter SiloID   // counted among serving, although it is dead: see keepLostZoneVote
}

func (e Electorate) serverStates() serverStates {
	s := serverStates{servers: map[SiloID]Server{}}
	s.want = len(e.Table.eligibleVoters())
	if e.Table.onlyDisksVote {
		s.want = max(s.want, 1) // diskless voters keep their votes until a silo with a disk has one
	}

	voters := 0
	for _, v := range e.Servers {
		if v.Voting && !e.isPermanentlyDown(v.ID) && e.Table.MayVote(v.ID) {
			voters++
		}
	}

	// A voter that is leaving or dead is expected back, and keeps its vote until another silo replaces it.
	s.want = min(max(s.want, voters), cmp.Or(max(e.Max, 0), 5))
	if s.want > 2 && s.want%2 == 0 {
		s.want--
	}

	// Use three voters instead of five if the zones are too uneven for five.
	s.want = e.limitForZones(s.want)
	for _, v := range slices.SortedFunc(slices.Values(e.Servers), func(a, b Server) int { return cmp.Compare(a.ID, b.ID) }) {
		s.servers[v.ID] = v
		m, known := e.Table.Member(v.ID)
		switch {
		case v.Voting && !e.Table.MayVote(v.ID) && !e.isPermanentlyDown(v.ID):
			s.leaving = append(s.leaving, v)
		case v.Voting && (known && !m.Alive() || !known && e.isPermanentlyDown(v.ID)): // in the second case, the view no longer lists the store
			s.dead = append(s.dead, v)
		case v.Voting && m.State == Leaving:
			s.leaving = append(s.leaving, v)
		case v.Voting:
			s.serving = append(s.serving, v)
		case m.State == Active && e.CaughtUp(v.ID) && e.Table.MayVote(v.ID):
			s.ready = append(s.ready, v)
		}
	}

	e.awaitOnlyDisk(&s)
	e.keepLostZoneVote(&s)
	return s
}

// add adds a member that is not a replica yet, or updates a replica's address.
func (e Electorate) add(s serverStates) (VoterChange, bool) {
	for _, m := range e.Table.Members {
		if v, isServer := s.servers[m.ID]; m.Alive() && (!isServer || v.Addr != e.Addr(m)) {
			return VoterChange{AddServer, m.ID, e.Addr(m)}, true
		}
	}

	return VoterChange{}, false
}

// drop removes non-voters that are permanently down. A live member never counts as such. Nor does a store just because the view
// does not list it, since its Join may still arrive.
func (e Electorate) drop(serverStates) (VoterChange, bool) {
	for _, v := range e.Servers {
		if !v.Voting && v.ID != e.Leader && e.isPermanentlyDown(v.ID) {
			return VoterChange{Op: RemoveServer, ID: v.ID}, true
		}
	}

	return VoterChange{}, false
}

func (e Electorate) promote(s serverStates) (VoterChange, bool) {
	if len(s.serving) >= s.want || len(s.ready) == 0 {
		return VoterChange{}, false
	}

	// The zone with the fewest voters goes first.
	v := e.nextToPromote(s)
	return VoterChange{PromoteVoter, v.ID, v.Addr}, true
}

// promoteWanted gives the silo that should lead an extra vote, beyond serverStates.want. It waits until the set of voters is
// complete and all of them respond (maySwapVoter). Once that silo leads, demote takes the vote from another voter.
func (e Electorate) promoteWanted(s serverStates) (VoterChange, bool) {
	i := slices.IndexFunc(s.ready, func(v Server) bool { return v.ID == e.Wanted })
	if i < 0 || !e.maySwapVoter(s) {
		return VoterChange{}, false
	}
	return VoterChange{PromoteVoter, e.Wanted, s.ready[i].Addr}, true
}

// isPermanentlyDown reports whether a store is no longer a member and will not come back.
func (e Electorate) isPermanentlyDown(id SiloID) bool {
	m, known := e.Table.Member(id)
	return e.Gone != nil && !(known && m.Alive()) && e.Gone(id)
}

// keepsQuorumWithout reports whether a log still has a responsive majority when id loses its vote. Otherwise that change could be
// neither committed nor undone. The view does not show which servers respond: a restarting store is dead in the view, but still
// votes.
func keepsQuorumWithout(id SiloID, servers []Server, responds func(SiloID) bool) bool {
	voters, responsive := 0, 0
	for _, s := range servers {
		if s.Voting && s.ID != id {
			voters++
			if responds(s.ID) {
				responsive++
			}
		}
	}

	return 2*responsive > voters
}

func (e Electorate) responds(id SiloID) bool { return id == e.Leader || e.CaughtUp(id) }

// staysResponsive reports whether the log can depend on a voter after a change.
func (e Electorate) staysResponsive(id SiloID) bool {
	return id == e.Leader || e.CaughtUp(id) && (e.MayExit == nil || !e.MayExit(id))
}

// mayDemote reports whether a voter can safely be demoted. It excludes the leader, which may be dead in the view and still lead
// the log.
func (e Electorate) mayDemote(id SiloID) bool {
	return id != e.Leader && keepsQuorumWithout(id, e.Servers, e.staysResponsive)
}

// minVotersAfterDeparture is how many voters must remain when a departed silo loses its vote. Two voters tolerate no failure, and
// the loss of either one's disk would be permanent. With the third vote, starting the departed silo restores the majority.
const minVotersAfterDeparture = 3

// hasDeparted reports whether the log can stop waiting for a dead voter.
func (e Electorate) hasDeparted(s serverStates, id SiloID) bool {
	return e.Departed != nil && len(s.serving) >= minVotersAfterDeparture && !e.responds(id) && e.Departed(id)
}

// demoteDead takes the vote from dead voters that are permanently down or have departed. It also takes it from other dead voters
// if that makes the majority smaller, so that the log tolerates more failures. When all silos stop, all keep their votes, so that
// any majority can start again.
func (e Electorate) demoteDead(s serverStates) (VoterChange, bool) {
	voters := len(s.serving) + len(s.leaving) + len(s.dead)
	alive := voters - len(slices.DeleteFunc(slices.Clone(s.dead), e.isRestarting))

	// A majority of n voters is n/2 + 1.
	shrinksMajority := len(s.serving) > 0 && alive/2 != voters/2
	for _, v := range s.dead {
		if (shrinksMajority && !e.isRestarting(v) || e.isPermanentlyDown(v.ID) || e.hasDeparted(s, v.ID)) && e.mayDemote(v.ID) {
			return VoterChange{Op: DemoteVoter, ID: v.ID}, true
		}
	}

	return VoterChange{}, false
}

// isRestarting reports whether a voter that is dead in the view is coming back. That is the case if it responds, and either it
// has crashed or the leader has not been active since before its death. A silo that has just left while the leader was active
// also responds, but only until it has passed its vote on.
func (e Electorate) isRestarting(v Server) bool {
	m, _ := e.Table.Member(v.ID)
	leader, _ := e.Table.Member(e.Leader)
	crashed := e.Crashed != nil && e.Crashed(v.ID)
	return e.responds(v.ID) && !e.isPermanentlyDown(v.ID) && (crashed || leader.State != Active || m.Since < leader.Since)
}

// demote takes the vote from leaving voters once they have been replaced, and from excess voters.
func (e Electorate) demote(s serverStates) (VoterChange, bool) {
	if len(s.serving) < s.want && !e.dependsOnLeavingVoters(s) {
		return VoterChange{}, false // a leaving voter keeps its vote until it is replaced
	}

	// The list is tried from its end: first the leaving voters, then those of the zone with the most voters. A serving voter is
	// listed only if there are too many, none is dead, the bootstrap is complete, and no leadership transfer to Wanted is due.
	candidates := s.leaving
	_, handsOver := e.Successor() // the leadership is about to pass to Wanted, which keeps its vote as the leader
	if len(s.serving) > s.want && len(s.dead) == 0 && s.allJoined(e.Table) && !(handsOver && e.Wanted != "") {
		candidates = slices.Clone(s.serving)
		slices.SortStableFunc(candidates, func(a, b Server) int { return cmp.Compare(e.zoneVoters(s, a.ID, 0), e.zoneVoters(s, b.ID, 0)) })
		candidates = append(candidates, s.leaving...)
	}

	for _, v := range slices.Backward(candidates) {
		if v.ID != s.lostZoneVoter && e.mayDemote(v.ID) {
			return VoterChange{Op: DemoteVoter, ID: v.ID}, true
		}
	}

	return VoterChange{}, false
}

// dependsOnLeavingVoters reports whether the serving voters are not a majority. The other voters then lose their votes while they
// are still handing their data over, because too little time may remain afterwards.
//
// One of the serving voters must be active. A silo that is only joining receives no handover, and may have missed the latest
// writes. As the only voter it could restart the cluster without the others, and [Table.IsRestarting] would not detect that.
func (e Electorate) dependsOnLeavingVoters(s serverStates) bool {
	isActive := func(v Server) bool {
		m, _ := e.Table.Member(v.ID)
		return m.State == Active
	}

	return e.Settled && slices.ContainsFunc(s.serving, isActive) && len(s.serving) <= len(s.leaving)+len(s.dead)
}

// allJoined reports whether every serving voter has been a member. Until then, the cluster is still bootstrapping.
func (s serverStates) allJoined(t *Table) bool {
	return !slices.ContainsFunc(s.serving, func(v Server) bool {
		_, known := t.Member(v.ID)
		return !known
	})
}

// IsRestarting reports whether most voters are not live members. The log then only advances because they are running again, as
// after a power failure, so they will be admitted soon.
func (t *Table) IsRestarting() bool {
	voters, alive := 0, 0
	for i := range t.Members {
		if m := &t.Members[i]; m.Voter {
			voters++
			if m.Alive() {
				alive++
			}
		}
	}

	return voters > 0 && 2*alive <= voters
}
