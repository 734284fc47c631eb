package live

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/trouble"
)

// This file turns a snapshot into the problems at the top of the dashboard. snapshotOf calls findProblems last, when the silos, the
// links between them and the flows (outputs of the dataflow graph) are filled in. Each check adds sentences with advice, and names
// only a few silos or flows, so that one fault in a large cluster stays readable.

// Severity indicates how soon somebody must act.
type Severity string

// The severities.
const (
	Critical Severity = "critical" // calls fail, or will with one more fault
	Warning  Severity = "warning"  // something is late or near a limit
	Note     Severity = "note"     // the dashboard lacks some information
)

// Problem is one thing that is wrong.
type Problem struct {
	Severity Severity `json:"severity"`
	Text     string   `json:"text"`
	Advice   string   `json:"advice"`
	Silos    []string `json:"silos,omitempty"` // addresses
	// Area and Name are those of a health warning, as in wire.Trouble. The dashboard links to the work that they name.
	Area string `json:"area,omitempty"`
	Name string `json:"name,omitempty"`
}

const (
	maxNamed          = 3 // how many items of a list are named; the others are only counted
	maxWarningsShown  = 10
	stuckAfter        = 10.0 // seconds that one turn may run
	divergedWarnAfter = 5.0  // seconds
	diskFull          = 0.95
	contendedRetries  = 5 // retries per second; fewer do not count as contention
)

// snapshotWithoutCluster is the snapshot of a silo that belongs to no cluster now.
func snapshotWithoutCluster(at time.Time, cause error) *Snapshot {
	s := emptySnapshot(at)
	s.Settled = true
	s.addProblem(Critical, nil, "Open the dashboard of another silo.", "This silo cannot show the cluster: %v.", cause)
	return s
}

func (s *Snapshot) addProblem(severity Severity, silos []string, advice, format string, args ...any) {
	s.Problems = append(s.Problems, Problem{Severity: severity, Text: fmt.Sprintf(format, args...), Advice: advice, Silos: silos})
}

// findProblems sets s.Problems, the most severe first. Within one severity, causes come before their effects.
func (s *Snapshot) findProblems() {
	if !s.checkMajority() {
		s.checkLeases()
	}

	s.checkMembers()
	s.checkLinks()
	s.checkFlows(s.checkWarnings())
	s.checkVariables()
	s.checkLoad()

	if old := s.addrsWhere(func(x *Silo) bool { return x.Condition == OlderBuild }); len(old) > 0 {
		s.addProblem(Note, old, "The totals exclude those silos.", "%s an older build, which sends no metrics.", formatSubject(old, "runs", "run"))
	}

	order := []Severity{Critical, Warning, Note}
	slices.SortStableFunc(s.Problems, func(a, b Problem) int {
		return cmp.Compare(slices.Index(order, a.Severity), slices.Index(order, b.Severity))
	})
}

// addrsWhere returns the addresses of the silos for which a condition holds.
func (s *Snapshot) addrsWhere(match func(*Silo) bool) (addrs []string) {
	for i := range s.Silos {
		if match(&s.Silos[i]) {
			addrs = append(addrs, s.Silos[i].Addr)
		}
	}

	return addrs
}

// addrsWithMetrics is like addrsWhere, but considers only the silos that have current metrics.
func (s *Snapshot) addrsWithMetrics(match func(*Silo) bool) []string {
	return s.addrsWhere(func(x *Silo) bool { return x.metrics != nil && match(x) })
}

// checkMajority reports a missing majority, or a log without a leader. stopped is true if no silo can renew its lease, so that
// missing leases need no separate problem.
func (s *Snapshot) checkMajority() (stopped bool) {
	all := s.addrsWithMetrics(func(*Silo) bool { return true })
	if len(all) == 0 {
		return false
	}

	voters := len(s.addrsWhere(func(x *Silo) bool { return x.Voter }))
	missing := s.addrsWhere(func(x *Silo) bool {
		return x.Voter && (x.Condition == Silent || x.Condition == Down || x.Condition == Absent)
	})
	leased := len(s.addrsWithMetrics(func(x *Silo) bool { return x.metrics.Leased })) > 0
	hasLeader := len(s.addrsWithMetrics(func(x *Silo) bool { return x.metrics.KnowsLeader })) > 0
	const advice = "An election takes a few seconds. If this persists, check that the silos can reach each other's Raft port, " +
		"which is their listening port plus one."
	switch {
	case len(missing) > 0 && 2*(voters-len(missing)) <= voters && (!leased || !hasLeader):
		s.addProblem(Critical, missing, "Either the others are down, or this silo is cut off from them. Open the dashboard of another silo to tell which.",
			"No majority: this silo reaches %d of %d voting silos. Calls and transactions are refused on this side.", voters-len(missing), voters)
		return true
	case !hasLeader:
		s.addProblem(Critical, nil, advice, "The membership log has no leader, so no silo can renew its lease.")
		return true
	case len(s.addrsWithMetrics(func(x *Silo) bool { return x.metrics.KnowsLedger })) == 0:
		s.addProblem(Critical, nil, advice, "The ledger has no leader, so no transaction commits and no state is saved.")
	}

	return false
}

