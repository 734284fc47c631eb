package natsserver

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file keeps this silo's NATS server consistent with the cluster's membership. The supervisor's goroutine (run) polls, and
// calls step unless nothing has changed. step reads the serverSet from the ledger, and changes it by compare-and-swap if this
// silo must bootstrap or join the set. It then starts or restarts the server, waits for a leader, moves events to a new epoch if
// needed, and lets the silo use the server. If this server is the meta leader, step ends with maintain (maintain.go). Only that
// goroutine uses supervisor.local, until Close.

// serverSet lists the servers that store the events. The silos agree on it in their ledger, because servers that do not know each
// other yet could each elect a leader.
type serverSet struct {
	// Epoch increases when the events move to other servers. Each epoch has a directory of its own on each silo.
	Epoch   int      `json:"epoch"`
	Servers []string `json:"servers"` // the store ids of their silos. A single server runs without a NATS cluster
	// From is the silo that has the events in its directory of the previous epoch, while they move.
	From string `json:"from,omitempty"`
	// Moved is the last epoch whose events have all been copied to a newer epoch.
	Moved int `json:"moved,omitempty"`
	// Joining is the server that has begun to join. Only one joins at a time: two without data could elect each other.
	Joining string `json:"joining,omitempty"`
	// Leaving is the server that has become a standby (a non-voting server), while the others still count its vote.
	Leaving string `json:"leaving,omitempty"`
	// Retiring lists the servers of the set that are to lose their replicas and votes, in the order of Servers. See retire.go.
	Retiring []string `json:"retiring,omitempty"`
	// Retired has the times at which servers lost their votes that way. An entry is ignored if its server is in Servers.
	Retired map[string]time.Time `json:"retired,omitempty"`
}

var serverSetID = wire.NewID("martinelli.streams", "servers")

const (
	pollInterval     = 50 * time.Millisecond // used until this silo can publish
	maintainInterval = 500 * time.Millisecond
	// recheckInterval is how often step runs even if no silo or server has joined or left.
	recheckInterval = time.Minute
	// gracePeriod is how long something may fail or lag before the supervisor warns or acts, because silos that start at the same
	// time interfere with each other.
	gracePeriod = 10 * time.Second
	// removalDelay is how long a silo must be missing from the members before its server is removed. The missing silo may be new,
	// and other silos may have learned of it before this silo has.
	removalDelay = 3 * time.Second
	// joinTimeout is how long the other servers wait for a joining server.
	joinTimeout = 30 * time.Second
)

// next returns the serverSet that is needed before the silo self can serve, and whether that differs from set. removed lists the servers
// whose silos were removed. A standby does not join. Nor does any server join a set of which half was removed, because only a
// leader can admit it.
func (set serverSet) next(self string, members map[string]string, removed []string, standby bool) (serverSet, bool) {
	memberIDs := slices.Sorted(maps.Keys(members))
	stillMembers := len(slices.DeleteFunc(slices.Clone(set.Servers), func(id string) bool { return members[id] == "" }))
	updated := set
	switch {
	case len(removed) == len(set.Servers): // a new cluster, or one that was restored from a backup
		updated = serverSet{Epoch: set.Epoch + 1, Servers: memberIDs, Moved: set.Moved}
	case stillMembers == 0: // there is nobody to join
		return set, false
	case slices.Contains(removed, set.From): // the events that it had are lost with it
		updated.From = ""
	// Nothing else changes while events move.
	case set.From != "":
		return set, false
	// A single server becomes a NATS cluster of all members, in a new epoch.
	case len(set.Servers) == 1 && len(memberIDs) > 1:
		updated.Epoch = set.Epoch + 1
		updated.Servers = memberIDs
		updated.From = set.Servers[0]
		// This silo joins, if no other change is in progress and a majority of the set remains.
	case !slices.Contains(set.Servers, self) && !standby && set.Joining == "" && set.Leaving == "" && 2*stillMembers > len(set.Servers):
		updated.Servers = append(slices.Clone(set.Servers), self)
		updated.Joining = self
	default:
		return set, false
	}

	return updated, true
}

