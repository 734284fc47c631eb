package natsserver

import (
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
)

// This file manages the servers as a whole, on the node's goroutine. step (servers.go) calls maintain on the silo whose
// server is the leader. maintain compares the server set with what NATS reports, and makes the next change: it removes
// servers, changes the number of copies of streams, completes a join, or moves copies and leaders between zones (zones.go).
// electAmongRest and countEmptyLogs are for the time without a leader: seekLeader calls them on any silo of the set.

// maintain removes the servers of removed silos, and has each stream stored on the right number of servers, in different
// zones. Only the leader's silo calls it. settled says that nothing is left to do.
//
// A server that is gone leaves the set in the ledger last, after NATS has dropped it and has adapted the numbers of copies.
// So after a failure or a change of leader, the ledger still shows what is to be done. maintain returns when it has changed
// a number of copies or the set, and the next step goes on.
func (s *node) maintain(g serverSet, replace func(serverSet) error, members map[string]string, gone []string) (settled bool, err error) {
	// to is what the set becomes: without the servers that are gone, and with the leaving of a spare completed.
	to := g
	to.Servers = slices.DeleteFunc(slices.Clone(g.Servers), func(id string) bool { return slices.Contains(gone, id) })
	to.Leaving = ""
	to.Retiring = only(g.Retiring, to.Servers)

	if len(gone) > 0 || g.Leaving != "" {
		if err := s.removeServers(to.Servers); err != nil {
			return false, err
		}
	}

	zones, leaders := s.zones(members)
	if err := s.watch(); err != nil { // a new stream may have too few copies, or have them in one zone
		return false, err
	}

	c, err := s.connect(s.local.Server, siloUser)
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

	s.zoneRisks.Store(new(l.zoneRisks()))

	// If the retirement cannot continue now, the changes below may be what it is waiting for.
	changed, retireErr := s.retire(g, replace, members, gone, l)
	if changed {
		return false, retireErr
	}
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
		// The events move to a new epoch, whose server runs without a NATS cluster.
		to.Epoch, to.From = g.Epoch+1, to.Servers[0]
	}

	if len(gone) > 0 || to.Joining != g.Joining || g.Leaving != "" {
		return false, replace(to)
	}
	if len(g.Retiring) > 0 {
		return false, retireErr
	}

	// A silo that is stopping may mark servers as retiring at any moment, so the leader keeps looking while one is running.
	if s.hasLeavingServer(g) {
		return false, nil
	}

	if l.mayLeave() {
		to.Servers = slices.DeleteFunc(to.Servers, func(id string) bool { return id == l.leaving })
		to.Leaving = l.leaving
		return false, replace(to)
	}

	spread, err := s.spread(l)
	if err != nil {
		return false, err
	}

	led, err := s.preferLeaders(c, l, leaders)
	caughtUp := len(zones) == 0 || len(s.local.lagging) == 0 // or else zoneRisks will change with time, so step must run again
	return l.whole && spread && led && caughtUp && g.complete(members, zones), err
}

// joined says whether the joining server id need not be waited for any more: it has caught up, is gone, or has taken over
// joinWithin.
func (s *node) joined(id string, gone []string) bool {
	if s.local.joining.IsZero() {
		s.local.joining = time.Now()
	}

	there := id == s.at.Store || slices.Contains(gone, id) || time.Since(s.local.joining) > joinWithin
	if all, err := s.local.Jsz(&server.JSzOptions{}); err == nil && all.Meta != nil {
		there = there || slices.ContainsFunc(all.Meta.Replicas, func(p *server.PeerInfo) bool { return p.Name == id && p.Current && !p.Offline })
	}
	if there {
		s.local.joining = time.Time{}
	}

	return there
}

