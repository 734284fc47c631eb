package view

import (
	"cmp"
	"slices"
	"strings"
)

// A member shows its zone in a version, which earlier builds pass on without reading it. A member without a zone shows
// the version too, empty: that says that its build knows zones.

const zoneName = "zone"

// ZoneVersion is the version by which a member shows its zone, and the one in which it wants leaders. Either may be "".
// Neither has a space.
func ZoneVersion(zone, leaders string) Pair {
	return Pair{zoneName, strings.TrimRight(zone+" "+leaders, " ")}
}

// Zone is the zone of the member: "" if it names none.
func (m *Member) Zone() string {
	zone, _, _ := m.zones()
	return zone
}

// zones reads what ZoneVersion shows; known is false for a build without zones.
func (m *Member) zones() (zone, leaders string, known bool) {
	for _, v := range m.Versions {
		if v.Name == zoneName {
			zone, leaders, _ = strings.Cut(v.Value, " ")
			return zone, leaders, true
		}
	}

	return "", "", false
}

// KnowsZones says whether the member's build places by zones.
func (m *Member) KnowsZones() bool {
	_, _, known := m.zones()
	return known
}

// Zoned says whether zones count in this view: of the members that live or vote, one names a zone, and all know zones.
//
// When a build without zones joins, the view stops being zoned, before that silo keeps any variable. So replicas go back to
// where that build expects them. That is a view of its own, which the build treats like any other change.
func (t *Table) Zoned() bool { return t.zoned }

// ZoneOf is the zone by which a silo is placed: "" if it names none, or while the view is not Zoned. Such a silo counts as
// a zone of its own. So replicas move little by little while the silos get their zones.
func (t *Table) ZoneOf(id SiloID) string {
	if !t.zoned {
		return ""
	}
	if at, ok := t.find(id); ok {
		return t.Members[at].Zone()
	}

	return ""
}

// LeaderZone is the zone in which the silos want their leaders: "" if none names one, or while they disagree.
func (t *Table) LeaderZone() string {
	if all := t.LeaderZones(); t.zoned && len(all) == 1 {
		return all[0]
	}
	return ""
}

// LeaderZones lists the zones in which living members want their leaders.
func (t *Table) LeaderZones() (all []string) {
	for i := range t.Members {
		if _, zone, _ := t.Members[i].zones(); t.Members[i].Alive() && zone != "" && !slices.Contains(all, zone) {
			all = append(all, zone)
		}
	}

	return all
}

// ZoneLost says that a silo has a zone, and no member lives there.
func (t *Table) ZoneLost(id SiloID) bool {
	zone := t.ZoneOf(id)
	return zone != "" && !slices.ContainsFunc(t.Members, func(m Member) bool { return m.Alive() && m.Zone() == zone })
}

// domain is what fails together: a zone, or a silo that has none.
type domain struct {
	zone string
	silo SiloID
}

func (t *Table) domainOf(id SiloID) domain {
	if zone := t.ZoneOf(id); zone != "" {
		return domain{zone: zone}
	}
	return domain{silo: id}
}

// indexZones finds out whether zones count, and groups the keepers by them.
func (t *Table) indexZones() {
	t.zoned = false
	t.zoneKeepers = nil
	t.zoneKeepersOf = nil

	named := false
	for i := range t.Members {
		if m := &t.Members[i]; m.Alive() || m.Voter {
			if !m.KnowsZones() {
				return
			}
			named = named || m.Zone() != ""
		}
	}

	t.zoned = named
	if !named {
		return
	}

	var zoneKeepers [][]keeperEntry
	numbers := map[domain]int{}
	for _, k := range t.keep {
		d := t.domainOf(t.Members[k.at].ID)
		if _, has := numbers[d]; !has {
			numbers[d], zoneKeepers = len(zoneKeepers), append(zoneKeepers, nil)
		}
		zoneKeepers[numbers[d]] = append(zoneKeepers[numbers[d]], k)
	}

	t.zoneKeepers = zoneKeepers
	for i := range t.Members {
		var own []keeperEntry
		if n, has := numbers[t.domainOf(t.Members[i].ID)]; has {
			own = zoneKeepers[n]
		}
		t.zoneKeepersOf = append(t.zoneKeepersOf, own)
	}
}

// SameKeepers says whether two views keep variables on the same silos in the same zones. Then each variable has the same
// replicas in both.
func (t *Table) SameKeepers(o *Table) bool {
	return slices.EqualFunc(t.keep, o.keep, func(a, b keeperEntry) bool {
		id := t.Members[a.at].ID
		return id == o.Members[b.at].ID && t.ZoneOf(id) == o.ZoneOf(id)
	})
}

// MostReplicas is the greatest number of a variable's n replicas that can lie on the given silos. Silos that are no keepers
// count as if they were.
func (t *Table) MostReplicas(n int, silos []SiloID) (most int) {
	// Replicas are dealt in rounds, one to each zone (replicas.go). Assume the worst: the given silos come first in their
	// zones, and their zones first in each round. By zone, all counts the keepers and some the given silos.
	all, some := map[domain]int{}, map[domain]int{}
	for _, k := range t.keep {
		if id := t.Members[k.at].ID; !slices.Contains(silos, id) {
			all[t.domainOf(id)]++
		}
	}

	for _, id := range silos {
		all[t.domainOf(id)]++
		some[t.domainOf(id)]++
	}

	n = cmp.Or(n, DefaultReplicas)
	if n < 0 { // wire.Everywhere
		return len(silos)
	}

	for round := 0; n > 0 && round < len(silos); round++ { // in each, every zone gives one replica
		zonesLeft, theirs := 0, 0
		for d, size := range all {
			if size > round {
				zonesLeft++
			}
			if some[d] > round {
				theirs++
			}
		}

		most = most + min(theirs, n)
		n = n - zonesLeft
	}

	return most
}

// Spreads says whether variables have other replicas in this view than a build without zones computes. With one zone, or one
// keeper in each, the rounds give the plain order of the weights.
func (t *Table) Spreads() bool { return len(t.zoneKeepers) > 1 && len(t.zoneKeepers) < len(t.keep) }
