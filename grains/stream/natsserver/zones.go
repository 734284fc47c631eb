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

// NATS can place the copies of a stream on servers with different tags. But it then refuses a stream if there are fewer tags
// than copies, ignores servers without one, and leaves streams where they are. So it places them as it likes, and the
// leader of the servers moves them. The only tag of a server is its name, by which a move says where to go.
//
// All servers of JetStream vote for its leader, without which nobody can begin to read. So a zone must have less than half
// of them. Its other silos are spares: their servers run without JetStream.
//
// Copies move one at a time. If half of the servers or more are removed, the rest lower their quorum to their own number.

// crowdedFor is how long a zone has too many servers before one becomes a spare. NATS does not take that one back for five minutes,
// and an operator who takes silos away one by one may need it soon. Tests shorten it.
var crowdedFor = time.Minute

func tagOf(id string) string { return "silo:" + strings.ToLower(id) }

// zones has the zones of silos by their stores. A silo that it lacks is a zone of its own.
type zones map[string]string

// zones returns those of the members, and the one in which leaders are wanted.
func (s *node) zones(members map[string]string) (of zones, leaders string) {
	if s.at.Zones == nil {
		return nil, ""
	}
	of, leaders = s.at.Zones()
	maps.DeleteFunc(of, func(id, _ string) bool { return members[id] == "" })
	return of, leaders
}

// in returns those of some silos that are in a zone.
func (z zones) in(zone string, silos []string) []string {
	return slices.DeleteFunc(slices.Clone(silos), func(id string) bool { return zone == "" || z[id] != zone })
}

// crowded returns the zone that has half of the silos or more, and how many servers it may have. With fewer than three
// zones no choice of servers outlasts the loss of each, and there is none.
func (z zones) crowded() (zone string, most int) {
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

// isSpare says whether a silo stays out of the group.
func (g group) isSpare(id string, z zones) bool {
	zone, most := z.crowded()
	return !slices.Contains(g.Servers, id) && (id == g.Leaving || zone != "" && z[id] == zone && len(z.in(zone, g.Servers)) >= most)
}

// surplus returns a server that has to become a spare, or "". None does while silos are getting their zones, because NATS
// would not take it back for five minutes.
func (g group) surplus(members map[string]string, z zones) string {
	zone, most := z.crowded()
	if there := z.in(zone, g.Servers); len(there) > most && len(z) == len(members) {
		return there[len(there)-1]
	}
	return ""
}

// complete says that no server has to join or leave.
func (g group) complete(members map[string]string, z zones) bool {
	spares := 0
	for id := range members {
		if g.isSpare(id, z) {
			spares++
		} else if !slices.Contains(g.Servers, id) {
			return false
		}
	}
	return len(g.Servers)+spares == len(members) && g.Joining == "" && g.Leaving == "" && g.surplus(members, z) == ""
}

// peers are the servers that have one stream, or those that vote.
type peers struct {
	stream string
	all    []string // the leader is the last
	ready  []string // they answer, and do not lag
	moving bool
	lags   bool // some have not been ready for a while, so they may lack events
}

func peersOf(leader string, others []*server.PeerInfo) (p peers) {
	for _, other := range others {
		if p.all = append(p.all, other.Name); other.Current && !other.Offline {
			p.ready = append(p.ready, other.Name)
		}
	}
	if leader != "" {
		p.all, p.ready = append(p.all, leader), append(p.ready, leader)
	}
	return p
}

// steady says that the group can afford a change.
func (p peers) steady() bool { return !p.moving && len(p.ready) == len(p.all) && len(p.all) > 0 }

// complete returns those that can be counted on. Any may lag for a moment.
func (p peers) complete() []string {
	if p.lags {
		return p.ready
	}
	return p.all
}

// layout is where everything is, as the leader of the servers sees it.
type layout struct {
	zones   zones
	servers []string
	leaving string // is to become a spare
	voters  peers
	streams []peers
	whole   bool // no stream is missing
}

func (s *node) layout(g group, members map[string]string, z zones, streams []*server.StreamInfo, whole bool) (layout, error) {
	all, err := s.mine.Jsz(&server.JSzOptions{})
	if err != nil {
		return layout{}, err
	}
	if all.Meta == nil {
		return layout{}, errors.New("the server does not know its group yet")
	}
	l := layout{zones: z, servers: g.Servers, voters: peersOf(s.at.Store, all.Meta.Replicas), whole: whole}
	if surplus := g.surplus(members, z); surplus == "" {
		s.mine.crowded = time.Time{}
	} else if s.mine.crowded = cmp.Or(s.mine.crowded, time.Now()); time.Since(s.mine.crowded) > crowdedFor {
		l.leaving = surplus
	}
	before := s.mine.lagging
	s.mine.lagging = map[string]time.Time{}
	for _, info := range streams {
		if info.Cluster == nil {
			l.whole = false
			continue
		}
		p := peersOf(info.Cluster.Leader, info.Cluster.Replicas)
		if p.stream, p.moving = info.Config.Name, info.Cluster.Desired != nil; info.Cluster.Leader == "" {
			p.ready = nil
		}
		if len(p.ready) < len(p.all) {
			s.mine.lagging[p.stream] = cmp.Or(before[p.stream], time.Now())
			p.lags = time.Since(s.mine.lagging[p.stream]) > patience
		}
		l.streams = append(l.streams, p)
	}
	return l, nil
}

// moving says that the servers of a stream change.
func (l layout) moving() bool {
	return slices.ContainsFunc(l.streams, func(p peers) bool { return p.moving })
}

// mayLeave says that a server is to become a spare, and that nobody needs it any more.
func (l layout) mayLeave() bool {
	return l.leaving != "" && l.whole && l.voters.steady() && len(l.voters.all) == len(l.servers) &&
		!slices.ContainsFunc(l.streams, func(p peers) bool { return !p.steady() || slices.Contains(p.all, l.leaving) })
}

// better returns a copy of a stream, and one of some servers where it has less company in its zone. A copy leaves the server
// that is to become a spare in any case. Both are "" if no such move exists.
func (l layout) better(p peers, servers []string) (from, to string) {
	load := map[string]int{}
	for _, other := range l.streams {
		for _, id := range other.all {
			load[id]++
		}
	}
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
		company := func(id string) int { return len(l.zones.in(l.zones[id], rest)) }
		to := slices.MinFunc(servers, func(a, b string) int { return cmp.Or(company(a)-company(b), load[a]-load[b]) })
		if from == l.leaving || company(to) < company(from) {
			return from, to
		}
	}
	return "", ""
}

