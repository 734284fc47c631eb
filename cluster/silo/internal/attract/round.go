package attract

import (
	"cmp"
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/view"
)

// A kind of grains is co-located while it is placed on the leaders of its ledgers, and is spread over all silos otherwise. A kind
// is pinned if a move could end a timer, an observer or an open iterator of one of its grains. A pool is a slot table in the
// membership, which some kinds share. Two kinds are co-accessed (usage.Partners) if one transaction has used both.

// round is one round of sampling: the samples that the leader has collected from the silos, as the input of one decision.
type round struct {
	table *view.Table
	// leader is the leader of ledger 0. It is empty if that is not known.
	leader view.SiloID
	// samples lacks the silos that have not answered.
	samples map[view.SiloID]sample
}

// isSteady reports whether the samples describe the whole cluster, in a placement that is not about to change.
func (r round) isSteady() bool {
	for _, m := range r.table.Living() {
		if _, answered := r.samples[m.ID]; !answered || m.State != view.Active {
			return false
		}
	}

	return r.table.Settled() && len(r.leaders()) > 0 // Settled means that no slot is waiting to move
}

// leaders returns the silos to which co-located grains go, each with its share of them.
func (r round) leaders() map[view.SiloID]float64 {
	shares := map[view.SiloID]float64{}

	ledgers := r.table.Ledgers()
	if ledgers.Count == 0 {
		if m, _ := r.table.Member(cmp.Or(r.table.WantedLeader(), r.leader)); m.State == view.Active {
			shares[m.ID] = 1
		}
		return shares
	}

	for _, replicas := range ledgers.PlaceIn(r.table) {
		if len(replicas) > 0 {
			shares[replicas[0]] += 1 / float64(ledgers.Count)
		}
	}

	return shares
}

// isExcluded reports whether the build of a silo that hosts the kind does not let it move.
func (r round) isExcluded(kind string) bool {
	for id, s := range r.samples {
		m, _ := r.table.Member(id)
		if _, mayMove := s.Kinds[kind]; m.Hosts(kind) && !mayMove {
			return true
		}
	}

	return false
}

// total adds up the usage of kinds on all silos.
func (r round) total(kinds ...string) (sum usage) {
	for _, id := range slices.Sorted(maps.Keys(r.samples)) { // sums of floats depend on their order
		sum.add(r.usageOn(id, kinds))
	}

	return sum
}

// usageOn adds up the usage of kinds on one silo.
func (r round) usageOn(id view.SiloID, kinds []string) (sum usage) {
	for _, kind := range kinds {
		sum.add(r.samples[id].Kinds[kind])
	}

	return sum
}

// predict returns the costs of a set of kinds.
func (r round) predict(kinds []string) costs {
	hosts := 0
	for _, m := range r.table.Living() {
		if slices.ContainsFunc(kinds, m.Hosts) {
			hosts++
		}
	}

	return predict(r.total(kinds...), max(hosts, 1), slices.Max(slices.Collect(maps.Values(r.leaders()))))
}

// sets divides the kinds that may move into those that move together. All lists are sorted.
func (r round) sets() (sets [][]string) {
	coaccessed := map[string][]string{}
	for _, s := range r.samples {
		for kind, u := range s.Kinds {
			coaccessed[kind] = append(coaccessed[kind], u.Partners...)
			for _, coaccessedKind := range u.Partners {
				coaccessed[coaccessedKind] = append(coaccessed[coaccessedKind], kind)
			}
		}
	}

	seen := map[string]bool{}
	for _, first := range slices.Sorted(maps.Keys(coaccessed)) {
		if seen[first] {
			continue
		}

		seen[first] = true
		set := []string{first}
		for i := 0; i < len(set); i++ {
			for _, coaccessedKind := range coaccessed[set[i]] {
				if !seen[coaccessedKind] {
					seen[coaccessedKind] = true
					set = append(set, coaccessedKind)
				}
			}
		}

		slices.Sort(set)
		sets = append(sets, set)
	}

	return sets
}

// colocated lists the kinds that are co-located, by name.
func (r round) colocated() (kinds []string) {
	for _, relocation := range r.table.Relocations() {
		if relocation.WithLedger {
			kinds = append(kinds, relocation.Kind)
		}
	}

	return kinds
}

// withWholePools returns the kinds, and the other kinds that have last moved together with one of them.
func (r round) withWholePools(kinds []string) []string {
	all := slices.Clone(kinds)
	for _, other := range r.table.CurrentRelocations() {
		movedTogether := func(kind string) bool { return r.table.Relocation(kind).Since == other.Since }
		if slices.ContainsFunc(kinds, movedTogether) && !slices.Contains(kinds, other.Kind) {
			all = append(all, other.Kind)
		}
	}

	return all
}

// fillsLeaderMemory reports whether a leader's memory is nearly full, and the kinds take a tenth of its limit or more.
func (r round) fillsLeaderMemory(kinds []string) bool {
	for id := range r.leaders() {
		if s := r.samples[id]; s.isLowOnMemory() && r.usageOn(id, kinds).Bytes >= s.MemoryLimit/10 {
			return true
		}
	}

	return false
}

// spreadReasonFor returns what keeps spread kinds from being co-located, if the table may have at most maxPools pools.
func (r round) spreadReasonFor(kinds []string, maxPools int) spreadReason {
	total := r.total(kinds...)
	needsPool := slices.ContainsFunc(kinds, func(kind string) bool { return r.table.Relocation(kind).Since == 0 })

	switch {
	case slices.ContainsFunc(kinds, r.isExcluded):
		return spreadReasonBuild
	case total.Pinned:
		return spreadReasonPinned
	case needsPool && r.table.Pools() >= maxPools:
		return spreadReasonPools
	}

	leaders := r.leaders()
	for _, id := range slices.Sorted(maps.Keys(leaders)) {
		m, _ := r.table.Member(id)
		if slices.ContainsFunc(kinds, func(kind string) bool { return !m.Hosts(kind) }) {
			return spreadReasonHost
		}

		extraBytes := int64(leaders[id]*float64(total.Bytes)) - r.usageOn(id, kinds).Bytes
		if !r.samples[id].hasCapacityFor(extraBytes) {
			return spreadReasonMemory
		}
	}

	return noSpreadReason
}
