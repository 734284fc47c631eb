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

// This file keeps this silo's NATS server in step with the cluster's membership. The node's goroutine (run) polls, and calls
// step unless nothing has changed. step reads the serverSet from the ledger, and changes it by compare-and-swap if this silo
// must found or join it. It then starts or restarts the server, waits for a leader, moves events to a new epoch if needed,
// and lets the silo use the server. If this server leads the others, step ends with maintain (maintain.go). Only that
// goroutine uses node.local, until Close.

// serverSet says which servers keep the events. The silos agree on it in their ledger, because servers that do not know each
// other yet could each elect a leader.
type serverSet struct {
	// Epoch grows when the events move to other servers. Each epoch has a directory of its own on each silo.
	Epoch   int      `json:"epoch"`
	Servers []string `json:"servers"` // the store ids of their silos. A single server runs without a NATS cluster
	// From is the silo that has the events in its directory of the epoch before, while they move.
	From string `json:"from,omitempty"`
	// Moved is the last epoch whose events are all in a later one.
	Moved int `json:"moved,omitempty"`
	// Joining is the server that has begun to join. Only one joins at a time: two without data could elect each other.
	Joining string `json:"joining,omitempty"`
	// Leaving is the server that has become a spare, while the others still count its vote.
	Leaving string `json:"leaving,omitempty"`
	// Retiring lists the servers of the set that are to lose their copies and votes, in the order of Servers. See retire.go.
	Retiring []string `json:"retiring,omitempty"`
	// Retired has the times at which servers lost their votes that way. An entry does not count if its server is in Servers.
	Retired map[string]time.Time `json:"retired,omitempty"`
}

var serverSetID = wire.NewID("martinelli.streams", "servers")

const (
	pollEvery     = 50 * time.Millisecond // until this silo can publish
	maintainEvery = 500 * time.Millisecond
	// recheckEvery is how often step runs although no silo or server has come or gone.
	recheckEvery = time.Minute
	// gracePeriod is how long something may fail or lag before the node warns or acts: silos that start at once get into
	// each other's way.
	gracePeriod = 10 * time.Second
	// goneFor is how long a silo must be missing from the members before its server is removed. It may be a new silo, of
	// which other silos have learnt earlier than this one.
	goneFor = 3 * time.Second
	// joinWithin is how long others wait for one that joins.
	joinWithin = 30 * time.Second
)

// next returns what the set has to become before the silo self can serve, and whether that differs from g. gone lists the
// servers whose silos were removed. A spare does not join. Nor does any server join a set of which half was removed, because
// only a leader can let it in.
func (g serverSet) next(self string, members map[string]string, gone []string, spare bool) (serverSet, bool) {
	all := slices.Sorted(maps.Keys(members))
	staying := len(slices.DeleteFunc(slices.Clone(g.Servers), func(id string) bool { return members[id] == "" }))
	to := g
	switch {
	case len(gone) == len(g.Servers): // a new cluster, or one that was restored from a backup
		to = serverSet{Epoch: g.Epoch + 1, Servers: all, Moved: g.Moved}
	case staying == 0: // there is nobody to join
		return g, false
	case slices.Contains(gone, g.From): // what it had is gone with it
		to.From = ""
	// Nothing else changes while events move.
	case g.From != "":
		return g, false
	// A single server becomes a NATS cluster of all members, in a new epoch.
	case len(g.Servers) == 1 && len(all) > 1:
		to.Epoch = g.Epoch + 1
		to.Servers = all
		to.From = g.Servers[0]
	// This silo joins, if no other change is under way and a majority of the set remains.
	case !slices.Contains(g.Servers, self) && !spare && g.Joining == "" && g.Leaving == "" && 2*staying > len(g.Servers):
		to.Servers = append(slices.Clone(g.Servers), self)
		to.Joining = self
	default:
		return g, false
	}

	return to, true
}

// removed returns the servers whose silos have not belonged to the cluster for a while.
func (s *node) removed(servers []string, members map[string]string) (all []string) {
	for _, id := range servers {
		if members[id] != "" {
			delete(s.gone, id)
		} else if s.gone[id].IsZero() {
			s.gone[id] = time.Now()
		} else if time.Since(s.gone[id]) > goneFor {
			all = append(all, id)
		}
	}

	return all
}

// open reads the server set from the ledger. replace writes a new one, and fails if another silo has written since.
func (s *node) open() (g serverSet, replace func(serverSet) error, err error) {
	return s.openWithin(s.life)
}

