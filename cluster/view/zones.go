package view

import (
	"cmp"
	"slices"
	"strings"
)

// A member advertises its zone in a metadata entry, which earlier builds pass on without reading it. A member without a zone
// advertises an empty entry, to indicate that its build supports zones.

const zoneName = "zone"

// ZoneVersion returns the metadata entry with which a member advertises its own zone and its preferred leader zone. Either may be
// "". Neither may contain a space.
func ZoneVersion(zone, leaderZone string) Pair {
	return Pair{zoneName, strings.TrimRight(zone+" "+leaderZone, " ")}
}

// Zone returns the member's zone, or "" if it has none.
func (m *Member) Zone() string {
	zone, _, _ := m.zones()
	return zone
}

// zones parses the member's ZoneVersion entry. known is false for a build that does not support zones.
func (m *Member) zones() (zone, leaderZone string, known bool) {
	for _, v := range m.Versions {
		if v.Name == zoneName {
			zone, leaderZone, _ = strings.Cut(v.Value, " ")
			return zone, leaderZone, true
		}
	}

	return "", "", false
}

// KnowsZones reports whether the member's build supports placement by zone.
func (m *Member) KnowsZones() bool {
	_, _, known := m.zones()
	return known
}

// Zoned reports whether zones are in effect in this view. They are if all live or voting members support zones, and at least one
// of them names a zone.
//
// When a build without zones joins, the view stops being zoned before that silo stores any variable. So replicas move back to
// where that build expects them. This change is a separate view, which the build treats like any other change.
func (t *Table) Zoned() bool { return t.zoned }

// ZoneOf returns the zone that is used to place a silo. It is "" if the silo names no zone, or while the view is not Zoned. Such
// a silo counts as a zone of its own, so replicas move gradually while the silos are given their zones.
func (t *Table) ZoneOf(id SiloID) string {
	if !t.zoned {
		return ""
	}
	if index, ok := t.find(id); ok {
		return t.Members[index].Zone()
	}

	return ""
}

// LeaderZone returns the zone in which the silos want their leaders. It is "" if no silo names one, or while the silos disagree.
func (t *Table) LeaderZone() string {
	if all := t.LeaderZones(); t.zoned && len(all) == 1 {
		return all[0]
	}
	return ""
}

// LeaderZones lists the zones in which live members want their leaders.
func (t *Table) LeaderZones() (all []string) {
	for i := range t.Members {
		if _, zone, _ := t.Members[i].zones(); t.Members[i].Alive() && zone != "" && !slices.Contains(all, zone) {
			all = append(all, zone)
		}
	}

	return all
}

// ZoneLost reports whether a silo is in a zone that has no live member.
func (t *Table) ZoneLost(id SiloID) bool {
	zone := t.ZoneOf(id)
	return zone != "" && !slices.ContainsFunc(t.Members, func(m Member) bool { return m.Alive() && m.Zone() == zone })
}

// failureDomain is a set of silos that may fail together: a zone, or a single silo that has no zone.
type failureDomain struct {
	zone string
	silo SiloID
}

func (t *Table) domainOf(id SiloID) failureDomain {
	if zone := t.ZoneOf(id); zone != "" {
		return failureDomain{zone: zone}
	}
	return failureDomain{silo: id}
}

// indexZones determines whether zones are in effect, and groups the members that store variables by zone.
func (t *Table) indexZones() {
	t.zoned = false
	t.storageByZone = nil
	t.storageInZoneOf = nil

	anyZoneNamed := false
	for i := range t.Members {
		if m := &t.Members[i]; m.Alive() || m.Voter {
			if !m.KnowsZones() {
				return
			}
			anyZoneNamed = anyZoneNamed || m.Zone() != ""
		}
	}

	t.zoned = anyZoneNamed
	if !anyZoneNamed {
		return
	}

	var storageByZone [][]storageMember
	indexes := map[failureDomain]int{}
	for _, member := range t.storageMembers {
		d := t.domainOf(t.Members[member.index].ID)
		if _, exists := indexes[d]; !exists {
			indexes[d], storageByZone = len(storageByZone), append(storageByZone, nil)
		}
		storageByZone[indexes[d]] = append(storageByZone[indexes[d]], member)
	}

	t.storageByZone = storageByZone
	for i := range t.Members {
		var own []storageMember
		if n, exists := indexes[t.domainOf(t.Members[i].ID)]; exists {
			own = storageByZone[n]
		}
		t.storageInZoneOf = append(t.storageInZoneOf, own)
	}
}

// SameKeepers reports whether two views store variables on the same silos in the same zones. Then each variable has the same
// replicas in both.
func (t *Table) SameKeepers(o *Table) bool {
	return slices.EqualFunc(t.storageMembers, o.storageMembers, func(a, b storageMember) bool {
		id := t.Members[a.index].ID
		return id == o.Members[b.index].ID && t.ZoneOf(id) == o.ZoneOf(id)
	})
}

// MostReplicas returns the maximum number of a variable's n replicas that can be on the given silos. Silos that store no
// variables count as if they did.
func (t *Table) MostReplicas(n int, silos []SiloID) (count int) {
	// Replicas are assigned in rounds, one to each zone (variable_replicas.go). Assume the worst case: the given silos come first
	// in their zones, and their zones come first in each round. For each zone, total counts the members that store variables, and
	// selected counts the given silos.
	total, selected := map[failureDomain]int{}, map[failureDomain]int{}
	for _, member := range t.storageMembers {
		if id := t.Members[member.index].ID; !slices.Contains(silos, id) {
			total[t.domainOf(id)]++
		}
	}

	for _, id := range silos {
		total[t.domainOf(id)]++
		selected[t.domainOf(id)]++
	}

	n = cmp.Or(n, DefaultReplicas)
	if n < 0 { // wire.Everywhere
		return len(silos)
	}

	for round := 0; n > 0 && round < len(silos); round++ { // in each round, every zone supplies one replica
		zonesLeft, selectedLeft := 0, 0
		for d, size := range total {
			if size > round {
				zonesLeft++
			}
			if selected[d] > round {
				selectedLeft++
			}
		}

		count = count + min(selectedLeft, n)
		n = n - zonesLeft
	}

	return count
}

// Spreads reports whether variables have different replicas in this view than a build without zones would compute. With one zone,
// or with one storage member per zone, the zone-by-zone rounds of [Table.Replicas] produce the plain order of the weights.
func (t *Table) Spreads() bool {
	return len(t.storageByZone) > 1 && len(t.storageByZone) < len(t.storageMembers)
}
