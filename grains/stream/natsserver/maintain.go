package natsserver

import (
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
)

// This file manages the servers as a whole, on the supervisor's goroutine. step (servers.go) calls maintain on the silo whose
// server is the meta leader. maintain compares the server set (serverSet) with what NATS reports, and makes the next change: it
// removes servers, changes the number of replicas of streams, completes a join, or moves replicas and leaders between zones
// (zones.go). lowerQuorum and enableNewServerVote are for the time without a leader: seekLeader calls them on any silo of the
// set.

// maintain removes the servers of removed silos, and ensures that each stream is stored on as many servers as replicasFor
// requires, in different zones. Only the leader's silo calls it. converged reports that nothing is left to do.
//
// The server of a removed silo is deleted from the set in the ledger last, after NATS has dropped it and has adapted the numbers
// of replicas. So after a failure or a change of leader, the ledger still shows what is to be done. maintain returns when it has
// changed a number of replicas or the set, and the next step continues.
func (s *supervisor) maintain(set serverSet, replace func(serverSet) error, members map[string]string, removed []string) (converged bool, err error) {
	// next is the new set: without the servers of removed silos, and with the change of a leaving server into a standby (a
	// non-voting server) completed.
	next := set
	next.Servers = slices.DeleteFunc(slices.Clone(set.Servers), func(id string) bool { return slices.Contains(removed, id) })
	next.Leaving = ""
	next.Retiring = intersect(set.Retiring, next.Servers)

	if len(removed) > 0 || set.Leaving != "" {
		if err := s.removeServers(next.Servers); err != nil {
			return false, err
		}
	}

	zones, leaderZone := s.zones(members)
	if err := s.watchElections(); err != nil { // a new stream may have too few replicas, or have them in one zone
		return false, err
	}

	c, err := s.connect(s.local.Server, siloUser)
	if err != nil {
		return false, err
	}
	defer c.Close()

	streams, allListed, err := s.listStreams(c, apiTimeout)
	if err != nil {
		return false, err
	}

	l, err := s.layout(set, members, zones, streams, allListed)
	if err != nil {
		return false, err
	}

	s.zoneRisks.Store(new(l.zoneRisks()))

	// If the retirement of servers (retire.go) cannot continue now, the changes below may be what it is waiting for.
	changed, retireErr := s.retire(set, replace, members, removed, l)
	if changed {
		return false, retireErr
	}
	if scaled, err := s.scale(c, streams, len(next.Servers)); scaled || err != nil {
		return false, err
	}

	if set.Joining != "" && s.isJoinOver(set.Joining, removed) {
		next.Joining = ""
	}

	if len(next.Servers) == 1 { // the last server runs standalone from now on
		if !l.allListed || l.moving() { // it could not open a stream that still depends on other servers
			return false, nil
		}
		// The events move to a new epoch (see doc.go), whose server runs without a NATS cluster.
		next.Epoch, next.From = set.Epoch+1, next.Servers[0]
	}

	if len(removed) > 0 || next.Joining != set.Joining || set.Leaving != "" {
		return false, replace(next)
	}
	if len(set.Retiring) > 0 {
		return false, retireErr
	}

	// A silo that is stopping may mark servers as retiring at any moment, so the leader keeps checking while one is running.
	if s.hasStoppingServer(set) {
		return false, nil
	}

	if l.mayLeave() {
		next.Servers = slices.DeleteFunc(next.Servers, func(id string) bool { return id == l.leaving })
		next.Leaving = l.leaving
		return false, replace(next)
	}

	spread, err := s.spread(l)
	if err != nil {
		return false, err
	}

	leadersPlaced, err := s.preferLeaders(c, l, leaderZone)
	caughtUp := len(zones) == 0 || len(s.local.laggingSince) == 0 // otherwise zoneRisks will change over time, so step must run again
	return l.allListed && spread && leadersPlaced && caughtUp && set.isConverged(members, zones), err
}

// isJoinOver reports whether the wait for the joining server id is over: it has caught up, its silo was removed, or it has taken
// longer than joinTimeout.
func (s *supervisor) isJoinOver(id string, removed []string) bool {
	if s.local.joiningSince.IsZero() {
		s.local.joiningSince = time.Now()
	}

	over := id == s.site.Store || slices.Contains(removed, id) || time.Since(s.local.joiningSince) > joinTimeout
	if info, err := s.local.Jsz(&server.JSzOptions{}); err == nil && info.Meta != nil {
		over = over || slices.ContainsFunc(info.Meta.Replicas, func(p *server.PeerInfo) bool { return p.Name == id && p.Current && !p.Offline })
	}
	if over {
		s.local.joiningSince = time.Time{}
	}

	return over
}

// lowerQuorum lowers the quorum to remaining, the number of servers that are left after the silos of the others were removed. So
// all remaining servers must vote for the new leader.
func (s *supervisor) lowerQuorum(remaining int) error {
	if remaining == s.local.quorum && time.Since(s.local.lastRescue) < 2*apiTimeout { // each request postpones the election
		return nil
	}

	if remaining == 1 {
		if err := s.startHelperServer(); err != nil {
			return fmt.Errorf("lower the quorum to continue without the other servers: %w", err)
		}
	}

	if err := s.rescue(remaining); err != nil {
		return fmt.Errorf("lower the quorum to continue without the other servers: %w", err)
	}

	s.local.lastRescue, s.local.quorum = time.Now(), remaining
	return nil
}

