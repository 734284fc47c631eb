package cluster

import "github.com/martinelli-go/martinelli/cluster/link"

// Relocation is the last move of a kind of grains that the cluster places automatically, depending on their transactions: either
// at the leader of their ledger, or spread over all silos. See silo.Config.FixedPlacement.
type Relocation struct {
	Kind string `json:"kind"`
	// WithLedger reports whether each grain is on the silo that leads its ledger. Otherwise the grains are spread again.
	WithLedger bool `json:"with_ledger"`
	// Because is the reason, as a clause for people to read.
	Because string `json:"because"`
	// Since is the version of the membership in which the move began.
	Since uint64 `json:"since"`
}

func (r *Report) addRelocations(all []link.ReportRelocation) {
	for _, relocation := range all {
		r.Relocations = append(r.Relocations, Relocation(relocation))
	}
}
