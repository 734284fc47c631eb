package view

import (
	"cmp"
	"fmt"
	"slices"
)

// The Electorate decides who votes in the logs that all silos have: the membership log and ledger 0. The leader of each
// fills one in (package cluster/silo/internal/membership), and makes the one change that Next returns. Next first sorts the
// servers by their state (survey), and then tries its rules in order. voters_zones.go has the rules for zones.

// Server is one replica in the Raft configuration of a log.
type Server struct {
	ID     SiloID
	Addr   string // of its consensus listener
	Voting bool
}

// VoterOp is a change of one server of the configuration.
type VoterOp uint8

const (
	AddServer    VoterOp = iota + 1 // as a non-voter, or with another address
	PromoteVoter                    // a non-voter becomes a voter
	DemoteVoter                     // a voter becomes a non-voter
	RemoveServer                    // it is no replica any more, for good: that store can never come back
)

func (o VoterOp) String() string {
	names := [...]string{"", "add", "promote", "demote", "remove"}
	if int(o) < len(names) && o > 0 {
		return names[o]
	}
	return fmt.Sprintf("VoterOp(%d)", uint8(o))
}

// VoterChange is one step towards the configuration that there should be.
type VoterChange struct {
	Op VoterOp
	// ID and Addr are the server's; a removal and a demotion need no address.
	ID   SiloID
	Addr string
}

// Electorate is what is known when the leader decides who votes.
type Electorate struct {
	Table   *Table
	Servers []Server // the configuration of now
	Leader  SiloID   // is never demoted nor removed: a leader that leaves hands over first
	// Addr is the consensus listener of a member.
	Addr func(Member) string
	// CaughtUp says whether a replica answers, and its log is near the leader's. Then its vote counts at once.
	CaughtUp func(SiloID) bool
	// Gone says that a store will not come back: an administrator has expelled it, or the leaders have waited for
	// it as long as the administrator allows, an hour unless that was configured, and have heard nothing. That
	// time begins when the store is added at the earliest, so that a store that was let in a moment ago, and
	// whose Join is still under way, is not gone. Nil: no store ever is.
	Gone func(SiloID) bool
	// Departed reports whether a silo has left in a scale-down: see [Absence]. Nil: none has.
	Departed func(SiloID) bool
	// Awaited says that a silo has died a short while ago, and may be back soon. Nil: none is.
	Awaited func(SiloID) bool
	// Crashed says that a dead silo has not shut down gracefully. Nil: all have.
	Crashed func(SiloID) bool
	// MayExit says that a silo which has left may exit at any moment, because it has not seen that another silo has died or
	// begun to leave since. A silo that has seen it waits while its vote is needed. Nil: none may.
	MayExit func(SiloID) bool
	// Settled says that no silo has died or begun to leave just now. So the silos that stay are not about to follow, as they
	// do when the whole cluster stops.
	Settled bool
	// Wanted is the silo that should lead, see [Table.WantedLeader]. "": any of the leaders' zone.
	Wanted SiloID
	// Max is the most voters that there are to be. Default 5.
	Max int
}

// Next returns the next change, one at a time, or false if all is as it should be. The leader asks after
// each view, after each change that was made, and now and then for CaughtUp's sake.
//
// There are to be as many voters as there are silos that serve, but not fewer than there were, up to Max, and an
// odd number of them unless they are two: a fourth voter lets no further failure pass. Who votes goes on voting. A voter that
// has died is replaced; while there is nobody to replace it with, it keeps its vote if taking that away would
// let no further failure pass, because it may come back and vote. That ends when it has Departed, provided that
// three voters remain. So five silos that become four have three voters, as four new silos do.
//
// Voters are spread over zones: see voters_zones.go. Diskless silos among silos with disks are not counted, and lose their
// votes like silos that leave: see diskless.go.
//
// To be removed is for good, so a voter is demoted first, whatever became of it, and a store without a vote
// stays a replica, at little cost, until it is Gone: when it comes back it has its log, catches up and may be
// given a vote again.
func (e Electorate) Next() (VoterChange, bool) {
	s := e.survey()
	for _, step := range []func(survey) (VoterChange, bool){e.add, e.drop, e.promote, e.demoteDead, e.demote, e.exchange, e.promoteWanted} {
		if c, ok := step(s); ok {
			return c, true
		}
	}

	return VoterChange{}, false
}