func (s *Snapshot) checkLeases() {
	if unleased := s.addrsWhere(func(x *Silo) bool { return x.Condition == NoLease }); len(unleased) > 0 {
		s.addProblem(Critical, unleased, "Without a lease a silo serves no grains. Check both of its ports, and whether its process stalls.",
			"%s cut off from the majority.", formatSubject(unleased, "is", "are"))
	}
}

func (s *Snapshot) checkMembers() {
	const down = "A silo counts as down when it crashes, stops or is unreachable. Restart it, or remove it permanently with siloctl remove."
	if voters := s.addrsWhere(func(x *Silo) bool { return x.Condition == Down && x.Voter }); len(voters) > 0 {
		s.addProblem(Critical, voters, "The cluster is missing a voter. "+down, "%s down.", formatSubject(voters, "is", "are"))
	}
	if others := s.addrsWhere(func(x *Silo) bool { return x.Condition == Down && !x.Voter }); len(others) > 0 {
		s.addProblem(Warning, others, down, "%s down.", formatSubject(others, "is", "are"))
	}
	if absent := s.addrsWhere(func(x *Silo) bool { return x.Condition == Absent }); len(absent) > 0 {
		s.addProblem(Warning, absent, "That is normal while a silo starts. If it persists, check its log and the leader's log.",
			"%s not joined yet.", formatSubject(absent, "has", "have"))
	}
	if removed := s.addrsWhere(func(x *Silo) bool { return x.Condition == Removed }); len(removed) > 0 {
		s.addProblem(Critical, removed, "A removed silo rejoins automatically. If it does not, check its link to the silo that leads the membership log.",
			"%s running, but removed from the cluster.", formatSubject(removed, "is", "are"))
	}

	silent := s.addrsWhere(func(x *Silo) bool { return x.Condition == Silent })
	if len(silent) == 0 {
		return
	}

	advice := "Check the process, the machine and the network."
	if first := s.Silos[slices.IndexFunc(s.Silos, func(x Silo) bool { return x.Condition == Silent })]; first.watched.failure != nil {
		advice += fmt.Sprintf(" Last error from %s: %.200v.", first.Addr, first.watched.failure)
	}

	s.addProblem(Critical, silent, advice, "%s not answer.", formatSubject(silent, "does", "do"))
}

// checkLinks blames the silo with the most faulty links first, so that one cause yields one problem.
func (s *Snapshot) checkLinks() {
	remaining := slices.DeleteFunc(slices.Clone(s.Links), func(l Link) bool { return l.Fault == "" })
	for reported := 0; len(remaining) > 0; reported++ {
		if reported == maxNamed {
			s.addProblem(Critical, nil, "The graph shows them in red.", "%s faulty too.", formatCount(len(remaining), "more link is", "more links are"))
			return
		}

		faults := make([]int, len(s.Silos))
		for _, l := range remaining {
			faults[l.From]++
			faults[l.To]++
		}

		worst := slices.Index(faults, slices.Max(faults))

		// The other ends of the worst silo's faulty links, by the direction that fails.
		var broken, cannotSendTo, cannotReceiveFrom []string
		remaining = slices.DeleteFunc(remaining, func(l Link) bool {
			switch {
			case l.From != worst && l.To != worst:
				return false
			case l.Fault == Broken:
				broken = append(broken, s.Silos[l.From+l.To-worst].Addr)
			case l.From == worst:
				cannotSendTo = append(cannotSendTo, s.Silos[l.To].Addr)
			default:
				cannotReceiveFrom = append(cannotReceiveFrom, s.Silos[l.From].Addr)
			}

			return true
		})

		const advice = "Calls between them fail. Check firewalls and routes: each silo must be able to connect to each other one."
		const oneWay = "One-way link: messages from %s do not reach %s. The other direction works."
		self := s.Silos[worst].Addr
		if len(cannotSendTo) > 0 {
			s.addProblem(Critical, append([]string{self}, cannotSendTo...), advice, oneWay, self, formatList(cannotSendTo))
		}
		if len(cannotReceiveFrom) > 0 {
			s.addProblem(Critical, append([]string{self}, cannotReceiveFrom...), advice, oneWay, formatList(cannotReceiveFrom), self)
		}
		if len(broken) > 0 {
			s.addProblem(Critical, append([]string{self}, broken...), advice, "Broken link: %s gets no answers from %s.", self, formatList(broken))
		}
	}
}