// electAmongRest lowers the quorum to left, the number of servers that remain when the others are gone for good. So all that
// remain must vote for the new leader.
func (s *node) electAmongRest(left int) error {
	if left == s.local.quorum && time.Since(s.local.rescued) < 2*answerWithin { // each request puts the election off
		return nil
	}

	if left == 1 {
		if err := s.startCompanion(); err != nil {
			return fmt.Errorf("go on without the other servers: %w", err)
		}
	}

	if err := s.rescue(left); err != nil {
		return fmt.Errorf("go on without the other servers: %w", err)
	}

	s.local.rescued, s.local.quorum = time.Now(), left
	return nil
}

// countEmptyLogs makes the vote of a new server count, if that was let in and has none of the servers' Raft log yet. NATS
// takes such a server for one that has lost its disk, and counts its vote only after a rescue request. The majority stays
// the same.
func (s *node) countEmptyLogs(majority int) error {
	if time.Since(s.local.counted) < 2*answerWithin { // each request puts the election off
		return nil
	}

	s.local.counted = time.Now()
	if err := s.rescue(majority); !server.IsNatsErr(err, server.JSClusterRescueErr) { // the new server itself refuses
		return err
	}

	return nil
}

// rescue tells all servers how many votes elect a leader, and returns the first answer.
func (s *node) rescue(votes int) error {
	c, err := s.connect(s.local.Server, systemUser)
	if err != nil {
		return err
	}
	defer c.Close()

	var said server.JSApiMetaRescueResponse
	return s.ask(c, server.JSApiMetaRescue, server.JSApiMetaRescueRequest{QuorumNeeded: votes}, &said, &said.ApiResponse)
}

// startCompanion starts a second server in this process, which stores nothing and only connects to this silo's server. The
// last remaining server needs it: NATS applies its Raft log and holds an election only after its first route, and that log
// may have events that were acknowledged.
func (s *node) startCompanion() (err error) {
	if s.local.companion != nil {
		return nil
	}

	at := s.local.cluster
	at.Host = "127.0.0.1"
	at.Port = server.RANDOM_PORT
	at.Advertise = ""
	o := s.single("")
	o.ServerName, o.JetStream, o.Cluster, o.Routes = s.at.Store+"-company", false, at, s.routes([]string{s.at.Store})
	for _, route := range o.Routes { // behind NAT a machine may not reach the address that it advertises
		host := s.local.cluster.Host
		if host == "" || net.ParseIP(host).IsUnspecified() {
			host = "127.0.0.1"
		}
		route.Host = join(host, s.local.cluster.Port)
	}

	o.DontListen = false
	o.Host = "127.0.0.1"
	o.Port = server.RANDOM_PORT
	s.local.companion, err = s.launch(o)

	return err
}

// removeServers removes all servers from the servers' Raft group, except those whose store ids are in silos.
func (s *node) removeServers(silos []string) error {
	all, err := s.local.Jsz(&server.JSzOptions{})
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

	c, err := s.connect(s.local.Server, systemUser)
	if err != nil {
		return err
	}
	defer c.Close()

	// Servers that are down go first. Otherwise those that answer could become a minority.
	reached := reaches(s.local.Server)
	down := slices.DeleteFunc(slices.Clone(others), func(p *server.PeerInfo) bool { return reached[p.Name] })
	up := slices.DeleteFunc(others, func(p *server.PeerInfo) bool { return !reached[p.Name] })
	for _, p := range slices.Concat(down, up) {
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
		which.Offset += said.Limit
		if said.Limit == 0 || which.Offset >= said.Total {
			return all, len(all) >= said.Total && len(said.Missing) == 0, nil
		}
	}
}

// scale sets the number of copies of each stream. It raises the number to what the reachable servers can take, and lowers it
// only if the set has too few servers. It says whether it has changed a stream.
func (s *node) scale(c *nats.Conn, streams []*server.StreamInfo, servers int) (scaled bool, _ error) {
	most := copies(servers)
	now := copies(min(servers, s.active(s.local.Server)))
	for _, info := range streams {
		config := info.Config
		config.Replicas = min(max(config.Replicas, now), most)
		if config.Replicas == info.Config.Replicas {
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
