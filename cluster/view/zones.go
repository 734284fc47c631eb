package view

import "strings"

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