// removedServers returns the servers whose silos have not belonged to the cluster for a while.
func (s *supervisor) removedServers(servers []string, members map[string]string) (ids []string) {
	for _, id := range servers {
		if members[id] != "" {
			delete(s.missingSince, id)
		} else if s.missingSince[id].IsZero() {
			s.missingSince[id] = time.Now()
		} else if time.Since(s.missingSince[id]) > removalDelay {
			ids = append(ids, id)
		}
	}

	return ids
}

// readSet reads the server set from the ledger. replace writes a new set, and fails if another silo has written since.
func (s *supervisor) readSet() (set serverSet, replace func(serverSet) error, err error) {
	return s.readSetContext(s.ctx)
}

// readSetContext is readSet for a caller whose context may end before the supervisor does.
func (s *supervisor) readSetContext(parent context.Context) (set serverSet, replace func(serverSet) error, err error) {
	ctx, cancel := context.WithTimeout(parent, 5*time.Second)
	defer cancel()

	b, write, err := s.site.Notes.Open(ctx, serverSetID)
	if err == nil && b != nil {
		err = json.Unmarshal(b, &set)
	}

	return set, func(set serverSet) error {
		b, err := json.Marshal(set)
		if err != nil {
			return err
		}

		ctx, cancel := context.WithTimeout(parent, 5*time.Second)
		defer cancel()

		return write(ctx, b)
	}, err
}

// localServer is the NATS server that runs in this silo, with the state that the supervisor's goroutine keeps about it.
type localServer struct {
	*server.Server
	serverSet
	convergedFingerprint string     // a fingerprint of silos and servers when step last found nothing to do
	routes               []*url.URL // the routes that the server was given
	leaderlessSince      time.Time  // since when the servers have had no leader
	lastRescue           time.Time  // when lowerQuorum last lowered the quorum
	quorum               int        // the quorum that it set
	lastEnableVote       time.Time  // when enableNewServerVote last sent its request
	cluster              server.ClusterOpts
	helperServer         *server.Server // see startHelperServer
	lastCheck            time.Time
	joiningSince         time.Time // since when this server, as the leader, has waited for a joining server
	excessSince          time.Time // since when a zone has had too many servers
	stopTracking         func()    // see trackFiles; nil for a standby
	standby              bool      // whether the server stores nothing, and only forwards requests

	watcher      *nats.Conn // the subscription that counts elections; see supervisor.watchElections
	elections    atomic.Int64
	lastTransfer map[string]time.Time // when the leadership of each stream was last transferred
	laggingSince map[string]time.Time // since when each stream has had a replica that is not ready
}

func (r *localServer) lacksRoute(route *url.URL) bool {
	return !slices.ContainsFunc(r.routes, func(known *url.URL) bool { return known.Host == route.Host })
}

// hasLeader reports whether the servers have a leader that answers. A request that is sent before that gets no answer.
func (s *supervisor) hasLeader() bool {
	if !s.local.standby { // a standby has no JetStream state to inspect, and can only send a request
		info, err := s.local.Jsz(&server.JSzOptions{})
		if err != nil || info.Meta == nil || info.Meta.Leader == "" {
			return false
		}
		if s.serving.Load() != nil {
			return true
		}
	}

	c, err := s.connect(s.local.Server, siloUser)
	if err != nil {
		return false
	}
	defer c.Close()

	var resp server.ApiResponse
	return s.callAPIWithTimeout(time.Second, c, server.JSApiAccountInfo, struct{}{}, &resp, &resp) == nil
}

