package attract

import (
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/cluster/view"
	grainhost "github.com/martinelli-go/martinelli/grains/host"
)

// This file writes the advice of the health warning about contention.
//
// A kind of grains is co-located while it is placed on the leaders of its ledgers, and is spread over all silos otherwise. A kind
// is pinned if a move could end a timer, an observer or an open iterator of one of its grains. A pool is a slot table in the
// membership, which some kinds share.

// spreadReason is a reason why a kind stays spread instead of being co-located. It covers the reasons that only the leader of
// the membership log can determine. Its numeric values are sent to other silos.
type spreadReason int

const (
	noSpreadReason spreadReason = iota
	spreadReasonBuild
	spreadReasonPinned
	spreadReasonPools
	spreadReasonHost
	spreadReasonMemory
	spreadReasonLoad
)

// adviceTTL is how long a reason against co-location (a spreadReason, or a blocker: see usage.go) is mentioned in the advice after
// it was last seen.
const adviceTTL = 10 * time.Second

const (
	advicePlace  = "Put //grain:place ledger above its implementation"
	advicePlan   = "If the warning remains, give each transaction a plan with txn.Planned"
	adviceGroup  = "First keep the grains of each transaction in one ledger, with //grain:group: see docs/ledgers.md"
	reasonPinned = "a move could end its timers, observers or iterators"
)

// Advice implements the Placement of package txn/host.
func (s *Attractor) Advice(kind string) string {
	reason, remedy := s.whyNotColocated(kind)

	sentences := []string{s.whyCommitsQueue(kind)}
	if reason != "" {
		sentences[0] = "Its grains do not move to their ledger's leader, because " + reason
	}

	// With several ledgers, neither //grain:place ledger nor txn.Planned helps transactions that span them.
	if s.Ledgers.Count > 0 {
		sentences = append(sentences, adviceGroup, remedy)
	} else {
		sentences = append(sentences, remedy, advicePlan)
	}

	return strings.Join(slices.DeleteFunc(sentences, func(sentence string) bool { return sentence == "" }), ". ")
}

// whyCommitsQueue returns the reason why the commits of a kind that is placed with its ledger cannot overlap, or "".
func (s *Attractor) whyCommitsQueue(kind string) string {
	const queued = "Its grains are with their ledger, but each waits for one commit at a time, because "

	switch grain := s.Kinds[kind].Grain(); {
	case s.Intercepts:
		return queued + "the silo has an interceptor in Config.Incoming"
	case grain.Pipelined == "" && grain.OneTransaction == "":
		return queued + "grainc has found no method that is only one transaction, in a grain with only txn.State fields"
	}

	return ""
}

// whyNotColocated returns the reason why a kind is not placed with its ledger, and the remedy that would place it there. Either
// may be empty.
func (s *Attractor) whyNotColocated(kind string) (reason, remedy string) {
	t := s.Self.Views.Current()
	grain := s.Kinds[kind].Grain()
	blocked := s.counter.blockerOf(kind)

	switch {
	case t.WithLedger(kind) || grain.WithLedger:
		return "", ""
	case grain.Sealed: // one of the framework's own kinds
		return "the framework places them", ""
	case grainhost.HasPlacement(grain):
		return "a directive places them", ""
	case grain.HasOrdered():
		return "they have an ordered method, whose queued calls one silo may have no capacity for", advicePlace
	case !grainhost.MayMove(grain):
		return "they have fields other than txn.State, which a move would reset", advicePlace
	case t.FixesPlacement():
		return "a silo has Config.FixedPlacement", "Remove that setting, or put //grain:place ledger above its implementation"
	case s.Membership.Format() < view.RelocateFormat:
		return "a silo has an older release", "Upgrade that silo, or remove it"
	case s.Meter.IsPinned(grain):
		return reasonPinned, advicePlace
	case blocked.kind != "":
		return "its transactions also use " + blocked.kind + ", which cannot move", "Put //grain:place ledger above both implementations"
	case blocked.outsideGrains:
		return "its transactions begin outside of grains", "Begin them in a method of one of their grains"
	case blocked.severalLedgers:
		return "its transactions span ledgers", ""
	}

	return s.spreadReasonFor(kind).explain()
}

func (o spreadReason) explain() (reason, remedy string) {
	switch o {
	case spreadReasonBuild:
		return "another silo's build has other fields or directives for a kind in its transactions", "Finish the deployment"
	case spreadReasonPinned:
		return "a move could end timers, observers or iterators of a kind in its transactions", advicePlace
	case spreadReasonPools:
		return "too many sets of kinds are placed separately already", advicePlace
	case spreadReasonHost:
		return "the leader does not host all kinds in its transactions", "Give all silos the same kinds"
	case spreadReasonMemory:
		return "the leader's memory would not hold them", "Set or raise Config.MemoryLimit, or lower Config.IdleAfter"
	case spreadReasonLoad:
		return "their methods take too much time for one silo", "Move that work to other kinds"
	}

	return "no silo has measured a steady gain from that", advicePlace
}
