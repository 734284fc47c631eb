package cluster

import (
	"fmt"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/view"
)

// A silo that does not answer an inspection may still lead a log: perhaps only this machine cannot reach it. So a report says
// that a log has no leader only if the answers show that. SiloReport.Silent is the reason why a silo did not answer, or empty if it did.

// mayRun reports whether a silo that does not answer may be running, because the membership does not list it as dead.
func (s *SiloReport) mayRun() bool {
	return s.Silent != "" && s.State != stateDead && s.State != stateAbsent
}

// unreachedLeader returns the address of a silo that does not answer, and that another silo follows as the leader of a log.
// follows returns a silo's leader and term. The latest term counts.
func (r *Report) unreachedLeader(follows func(*SiloReport) (view.SiloID, uint64)) string {
	var leader view.SiloID
	var latest uint64
	for _, s := range r.Silos {
		id, term := follows(&s)
		if term > latest || term == latest && id != "" {
			leader = id
			latest = term
		}
	}

	i := slices.IndexFunc(r.Silos, func(s SiloReport) bool { return s.ID == leader && s.Silent != "" })
	if i < 0 {
		return ""
	}
	return r.Silos[i].Addr
}

// findUnreachedLeaders names the leaders that have not answered themselves.
func (r *Report) findUnreachedLeaders() {
	if r.Leader == "" {
		r.UnreachedLeader = r.unreachedLeader(func(s *SiloReport) (view.SiloID, uint64) { return s.follows, s.Term })
	}
	if r.LedgerLeader == "" {
		r.UnreachedLedgerLeader = r.unreachedLeader(func(s *SiloReport) (view.SiloID, uint64) { return s.followsInLedger, s.LedgerTerm })
	}
}

// describeMinority describes the problem that no majority of the voters has answered the inspection.
func (r *Report) describeMinority(answered, voters int) string {
	possible := answered
	for _, s := range r.Silos {
		if s.Log == LogVoter && s.mayRun() {
			possible++
		}
	}

	// A leader that loses its majority steps down within a second.
	if hasLeader := r.Leader != "" || r.UnreachedLeader != ""; hasLeader && 2*possible > voters {
		return fmt.Sprintf("%d of %d voting silos answer this machine. The membership log still has a leader, so the others may be running", answered, voters)
	}
	return fmt.Sprintf("%d of %d voting silos answer. Nothing can be decided without a majority: start the others with their data directories. %s",
		answered, voters, adviceRecover)
}

// describeLeaderless describes the problem that no answering silo leads the ledger l. Replicas do not report whom they follow, so
// any voter that may be running may be the leader.
func (r *Report) describeLeaderless(l LedgerReport) string {
	var candidates []string
	for _, s := range r.Silos {
		if s.mayRun() && (len(l.Replicas) == 0 || l.votes(s.ID)) {
			candidates = append(candidates, s.Addr)
		}
	}

	if len(candidates) > 0 {
		return fmt.Sprintf("the leader of ledger %d is unknown: it may be silo %s, which does not answer", l.Number, strings.Join(candidates, " or "))
	}
	return fmt.Sprintf("ledger %d has no leader: transactions that use it fail until a majority of its replicas is up. %s", l.Number, adviceRecover)
}

// adviceRecover ends the problem description for a log that has lost its quorum.
const adviceRecover = "If a majority is permanently lost, see siloctl recover --help"