// run is the supervisor's goroutine. It calls step until the silo stops, and skips the call while nothing has changed since step
// last reported that the servers had converged.
func (s *supervisor) run() {
	var failingSince time.Time // zero while step succeeds
	lastWarning := ""
	interval := pollInterval
	for ; s.ctx.Err() == nil; backoff.Sleep(s.ctx, interval) {
		interval = pollInterval
		if s.serving.Load() != nil {
			interval = maintainInterval
		}

		members := s.site.Members()
		if members[s.site.Store] == "" {
			continue
		}

		current := ""
		if s.local != nil {
			zones, leaderZone := s.zones(members)
			staying, departed := s.silos()
			current = fmt.Sprint(members, staying, departed, zones, leaderZone, s.knowsMembers(), len(s.local.ActivePeers()),
				s.countActive(s.local.Server), s.local.JetStreamEnabled(), s.local.JetStreamIsLeader(), s.local.elections.Load())
			if current == s.local.convergedFingerprint && time.Since(s.local.lastCheck) < recheckInterval {
				continue
			}
		}

		converged, err := s.step(members)
		switch {
		case err == nil:
			failingSince = time.Time{}
			lastWarning = ""
			s.reconcileFailure.Note(nil)
		case failingSince.IsZero():
			failingSince = time.Now()
		case time.Since(failingSince) > gracePeriod && err.Error() != lastWarning && s.ctx.Err() == nil:
			lastWarning = err.Error()
			s.reconcileFailure.Note(err)
			s.site.Logger.Warn("the servers of streams have not adapted to the silos yet", slog.Any("error", err))
		}

		if err != nil && s.serving.Load() == nil {
			s.setReason("%v", err)
		}

		if converged && s.local != nil {
			s.local.convergedFingerprint = current
			s.local.lastCheck = time.Now()
		}
	}
}

// step brings this silo's server one step closer to its desired state, and the whole set too if this server is the leader.
// converged reports that nothing is left to do.
func (s *supervisor) step(members map[string]string) (converged bool, err error) {
	set, replace, err := s.readSet()
	if err != nil {
		return false, fmt.Errorf("read the list of servers: %w", err)
	}

	removed := s.removedServers(set.Servers, members)

	// In two cases no member has the events of the set, and serverSet.next must bootstrap a new set. Either the set comes from a
	// backup, and names the silos of the original cluster. Or this silo was joining, has received nothing yet, and all the others
	// were removed.
	restored := s.site.Restoring && s.events == nil && !slices.Contains(set.Servers, s.site.Store)
	if restored || set.Joining == s.site.Store && len(removed) == len(set.Servers)-1 && s.hasNoStreams(set) {
		removed = set.Servers
	}

	if !s.applyOwnRetirement(set) {
		return false, nil
	}

	zones, _ := s.zones(members)
	standby := set.isStandby(s.site.Store, zones)
	maybeStandby := zones[s.site.Store] != "" && !s.knowsMembers() // it may not know the others' zones yet, and be a standby
	if next, differs := set.next(s.site.Store, members, removed, standby || maybeStandby); differs {
		if err := replace(next); err != nil {
			return false, err
		}

		// The events are lost with all servers, or with the one that they were moving from, and no backup replaces them.
		if len(removed) > 0 && s.archive == nil && (len(removed) == len(set.Servers) || slices.Contains(removed, set.From)) {
			s.reportDataLoss(removed)
		}

		return false, nil
	}

	if !standby && !slices.Contains(set.Servers, s.site.Store) {
		s.setReason("this silo's server joins the others when a change among them is done")
		return false, nil
	}

	s.servers.Store(&set.Servers)

	// Restart the server for a new epoch, when it becomes or ceases to be a standby, or if its JetStream does not fit that role.
	// NATS turns JetStream off in a server that was a standby, if it finds its own removal in the meta group's Raft log.
	if s.local != nil && (s.local.Epoch != set.Epoch || s.local.standby != standby || len(set.Servers) > 1 && s.local.JetStreamEnabled() == standby) {
		s.stop()
	}
	if s.local != nil && standby {
		s.redial(set)
	}

	if s.local == nil {
		if err := s.start(set); err != nil {
			return false, err
		}
	}

	s.local.serverSet = set
	if len(set.Servers) > 1 && !s.hasLeader() {
		s.setReason("the servers of %d silos have no leader yet. If this lasts, start those that are down, or remove those that are gone permanently",
			len(set.Servers))
		return false, s.seekLeader(set, replace, removed)
	}

	s.local.leaderlessSince = time.Time{}
	if set.From == s.site.Store {
		if err := s.move(set); err != nil {
			return false, fmt.Errorf("move the events to the servers of %d silos: %w", len(set.Servers), err)
		}
		set.From, set.Moved = "", set.Epoch-1
		return false, replace(set)
	}

	if set.From != "" {
		s.setReason("events move from the silo at %s to the servers of %d silos. If that silo is down, start it again: only it has them",
			members[set.From], len(set.Servers))
		return false, nil
	}

	if err := s.serve(s.local.Server); err != nil {
		return false, err
	}

	// A standby that has no vote any more needs no directory, not even that of the current epoch.
	if standby && set.Leaving != s.site.Store {
		s.removeOldEpochs(set.Epoch)
	} else {
		s.removeOldEpochs(set.Moved)
	}

	s.setReason("")
	if len(set.Servers) == 1 {
		return true, nil
	}
	if !s.local.JetStreamIsLeader() {
		return set.isConverged(members, zones), nil
	}

	return s.maintain(set, replace, members, removed)
}

