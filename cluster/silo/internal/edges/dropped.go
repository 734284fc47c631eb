package edges

import (
	"slices"

	"github.com/martinelli-go/martinelli/cluster/gateway"
	"github.com/martinelli-go/martinelli/cluster/internal/builds"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/versions"
)

// A device may hold or change a variable that this silo's build lacks. Package gateway then asks presence what that means:
// another silo has the variable, the cluster has dropped it, or it is still to come.

// presence says which silos have a variable that this build lacks. A silo that is down counts while it has a vote.
func (s *Edges) presence(kind string) gateway.Presence {
	own := versions.KindsHash(versions.KindNames(s.Kinds))
	for _, m := range s.Self.Views.Current().Members {
		if (m.Alive() || m.Voter) && s.Builds.MayHave(&m, own, kind) {
			return gateway.Elsewhere
		}
	}

	if s.allHaveHad(kind) {
		return gateway.Dropped
	}

	return gateway.Unheard
}

// allHaveHad says whether all silos have declared a variable at one time. One that was tried on some silos, and taken back,
// is still to come.
func (s *Edges) allHaveHad(kind string) bool {
	if s.Ledger.Changed(kind) { // the ledger takes no change of a variable that a silo lacks
		return true
	}

	known, err := builds.Read(s.Ledger.Get)
	if h, entered := known.Kinds[kind]; err != nil || entered {
		return h.Everywhere
	}

	stored, _ := s.Variables.UndeclaredKinds() // by an earlier release, which entered no builds
	return slices.Contains(stored, kind)
}
