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

// group says which servers keep the events. The silos share it in their ledger, because servers that do not know each
// other yet may elect a leader each.
type group struct {
	// Epoch grows when events move to other servers. Each has a directory of its own for them.
	Epoch   int      `json:"epoch"`
	Servers []string `json:"servers"` // by the stores of their silos. A single one is alone, and in no cluster of NATS
	// From is the one whose server of the epoch before has the events, while they move.
	From string `json:"from,omitempty"`
	// Moved is the last epoch whose events are all in a later one.
	Moved int `json:"moved,omitempty"`
	// Joining is the one that has begun to join the others. Two that have nothing yet could elect each other.
	Joining string `json:"joining,omitempty"`
	// Leaving is the one that has become a spare, while the others still count its vote.
	Leaving string `json:"leaving,omitempty"`
	// Named says that the servers name their cluster to each other. They always do, but silos of 811117a go by it.
	Named bool `json:"named,omitempty"`
}

var groupID = wire.NewID("martinelli.streams", "servers")

const (
	lookEvery = 50 * time.Millisecond // until this silo can publish
	tendEvery = 500 * time.Millisecond
	// sureEvery is how often everything is looked at although no silo or server has come or gone.
	sureEvery = time.Minute
	// patience is how long something may fail before a warning says so: silos that begin at once get into each other's way.
	patience = 10 * time.Second
	// goneFor is how long a silo must have been none of the cluster before its server is removed: others may have learnt
	// earlier that it joined.
	goneFor = 3 * time.Second
	// joinWithin is how long others wait for one that joins.
	joinWithin = 30 * time.Second
)