// enableNewServerVote makes the vote of a new server count, if that server was admitted but has none of the meta group's Raft log
// yet. NATS treats such a server as one that has lost its disk, and counts its vote only after a rescue request (see rescue). The
// majority stays the same.
func (s *supervisor) enableNewServerVote(majority int) error {
	if time.Since(s.local.lastEnableVote) < 2*apiTimeout { // each request postpones the election
		return nil
	}

	s.local.lastEnableVote = time.Now()
	if err := s.rescue(majority); !server.IsNatsErr(err, server.JSClusterRescueErr) { // the new server itself refuses the request, which is expected
		return err
	}

	return nil
}

// rescue sends JetStream's rescue request, which sets on all servers how many votes elect a leader. It returns the error of the
// first reply.
func (s *supervisor) rescue(votes int) error {
	c, err := s.connect(s.local.Server, systemUser)
	if err != nil {
		return err
	}
	defer c.Close()

	var resp server.JSApiMetaRescueResponse
	return s.callAPI(c, server.JSApiMetaRescue, server.JSApiMetaRescueRequest{QuorumNeeded: votes}, &resp, &resp.ApiResponse)
}

// startHelperServer starts a second server in this process, which stores nothing and only connects to this silo's server. The
// last remaining server needs it: NATS applies its Raft log and holds an election only after its first route, and that log
// may have events that were acknowledged.
func (s *supervisor) startHelperServer() (err error) {
	if s.local.helperServer != nil {
		return nil
	}

	cluster := s.local.cluster
	cluster.Host = "127.0.0.1"
	cluster.Port = server.RANDOM_PORT
	cluster.Advertise = ""
	o := s.standaloneOptions("")
	o.ServerName, o.JetStream, o.Cluster, o.Routes = s.site.Store+"-company", false, cluster, s.routes([]string{s.site.Store})
	for _, route := range o.Routes { // behind NAT a machine may not reach the address that it advertises
		host := s.local.cluster.Host
		if host == "" || net.ParseIP(host).IsUnspecified() {
			host = "127.0.0.1"
		}
		route.Host = joinHostPort(host, s.local.cluster.Port)
	}

	o.DontListen = false
	o.Host = "127.0.0.1"
	o.Port = server.RANDOM_PORT
	s.local.helperServer, err = s.launch(o)

	return err
}

// removeServers removes all servers from the meta group, except those whose store ids are in keep.
func (s *supervisor) removeServers(keep []string) error {
	info, err := s.local.Jsz(&server.JSzOptions{})
	if err != nil {
		return err
	}
	if info.Meta == nil {
		return fmt.Errorf("the server does not know its group yet")
	}

	known := 1 // this server, which is the leader
	var others []*server.PeerInfo
	for _, p := range info.Meta.Replicas {
		if slices.Contains(keep, p.Name) {
			known++
		} else {
			others = append(others, p)
		}
	}

	// The names of servers that have been down since this server started are not known.
	if known < len(keep) {
		return fmt.Errorf("servers of removed silos stay until those of all others have answered: %d of %d have", known, len(keep))
	}

	c, err := s.connect(s.local.Server, systemUser)
	if err != nil {
		return err
	}
	defer c.Close()

	// Servers that are down are removed first. Otherwise the reachable servers could become a minority.
	reached := reachableFrom(s.local.Server)
	down := slices.DeleteFunc(slices.Clone(others), func(p *server.PeerInfo) bool { return reached[p.Name] })
	up := slices.DeleteFunc(others, func(p *server.PeerInfo) bool { return !reached[p.Name] })
	for _, p := range slices.Concat(down, up) {
		var resp server.JSApiMetaServerRemoveResponse
		if err := s.callAPI(c, server.JSApiRemoveServer, server.JSApiMetaServerRemoveRequest{Peer: p.Peer}, &resp, &resp.ApiResponse); err != nil {
			return fmt.Errorf("remove server %s: %w", p.Name, err)
		}
	}

	return nil
}

// listStreams returns the information that the leaders of the streams report, and whether all of them have answered. The timeout
// applies to each page.
func (s *supervisor) listStreams(c *nats.Conn, timeout time.Duration) (infos []*server.StreamInfo, allListed bool, err error) {
	var req server.JSApiStreamListRequest
	for {
		var resp server.JSApiStreamListResponse
		if err := s.callAPIWithTimeout(timeout, c, server.JSApiStreamList, req, &resp, &resp.ApiResponse); err != nil {
			return nil, false, fmt.Errorf("list the streams: %w", err)
		}

		infos = append(infos, resp.Streams...)
		req.Offset += resp.Limit
		if resp.Limit == 0 || req.Offset >= resp.Total {
			return infos, len(infos) >= resp.Total && len(resp.Missing) == 0, nil
		}
	}
}

// scale sets the number of replicas of each stream. It raises the number to what the reachable servers can hold, and lowers it
// only if the set has too few servers. It reports whether it has changed a stream.
func (s *supervisor) scale(c *nats.Conn, streams []*server.StreamInfo, servers int) (scaled bool, _ error) {
	maxReplicas := replicasFor(servers)
	available := replicasFor(min(servers, s.countActive(s.local.Server)))
	for _, info := range streams {
		config := info.Config
		config.Replicas = min(max(config.Replicas, available), maxReplicas)
		if config.Replicas == info.Config.Replicas {
			continue
		}

		var resp server.JSApiStreamUpdateResponse
		if err := s.callAPI(c, fmt.Sprintf(server.JSApiStreamUpdateT, config.Name), config, &resp, &resp.ApiResponse); err != nil {
			return false, fmt.Errorf("store stream %s on %d silos: %w", config.Name, config.Replicas, err)
		}

		scaled = true
	}

	return scaled, nil
}