// exposed returns a trouble for each zone that has half of the votes, or without which no majority of the copies of a
// stream is complete.
func (l layout) exposed() (all []wire.Trouble) {
	for _, zone := range slices.Compact(slices.Sorted(maps.Values(l.zones))) {
		hangsOn := func(p peers) bool {
			there := len(l.zones.in(zone, p.complete()))
			return there > 0 && 2*(len(p.complete())-there) <= len(p.all)
		}
		var causes []string
		if hangsOn(l.voters) {
			causes = append(causes, fmt.Sprintf("it has %d of %d servers", len(l.zones.in(zone, l.voters.all)), len(l.voters.all)))
		}
		if i := slices.IndexFunc(l.streams, hangsOn); i >= 0 {
			p := l.streams[i]
			causes = append(causes, fmt.Sprintf("it has %d of %d complete copies of %s", len(l.zones.in(zone, p.complete())), len(p.complete()), p.stream))
		}
		if causes != nil && len(l.zones.in(zone, l.servers)) < len(l.servers) { // a cluster in one zone knows that
			all = append(all, wire.Trouble{
				Area: "zone", Name: zone, What: "its loss would stop streams", Cause: strings.Join(causes, ", and "),
				Next: "Run silos in three zones, and start those that are away. Copies then move by themselves",
			})
		}
	}
	return all
}

// watch counts the elections of streams. Each new stream has one.
func (s *node) watch() error {
	mine := s.mine
	if mine.watcher != nil && !mine.watcher.IsClosed() {
		return nil
	}
	c, err := s.connect(mine.Server, siloUser)
	if err != nil {
		return err
	}
	if _, err := c.Subscribe(server.JSAdvisoryStreamLeaderElectedPre+".*", func(*nats.Msg) { mine.elections.Add(1) }); err != nil {
		c.Close()
		return err
	}
	mine.watcher = c
	return nil
}

// spread begins to move one copy of a stream to a better zone, unless one moves. It says whether all are where they should be.
// NATS drops the old copy when the new one is complete, and also if that stalls while the others are a majority.
func (s *node) spread(l layout) (done bool, err error) {
	if len(l.zones) == 0 {
		return true, nil
	}
	if l.moving() {
		return false, nil
	}
	done = true
	for _, p := range l.streams {
		if from, _ := l.better(p, l.servers); from == "" {
			continue
		}
		done = false
		if from, to := l.better(p, l.voters.ready); from != "" && p.steady() {
			if err = s.moveCopy(p.stream, from, to); err == nil { // or else another stream may move
				break
			}
		}
	}
	return done, err
}

func (s *node) moveCopy(stream, from, to string) error {
	c, err := s.connect(s.mine.Server, systemUser)
	if err != nil {
		return err
	}
	defer c.Close()
	var said server.JSApiStreamUpdateResponse
	subject := fmt.Sprintf(server.JSApiServerStreamMoveT, server.DEFAULT_GLOBAL_ACCOUNT, stream)
	if err := s.ask(c, subject, server.JSApiMetaServerStreamMoveRequest{Server: from, Tags: []string{tagOf(to)}}, &said, &said.ApiResponse); err != nil {
		return fmt.Errorf("move a copy of stream %s from silo %s to silo %s: %w", stream, from, to, err)
	}
	return nil
}

// preferLeaders hands the lead of streams to their copies in a zone. It says whether all that have one there are led by it.
func (s *node) preferLeaders(c *nats.Conn, l layout, zone string) (done bool, err error) {
	done = true
	for _, p := range l.streams {
		if len(l.zones.in(zone, p.all)) == 0 || len(p.ready) > 0 && l.zones[p.all[len(p.all)-1]] == zone {
			continue
		}
		done = false
		heirs := l.zones.in(zone, p.ready)
		if len(heirs) == 0 || p.moving || time.Since(s.mine.handed[p.stream]) < patience {
			continue
		}
		s.mine.handed[p.stream] = time.Now()
		var said server.JSApiStreamLeaderStepDownResponse
		request := server.JSApiLeaderStepdownRequest{Placement: &server.Placement{Preferred: heirs[0]}}
		if err := s.ask(c, fmt.Sprintf(server.JSApiStreamLeaderStepDownT, p.stream), request, &said, &said.ApiResponse); err != nil {
			return false, fmt.Errorf("hand the lead of stream %s to zone %s: %w", p.stream, zone, err)
		}
	}
	return done, nil
}