// openWithin is open for a caller whose context may end before the node does.
func (s *node) openWithin(parent context.Context) (g serverSet, replace func(serverSet) error, err error) {
	ctx, cancel := context.WithTimeout(parent, 5*time.Second)
	defer cancel()

	b, write, err := s.at.Notes.Open(ctx, serverSetID)
	if err == nil && b != nil {
		err = json.Unmarshal(b, &g)
	}

	return g, func(g serverSet) error {
		b, err := json.Marshal(g)
		if err != nil {
			return err
		}

		ctx, cancel := context.WithTimeout(parent, 5*time.Second)
		defer cancel()

		return write(ctx, b)
	}, err
}

// localServer is the NATS server that runs in this silo, with what the node's goroutine remembers about it.
type localServer struct {
	*server.Server
	serverSet
	seen            string     // a fingerprint of silos and servers when step last found nothing to do
	routes          []*url.URL // that it was started with
	leaderlessSince time.Time  // since when the servers have had no leader
	rescued         time.Time  // when electAmongRest last told the servers to go on without those that are gone
	quorum          int        // and with how many votes
	counted         time.Time  // when countEmptyLogs last sent its request
	cluster         server.ClusterOpts
	companion       *server.Server // see startCompanion
	checked         time.Time
	joining         time.Time // since when this server, as the leader, has waited for one that joins
	crowded         time.Time // since when a zone has had a server too many
	stopped         func()    // see trackFiles; nil for a spare
	spare           bool      // it stores nothing, and passes requests on

	watcher   *nats.Conn // see watch
	elections atomic.Int64
	handed    map[string]time.Time // when the lead of each stream was last handed over
	lagging   map[string]time.Time // since when each stream has had a copy that is not ready
}

func (r *localServer) lacks(route *url.URL) bool {
	return !slices.ContainsFunc(r.routes, func(has *url.URL) bool { return has.Host == route.Host })
}