// seekLeader does what this silo can to help while the servers have no leader. It withdraws a new server that was never admitted,
// restarts a server whose routes are stale, lowers the quorum if half of the voters were removed, cancels its own change into a
// standby, or has the vote of a new server counted.
func (s *supervisor) seekLeader(set serverSet, replace func(serverSet) error, removed []string) error {
	if s.local.leaderlessSince.IsZero() {
		s.local.leaderlessSince = time.Now()
	}

	self, waited, voters := s.site.Store, time.Since(s.local.leaderlessSince), len(set.Servers)
	if set.Leaving != "" {
		voters++
	}

	remaining := slices.DeleteFunc(slices.Clone(set.Servers), func(id string) bool { return slices.Contains(removed, id) })

	// If the remaining servers are not a majority, they can never elect a leader by themselves.
	quorumLost := len(removed) > 0 && 2*len(remaining) <= voters

	// The vote of a new server is needed if it has raised the majority, or if a majority needs all remaining servers.
	needsNewVote := set.Joining != "" && voters%2 == 0 || len(removed) > 0 && len(remaining) == voters/2+1

	// Servers add themselves at the end of the list.
	newest := len(remaining) > 1 && remaining[len(remaining)-1] == self
	switch {
	// This server came last and has no data, and half of the others or more were removed.
	case newest && 2*len(removed) >= len(set.Servers)-1 && (set.Joining == self || waited > joinTimeout) && s.hasNoStreams(set):
		// NATS may never have admitted this server, so the others wait for its vote in vain. It joins again when they have a
		// leader.
		s.stop()
		set.Servers = slices.DeleteFunc(slices.Clone(set.Servers), func(id string) bool { return id == self })
		set.Joining = ""
		return replace(set)
	case !s.local.standby && slices.ContainsFunc(s.routes(set.Servers), s.local.lacksRoute): // silos have new addresses since it started
		s.stop()
	case quorumLost && !s.local.standby:
		return s.lowerQuorum(len(remaining))
	case !quorumLost && set.Leaving == self && waited > gracePeriod: // the others may need its vote
		set.Servers = append(slices.Clone(set.Servers), self)
		set.Leaving = ""
		return replace(set)
	case needsNewVote && !s.local.standby && waited > gracePeriod:
		return s.enableNewServerVote(voters/2 + 1)
	}

	return nil
}

// hasNoStreams reports whether this silo's server has received no stream from the others.
func (s *supervisor) hasNoStreams(set serverSet) bool {
	entries, err := os.ReadDir(filepath.Join(s.dirOf(set.Epoch), server.JetStreamStoreDir, server.DEFAULT_GLOBAL_ACCOUNT, "streams"))
	return len(entries) == 0 && (err == nil || errors.Is(err, fs.ErrNotExist))
}

// dataLoss records why and when the streams started over empty.
type dataLoss struct {
	cause error
	at    time.Time
}

// reportDataLoss reports to administrators that the events and states are lost, together with the silos that have these store
// ids.
func (s *supervisor) reportDataLoss(stores []string) {
	cause := fmt.Errorf("the silos that had them are no longer members: %v", stores)
	if s.site.Restoring {
		cause = errors.New("the restored directory has none. siloctl recover does not copy them, and backups of earlier releases lack them. " +
			"If you have restored a backup that has a file named streams, restore it again with the siloctl of this release")
	}

	s.dataLoss.Store(&dataLoss{cause, time.Now()})
	s.site.Logger.Error("streams, and states of grains that were kept with them, begin empty", slog.Any("cause", cause))
}

