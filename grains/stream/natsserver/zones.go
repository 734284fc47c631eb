package natsserver

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file spreads votes and replicas over zones, so that streams survive the loss of any one zone. maintain calls it on the
// silo whose server is the leader. It builds a layout, which describes where all votes and replicas are, and then moves at most
// one replica at a time.
//
// NATS could place the replicas of a stream on servers with different tags. But it then refuses a stream if there are fewer tags
// than replicas, ignores servers without a tag, and never moves an existing stream. So NATS places replicas freely, and this code
// moves them. The only tag of a server is its name, which a move uses to specify its target.
//
// All JetStream servers vote for their leader, without which nobody can begin to read. So a zone must have fewer than half of
// them. Its other silos have standby servers, which run without JetStream.

// excessDelay is how long a zone must have too many servers before one becomes a standby. NATS does not readmit that server for
// five minutes, and an administrator who removes silos one by one may need it soon. Tests shorten the delay.
var excessDelay = time.Minute

func tagOf(id string) string { return "silo:" + strings.ToLower(id) }

// zones maps the store ids of silos to their zones. A silo that is not in the map counts as a zone of its own.
type zones map[string]string

// zones returns the zones of the members, and the preferred zone for leaders. It leaves out departed silos: those that shut down
// gracefully, and have been down for longer than a restart takes.
func (s *supervisor) zones(members map[string]string) (byStore zones, leaderZone string) {
	if s.site.Zones == nil {
		return nil, ""
	}

	byStore, leaderZone = s.site.Zones()
	_, departed := s.silos()
	maps.DeleteFunc(byStore, func(id, _ string) bool { return members[id] == "" || slices.Contains(departed, id) })

	return byStore, leaderZone
}

// in returns the silos of the list that are in the given zone.
func (z zones) in(zone string, silos []string) []string {
	return slices.DeleteFunc(slices.Clone(silos), func(id string) bool { return zone == "" || z[id] != zone })
}

// dominant returns the zone that has half of the silos or more, and how many voting servers it may have. It returns "" if
// there are fewer than three zones, because no choice of servers then survives the loss of each zone.
func (z zones) dominant() (zone string, limit int) {
	silos := map[string]int{}
	for _, zone := range z {
		silos[zone]++
	}

	for zone, n := range silos {
		if others := len(z) - n; len(silos) >= 3 && n >= others {
			return zone, others - 1
		}
	}

	return "", 0
}

// isStandby reports whether a silo stays out of the server set: it is currently leaving the set, it has just retired (retire.go),
// or its zone is the dominant one (zones.dominant) and has as many servers as it may.
func (set serverSet) isStandby(id string, z zones) bool {
	if set.awaitsReadmission(id) {
		return true
	}

	zone, limit := z.dominant()
	return !slices.Contains(set.Servers, id) && (id == set.Leaving || zone != "" && z[id] == zone && len(z.in(zone, set.Servers)) >= limit)
}

// excessServer returns a server that has to become a standby, or "". It returns "" while some silos have no zone yet, because
// NATS would not readmit the server for five minutes.
func (set serverSet) excessServer(members map[string]string, z zones) string {
	zone, limit := z.dominant()
	if inZone := z.in(zone, set.Servers); len(inZone) > limit && len(z) == len(members) {
		return inZone[len(inZone)-1]
	}
	return ""
}

// isConverged reports whether no server has to join or leave.
func (set serverSet) isConverged(members map[string]string, z zones) bool {
	standbys := 0
	for id := range members {
		if set.isStandby(id, z) || set.isRetired(id) { // a retired server notices by itself when it may join
			standbys++
		} else if !slices.Contains(set.Servers, id) {
			return false
		}
	}

	return len(set.Servers)+standbys == len(members) && set.Joining == "" && set.Leaving == "" && len(set.Retiring) == 0 && set.excessServer(members, z) == ""
}

// peers describes the servers of one Raft group: those that have one stream, or the voters of the meta group.
type peers struct {
	stream        string
	all           []string // the leader is the last
	ready         []string // the servers that answer, and do not lag
	nearlyCurrent []string // servers that are not ready, but answer and lag only slightly, like the slower follower of a busy stream
	moving        bool
	lags          bool // whether some servers have not been ready for a while, so that they may lack events
}

// A replica is nearly current if it has answered within nearlyCurrentTimeout, and lacks at most nearlyCurrentLag entries of its
// Raft log.
const (
	nearlyCurrentTimeout = 2 * time.Second
	nearlyCurrentLag     = 1000
)

