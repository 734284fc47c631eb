package cluster

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// A silo serves before it has caught up with the Raft logs, and each log gives it a vote only afterwards. Until then the cluster
// survives fewer failures than its size suggests. That is a problem, because an administrator who sees a healthy status goes on
// to stop the next silo.

// checkVoters adds a problem for each log that has fewer voters than the serving silos allow.
func (in *inspection) checkVoters(out *Report, layout view.Ledgers) {
	// With zones, the membership log and ledger 0 may be limited to three voters, so that no zone has the majority: see
	// view.Electorate.
	maxVoters := 5
	if slices.ContainsFunc(out.Silos, func(s SiloReport) bool { return s.Zone != "" }) {
		maxVoters = 3
	}
	if membershipVoters := in.voters(out.Leader, func(r *link.Report) []string { return r.LogVoters }); membershipVoters != nil {
		out.requireVoters("the membership log", maxVoters, nil, func(s SiloReport) bool { return slices.Contains(membershipVoters, string(s.ID)) })
	}

	if ledger := in.voters(out.LedgerLeader, func(r *link.Report) []string { return r.LedgerVoters }); ledger != nil {
		name := "the ledger"
		if layout.Count > 0 {
			name = "ledger 0"
		}
		out.requireVoters(name, maxVoters, nil, func(s SiloReport) bool { return slices.Contains(ledger, string(s.ID)) })
	}

	for _, l := range out.Ledgers {
		if l.Leader == "" {
			continue // that is a problem already
		}

		var catchingUp []string
		for _, m := range l.Replicas {
			if !m.Voter {
				catchingUp = append(catchingUp, cmp.Or(m.Addr, string(m.ID)))
			}
		}

		out.requireVoters(fmt.Sprint("ledger ", l.Number), layout.Replicas, catchingUp, func(s SiloReport) bool { return l.votes(s.ID) })
	}
}

// voters returns the voters of a log as its leader reports them, or else as another silo does. It returns nil if no silo reports
// them.
func (in *inspection) voters(leader string, votersOf func(*link.Report) []string) []string {
	for _, addr := range append([]string{leader}, slices.Sorted(maps.Keys(in.reports))...) {
		if r := in.reports[addr]; r != nil && len(votersOf(r)) > 0 {
			return votersOf(r)
		}
	}

	return nil
}

// requireVoters adds a problem if too few of the serving silos vote in a log that has at most the given number of voters.
// catchingUp has the addresses of the silos that will become voters next, if they are known.
func (r *Report) requireVoters(log string, maxVoters int, catchingUp []string, votes func(SiloReport) bool) {
	voters := 0
	var others []string
	for _, s := range r.Silos {
		switch {
		case s.State != stateUp || s.Silent != "": // it does not serve, or did not answer
		case votes(s):
			voters++
		case !s.ineligible: // a silo without a disk may not vote
			others = append(others, s.Addr)
		}
	}

	wanted := min(voters+len(others), maxVoters)
	if wanted%2 == 0 {
		wanted-- // an even number of voters survives no more failures than one voter fewer
	}

	if wanted < 3 || voters >= wanted {
		return
	}

	if len(catchingUp) > 0 {
		others = catchingUp
	}

	r.Problems = append(r.Problems, fmt.Sprintf("%s has %d of %d voters, and waits for silo %s to catch up and get a vote. "+
		"Do not stop a silo until then. If this lasts, see the log of its leader",
		log, voters, wanted, strings.Join(others, " or ")))
}
