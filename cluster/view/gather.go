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

// This file places grains on the silo that leads their ledger (//grain:place ledger), which the code calls gathering.
// Members list such kinds in their versions. Once Gather is logged, these kinds get pools of their own, and Registry.arrange
// computes their targets with placeWithLedger.
//
// The targets are a function of the view, and the leaders of the ledgers hand the lead to the same silos. So the lead
// follows the slots, and an election moves no grain. Safety does not depend on grains and leader being together.

// Gather says that kinds are placed with their ledgers from now on, if all their hosts show [GatherVersions]. It is logged
// once, when all replicas of the log know [GatherFormat]. An older one would make other tables of the same members.
//
//pb:options append=append decode=decodeGather
type Gather struct{}

func (Gather) tag() protowire.Number { return tagGather }

const (
	// GatherFormat is the [Format] of the builds that know Gather.
	GatherFormat = 7
	// gatherName is the name of the versions that list the hashes of such kinds, before a number.
	gatherName     = "with-ledger-"
	gatheredInPair = maxName / HashText
	// MaxGathered is how many such kinds a member can show.
	MaxGathered = 4 * gatheredInPair
)

// GatherVersions are the versions by which a member shows which of its kinds are placed with their ledgers.
func GatherVersions(kinds map[string]wire.Kind) (pairs []Pair) {
	var all []string
	for _, name := range slices.Sorted(maps.Keys(kinds)) {
		if k := kinds[name].Grain(); k != nil && k.WithLedger {
			all = append(all, ShortHash(name))
		}
	}

	for part := range slices.Chunk(all, gatheredInPair) {
		pairs = append(pairs, Pair{fmt.Sprint(gatherName, len(pairs)), strings.Join(part, "")})
	}

	return pairs
}

func isGatherVersion(v Pair) bool { return strings.HasPrefix(v.Name, gatherName) }

// gathers says whether the member's build places a kind with its ledger.
func (m *Member) gathers(kind string) bool {
	for _, v := range m.Versions {
		for at := 0; isGatherVersion(v) && at+HashText <= len(v.Value); at += HashText {
			if v.Value[at:at+HashText] == ShortHash(kind) {
				return true
			}
		}
	}

	return false
}

// WithLedger says whether the grains of a kind are placed with their ledgers in this view: Gather is logged, and all living
// hosts of the kind ask for it. A [Relocate] has the same effect.
func (t *Table) WithLedger(kind string) bool {
	objects := func(m Member) bool { return m.Alive() && m.Hosts(kind) && !m.gathers(kind) }
	return t.Relocation(kind).WithLedger || t.gathering && !slices.ContainsFunc(t.Members, objects)
}

// awaitsGather says that a member has such kinds, and that Gather is not logged yet.
func (t *Table) awaitsGather() bool {
	return !t.gathering && slices.ContainsFunc(t.Members, func(m Member) bool {
		return m.Alive() && slices.ContainsFunc(m.Versions, isGatherVersion)
	})
}

func (c *change) gather() Outcome {
	if c.table.gathering {
		return Already
	}

	c.edit() // the targets are computed anew
	c.table.gathering = true
	return Done
}

// WantedLeader is the silo that should lead a cluster's only ledger, because grains are placed there. It is "" if no voter has
// any, and with several ledgers: see [Ledgers.PlaceIn].
func (t *Table) WantedLeader() SiloID {
	if t.Ledgers().Count > 0 {
		return ""
	}

	for _, p := range t.pools {
		if target := p.rows[0].target; target != 0 && t.WithLedger(p.kinds[0]) {
			if m := t.Members[t.seats[target]]; m.Voter {
				return m.ID
			}
		}
	}

	return ""
}

// placeWithLedger makes the silo that is to lead a slot's ledger the target of that slot. If that silo cannot take the kind,
// the slot keeps its target, or is placed as usual. The table is still being made.
//
// With only one ledger, all such pools should go to one silo. others is the silo chosen for the earlier pools, or 0, and the
// result is the value to pass for the next pool.
func (t *Table) placeWithLedger(rows *[Slots]row, kind string, others seat) seat {
	// Table.index has not run yet, and the choices below need to know whether the view is zoned.
	t.indexZones()
	ledgers := t.Ledgers()
	if ledgers.Count == 0 {
		target := t.chooseLeader(kind, others, rows[0].target)
		for slot := range rows {
			rows[slot].target = target
		}
		return cmp.Or(others, target)
	}

	// Place all slots as usual, and then override the targets ledger by ledger. Ledger i+1 has the slots i, i+Count, and so
	// on.
	before, takers := *rows, candidates(t.Members, kind)
	place(rows, takers)

	// Unlike PlaceIn, this counts diskless silos, because release 0.5 must compute the same targets from the same log.
	for i, replicas := range ledgers.place(t, t.Staying()) {
		var leader seat
		if len(replicas) > 0 {
			if m, _ := t.Member(replicas[0]); m.takes(kind) {
				leader = m.seat
			}
		}

		for slot := i; slot < Slots; slot += ledgers.Count {
			stays := slices.ContainsFunc(takers, func(c candidate) bool { return c.seat == before[slot].target })
			if leader != 0 {
				rows[slot].target = leader
			} else if stays { // the leader may be a silo that is still starting
				rows[slot].target = before[slot].target
			}
		}
	}

	return 0
}

// chooseLeader returns the best silo for a kind and the lead of the only ledger, or 0 if none can take the kind. Among those that
// may lead, it is the silo of the other kinds, or the present one. Otherwise it is the one that has started last, which a rolling
// upgrade will not stop again.
func (t *Table) chooseLeader(kind string, others, present seat) seat {
	zone := t.LeaderZone()

	// Merits are compared in this order, and the first difference decides.
	merits := func(m *Member) []uint64 {
		return []uint64{bit(m.Voter), bit(zone != "" && m.Zone() == zone), bit(m.seat == others), bit(m.seat == present), m.Since}
	}
	var best *Member
	for i := range t.Members {
		if m := &t.Members[i]; m.takes(kind) && (best == nil || slices.Compare(merits(m), merits(best)) > 0) {
			best = m
		}
	}

	if best == nil {
		return 0
	}

	return best.seat
}

func bit(is bool) uint64 {
	if is {
		return 1
	}
	return 0
}
