package view

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file places grains on the silo that leads their ledger (//grain:place ledger). Members list such kinds in their metadata
// entries. Once Gather is logged, these kinds get pools (arrays of slots) of their own. Registry.assignSlots uses placeWithLedger
// to compute each slot's target, the member that should hold it.
//
// The targets are a function of the view, and the leaders of the ledgers transfer leadership to the same silos. So leadership
// follows the slots, and an election moves no grain. Safety does not depend on the grains and the leader being on the same silo.

// Gather enables the placement of kinds with their ledgers. From then on it applies to each kind that all its hosts advertise
// with [GatherVersions]. It is logged once, when all replicas of the log support [GatherFormat], because an older replica would
// compute different tables from the same members.
//
//pb:options append=append decode=decodeGather
type Gather struct{}

func (Gather) tag() protowire.Number { return tagGather }

const (
	// GatherFormat is the [Format] of the builds that support Gather.
	GatherFormat = 7
	// withLedgerName is the name prefix of the metadata entries that list the hashes of the kinds that are placed with their ledgers.
	// A number follows the prefix.
	withLedgerName     = "with-ledger-"
	withLedgerPerEntry = maxName / HashText
	// MaxGathered is the maximum number of kinds placed with their ledgers that a member can advertise.
	MaxGathered = 4 * withLedgerPerEntry
)

// GatherVersions returns the metadata entries with which a member advertises which of its kinds are placed with their ledgers.
func GatherVersions(kinds map[string]wire.Kind) (pairs []Pair) {
	var hashes []string
	for _, name := range slices.Sorted(maps.Keys(kinds)) {
		if k := kinds[name].Grain(); k != nil && k.WithLedger {
			hashes = append(hashes, ShortHash(name))
		}
	}

	for part := range slices.Chunk(hashes, withLedgerPerEntry) {
		pairs = append(pairs, Pair{fmt.Sprint(withLedgerName, len(pairs)), strings.Join(part, "")})
	}

	return pairs
}

func isWithLedgerEntry(v Pair) bool { return strings.HasPrefix(v.Name, withLedgerName) }

// placesWithLedger reports whether the member's build places a kind with its ledger.
func (m *Member) placesWithLedger(kind string) bool {
	for _, v := range m.Versions {
		for offset := 0; isWithLedgerEntry(v) && offset+HashText <= len(v.Value); offset += HashText {
			if v.Value[offset:offset+HashText] == ShortHash(kind) {
				return true
			}
		}
	}

	return false
}

// WithLedger reports whether the grains of a kind are placed with their ledgers in this view: Gather is logged, and all live
// hosts of the kind ask for it. A [Relocate] has the same effect.
func (t *Table) WithLedger(kind string) bool {
	disagrees := func(m Member) bool { return m.Alive() && m.Hosts(kind) && !m.placesWithLedger(kind) }
	return t.Relocation(kind).WithLedger || t.ledgerPlacement && !slices.ContainsFunc(t.Members, disagrees)
}

// awaitsGather reports whether a member has kinds to place with their ledgers while Gather is not logged yet.
func (t *Table) awaitsGather() bool {
	return !t.ledgerPlacement && slices.ContainsFunc(t.Members, func(m Member) bool {
		return m.Alive() && slices.ContainsFunc(m.Versions, isWithLedgerEntry)
	})
}

func (c *pendingView) gather() Outcome {
	if c.table.ledgerPlacement {
		return Already
	}

	c.editMembers() // causes the targets to be recomputed
	c.table.ledgerPlacement = true
	return Done
}

// WantedLeader returns the silo that should lead a cluster's only ledger, because grains are placed on that silo. It returns ""
// if no voter is the target of such grains, or if there are several ledgers: see [Ledgers.PlaceIn].
func (t *Table) WantedLeader() SiloID {
	if t.Ledgers().Count > 0 {
		return ""
	}

	for _, p := range t.pools {
		if target := p.rows[0].target; target != 0 && t.WithLedger(p.kinds[0]) {
			if m := t.Members[t.memberNumbers[target]]; m.Voter {
				return m.ID
			}
		}
	}

	return ""
}

// placeWithLedger sets the target of each slot to the silo that should lead the slot's ledger. If that silo cannot take the kind,
// the slot keeps its target, or is placed as usual. It is called while the table is still being built.
//
// With only one ledger, all such pools should go to the same silo. chosen is the silo chosen for the earlier pools, or 0, and the
// result is the value to pass for the next pool.
func (t *Table) placeWithLedger(rows *[Slots]row, kind string, chosen memberNumber) memberNumber {
	// Table.index has not run yet, and the choices below need to know whether the view is zoned.
	t.indexZones()
	ledgers := t.Ledgers()
	if ledgers.Count == 0 {
		target := t.chooseLeader(kind, chosen, rows[0].target)
		for slot := range rows {
			rows[slot].target = target
		}
		return cmp.Or(chosen, target)
	}

	// Place all slots as usual, and then override the targets ledger by ledger. Ledger i+1 has the slots i, i+Count, and so
	// on.
	before, eligible := *rows, candidates(t.Members, kind)
	place(rows, eligible)

	// Unlike PlaceIn, this includes silos without a disk, because release 0.5 must compute the same targets from the same log.
	for i, replicas := range ledgers.place(t, t.Staying()) {
		var leader memberNumber
		if len(replicas) > 0 {
			if m, _ := t.Member(replicas[0]); m.canTake(kind) {
				leader = m.memberNumber
			}
		}

		for slot := i; slot < Slots; slot += ledgers.Count {
			isStillEligible := slices.ContainsFunc(eligible, func(c candidate) bool { return c.memberNumber == before[slot].target })
			if leader != 0 {
				rows[slot].target = leader
			} else if isStillEligible { // the leader may be a silo that is still starting
				rows[slot].target = before[slot].target
			}
		}
	}

	return 0
}

// chooseLeader returns the best silo to host a kind and to lead the only ledger, or 0 if no silo can take the kind. Among the
// silos that may lead, it prefers the one chosen for the other kinds, and then the current target. Otherwise it takes the silo
// that started last, which a rolling upgrade will not stop again.
func (t *Table) chooseLeader(kind string, chosen, current memberNumber) memberNumber {
	zone := t.LeaderZone()

	// The criteria are compared in this order, and the first difference decides.
	criteria := func(m *Member) []uint64 {
		return []uint64{
			boolToUint(m.Voter), boolToUint(zone != "" && m.Zone() == zone),
			boolToUint(m.memberNumber == chosen), boolToUint(m.memberNumber == current), m.Since,
		}
	}
	var best *Member
	for i := range t.Members {
		if m := &t.Members[i]; m.canTake(kind) && (best == nil || slices.Compare(criteria(m), criteria(best)) > 0) {
			best = m
		}
	}

	if best == nil {
		return 0
	}

	return best.memberNumber
}

func boolToUint(b bool) uint64 {
	if b {
		return 1
	}
	return 0
}
