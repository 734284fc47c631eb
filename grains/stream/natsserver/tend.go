package natsserver

import (
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
)

// tend removes servers whose silos were removed, and has events stored on as many as there should be, in different zones.
// The leader does it.
func (s *node) tend(g group, replace func(group) error, members map[string]string, gone []string) (settled bool, err error) {
	to := g
	to.Servers, to.Leaving = slices.DeleteFunc(slices.Clone(g.Servers), func(id string) bool { return slices.Contains(gone, id) }), ""
	if len(gone) > 0 || g.Leaving != "" {
		if err := s.dismiss(to.Servers); err != nil {
			return false, err
		}
	}
	zones, leaders := s.zones(members)
	if err := s.watch(); err != nil { // a new stream may have too few copies, or have them in one zone
		return false, err
	}
	c, err := s.connect(s.mine.Server, siloUser)
	if err != nil {
		return false, err
	}
	defer c.Close()
	streams, whole, err := s.list(c)
	if err != nil {
		return false, err
	}
	l, err := s.layout(g, members, zones, streams, whole)
	if err != nil {
		return false, err
	}
	s.exposed.Store(new(l.exposed()))
	if scaled, err := s.scale(c, streams, len(to.Servers)); scaled || err != nil {
		return false, err
	}
	if g.Joining != "" && s.joined(g.Joining, gone) {
		to.Joining = ""
	}
	if len(to.Servers) == 1 { // which serves alone from now on
		if !l.whole || l.moving() { // it could not open a stream that still counts on others
			return false, nil
		}
		to.Epoch, to.From = g.Epoch+1, to.Servers[0]
	}
	if len(gone) > 0 || to.Joining != g.Joining || g.Leaving != "" {
		return false, replace(to)
	}
	if l.mayLeave() {
		to.Servers, to.Leaving = slices.DeleteFunc(to.Servers, func(id string) bool { return id == l.leaving }), l.leaving
		return false, replace(to)
	}
	spread, err := s.spread(l)
	if err != nil {
		return false, err
	}
	led, err := s.preferLeaders(c, l, leaders)
	caughtUp := len(zones) == 0 || len(s.mine.lagging) == 0 // or else what is exposed will change
	return l.whole && spread && led && caughtUp && g.complete(members, zones), err
}

// joined says whether others need not wait for a server any more.
func (s *node) joined(id string, gone []string) bool {
	if s.mine.joining.IsZero() {
		s.mine.joining = time.Now()
	}
	there := id == s.at.Store || slices.Contains(gone, id) || time.Since(s.mine.joining) > joinWithin
	if all, err := s.mine.Jsz(&server.JSzOptions{}); err == nil && all.Meta != nil {
		there = there || slices.ContainsFunc(all.Meta.Replicas, func(p *server.PeerInfo) bool { return p.Name == id && p.Current && !p.Offline })
	}
	if there {
		s.mine.joining = time.Time{}
	}
	return there
}

// lead has so many servers go on without the others of their group, which are gone for good. All of them have to agree.
func (s *node) lead(left int) error {
	if left == s.mine.quorum && time.Since(s.mine.rescued) < 2*answerWithin { // each request puts the election off
		return nil
	}
	if left == 1 {
		if err := s.accompany(); err != nil {
			return fmt.Errorf("go on without the other servers: %w", err)
		}
	}
	if err := s.rescue(left); err != nil {
		return fmt.Errorf("go on without the other servers: %w", err)
	}
	s.mine.rescued, s.mine.quorum = time.Now(), left
	return nil
}

// countEmptyLogs has the vote of a server count that was let in, and has none of the servers' log yet. NATS takes such a
// server for one that has lost its disk, and counts its vote only in a rescue. The majority stays the same.
func (s *node) countEmptyLogs(majority int) error {
	if time.Since(s.mine.counted) < 2*answerWithin { // each request puts the election off
		return nil
	}
	s.mine.counted = time.Now()
	if err := s.rescue(majority); !server.IsNatsErr(err, server.JSClusterRescueErr) { // the new server itself refuses
		return err
	}
	return nil
}