func peersOf(leader string, others []*server.PeerInfo) (p peers) {
	for _, other := range others {
		p.all = append(p.all, other.Name)
		switch {
		case other.Offline:
		case other.Current:
			p.ready = append(p.ready, other.Name)
		case other.Active > 0 && other.Active <= nearlyCurrentTimeout && other.Lag <= nearlyCurrentLag:
			p.nearlyCurrent = append(p.nearlyCurrent, other.Name)
		}
	}

	if leader != "" {
		p.all, p.ready = append(p.all, leader), append(p.ready, leader)
	}

	return p
}

// peersOfStream returns the servers of a stream that is stored in a NATS cluster.
func peersOfStream(info *server.StreamInfo) peers {
	p := peersOf(info.Cluster.Leader, info.Cluster.Replicas)
	p.stream = info.Config.Name
	p.moving = info.Cluster.Desired != nil
	if info.Cluster.Leader == "" {
		p.ready = nil
	}

	return p
}

// isSteady reports whether all these servers are ready and no replica is moving, so that their Raft group can tolerate a change.
func (p peers) isSteady() bool { return !p.moving && len(p.ready) == len(p.all) && len(p.all) > 0 }

// complete returns the servers whose replicas can be relied on. A replica that has lagged only for a moment still counts.
func (p peers) complete() []string {
	if p.lags {
		return p.ready
	}
	return p.all
}

// layout describes where all votes and replicas are, as the meta leader sees it.
type layout struct {
	zones     zones
	servers   []string
	leaving   string // the server that is to become a standby
	voters    peers
	streams   []peers
	allListed bool // whether streams has every stream
}

func (s *supervisor) layout(set serverSet, members map[string]string, z zones, streams []*server.StreamInfo, allListed bool) (layout, error) {
	info, err := s.local.Jsz(&server.JSzOptions{})
	if err != nil {
		return layout{}, err
	}
	if info.Meta == nil {
		return layout{}, errors.New("the server does not know its group yet")
	}

	l := layout{zones: z, servers: set.Servers, voters: peersOf(s.site.Store, info.Meta.Replicas), allListed: allListed}
	if excess := set.excessServer(members, z); excess == "" {
		s.local.excessSince = time.Time{}
	} else {
		s.local.excessSince = cmp.Or(s.local.excessSince, time.Now())
		if time.Since(s.local.excessSince) > excessDelay {
			l.leaving = excess
		}
	}

	previous := s.local.laggingSince
	s.local.laggingSince = map[string]time.Time{}
	for _, info := range streams {
		if info.Cluster == nil {
			l.allListed = false
			continue
		}

		p := peersOfStream(info)
		if len(p.ready) < len(p.all) {
			s.local.laggingSince[p.stream] = cmp.Or(previous[p.stream], time.Now())
			p.lags = time.Since(s.local.laggingSince[p.stream]) > gracePeriod
		}

		l.streams = append(l.streams, p)
	}

	return l, nil
}

// moving reports whether a replica of any stream is moving.
func (l layout) moving() bool {
	return slices.ContainsFunc(l.streams, func(p peers) bool { return p.moving })
}

// mayLeave reports whether a server is to become a standby, and is no longer needed: all voters and all replicas are ready, and
// the server has no replica.
func (l layout) mayLeave() bool {
	return l.leaving != "" && l.allListed && l.voters.isSteady() && len(l.voters.all) == len(l.servers) &&
		!slices.ContainsFunc(l.streams, func(p peers) bool { return !p.isSteady() || slices.Contains(p.all, l.leaving) })
}

// load returns how many replicas each server has.
func (l layout) load() map[string]int {
	load := map[string]int{}
	for _, p := range l.streams {
		for _, id := range p.all {
			load[id]++
		}
	}

	return load
}

// proposeMove proposes to move a replica of stream p to one of servers whose zone has fewer of the stream's other replicas. Among
// equal targets it picks the one with the fewest streams. A replica on the server that is to become a standby moves in any case.
// Both results are "" if there is no such move.
func (l layout) proposeMove(p peers, servers []string) (from, to string) {
	load := l.load()
	servers = slices.DeleteFunc(slices.Clone(servers), func(id string) bool {
		return id == l.leaving || l.zones[id] == "" || slices.Contains(p.all, id) || !slices.Contains(l.servers, id)
	})
	if len(servers) == 0 {
		return "", ""
	}

	movable := p.all
	if slices.Contains(p.all, l.leaving) {
		movable = []string{l.leaving}
	}

	for _, from := range movable {
		rest := slices.DeleteFunc(slices.Clone(p.all), func(id string) bool { return id == from })
		sameZone := func(id string) int { return len(l.zones.in(l.zones[id], rest)) }
		to := slices.MinFunc(servers, func(a, b string) int { return cmp.Or(sameZone(a)-sameZone(b), load[a]-load[b]) })
		if from == l.leaving || sameZone(to) < sameZone(from) {
			return from, to
		}
	}

	return "", ""
}