// checkWarnings reports the health warnings of background work. It does not report the warnings of failed flows, but returns them
// by name, so that checkFlows reports each such flow once.
func (s *Snapshot) checkWarnings() (flowWarnings map[string]trouble.Trouble) {
	var all []trouble.Trouble
	for _, x := range s.Silos {
		if x.metrics != nil {
			all = append(all, trouble.From(x.Addr, x.metrics.Troubles)...)
		}
	}

	flowWarnings = map[string]trouble.Trouble{}
	reported := 0
	for _, t := range trouble.Merge(all) {
		_, taken := flowWarnings[t.Name]
		failed := t.Area == "view" && slices.ContainsFunc(s.Flows, func(f Flow) bool { return f.Name == t.Name && f.State == Failed })
		switch {
		case failed && !taken:
			flowWarnings[t.Name] = t
		case t.Area == trouble.AreaNetwork: // the dashboard's own probes have usually found the fault already
			named := func(p Problem) bool { return slices.Contains(p.Silos, t.Unreached()) }
			if !slices.ContainsFunc(s.Problems, named) {
				s.addProblem(Critical, append([]string{t.Unreached()}, t.Silos...), t.Advice(), "Health warning for %s.", t.Headline())
			}
		case t.Area == "provider" && (t.Name == "states" || t.Name == "streams"): // all of the storage, not one kind
			s.addProblem(Critical, t.Silos, t.Advice(), "Health warning for %s.", t.Headline())
		default:
			reported++
			if reported <= maxWarningsShown {
				text := fmt.Sprintf("Health warning for %s.", t.Headline())
				s.Problems = append(s.Problems, Problem{Severity: Warning, Text: text, Advice: t.Advice(), Silos: t.Silos, Area: t.Area, Name: t.Name})
			}
		}
	}

	if reported > maxWarningsShown {
		s.addProblem(Warning, nil, "The command siloctl status lists them.", "%s not shown.",
			formatCount(reported-maxWarningsShown, "more health warning is", "more health warnings are"))
	}

	return flowWarnings
}

func (s *Snapshot) checkFlows(flowWarnings map[string]trouble.Trouble) {
	var laggingFlows, addrs []string
	lag := 0.0
	failed := 0
	for _, f := range s.Flows {
		switch f.State {
		case Failed:
			failed++
			if failed <= maxNamed {
				advice := cmp.Or(f.Failure, "The silo's log has the reason.")
				if t, known := flowWarnings[f.Name]; known {
					advice = fmt.Sprintf("It has been failing for %v. %s. %s", t.Age().Round(time.Second), t.Next, advice)
				}
				s.addProblem(Critical, f.Where, advice, "The dataflow output %s has failed on %s.", f.Name, formatList(f.Where))
			}
		case CutOff, Lagging:
			laggingFlows = append(laggingFlows, f.Name)
			addrs = append(addrs, f.Where...)
			lag = max(lag, f.Lag)
		}
	}

	if failed > maxNamed {
		s.addProblem(Critical, nil, "The Flows table lists them.", "%s failed too.",
			formatCount(failed-maxNamed, "more dataflow output has", "more dataflow outputs have"))
	}

	if len(laggingFlows) == 0 {
		return
	}

	addrs = slices.Compact(slices.Sorted(slices.Values(addrs)))
	format := "The dataflow output %s lags by %.0f s on %s."
	if len(laggingFlows) > 1 {
		format = "The dataflow outputs %s lag by up to %.0f s on %s."
	}

	s.addProblem(Warning, addrs, "Views there are stale. If no link is faulty, an operator is too slow.",
		format, formatList(laggingFlows), lag, formatList(addrs))
}