// rescue tells all servers how many votes elect a leader, and returns the first answer.
func (s *node) rescue(votes int) error {
	c, err := s.connect(s.mine.Server, systemUser)
	if err != nil {
		return err
	}
	defer c.Close()
	var said server.JSApiMetaRescueResponse
	return s.ask(c, server.JSApiMetaRescue, server.JSApiMetaRescueRequest{QuorumNeeded: votes}, &said, &said.ApiResponse)
}

// accompany starts a server that stores nothing and connects to this silo's. A server applies its log and holds an election
// only after its first route, and the log may have events that were acknowledged.
func (s *node) accompany() (err error) {
	if s.mine.company != nil {
		return nil
	}
	at := s.mine.cluster
	at.Host, at.Port, at.Advertise = "127.0.0.1", server.RANDOM_PORT, ""
	o := s.single("")
	o.ServerName, o.JetStream, o.Cluster, o.Routes = s.at.Store+"-company", false, at, s.routes([]string{s.at.Store})
	for _, route := range o.Routes { // behind NAT a machine may not reach the address that it advertises
		host := s.mine.cluster.Host
		if host == "" || net.ParseIP(host).IsUnspecified() {
			host = "127.0.0.1"
		}
		route.Host = join(host, s.mine.cluster.Port)
	}
	o.DontListen, o.Host, o.Port = false, "127.0.0.1", server.RANDOM_PORT
	s.mine.company, err = s.launch(o)
	return err
}

// dismiss takes all servers out of the group but those of silos.
func (s *node) dismiss(silos []string) error {
	all, err := s.mine.Jsz(&server.JSzOptions{})
	if err != nil {
		return err
	}
	if all.Meta == nil {
		return fmt.Errorf("the server does not know its group yet")
	}
	known := 1 // this one, which leads
	var others []*server.PeerInfo
	for _, p := range all.Meta.Replicas {
		if slices.Contains(silos, p.Name) {
			known++
		} else {
			others = append(others, p)
		}
	}
	// The names of servers that have been away since this one started are not known.
	if known < len(silos) {
		return fmt.Errorf("servers of removed silos stay until those of all others have answered: %d of %d have", known, len(silos))
	}
	c, err := s.connect(s.mine.Server, systemUser)
	if err != nil {
		return err
	}
	defer c.Close()
	for _, p := range others {
		var said server.JSApiMetaServerRemoveResponse
		if err := s.ask(c, server.JSApiRemoveServer, server.JSApiMetaServerRemoveRequest{Peer: p.Peer}, &said, &said.ApiResponse); err != nil {
			return fmt.Errorf("remove server %s: %w", p.Name, err)
		}
	}
	return nil
}

// list returns what the leaders of streams say of them, and whether all have answered.
func (s *node) list(c *nats.Conn) (all []*server.StreamInfo, whole bool, err error) {
	var which server.JSApiStreamListRequest
	for {
		var said server.JSApiStreamListResponse
		if err := s.ask(c, server.JSApiStreamList, which, &said, &said.ApiResponse); err != nil {
			return nil, false, fmt.Errorf("list the streams: %w", err)
		}
		all = append(all, said.Streams...)
		if which.Offset += said.Limit; said.Limit == 0 || which.Offset >= said.Total {
			return all, len(all) >= said.Total && len(said.Missing) == 0, nil
		}
	}
}

// scale has each stream stored on as many servers as there should be, of which some may be away. It says whether it has
// changed one.
func (s *node) scale(c *nats.Conn, streams []*server.StreamInfo, servers int) (scaled bool, _ error) {
	most, now := copies(servers), copies(min(servers, s.active(s.mine.Server)))
	for _, info := range streams {
		config := info.Config
		if config.Replicas = min(max(config.Replicas, now), most); config.Replicas == info.Config.Replicas {
			continue
		}
		var said server.JSApiStreamUpdateResponse
		if err := s.ask(c, fmt.Sprintf(server.JSApiStreamUpdateT, config.Name), config, &said, &said.ApiResponse); err != nil {
			return false, fmt.Errorf("store stream %s on %d silos: %w", config.Name, config.Replicas, err)
		}
		scaled = true
	}
	return scaled, nil
}