// hasLeader says whether the servers have a leader that answers. A request that is sent before that gets no answer.
func (s *node) hasLeader() bool {
	if !s.local.spare { // a spare has no JetStream to look at, and can only ask
		all, err := s.local.Jsz(&server.JSzOptions{})
		if err != nil || all.Meta == nil || all.Meta.Leader == "" {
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

	var said server.ApiResponse
	return s.askWithin(time.Second, c, server.JSApiAccountInfo, struct{}{}, &said, &said) == nil
}

// run is the node's goroutine. It calls step until the silo stops, and skips that while nothing has changed since all was
// settled.
func (s *node) run() {
	var failing time.Time // since when
	warned := ""
	every := pollEvery
	for ; s.life.Err() == nil; backoff.Sleep(s.life, every) {
		every = pollEvery
		if s.serving.Load() != nil {
			every = maintainEvery
		}

		members := s.at.Members()
		if members[s.at.Store] == "" {
			continue
		}

		seen := ""
		if s.local != nil {
			zones, leaders := s.zones(members)
			staying, departed := s.silos()
			seen = fmt.Sprint(members, staying, departed, zones, leaders, s.knowsMembers(), len(s.local.ActivePeers()),
				s.active(s.local.Server), s.local.JetStreamEnabled(), s.local.JetStreamIsLeader(), s.local.elections.Load())
			if seen == s.local.seen && time.Since(s.local.checked) < recheckEvery {
				continue
			}
		}

		settled, err := s.step(members)
		switch {
		case err == nil:
			failing = time.Time{}
			warned = ""
			s.adapting.Note(nil)
		case failing.IsZero():
			failing = time.Now()
		case time.Since(failing) > gracePeriod && err.Error() != warned && s.life.Err() == nil:
			warned = err.Error()
			s.adapting.Note(err)
			s.at.Logger.Warn("the servers of streams have not adapted to the silos yet", slog.Any("error", err))
		}

		if err != nil && s.serving.Load() == nil {
			s.setReason("%v", err)
		}

		if settled && s.local != nil {
			s.local.seen = seen
			s.local.checked = time.Now()
		}
	}
}

// step brings this silo's server, and the whole set if this server leads, one step closer to what they should be. settled
// says that nothing is left to do.
func (s *node) step(members map[string]string) (settled bool, err error) {
	g, replace, err := s.open()
	if err != nil {
		return false, fmt.Errorf("read the list of servers: %w", err)
	}

	gone := s.removed(g.Servers, members)

	// In two cases no member has the events of the set, and next must found a new one. The set has come from a backup, and
	// names the silos of the original cluster. Or this silo was joining, has got nothing yet, and all the others are gone.
	restored := s.at.Restoring && s.events == nil && !slices.Contains(g.Servers, s.at.Store)
	if restored || g.Joining == s.at.Store && len(gone) == len(g.Servers)-1 && s.hasNothing(g) {
		gone = g.Servers
	}

	if !s.followRetirement(g) {
		return false, nil
	}

	zones, _ := s.zones(members)
	spare := g.isSpare(s.at.Store, zones)
	unsure := zones[s.at.Store] != "" && !s.knowsMembers() // it may not know the others' zones yet, and be a spare
	if next, other := g.next(s.at.Store, members, gone, spare || unsure); other {
		if err := replace(next); err != nil {
			return false, err
		}

		// The events are lost with all servers, or with the one that they were moving from, and no backup replaces them.
		if len(gone) > 0 && s.archive == nil && (len(gone) == len(g.Servers) || slices.Contains(gone, g.From)) {
			s.beginEmpty(gone)
		}

		return false, nil
	}

	if !spare && !slices.Contains(g.Servers, s.at.Store) {
		s.setReason("this silo's server joins the others when a change among them is done")
		return false, nil
	}

	s.servers.Store(&g.Servers)

	// Restart the server for a new epoch, when it becomes or ceases to be a spare, or if its JetStream does not fit that
	// role. NATS turns JetStream off in a server that was a spare, if it meets its own removal in the log.
	if s.local != nil && (s.local.Epoch != g.Epoch || s.local.spare != spare || len(g.Servers) > 1 && s.local.JetStreamEnabled() == spare) {
		s.stop()
	}
	if s.local != nil && spare {
		s.redial(g)
	}

	if s.local == nil {
		if err := s.start(g); err != nil {
			return false, err
		}
	}

	s.local.serverSet = g
	if len(g.Servers) > 1 && !s.hasLeader() {
		s.setReason("the servers of %d silos have no leader yet. If this lasts, start those that are away, or remove those that are gone permanently",
			len(g.Servers))
		return false, s.seekLeader(g, replace, gone)
	}

	s.local.leaderlessSince = time.Time{}
	if g.From == s.at.Store {
		if err := s.move(g); err != nil {
			return false, fmt.Errorf("move the events to the servers of %d silos: %w", len(g.Servers), err)
		}
		g.From, g.Moved = "", g.Epoch-1
		return false, replace(g)
	}

	if g.From != "" {
		s.setReason("events move from the silo at %s to the servers of %d silos. If that silo is away, start it again: only it has them",
			members[g.From], len(g.Servers))
		return false, nil
	}

	if err := s.serve(s.local.Server); err != nil {
		return false, err
	}

	// A spare that has no vote any more needs no directory, not even that of the present epoch.
	if spare && g.Leaving != s.at.Store {
		s.forget(g.Epoch)
	} else {
		s.forget(g.Moved)
	}

	s.setReason("")
	if len(g.Servers) == 1 {
		return true, nil
	}
	if !s.local.JetStreamIsLeader() {
		return g.complete(members, zones), nil
	}

	return s.maintain(g, replace, members, gone)
}

// seekLeader does what this silo can do while the servers have no leader. It withdraws a new server that was never let in,
// restarts a server whose routes are stale, lowers the quorum if half of the voters are gone, takes back its own leaving, or
// has the vote of a new server counted.
func (s *node) seekLeader(g serverSet, replace func(serverSet) error, gone []string) error {
	if s.local.leaderlessSince.IsZero() {
		s.local.leaderlessSince = time.Now()
	}

	self, waited, voters := s.at.Store, time.Since(s.local.leaderlessSince), len(g.Servers)
	if g.Leaving != "" {
		voters++
	}

	left := slices.DeleteFunc(slices.Clone(g.Servers), func(id string) bool { return slices.Contains(gone, id) })

	// stranded: the servers that are left are no majority, so they can never elect a leader by themselves.
	stranded := len(gone) > 0 && 2*len(left) <= voters

	// The vote of a new server is needed if it has raised the majority, or if the majority is all that are left.
	needsNew := g.Joining != "" && voters%2 == 0 || len(gone) > 0 && len(left) == voters/2+1

	// Servers add themselves at the end of the list.
	newest := len(left) > 1 && left[len(left)-1] == self
	switch {
	// This server came last and has no data, and half of the others or more are gone.
	case newest && 2*len(gone) >= len(g.Servers)-1 && (g.Joining == self || waited > joinWithin) && s.hasNothing(g):
		// NATS may never have let this one in, so the others wait for its vote in vain. It joins again when they have a leader.
		s.stop()
		g.Servers = slices.DeleteFunc(slices.Clone(g.Servers), func(id string) bool { return id == self })
		g.Joining = ""
		return replace(g)
	case !s.local.spare && slices.ContainsFunc(s.routes(g.Servers), s.local.lacks): // silos have moved since it started
		s.stop()
	case stranded && !s.local.spare:
		return s.electAmongRest(len(left))
	case !stranded && g.Leaving == self && waited > gracePeriod: // the others may need its vote
		g.Servers = append(slices.Clone(g.Servers), self)
		g.Leaving = ""
		return replace(g)
	case needsNew && !s.local.spare && waited > gracePeriod:
		return s.countEmptyLogs(voters/2 + 1)
	}

	return nil
}

// hasNothing says that this silo's server has got no stream from the others.
func (s *node) hasNothing(g serverSet) bool {
	all, err := os.ReadDir(filepath.Join(s.dirOf(g.Epoch), server.JetStreamStoreDir, server.DEFAULT_GLOBAL_ACCOUNT, "streams"))
	return len(all) == 0 && (err == nil || errors.Is(err, fs.ErrNotExist))
}

// emptied says why and when streams have begun empty.
type emptied struct {
	cause error
	at    time.Time
}

// beginEmpty tells administrators that the events and states are lost, together with the silos that have these store ids.
func (s *node) beginEmpty(stores []string) {
	cause := fmt.Errorf("the silos that had them are no members any more: %v", stores)
	if s.at.Restoring {
		cause = errors.New("the restored directory has none. siloctl recover does not copy them, and backups of earlier releases lack them. " +
			"If you have restored a backup that has a file named streams, restore it again with the siloctl of this release")
	}

	s.emptied.Store(&emptied{cause, time.Now()})
	s.at.Logger.Error("streams, and states of grains that were kept with them, begin empty", slog.Any("cause", cause))
}

func (s *node) dirOf(epoch int) string { return filepath.Join(s.dir, strconv.Itoa(epoch)) }

// forget removes the directories of epochs whose events have moved.
func (s *node) forget(moved int) {
	all, _ := os.ReadDir(s.dir)
	for _, e := range all {
		epoch, _, _ := strings.Cut(e.Name(), ".")
		if n, err := strconv.Atoi(epoch); err == nil && n <= moved {
			if err := os.RemoveAll(filepath.Join(s.dir, e.Name())); err != nil {
				s.at.Logger.Warn("old files of streams cannot be removed", slog.Any("error", err))
			}
		}
	}
}

// start starts this silo's server.
func (s *node) start(g serverSet) (err error) {
	o := s.single(s.dirOf(g.Epoch))
	if err := s.load(o.StoreDir); err != nil {
		return err
	}

	if len(g.Servers) > 1 {
		o, err = s.clustered(o.StoreDir, g)
		if err != nil {
			return err
		}
		if err := free(join(o.Cluster.Host, o.Cluster.Port)); err != nil {
			return fmt.Errorf("the servers of several silos reach each other at the port %d after the silo's: %w. "+
				"Stop the program that uses it, or start the silo with another Listen and leave three ports free from there on", portsAfter, err)
		}
	}

	s.admit(o)
	routes := slices.Clone(o.Routes)
	cluster := o.Cluster
	up, err := s.launch(o)
	if err != nil {
		return err
	}

	s.local = &localServer{Server: up, serverSet: g, routes: routes, cluster: cluster, spare: !o.JetStream, handed: map[string]time.Time{}}
	if !s.local.spare {
		s.local.stopped = s.trackFiles(s.dirOf(g.Epoch))
	}

	return nil
}

// launch starts a NATS server, with the checks for missing files and damaged streams.
func (s *node) launch(o *server.Options) (*server.Server, error) {
	if o.JetStream {
		if err := s.checkFiles(o.StoreDir, len(o.Routes) == 0); err != nil {
			return nil, s.awaitRepair(err)
		}
	}

	up, err := server.NewServer(o)
	if err != nil {
		return nil, err
	}

	said := &logger{to: s.at.Logger}
	up.SetLoggerV2(said, false, false, false)
	up.Start()

	if why := said.fatal.Load(); why != nil {
		up.Shutdown()
		return nil, fmt.Errorf("the server of NATS does not start: %v", why)
	}

	if len(o.Routes) > 0 { // it gets from the others what it lacks
		return up, nil
	}

	if err := checkAllOpened(up); err != nil {
		up.Shutdown()
		return nil, s.awaitRepair(err)
	}

	return up, nil
}

// awaitRepair shows an error that only an administrator can mend, and returns it after a pause. Trying again at once would
// not help.
func (s *node) awaitRepair(err error) error {
	s.setReason("%v", err)
	backoff.Sleep(s.life, gracePeriod)
	return err
}

// stop stops this silo's server, after it has handed over what it leads.
func (s *node) stop() {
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
	if !s.local.spare {
		s.local.stopped()
	}

	if s.local.companion != nil {
		s.local.companion.Shutdown()
		s.local.companion.WaitForShutdown()
	}

	s.local = nil
}