func (s *Snapshot) checkVariables() {
	persistent := slices.DeleteFunc(slices.Clone(s.Diverged), func(d Divergence) bool { return d.Seconds < divergedWarnAfter })
	if len(persistent) == 0 {
		return
	}

	d := persistent[0]
	more := ""
	if len(persistent) > 1 {
		more = fmt.Sprintf(" %s too.", formatCount(len(persistent)-1, "more replica lags", "more replicas lag"))
	}

	s.addProblem(Warning, []string{d.From, d.To}, "Reads there may be stale. Replicas converge once they reach each other.",
		"Variables diverge: %s has not been up to date with %s for %.0f s.%s", d.To, d.From, d.Seconds, more)
}

func (s *Snapshot) checkLoad() {
	if full := s.addrsWithMetrics(func(x *Silo) bool { return x.Load.Refused > 0 }); len(full) > 0 {
		s.addProblem(Critical, full, "Look at the hot grains: one grain runs one call at a time.",
			"%s overloaded: %s calls per second are refused.", formatSubject(full, "is", "are"), formatNumber(s.Total.Refused))
	}

	if stuck := s.addrsWithMetrics(func(x *Silo) bool { return x.metrics.Longest != nil && x.metrics.Longest.Seconds >= stuckAfter }); len(stuck) > 0 {
		var t Turn
		addr := ""
		for _, x := range s.Silos {
			if x.metrics != nil && x.metrics.Longest != nil && x.metrics.Longest.Seconds > t.Seconds {
				t = *x.metrics.Longest
				addr = x.Addr
			}
		}

		s.addProblem(Warning, stuck, "Other calls to that grain are waiting. The command siloctl grains lists the longest calls.",
			"A call of %s has been running for %.0f s in %s on %s.", t.Method, t.Seconds, t.Grain, addr)
	}

	if inDoubt := s.addrsWithMetrics(func(x *Silo) bool { return x.Load.Unknown > 0 }); len(inDoubt) > 0 {
		s.addProblem(Warning, inDoubt, "They may have committed. Their callers must look up the outcome.",
			"%s transactions per second have an unknown outcome.", formatNumber(s.Total.Unknown))
	}
	if t := s.Total; t.Retries >= contendedRetries && t.Retries > t.Committed {
		s.addProblem(Warning, nil, "Look at the hot grains: transactions that use the same grains conflict with each other.",
			"Transactions contend: there are %s retries and %s commits per second.", formatNumber(t.Retries), formatNumber(t.Committed))
	}
	if full := s.addrsWithMetrics(func(x *Silo) bool { return x.metrics.DiskFull >= diskFull }); len(full) > 0 {
		s.addProblem(Warning, full, "A silo stops when its disk is full. Free some space, or enlarge the disk.",
			"%s less than 5 %% of the disk left.", formatSubject(full, "has", "have"))
	}
}

func (g Grain) String() string {
	if g.KeyHidden {
		return "a grain of " + g.Kind
	}
	return g.Kind + "/" + g.Key
}

// formatSubject returns "Silo a is" or "Silos a and b are".
func formatSubject(silos []string, singular, plural string) string {
	if len(silos) == 1 {
		return "Silo " + silos[0] + " " + singular
	}
	return "Silos " + formatList(silos) + " " + plural
}

// formatList returns "a", "a and b" or "a, b, c and 7 more".
func formatList(names []string) string {
	switch n := len(names); {
	case n <= 1:
		return strings.Join(names, "")
	case n <= maxNamed+1:
		return strings.Join(names[:n-1], ", ") + " and " + names[n-1]
	}

	return fmt.Sprintf("%s and %d more", strings.Join(names[:maxNamed], ", "), len(names)-maxNamed)
}

func formatCount(n int, singular, plural string) string {
	if n == 1 {
		return "1 " + singular
	}
	return fmt.Sprint(n, " ", plural)
}

func formatNumber(x float64) string {
	if x < 10 {
		return fmt.Sprintf("%.1f", x)
	}
	return fmt.Sprintf("%.0f", x)
}
