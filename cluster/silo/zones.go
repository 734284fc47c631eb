package silo

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// maxZone is the length of a label's value in Kubernetes.
const maxZone = 63

// checkZones refuses names that tables and metrics could not show.
func (c Config) checkZones() error {
	odd := func(r rune) bool {
		return !('a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' || strings.ContainsRune("-_.", r))
	}
	for _, f := range []struct{ field, name string }{{"Zone", c.Zone}, {"LeaderZone", c.LeaderZone}} {
		if len(f.name) > maxZone || strings.ContainsFunc(f.name, odd) {
			return &ConfigError{f.field, fmt.Sprintf("is %q. Use at most %d letters, digits, hyphens, underscores and dots, as in eu-west-1a", f.name, maxZone)}
		}
	}
	if c.LeaderZone != "" && c.Zone == "" {
		return &ConfigError{"LeaderZone", "is set, and Zone is empty. Set Zone to the zone of this silo"}
	}
	return nil
}

// markZoned keeps builds without zones from the data directory, or lets them have it again. They refuse it before they open a
// log, so such a silo can neither join nor lead.
func (s *run) markZoned(zoned bool) {
	if err := s.store.SetZoned(zoned); err != nil {
		s.fail(consensus.DiskError(s.config.DataDir, err))
	}
}

// zoneTime is how long a ledger waits for a lost zone before it replaces its replicas there. The ledgers take turns, so that the
// other zones do not have to copy all of them at once. There are twelve turns: a ledger of three that waits survives no further crash.
func zoneTime(ledger int) time.Duration {
	return 30*time.Second + time.Duration(ledger%12)*5*time.Second
}

// noteDeaths remembers since when each member is dead, as far as this silo has seen.
func (m *membership) noteDeaths() {
	var died map[view.SiloID]time.Time
	if t := m.views.Current(); t.Zoned() {
		died = map[view.SiloID]time.Time{}
		for _, o := range t.Members {
			if !o.Alive() {
				died[o.ID] = cmp.Or(m.died[o.ID], time.Now())
			}
		}
	}
	m.died = died
}

// awaited is view.Electorate.Awaited. The logs that all silos have take the first turn.
func (m *membership) awaited(id view.SiloID) bool {
	since, seen := m.died[id]
	return !seen || time.Since(since) < zoneTime(0)
}

// heir is the voter that a leader wants to hand over to.
type heir struct {
	id          view.SiloID
	since, seen time.Time
}

// leadFromZone hands the lead of a group to the leaders' zone. A voter there must have been fit for a while: a silo that has just
// given the lead away, to stop, does not get it back.
func (m *membership) leadFromZone(group *consensus.Group, members consensus.Members, e view.Electorate) {
	id, ok := e.Successor()
	if !ok {
		delete(m.heirs, group)
		return
	}
	h, now := m.heirs[group], time.Now()
	if h.id != id || now.Sub(h.seen) > handOverAgain/2 {
		h = heir{id: id, since: now}
	}
	if h.seen = now; now.Sub(h.since) < handOverAgain {
		m.heirs[group] = h
		return
	}
	delete(m.heirs, group)
	to, _ := members.Find(string(id))
	if err := group.HandTo(to.Server); err != nil {
		m.log.Info("the lead could not be handed to the zone of leaders", "group", group.ClusterID(), "to", to.ID, "error", err)
	}
}

// areaZone is the area of the troubles of zones.
const areaZone = "zone"

// examineZones names the zones whose loss would stop something. Each leader speaks for its log, and that of the membership for the
// variables and the settings too.
func (s *run) examineZones(f *wire.Findings) {
	t := s.views.Current()
	living := map[string][]view.SiloID{} // by zone
	for _, m := range t.Living() {
		living[m.Zone()] = append(living[m.Zone()], m.ID)
	}
	if s.config.Zone != "" {
		f.Figure("martinelli_zone_info", "The zone of the silo (Config.Zone), with the value 1.", 1, "zone", s.config.Zone)
	}
	if s.council.IsLeader() {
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
		if hangsOn(t, s.council, silos) {
			report("the membership, and with it all grains", 0)
		}
		if hangsOn(t, s.group, silos) {
			report("the ledger that all silos have", 0)
		}
		for _, r := range s.shelf.replicas() {
			if hangsOn(t, r.group, silos) {
				report("ledgers of transactional state", 1)
			}
		}
		if s.council.IsLeader() {
			if n := s.kindsOn(t, silos); n > 0 {
				report("reads and writes of variables with the level Majority", n)
			}
		}
		f.Figure("martinelli_zone_loss_stops", "How many logs and declared variables the loss of a zone would stop. Each leader counts its own: add up the silos.", float64(stops), "zone", zone)
	}
}

// hangsOn says whether this silo leads a group that has no majority without some silos, and without those that are dead.
func hangsOn(t *view.Table, group *consensus.Group, silos []view.SiloID) bool {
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

// kindsOn counts the declared variables that may have no majority without some silos, and without those that are dead. It leaves out
// those that are everywhere, and those with fewer than three replicas, which lose their majority with any silo.
func (s *run) kindsOn(t *view.Table, silos []view.SiloID) (kinds int) {
	keepers := t.Keepers()
	var lost []view.SiloID
	for _, m := range keepers {
		if !m.Alive() || slices.Contains(silos, m.ID) {
			lost = append(lost, m.ID)
		}
	}
	most := map[int]int{} // by the number of replicas
	for _, k := range s.kinds {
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
	case unnamed == len(t.Living()):
	case !t.Zoned():
		report("Config.Zone", "nothing is spread over zones while a silo has an older build", "Upgrade that silo, or remove it", 0)
	case unnamed > 0:
		report("Config.Zone", "some silos name no zone, so they may fail together with any other", "Set it on all silos", unnamed)
	case len(leaders) > 1:
		report("Config.LeaderZone", "the silos name different zones, so none is preferred", "Set the same on all silos", 0)
	case len(leaders) == 1 && len(living[leaders[0]]) == 0:
		report("Config.LeaderZone", "no silo is up in that zone, so the leaders are in others", "Start its silos, or name another zone", 0)
	}
}