// survey is the configuration as the view sees it.
type survey struct {
	servers       map[SiloID]Server
	serving       []Server // voters that are members and stay; founders that have not come yet, too
	leaving       []Server // voters that leave, or that may not vote
	dead          []Server // voters whose last incarnation has ended, and those that are gone
	ready         []Server // non-voters that may be promoted
	want          int      // how many voters there should be
	lostZoneVoter SiloID   // counted among serving, although it is dead: see keepLostZoneVote
}

func (e Electorate) survey() survey {
	s := survey{servers: map[SiloID]Server{}}
	s.want = len(e.Table.eligibleVoters())
	if e.Table.onlyDisksVote {
		s.want = max(s.want, 1) // diskless voters keep their votes until a silo with a disk has one
	}

	voters := 0
	for _, v := range e.Servers {
		if v.Voting && !e.gone(v.ID) && e.Table.MayVote(v.ID) {
			voters++
		}
	}

	// Who leaves or has died is expected back, and votes until there is another in its place.
	s.want = min(max(s.want, voters), cmp.Or(max(e.Max, 0), 5))
	if s.want > 2 && s.want%2 == 0 {
		s.want--
	}

	// Five become three where the zones are too uneven for five.
	s.want = e.spreadable(s.want)
	for _, v := range slices.SortedFunc(slices.Values(e.Servers), func(a, b Server) int { return cmp.Compare(a.ID, b.ID) }) {
		s.servers[v.ID] = v
		m, known := e.Table.Member(v.ID)
		switch {
		case v.Voting && !e.Table.MayVote(v.ID) && !e.gone(v.ID):
			s.leaving = append(s.leaving, v)
		case v.Voting && (known && !m.Alive() || !known && e.gone(v.ID)): // gone, and forgotten by the view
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

// add brings in members that are no replicas, and addresses that are new.
func (e Electorate) add(s survey) (VoterChange, bool) {
	for _, m := range e.Table.Members {
		if v, is := s.servers[m.ID]; m.Alive() && (!is || v.Addr != e.Addr(m)) {
			return VoterChange{AddServer, m.ID, e.Addr(m)}, true
		}
	}

	return VoterChange{}, false
}

// drop removes non-voters that are gone. A member that lives is not, nor is a store just because the view
// does not know it: its Join may be still to come.
func (e Electorate) drop(survey) (VoterChange, bool) {
	for _, v := range e.Servers {
		if !v.Voting && v.ID != e.Leader && e.gone(v.ID) {
			return VoterChange{Op: RemoveServer, ID: v.ID}, true
		}
	}

	return VoterChange{}, false
}

func (e Electorate) promote(s survey) (VoterChange, bool) {
	if len(s.serving) >= s.want || len(s.ready) == 0 {
		return VoterChange{}, false
	}

	// The zone with the fewest voters goes first.
	v := e.candidate(s)
	return VoterChange{PromoteVoter, v.ID, v.Addr}, true
}

// promoteWanted gives the silo that should lead an extra vote, beyond survey.want. It waits until the voters are complete
// and all answer (mayExchange). Once that silo leads, demote takes another's vote.
func (e Electorate) promoteWanted(s survey) (VoterChange, bool) {
	i := slices.IndexFunc(s.ready, func(v Server) bool { return v.ID == e.Wanted })
	if i < 0 || !e.mayExchange(s) {
		return VoterChange{}, false
	}
	return VoterChange{PromoteVoter, e.Wanted, s.ready[i].Addr}, true
}

// gone says that a store that is no member any more will not come back.
func (e Electorate) gone(id SiloID) bool {
	m, known := e.Table.Member(id)
	return e.Gone != nil && !(known && m.Alive()) && e.Gone(id)
}

// dispensable says whether a log keeps a majority that answers when it loses the vote of id. Otherwise that change could not
// be committed, nor taken back. The view does not tell who answers: a store that restarts is dead in it, and votes.
func dispensable(id SiloID, servers []Server, answers func(SiloID) bool) bool {
	voters, answering := 0, 0
	for _, s := range servers {
		if s.Voting && s.ID != id {
			voters++
			if answers(s.ID) {
				answering++
			}
		}
	}

	return 2*answering > voters
}

func (e Electorate) answers(id SiloID) bool { return id == e.Leader || e.CaughtUp(id) }

// keepsAnswering reports whether the log can depend on a voter after a change.
func (e Electorate) keepsAnswering(id SiloID) bool {
	return id == e.Leader || e.CaughtUp(id) && (e.MayExit == nil || !e.MayExit(id))
}

// mayDemote excludes the leader, which may be dead to the view and still lead the log.
func (e Electorate) mayDemote(id SiloID) bool {
	return id != e.Leader && dispensable(id, e.Servers, e.keepsAnswering)
}

// minVotersAfterDeparture is how many voters must remain when a departed silo loses its vote. Two voters survive no failure,
// and the loss of either one's disk would be final. With the third vote, starting the departed silo restores the majority.
const minVotersAfterDeparture = 3

// hasDeparted reports whether the log can stop waiting for a dead voter.
func (e Electorate) hasDeparted(s survey, id SiloID) bool {
	return e.Departed != nil && len(s.serving) >= minVotersAfterDeparture && !e.answers(id) && e.Departed(id)
}

// demoteDead takes the vote from dead voters that are gone or have departed. It takes it from other dead voters if that
// makes the majority smaller, so that the log survives more failures. When all silos stop, all keep their votes, so that any
// majority can start again.
func (e Electorate) demoteDead(s survey) (VoterChange, bool) {
	voters := len(s.serving) + len(s.leaving) + len(s.dead)
	living := voters - len(slices.DeleteFunc(slices.Clone(s.dead), e.isRestarting))

	// A majority of n voters is n/2 + 1.
	helps := len(s.serving) > 0 && living/2 != voters/2
	for _, v := range s.dead {
		if (helps && !e.isRestarting(v) || e.gone(v.ID) || e.hasDeparted(s, v.ID)) && e.mayDemote(v.ID) {
			return VoterChange{Op: DemoteVoter, ID: v.ID}, true
		}
	}

	return VoterChange{}, false
}

// isRestarting says that a voter that is dead in the view is coming back: it answers, and it has crashed or the leader has not
// been active since before its death. A silo that has just left an active leader answers too, but only until it has passed
// its vote on.
func (e Electorate) isRestarting(v Server) bool {
	m, _ := e.Table.Member(v.ID)
	leader, _ := e.Table.Member(e.Leader)
	crashed := e.Crashed != nil && e.Crashed(v.ID)
	return e.answers(v.ID) && !e.gone(v.ID) && (crashed || leader.State != Active || m.Since < leader.Since)
}

// demote takes the vote from those that leave, once there are others, and from those that are too many.
func (e Electorate) demote(s survey) (VoterChange, bool) {
	if len(s.serving) < s.want && !e.dependsOnLeavingVoters(s) {
		return VoterChange{}, false // whoever leaves votes until there is another
	}

	// The list is tried from its end: first the voters that leave, then those of the most crowded zone. A serving voter is
	// listed only if there are too many, none is dead, the founding is over, and no hand-over to Wanted is due.
	candidates := s.leaving
	_, handsOver := e.Successor() // to Wanted, which keeps its vote as the leader
	if len(s.serving) > s.want && len(s.dead) == 0 && s.allCame(e.Table) && !(handsOver && e.Wanted != "") {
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

// dependsOnLeavingVoters reports whether the voters that stay are no majority. The others then lose their votes while they are
// still handing their data over, because too little time may remain afterwards.
//
// One of those that stay must be active. A silo that is only joining gets no handover, and may have missed the latest writes. As
// the only voter it could start the cluster again without the others, and [Table.IsRestarting] would not tell.
func (e Electorate) dependsOnLeavingVoters(s survey) bool {
	isActive := func(v Server) bool {
		m, _ := e.Table.Member(v.ID)
		return m.State == Active
	}

	return e.Settled && slices.ContainsFunc(s.serving, isActive) && len(s.serving) <= len(s.leaving)+len(s.dead)
}

// allCame says whether every voter has been a member: before that, the cluster is still being founded.
func (s survey) allCame(t *Table) bool {
	return !slices.ContainsFunc(s.serving, func(v Server) bool {
		_, known := t.Member(v.ID)
		return !known
	})
}

// IsRestarting reports whether most voters are not admitted. The log then only advances because they are running again, as after
// a power cut, so they will be admitted soon.
func (t *Table) IsRestarting() bool {
	voters, living := 0, 0
	for i := range t.Members {
		if m := &t.Members[i]; m.Voter {
			voters++
			if m.Alive() {
				living++
			}
		}
	}

	return voters > 0 && 2*living <= voters
}