// next returns what the group has to become before the silo self can serve, and whether that is something else. Gone are
// those of its servers whose silos were removed. A spare does not join. Nobody joins servers of which half were removed,
// because only a leader lets one in.
func (g group) next(self string, members map[string]string, gone []string, spare bool) (group, bool) {
	all := slices.Sorted(maps.Keys(members))
	staying := len(slices.DeleteFunc(slices.Clone(g.Servers), func(id string) bool { return members[id] == "" }))
	to := g
	switch {
	case len(gone) == len(g.Servers): // a new cluster, or one that was restored from a backup
		to = group{Epoch: g.Epoch + 1, Servers: all, Moved: g.Moved}
	case staying == 0: // there is nobody to join
		return g, false
	case slices.Contains(gone, g.From): // what it had is gone with it
		to.From = ""
	case g.From != "":
		return g, false
	case len(g.Servers) == 1 && len(all) > 1:
		to.Epoch, to.Servers, to.From = g.Epoch+1, all, g.Servers[0]
	case !slices.Contains(g.Servers, self) && !spare && g.Joining == "" && g.Leaving == "" && 2*staying > len(g.Servers):
		to.Servers, to.Joining = append(slices.Clone(g.Servers), self), self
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

// open reads the group, and returns how to replace it.
func (s *node) open() (g group, replace func(group) error, err error) {
	ctx, cancel := context.WithTimeout(s.life, 5*time.Second)
	defer cancel()
	b, write, err := s.at.Notes.Open(ctx, groupID)
	if err == nil && b != nil {
		err = json.Unmarshal(b, &g)
	}
	return g, func(g group) error {
		g.Named = true
		b, err := json.Marshal(g)
		if err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(s.life, 5*time.Second)
		defer cancel()
		return write(ctx, b)
	}, err
}

// running is a server of this silo.
type running struct {
	*server.Server
	group
	seen    string     // what it was when all was as it should be
	routes  []*url.URL // that it was started with
	unled   time.Time  // since when the servers have had no leader
	rescued time.Time  // when they were told last to go on without those that are gone
	quorum  int        // and with how many votes
	counted time.Time  // when they were told last to count the vote of an empty log
	cluster server.ClusterOpts
	company *server.Server // see accompany
	checked time.Time
	joining time.Time // since when this one has led while another joined
	crowded time.Time // since when a zone has had a server too many
	stopped func()    // see trackFiles; nil for a spare
	spare   bool      // it stores nothing, and passes requests on

	watcher   *nats.Conn // see watch
	elections atomic.Int64
	handed    map[string]time.Time // when the lead of each stream was last handed over
	lagging   map[string]time.Time // since when each stream has had a copy that is not ready
}

func (r *running) lacks(route *url.URL) bool {
	return !slices.ContainsFunc(r.routes, func(has *url.URL) bool { return has.Host == route.Host })
}

// led says whether the servers have a leader that answers. What is asked before gets no answer.
func (s *node) led() bool {
	if !s.mine.spare { // which can only ask
		all, err := s.mine.Jsz(&server.JSzOptions{})
		if err != nil || all.Meta == nil || all.Meta.Leader == "" {
			return false
		}
		if s.serving.Load() != nil {
			return true
		}
	}
	c, err := s.connect(s.mine.Server, siloUser)
	if err != nil {
		return false
	}
	defer c.Close()
	var said server.ApiResponse
	return s.askWithin(time.Second, c, server.JSApiAccountInfo, struct{}{}, &said, &said) == nil
}

// run has the right server run until the silo ends, and looks after the others while it leads them.
func (s *node) run() {
	var failing time.Time // since when
	warned := ""
	every := lookEvery
	for ; s.life.Err() == nil; backoff.Sleep(s.life, every) {
		if every = lookEvery; s.serving.Load() != nil {
			every = tendEvery
		}
		members := s.at.Members()
		if members[s.at.Store] == "" {
			continue
		}
		seen := ""
		if s.mine != nil {
			zones, leaders := s.zones(members)
			seen = fmt.Sprint(members, zones, leaders, s.knowsMembers(), len(s.mine.ActivePeers()), s.active(s.mine.Server), s.mine.JetStreamEnabled(), s.mine.JetStreamIsLeader(), s.mine.elections.Load())
			if seen == s.mine.seen && time.Since(s.mine.checked) < sureEvery {
				continue
			}
		}
		settled, err := s.step(members)
		switch {
		case err == nil:
			failing, warned = time.Time{}, ""
			s.adapting.Note(nil)
		case failing.IsZero():
			failing = time.Now()
		case time.Since(failing) > patience && err.Error() != warned && s.life.Err() == nil:
			warned = err.Error()
			s.adapting.Note(err)
			s.at.Logger.Warn("the servers of streams have not adapted to the silos yet", slog.Any("error", err))
		}
		if err != nil && s.serving.Load() == nil {
			s.say("%v", err)
		}
		if settled && s.mine != nil {
			s.mine.seen, s.mine.checked = seen, time.Now()
		}
	}
}

// step brings this silo's server, and the group if it leads, closer to what they should be.
func (s *node) step(members map[string]string) (settled bool, err error) {
	g, replace, err := s.open()
	if err != nil {
		return false, fmt.Errorf("read the list of servers: %w", err)
	}
	gone := s.removed(g.Servers, members)
	restored := s.at.Restoring && s.events == nil && !slices.Contains(g.Servers, s.at.Store)
	if restored || g.Joining == s.at.Store && len(gone) == len(g.Servers)-1 && s.hasNothing(g) { // no member has the events
		gone = g.Servers
	}
	zones, _ := s.zones(members)
	spare := g.isSpare(s.at.Store, zones)
	unsure := zones[s.at.Store] != "" && !s.knowsMembers() // it may not know the others' zones yet, and be a spare
	if next, other := g.next(s.at.Store, members, gone, spare || unsure); other {
		if err := replace(next); err != nil {
			return false, err
		}
		if len(gone) > 0 && s.archive == nil && (len(gone) == len(g.Servers) || slices.Contains(gone, g.From)) {
			s.beginEmpty(gone)
		}
		return false, nil
	}
	if !spare && !slices.Contains(g.Servers, s.at.Store) {
		s.say("this silo's server joins the others when a change among them is done")
		return false, nil
	}
	s.servers.Store(&g.Servers)
	// NATS turns JetStream off in a server that was a spare, if it meets its own removal in the log.
	if s.mine != nil && (s.mine.Epoch != g.Epoch || s.mine.spare != spare || len(g.Servers) > 1 && s.mine.JetStreamEnabled() == spare) {
		s.stop()
	}
	if s.mine != nil && spare {
		s.redial(g)
	}
	if s.mine == nil {
		if err := s.start(g); err != nil {
			return false, err
		}
	}
	s.mine.group = g
	if len(g.Servers) > 1 && !s.led() {
		s.say("the servers of %d silos have no leader yet. If this lasts, start those that are away, or remove those that are gone for good", len(g.Servers))
		return false, s.seekLeader(g, replace, gone)
	}
	s.mine.unled = time.Time{}
	if g.From == s.at.Store {
		if err := s.move(g); err != nil {
			return false, fmt.Errorf("move the events to the servers of %d silos: %w", len(g.Servers), err)
		}
		g.From, g.Moved = "", g.Epoch-1
		return false, replace(g)
	}
	if g.From != "" {
		s.say("events move from the silo at %s to the servers of %d silos. If that silo is away, start it again: only it has them", members[g.From], len(g.Servers))
		return false, nil
	}
	if err := s.serve(s.mine.Server); err != nil {
		return false, err
	}
	if spare && g.Leaving != s.at.Store {
		s.forget(g.Epoch)
	} else {
		s.forget(g.Moved)
	}
	s.say("")
	if len(g.Servers) == 1 {
		return true, nil
	}
	if !s.mine.JetStreamIsLeader() {
		return g.complete(members, zones), nil
	}
	return s.tend(g, replace, members, gone)
}

// seekLeader does what this silo can do for servers that have no leader.
func (s *node) seekLeader(g group, replace func(group) error, gone []string) error {
	if s.mine.unled.IsZero() {
		s.mine.unled = time.Now()
	}
	self, waited, voters := s.at.Store, time.Since(s.mine.unled), len(g.Servers)
	if g.Leaving != "" {
		voters++
	}
	left := slices.DeleteFunc(slices.Clone(g.Servers), func(id string) bool { return slices.Contains(gone, id) })
	stranded := len(gone) > 0 && 2*len(left) <= voters
	// The vote of a new server is needed if it has raised the majority, or if the majority is all that are left.
	needsNew := g.Joining != "" && voters%2 == 0 || len(gone) > 0 && len(left) == voters/2+1
	newest := len(left) > 1 && left[len(left)-1] == self
	switch {
	case newest && 2*len(gone) >= len(g.Servers)-1 && (g.Joining == self || waited > joinWithin) && s.hasNothing(g):
		// NATS may never have let this one in, so the others wait for its vote in vain. It joins again when they have a leader.
		s.stop()
		g.Servers, g.Joining = slices.DeleteFunc(slices.Clone(g.Servers), func(id string) bool { return id == self }), ""
		return replace(g)
	case !s.mine.spare && slices.ContainsFunc(s.routes(g.Servers), s.mine.lacks): // silos have moved since it started
		s.stop()
	case stranded && !s.mine.spare:
		return s.lead(len(left))
	case !stranded && g.Leaving == self && waited > patience: // the others may need its vote
		g.Servers, g.Leaving = append(slices.Clone(g.Servers), self), ""
		return replace(g)
	case needsNew && !s.mine.spare && waited > patience:
		return s.countEmptyLogs(voters/2 + 1)
	}
	return nil
}

// hasNothing says that this silo's server has got no stream from the others.
func (s *node) hasNothing(g group) bool {
	all, err := os.ReadDir(filepath.Join(s.dirOf(g.Epoch), server.JetStreamStoreDir, server.DEFAULT_GLOBAL_ACCOUNT, "streams"))
	return len(all) == 0 && (err == nil || errors.Is(err, fs.ErrNotExist))
}

// emptied says why and when streams have begun empty.
type emptied struct {
	cause error
	at    time.Time
}

// beginEmpty tells operators that the events and states are gone with some stores.
func (s *node) beginEmpty(stores []string) {
	cause := fmt.Errorf("the silos that had them are no members any more: %v", stores)
	if s.at.Restoring {
		cause = errors.New("the restored directory has none. Backups of earlier releases lack them, and their siloctl does not restore them: if the backup has a file named streams, restore it again with the siloctl of this release")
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
func (s *node) start(g group) (err error) {
	o := s.single(s.dirOf(g.Epoch))
	if err := s.load(o.StoreDir); err != nil {
		return err
	}
	if len(g.Servers) > 1 {
		if o, err = s.grouped(o.StoreDir, g); err != nil {
			return err
		}
		if err := free(join(o.Cluster.Host, o.Cluster.Port)); err != nil {
			return fmt.Errorf("the servers of several silos reach each other at the port %d after the silo's: %w. Stop the program that uses it, or start the silo with another Listen and leave three ports free from there on", portsAfter, err)
		}
	}
	s.admit(o)
	routes, cluster := slices.Clone(o.Routes), o.Cluster
	up, err := s.launch(o)
	if err != nil {
		return err
	}
	s.mine = &running{Server: up, group: g, routes: routes, cluster: cluster, spare: !o.JetStream, handed: map[string]time.Time{}}
	if !s.mine.spare {
		s.mine.stopped = s.trackFiles(s.dirOf(g.Epoch))
	}
	return nil
}

func (s *node) launch(o *server.Options) (*server.Server, error) {
	if o.JetStream {
		if err := s.checkFiles(o.StoreDir, len(o.Routes) == 0); err != nil {
			return nil, s.awaitOperator(err)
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
	if err := whole(up); err != nil {
		up.Shutdown()
		return nil, s.awaitOperator(err)
	}
	return up, nil
}

// awaitOperator returns an error after a while. Trying again at once would not help.
func (s *node) awaitOperator(err error) error {
	s.say("%v", err)
	backoff.Sleep(s.life, patience)
	return err
}

// stop stops this silo's server, after it has handed over what it leads.
func (s *node) stop() {
	s.pause()
	if s.mine == nil {
		return
	}
	if s.mine.watcher != nil {
		s.mine.watcher.Close()
	}
	if len(s.mine.Servers) > 1 {
		s.mine.LameDuckShutdown()
	}
	s.mine.Shutdown()
	s.mine.WaitForShutdown()
	if !s.mine.spare {
		s.mine.stopped()
	}
	if s.mine.company != nil {
		s.mine.company.Shutdown()
		s.mine.company.WaitForShutdown()
	}
	s.mine = nil
}