func (s *supervisor) dirOf(epoch int) string { return filepath.Join(s.dir, strconv.Itoa(epoch)) }

// removeOldEpochs removes the directories of the epochs up to and including upTo.
func (s *supervisor) removeOldEpochs(upTo int) {
	entries, _ := os.ReadDir(s.dir)
	for _, e := range entries {
		epoch, _, _ := strings.Cut(e.Name(), ".")
		if n, err := strconv.Atoi(epoch); err == nil && n <= upTo {
			if err := os.RemoveAll(filepath.Join(s.dir, e.Name())); err != nil {
				s.site.Logger.Warn("old files of streams cannot be removed", slog.Any("error", err))
			}
		}
	}
}

// start starts this silo's server.
func (s *supervisor) start(set serverSet) (err error) {
	o := s.standaloneOptions(s.dirOf(set.Epoch))
	if err := s.load(o.StoreDir); err != nil {
		return err
	}

	if len(set.Servers) > 1 {
		o, err = s.clusterOptions(o.StoreDir, set)
		if err != nil {
			return err
		}
		if err := checkPortFree(joinHostPort(o.Cluster.Host, o.Cluster.Port)); err != nil {
			return fmt.Errorf("the servers of several silos reach each other at the port %d after the silo's: %w. "+
				"Stop the program that uses it, or start the silo with another Listen and leave three ports free from there on", routePortOffset, err)
		}
	}

	s.allowLocalClients(o)
	routes := slices.Clone(o.Routes)
	cluster := o.Cluster
	srv, err := s.launch(o)
	if err != nil {
		return err
	}

	s.local = &localServer{Server: srv, serverSet: set, routes: routes, cluster: cluster, standby: !o.JetStream, lastTransfer: map[string]time.Time{}}
	if !s.local.standby {
		s.local.stopTracking = s.trackFiles(s.dirOf(set.Epoch))
	}

	return nil
}

// launch starts a NATS server, with the checks for missing files and damaged streams.
func (s *supervisor) launch(o *server.Options) (*server.Server, error) {
	if o.JetStream {
		if err := s.checkFiles(o.StoreDir, len(o.Routes) == 0); err != nil {
			return nil, s.awaitRepair(err)
		}
	}

	srv, err := server.NewServer(o)
	if err != nil {
		return nil, err
	}

	serverLog := &logger{dest: s.site.Logger}
	srv.SetLoggerV2(serverLog, false, false, false)
	srv.Start()

	if fatal := serverLog.fatal.Load(); fatal != nil {
		srv.Shutdown()
		return nil, fmt.Errorf("the server of NATS does not start: %v", fatal)
	}

	if len(o.Routes) > 0 { // a clustered server gets missing data from the others
		return srv, nil
	}

	if err := checkAllOpened(srv); err != nil {
		srv.Shutdown()
		return nil, s.awaitRepair(err)
	}

	return srv, nil
}

// awaitRepair reports an error that only an administrator can fix, and returns it after a delay. Retrying immediately would not
// help.
func (s *supervisor) awaitRepair(err error) error {
	s.setReason("%v", err)
	backoff.Sleep(s.ctx, gracePeriod)
	return err
}

// stop stops this silo's server, after it has transferred the leadership of its Raft groups.
func (s *supervisor) stop() {
	s.pause()
	if s.local == nil {
		return
	}

	if s.local.watcher != nil {
		s.local.watcher.Close()
	}
	if len(s.local.Servers) > 1 {
		s.local.LameDuckShutdown()
	}

	s.local.Shutdown()
	s.local.WaitForShutdown()
	if !s.local.standby {
		s.local.stopTracking()
	}

	if s.local.helperServer != nil {
		s.local.helperServer.Shutdown()
		s.local.helperServer.WaitForShutdown()
	}

	s.local = nil
}
