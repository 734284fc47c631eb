package reports

import (
	"cmp"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// areaZone is the Area of health warnings about zones.
const areaZone = "zone"

// examineZones warns about the zones whose loss would cause an outage. Each leader checks its own log. The leader of the
// membership log also checks the variables and the zone settings.
func (s *Reporter) examineZones(f *wire.Findings) {
	t := s.Self.Views.Current()
	liveByZone := map[string][]view.SiloID{} // by zone
	for _, m := range t.Living() {
		liveByZone[m.Zone()] = append(liveByZone[m.Zone()], m.ID)
	}

	if s.Zone != "" {
		f.Figure("martinelli_zone_info", "The zone of the silo (Config.Zone), with the value 1.", 1, "zone", s.Zone)
	}
	if s.Ledgers.MembershipLog.IsLeader() {
		examineZoneSettings(f, t, liveByZone)
	}

	for zone, silos := range liveByZone {
		if zone == "" {
			continue
		}

		outages := 0
		report := func(description string, count int) {
			outages += max(count, 1)
			f.Trouble(wire.Trouble{
				Area: areaZone, Name: zone, What: "its loss would stop " + description, Count: count,
				Next: "Start the silos that are down. If all are up, add a third zone, or silos to the smaller zones",
			})
		}

		if losesMajority(t, s.Ledgers.MembershipLog, silos) {
			report("the membership, and with it all grains", 0)
		}
		if losesMajority(t, s.Ledgers.LedgerLog, silos) {
			report("the ledger that all silos have", 0)
		}

		for _, r := range s.Ledgers.Replicas() {
			if losesMajority(t, r.Group, silos) {
				report("ledgers of transactional state", 1)
			}
		}

		if s.Ledgers.MembershipLog.IsLeader() {
			// Variables have no leader, so only this one silo counts them.
			if n := s.kindsLosingMajority(t, silos); n > 0 {
				report("reads and writes of variables with the level Majority", n)
			}
		}

		f.Figure("martinelli_zone_loss_stops",
			"How many logs and declared variables the loss of a zone would stop. Each leader counts its own: add up the silos.", float64(outages), "zone", zone)
	}
}

// losesMajority reports whether this silo leads the Raft group, and the group would have no majority without the given silos and
// the dead silos.
func losesMajority(t *view.Table, group *consensus.Group, silos []view.SiloID) bool {
	if !group.IsLeader() {
		return false
	}

	members, _ := group.Members()
	remaining := 0
	for _, v := range members.List {
		if m, ok := t.Member(view.SiloID(v.ID)); ok && v.Voter && m.Alive() && !slices.Contains(silos, m.ID) {
			remaining++
		}
	}

	return 2*remaining <= members.Voters()
}

// kindsLosingMajority counts the declared variables that may have no majority without the given silos and the dead silos. It
// skips variables that are replicated everywhere, and variables with fewer than three replicas, which lose their majority with
// any single silo.
func (s *Reporter) kindsLosingMajority(t *view.Table, silos []view.SiloID) (kinds int) {
	hosts := t.Keepers() // the members that store variables
	var lost []view.SiloID
	for _, m := range hosts {
		if !m.Alive() || slices.Contains(silos, m.ID) {
			lost = append(lost, m.ID)
		}
	}

	// maxLost maps a replication factor to the greatest number of replicas that one variable can have on the lost silos.
	maxLost := map[int]int{}
	for _, k := range s.Kinds {
		if k.Variable() == nil || cmp.Or(k.Variable().Replicas, view.DefaultReplicas) < 3 {
			continue
		}

		n := min(cmp.Or(k.Variable().Replicas, view.DefaultReplicas), len(hosts))
		if _, known := maxLost[n]; !known {
			maxLost[n] = t.MostReplicas(n, lost)
		}
		if 2*maxLost[n] >= n {
			kinds++
		}
	}

	return kinds
}

// examineZoneSettings warns about zone settings that do not have their intended effect.
func examineZoneSettings(f *wire.Findings, t *view.Table, liveByZone map[string][]view.SiloID) {
	report := func(name, description, remedy string, count int) {
		f.Trouble(wire.Trouble{Area: areaZone, Name: name, What: description, Next: remedy, Count: count})
	}
	switch withoutZone, leaderZones := len(liveByZone[""]), t.LeaderZones(); {
	case withoutZone == len(t.Living()): // the cluster uses no zones
	case !t.Zoned():
		report("Config.Zone", "nothing is spread over zones while a silo has an older build", "Upgrade that silo, or remove it", 0)
	case withoutZone > 0:
		report("Config.Zone", "some silos name no zone, so they may fail together with any other", "Set it on all silos", withoutZone)
	case len(leaderZones) > 1:
		report("Config.LeaderZone", "the silos name different zones, so none is preferred", "Set the same on all silos", 0)
	case len(leaderZones) == 1 && len(liveByZone[leaderZones[0]]) == 0:
		report("Config.LeaderZone", "no silo is up in that zone, so the leaders are in others", "Start its silos, or name another zone", 0)
	}

	// withoutSetting counts the silos without Config.DistantZones.
	withoutSetting := 0
	for _, m := range t.Living() {
		if m.DistantLease() == 0 {
			withoutSetting++
		}
	}

	if withoutSetting > 0 && withoutSetting < len(t.Living()) {
		report("Config.DistantZones", "some silos lack it, so they do not allow for the distance", "Set the same on all silos", withoutSetting)
	}
}
