package reports

import (
	"cmp"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// areaZone is the area of the troubles of zones.
const areaZone = "zone"

// examineZones names the zones whose loss would stop something. Each leader speaks for its log, and that of the membership for the
// variables and the settings too.
func (s *Reporter) examineZones(f *wire.Findings) {
	t := s.Self.Views.Current()
	living := map[string][]view.SiloID{} // by zone
	for _, m := range t.Living() {
		living[m.Zone()] = append(living[m.Zone()], m.ID)
	}

	if s.Zone != "" {
		f.Figure("martinelli_zone_info", "The zone of the silo (Config.Zone), with the value 1.", 1, "zone", s.Zone)
	}
	if s.Ledgers.MembershipLog.IsLeader() {
		examineZoneSettings(f, t, living)
	}

	for zone, silos := range living {
		if zone == "" {
			continue
		}

		stops := 0
		report := func(what string, count int) {
			stops += max(count, 1)
			f.Trouble(wire.Trouble{
				Area: areaZone, Name: zone, What: "its loss would stop " + what, Count: count,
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
			"How many logs and declared variables the loss of a zone would stop. Each leader counts its own: add up the silos.", float64(stops), "zone", zone)
	}
}

// losesMajority says whether this silo leads a Raft group that would have no majority without some silos, and without those
// that are dead.
func losesMajority(t *view.Table, group *consensus.Group, silos []view.SiloID) bool {
	if !group.IsLeader() {
		return false
	}

	members, _ := group.Members()
	left := 0
	for _, v := range members.List {
		if m, ok := t.Member(view.SiloID(v.ID)); ok && v.Voter && m.Alive() && !slices.Contains(silos, m.ID) {
			left++
		}
	}

	return 2*left <= members.Voters()
}

// kindsLosingMajority counts the declared variables that may have no majority without some silos, and without those that are
// dead. It leaves out those that are everywhere, and those with fewer than three replicas, which lose their majority with
// any silo.
func (s *Reporter) kindsLosingMajority(t *view.Table, silos []view.SiloID) (kinds int) {
	keepers := t.Keepers()
	var lost []view.SiloID
	for _, m := range keepers {
		if !m.Alive() || slices.Contains(silos, m.ID) {
			lost = append(lost, m.ID)
		}
	}

	// For each number of replicas, the most that any one variable can have on the lost silos.
	most := map[int]int{}
	for _, k := range s.Kinds {
		if k.Variable() == nil || cmp.Or(k.Variable().Replicas, view.DefaultReplicas) < 3 {
			continue
		}

		n := min(cmp.Or(k.Variable().Replicas, view.DefaultReplicas), len(keepers))
		if _, known := most[n]; !known {
			most[n] = t.MostReplicas(n, lost)
		}
		if 2*most[n] >= n {
			kinds++
		}
	}

	return kinds
}

// examineZoneSettings says why zones do not count as they were set.
func examineZoneSettings(f *wire.Findings, t *view.Table, living map[string][]view.SiloID) {
	report := func(name, what, next string, count int) {
		f.Trouble(wire.Trouble{Area: areaZone, Name: name, What: what, Next: next, Count: count})
	}
	switch unnamed, leaders := len(living[""]), t.LeaderZones(); {
	case unnamed == len(t.Living()): // the cluster uses no zones
	case !t.Zoned():
		report("Config.Zone", "nothing is spread over zones while a silo has an older build", "Upgrade that silo, or remove it", 0)
	case unnamed > 0:
		report("Config.Zone", "some silos name no zone, so they may fail together with any other", "Set it on all silos", unnamed)
	case len(leaders) > 1:
		report("Config.LeaderZone", "the silos name different zones, so none is preferred", "Set the same on all silos", 0)
	case len(leaders) == 1 && len(living[leaders[0]]) == 0:
		report("Config.LeaderZone", "no silo is up in that zone, so the leaders are in others", "Start its silos, or name another zone", 0)
	}

	// near counts the silos without Config.DistantZones.
	near := 0
	for _, m := range t.Living() {
		if m.DistantLease() == 0 {
			near++
		}
	}

	if near > 0 && near < len(t.Living()) {
		report("Config.DistantZones", "some silos lack it, so they do not allow for the distance", "Set the same on all silos", near)
	}
}