// zoneRisks returns a health warning for each zone that has half of the votes, or without which no majority of the replicas of a
// stream is complete.
func (l layout) zoneRisks() (risks []wire.Trouble) {
	for _, zone := range slices.Compact(slices.Sorted(maps.Values(l.zones))) {
		dependsOn := func(p peers) bool {
			inZone := len(l.zones.in(zone, p.complete()))
			return inZone > 0 && 2*(len(p.complete())-inZone) <= len(p.all)
		}

		var causes []string
		if dependsOn(l.voters) {
			causes = append(causes, fmt.Sprintf("it has %d of %d servers", len(l.zones.in(zone, l.voters.all)), len(l.voters.all)))
		}

		if i := slices.IndexFunc(l.streams, dependsOn); i >= 0 {
			p := l.streams[i]
			causes = append(causes, fmt.Sprintf("it has %d of %d complete replicas of %s", len(l.zones.in(zone, p.complete())), len(p.complete()), p.stream))
		}

		if causes != nil && len(l.zones.in(zone, l.servers)) < len(l.servers) { // a cluster in a single zone needs no warning
			risks = append(risks, wire.Trouble{
				Area: "zone", Name: zone, What: "its loss would stop streams", Cause: strings.Join(causes, ", and "),
				Next: "Run silos in three zones, and start those that are down. Replicas then move automatically",
			})
		}
	}

	return risks
}

// watchElections subscribes to the leader elections of streams, and counts them. Each new stream has an election, so run notices new
// streams by that count.
func (s *supervisor) watchElections() error {
	local := s.local
	if local.watcher != nil && !local.watcher.IsClosed() {
		return nil
	}

	c, err := s.connect(local.Server, siloUser)
	if err != nil {
		return err
	}

	if _, err := c.Subscribe(server.JSAdvisoryStreamLeaderElectedPre+".*", func(*nats.Msg) { local.elections.Add(1) }); err != nil {
		c.Close()
		return err
	}

	local.watcher = c
	return nil
}

// spread begins to move one replica of a stream to a better zone, unless a replica is moving already. It reports whether all
// replicas are where they should be. NATS drops the old replica when the new one is complete, and also if the new one stalls
// while the others are a majority.
func (s *supervisor) spread(l layout) (done bool, err error) {
	if len(l.zones) == 0 {
		return true, nil
	}
	if l.moving() {
		return false, nil
	}

	done = true
	for _, p := range l.streams {
		// A better server anywhere in the set means that work is left. The move itself waits until such a server is ready.
		if from, _ := l.proposeMove(p, l.servers); from == "" {
			continue
		}

		done = false
		if from, to := l.proposeMove(p, l.voters.ready); from != "" && p.isSteady() {
			err = s.moveReplica(p.stream, from, to)
			if err == nil { // otherwise try to move another stream
				break
			}
		}
	}

	return done, err
}

func (s *supervisor) moveReplica(stream, from, to string) error {
	c, err := s.connect(s.local.Server, systemUser)
	if err != nil {
		return err
	}
	defer c.Close()

	var resp server.JSApiStreamUpdateResponse
	subject := fmt.Sprintf(server.JSApiServerStreamMoveT, server.DEFAULT_GLOBAL_ACCOUNT, stream)
	if err := s.callAPI(c, subject, server.JSApiMetaServerStreamMoveRequest{Server: from, Tags: []string{tagOf(to)}}, &resp, &resp.ApiResponse); err != nil {
		return fmt.Errorf("move a replica of stream %s from silo %s to silo %s: %w", stream, from, to, err)
	}

	return nil
}

// preferLeaders transfers the leadership of each stream to a replica in zone. done reports whether all streams with a replica in
// the zone have their leader there.
func (s *supervisor) preferLeaders(c *nats.Conn, l layout, zone string) (done bool, err error) {
	done = true
	for _, p := range l.streams {
		// Skip a stream without a replica in the zone, or whose leader, the last element of p.all, is there already.
		if len(l.zones.in(zone, p.all)) == 0 || len(p.ready) > 0 && l.zones[p.all[len(p.all)-1]] == zone {
			continue
		}

		done = false
		candidates := l.zones.in(zone, p.ready)
		if len(candidates) == 0 || p.moving || time.Since(s.local.lastTransfer[p.stream]) < gracePeriod {
			continue
		}

		s.local.lastTransfer[p.stream] = time.Now()
		var resp server.JSApiStreamLeaderStepDownResponse
		request := server.JSApiLeaderStepdownRequest{Placement: &server.Placement{Preferred: candidates[0]}}
		if err := s.callAPI(c, fmt.Sprintf(server.JSApiStreamLeaderStepDownT, p.stream), request, &resp, &resp.ApiResponse); err != nil {
			return false, fmt.Errorf("transfer the leadership of stream %s to zone %s: %w", p.stream, zone, err)
		}
	}

	return done, nil
}
