package edges

import (
	"slices"

	"github.com/martinelli-go/martinelli/cluster/gateway"
	"github.com/martinelli-go/martinelli/cluster/internal/builds"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/versions"
)

// A device may hold or change a variable that this silo's build lacks. Package gateway then asks variablePresence what that
// means: another silo has the variable, the cluster has dropped it, or it has yet to be deployed.

// variablePresence reports whether other silos have a variable that this build lacks. A silo that is down counts while it is a
// Raft voter.
func (s *Edges) variablePresence(kind string) gateway.Presence {
	ownKindsHash := versions.KindsHash(versions.KindNames(s.Kinds))
	for _, m := range s.Self.Views.Current().Members {
		if (m.Alive() || m.Voter) && s.Builds.MayHave(&m, ownKindsHash, kind) {
			return gateway.Elsewhere
		}
	}

	if s.wasDeclaredByAll(kind) {
		return gateway.Dropped
	}

	return gateway.Unheard // the variable has yet to be deployed
}

// wasDeclaredByAll reports whether all silos have declared a variable at the same time. A variable that was deployed to only some
// silos, and then rolled back, counts as yet to be deployed.
func (s *Edges) wasDeclaredByAll(kind string) bool {
	if s.Ledger.Changed(kind) { // the ledger accepts no change to a variable that any silo lacks
		return true
	}

	known, err := builds.Read(s.Ledger.Get)
	if h, isRecorded := known.Kinds[kind]; err != nil || isRecorded {
		return h.Everywhere
	}

	stored, _ := s.Variables.UndeclaredKinds() // stored by an earlier release, which did not record builds
	return slices.Contains(stored, kind)
}
