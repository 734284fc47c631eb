package cluster

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// The part of an inspection (inspect.go) for a cluster with several ledgers. Each silo reports the replicas that it has. For each
// ledger, the report of the most up-to-date replica is used.

// LedgerReport is one of several ledgers (silo.Config.Ledgers), as its leader describes it. Without a leader, the replica that
// has applied the most entries describes it.
type LedgerReport struct {
	Number int `json:"number"` // from 1
	// Leader is the address of the silo that leads it, empty if no silo says that it does.
	Leader  string `json:"leader"`
	Term    uint64 `json:"term"`
	Applied uint64 `json:"applied"` // the position of the last applied entry
	// Prepares is how many transactions that span several ledgers are waiting in this ledger for their commit records.
	Prepares int `json:"prepares"`
	// Replicas are sorted by address. There are none if none has answered.
	Replicas []LedgerReplica `json:"replicas"`
}

// LedgerReplica is a silo that has a replica of a ledger.
type LedgerReplica struct {
	ID   view.SiloID `json:"id"`
	Addr string      `json:"addr"` // empty if the store is no longer a member
	// Voter is false while the ledger is being copied to it, and just before it is removed.
	Voter bool `json:"voter"`
	// Current reports whether it answers the leader and is up to date.
	Current bool `json:"current"`
}

func (l *LedgerReport) votes(id view.SiloID) bool {
	return slices.ContainsFunc(l.Replicas, func(m LedgerReplica) bool { return m.ID == id && m.Voter })
}

// addLedgers adds ledgers 1 and up, and their problems, to a report that already has its silos.
func (in *inspection) addLedgers(out *Report, layout view.Ledgers) {
	addrs := map[view.SiloID]string{}
	for _, s := range out.Silos {
		addrs[s.ID] = s.Addr
	}

	for number := 1; number <= layout.Count; number++ {
		addr, best := in.bestReplica(number)
		l := LedgerReport{Number: number, Term: best.Term, Applied: best.Applied, Prepares: best.Prepares, Replicas: []LedgerReplica{}}
		for _, m := range best.Replicas {
			l.Replicas = append(l.Replicas, LedgerReplica{m.ID, addrs[m.ID], m.Voter, m.Current})
		}

		slices.SortFunc(l.Replicas, func(a, b LedgerReplica) int { return cmp.Or(cmp.Compare(a.Addr, b.Addr), cmp.Compare(a.ID, b.ID)) })
		if best.Leads {
			l.Leader = addr
		} else {
			out.Problems = append(out.Problems, out.describeLeaderless(l))
		}

		for _, m := range l.Replicas {
			if best.Leads && m.Voter && !m.Current {
				out.Problems = append(out.Problems,
					fmt.Sprintf("the replica of ledger %d on silo %s does not answer its leader, or is behind", number, cmp.Or(m.Addr, string(m.ID))))
			}
		}

		out.Ledgers = append(out.Ledgers, l)

		// If an active silo has no vote in this ledger, each voter could hand its replica over. Operator.Drain waits for
		// that.
		hasReplacement := slices.ContainsFunc(out.Silos, func(s SiloReport) bool { return s.State == stateUp && !l.votes(s.ID) })
		for i, s := range out.Silos {
			if hasReplacement && l.votes(s.ID) {
				out.Silos[i].ledgersToHandOver++
			}
		}
	}
}

// bestReplica returns the report of the leader of a ledger in the latest term, or else of the replica that has applied the most
// entries.
func (in *inspection) bestReplica(number int) (addr string, best link.ReportLedger) {
	leaderTerm := func(l link.ReportLedger) uint64 {
		if l.Leads {
			return l.Term
		}
		return 0
	}

	for _, siloAddr := range slices.Sorted(maps.Keys(in.reports)) {
		for _, l := range in.reports[siloAddr].Replicas {
			if l.Number == number && (addr == "" || cmp.Or(cmp.Compare(leaderTerm(l), leaderTerm(best)), cmp.Compare(l.Applied, best.Applied)) > 0) {
				addr = siloAddr
				best = l
			}
		}
	}

	return addr, best
}
