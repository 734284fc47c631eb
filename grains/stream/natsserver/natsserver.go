package natsserver

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/stream/natsstream"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file is what the silo sees: Server, and the node that Open returns as the silo's wire.EventLog. Open does not wait
// for a server. The node's goroutine (servers.go) starts one, calls serve when it is ready, and pause before it stops.
// Append, Read and Delete wait in log until a server is ready, and then use package natsstream. The node is also the dialer
// of that package's connection, so the connection follows when the server is replaced.

// Config is what the servers need beside the silos' own configuration. Its zero value works.
type Config struct {
	// Listen is the host:port at which other programs of the machine reach the server as clients of NATS, such as
	// 127.0.0.1:4222. They can publish and read everything. Other addresses are refused. Default: none, only the silo
	// reaches the server.
	Listen string
	// User and Password are what clients at Listen show. Default: nothing.
	User, Password string
	// MaxAge is for how long events are kept: 100 ms or more. It counts when a stream is made. Default 7 days; negative: for
	// good.
	MaxAge time.Duration
	// MaxBytes bounds each stream on the disk of each silo, as natsstream.Config.MaxBytes does.
	MaxBytes int64
}

// New returns a Config.Streams.
func New(c Config) *Server { return &Server{config: c} }

// Server runs a server of NATS in the silo that has it as its Config.Streams.
type Server struct {
	config Config
	newest atomic.Pointer[node] // a silo opens another one when it joins again
}

var _ grains.EventProvider = (*Server)(nil)

// Open is for silos. It implements wire.EventProvider.
func (p *Server) Open(at wire.EventSite) (wire.EventLog, error) {
	s := &node{
		Config:   p.config,
		at:       at,
		dir:      at.Dir,
		archive:  at.Archive,
		loaded:   make(chan error, 1),
		password: rand.Text(),
		opened:   make(chan struct{}),
		gone:     map[string]time.Time{},
	}

	if err := s.check(); err != nil {
		return nil, err
	}

	var err error
	if s.dir == "" {
		s.dir, err = os.MkdirTemp("", "martinelli-streams-")
		if err != nil {
			return nil, err
		}
		s.temporary = true
	}

	spools, _ := fs.Glob(os.DirFS(s.dir), spoolPattern) // of backups that a crash has cut off
	for _, name := range spools {
		_ = os.Remove(filepath.Join(s.dir, name))
	}

	s.life, s.end = context.WithCancel(context.Background())
	s.setReason("the silo does not know the cluster yet")
	s.running.Go(s.run)
	p.newest.Store(s)

	return s, nil
}

// node is one silo's NATS server, and the wire.EventLog that uses it.
type node struct {
	Config
	at        wire.EventSite
	dir       string // of all that servers keep here
	temporary bool   // the silo has no directory
	password  string // of the users that this process has
	life      context.Context
	end       context.CancelFunc
	running   sync.WaitGroup
	loaded    chan error // one: what became of the first try to load a backup

	// Only the goroutine of run uses the following, and Close after that has ended.
	local   *localServer
	gone    map[string]time.Time          // by store id: since when a server's silo has been no member
	archive func() (io.ReadCloser, error) // of a backup, until it is loaded

	captures  atomic.Int32 // of backups whose events are not copied yet
	adapting  wire.Failing
	emptied   atomic.Pointer[emptied]
	servers   atomic.Pointer[[]string]       // of the server set
	zoneRisks atomic.Pointer[[]wire.Trouble] // what this silo has found when its server last led

	siloStates atomic.Pointer[func() (staying, departed []string)] // see FollowSilos
	stopping   atomic.Bool                                         // HandOver has been called

	why     atomic.Pointer[string] // why nothing can be published; "" if it can
	serving atomic.Pointer[server.Server]
	mu      sync.Mutex
	opened  chan struct{} // closed while serving is set
	events  wire.EventLog // of natsstream; nil until a server has served
	bucket  bucket
}

// setReason records why nothing can be published, for explain. "" means that publishing works.
func (s *node) setReason(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	s.why.Store(&text)
}

// serve lets this silo use a server.
func (s *node) serve(up *server.Server) (err error) {
	if s.serving.Load() == up {
		return nil
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	s.serving.Store(up)
	if s.events == nil {
		s.events, err = natsstream.New(natsstream.Config{MaxAge: s.MaxAge, MaxBytes: s.MaxBytes, Count: s.copies, Options: s.connection(s)}).Open(s.at)
		if err != nil {
			s.serving.Store(nil)
			return err
		}
	}

	close(s.opened)
	return nil
}

// pause makes later appends and reads wait until serve is called again.
func (s *node) pause() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.serving.Swap(nil) != nil {
		s.opened = make(chan struct{})
	}
}

// log waits until this silo's server is ready, and returns the log that uses it.
func (s *node) log(ctx context.Context) (wire.EventLog, error) {
	s.mu.Lock()
	opened := s.opened
	s.mu.Unlock()

	select {
	case <-opened:
		return s.events, nil
	case <-ctx.Done():
		return nil, s.explain(fmt.Errorf("%w: %w", ctx.Err(), wire.ErrNotExecuted))
	case <-s.life.Done():
		return nil, fmt.Errorf("%w: the silo stops", wire.ErrNotExecuted)
	}
}

// explain adds to an error what the reason may be.
func (s *node) explain(err error) error {
	if why := *s.why.Load(); err != nil && why != "" {
		return fmt.Errorf("natsserver: %s: %w", why, err)
	}
	return err
}

// Append implements wire.EventLog.
func (s *node) Append(ctx context.Context, stream string, e wire.Event) (uint64, error) {
	log, err := s.log(ctx)
	if err != nil {
		return 0, err
	}

	position, err := log.Append(ctx, stream, e)
	return position, s.explain(err)
}

// Read implements wire.EventLog.
func (s *node) Read(ctx context.Context, q wire.EventQuery) iter.Seq2[wire.Event, error] {
	return func(yield func(wire.Event, error) bool) {
		log, err := s.log(ctx)
		if err != nil {
			if ctx.Err() == nil {
				yield(wire.Event{}, err)
			}
			return
		}

		log.Read(ctx, q)(yield)
	}
}

// Delete implements stream.Deleter.
func (s *node) Delete(ctx context.Context, from, key string) (stream.Deleted, error) {
	log, err := s.log(ctx)
	if err != nil {
		return stream.Deleted{}, err
	}

	done, err := log.(stream.Deleter).Delete(ctx, from, key)
	if err == nil {
		err = s.AfterDelete(ctx)
	}

	return done, s.explain(err)
}

// BeforeDelete is for silos. A deletion waits until BeforeDelete has returned nil on each silo. Otherwise a backup under way
// would lack events that existed at its moment.
func (s *node) BeforeDelete() error {
	if s.captures.Load() > 0 {
		return errors.New("a backup has yet to copy the events. Wait for its end")
	}
	return nil
}

// AfterDelete is for silos, which all call it. It keeps a crash from putting back files that this server has purged. A server
// that is behind still has the purge in its Raft log, which it replays.
func (s *node) AfterDelete(ctx context.Context) error {
	if up := s.serving.Load(); up != nil {
		return awaitList(ctx, filepath.Dir(up.StoreDir()))
	}
	return nil
}

// openedLog returns the log if it was ever opened, and does not wait.
func (s *node) openedLog() wire.EventLog {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.events
}

// Check implements wire.EventChecker.
func (s *node) Check(name string, e wire.Event) error {
	if log, ok := s.openedLog().(wire.EventChecker); ok {
		return log.Check(name, e)
	}

	const headers = 2 << 10 // at most
	if len(e.Data) > maxPayload-headers {
		return fmt.Errorf("the event has %d bytes, and natsserver takes %d. Publish less at a time: %w", len(e.Data), maxPayload-headers, wire.ErrTooLarge)
	}

	return stream.Retention{MaxBytes: s.MaxBytes}.Fits(len(e.Data))
}

// Ping implements wire.Pinger.
func (s *node) Ping(ctx context.Context) error {
	log, err := s.log(ctx)
	if err != nil {
		return err
	}
	return s.explain(log.(wire.Pinger).Ping(ctx))
}

// Examine reports what fails right now.
func (s *node) Examine(f *wire.Findings) {
	s.adapting.Report(f, wire.Trouble{
		Area: wire.AreaProvider, Name: "streams", What: "the servers of streams have not adapted to the silos",
		Next: "Start the silos that are away, or remove those that are gone permanently",
	})

	if e := s.emptied.Load(); e != nil && time.Since(e.at) < time.Hour {
		f.Trouble(wire.Trouble{
			Area: wire.AreaProvider, Name: "streams", What: "streams, and states of grains that were kept with them, have begun empty",
			Next: "Repair what depends on them, or restore a backup that has them", Cause: e.cause.Error(), Since: e.at,
		})
	}

	if up, all := s.serving.Load(), s.zoneRisks.Load(); up != nil && all != nil && up.JetStreamIsLeader() {
		for _, t := range *all {
			f.Trouble(t)
		}
	}

	if log, ok := s.openedLog().(interface{ Examine(*wire.Findings) }); ok {
		log.Examine(f)
	}
}

// InProcessConn implements nats.InProcessConnProvider.
func (s *node) InProcessConn() (net.Conn, error) {
	if up := s.serving.Load(); up != nil {
		return up.InProcessConn()
	}
	return nil, errors.New(*s.why.Load())
}

// connection is how this process reaches one of its servers.
func (s *node) connection(to nats.InProcessConnProvider) []nats.Option {
	return []nats.Option{nats.InProcessServer(to), nats.UserInfo(siloUser, s.password)}
}

// copies is on how many servers a new stream is stored. Those that are away get it later.
func (s *node) copies() int {
	if up := s.serving.Load(); up != nil {
		return copies(s.active(up))
	}
	return 1
}

// active is how many servers of the server set can take a stream now, as far as a server of this silo knows.
func (s *node) active(up *server.Server) (n int) {
	reached := reaches(up)
	for _, id := range *s.servers.Load() {
		if reached[id] {
			n++
		}
	}

	if all, err := up.Jsz(&server.JSzOptions{}); err == nil && all.Meta != nil { // it lacks those that are not let in yet
		return min(n, all.Meta.Size)
	}

	return n
}

// reaches returns the names of a server, and of those that it has routes to.
func reaches(up *server.Server) map[string]bool {
	names := map[string]bool{up.Name(): true}
	if all, err := up.Routez(nil); err == nil {
		for _, r := range all.Routes {
			names[r.RemoteName] = true
		}
	}

	return names
}

// copies returns how many copies of a stream a set of so many servers keeps.
func copies(servers int) int { return min(max(servers, 1), 3) }

// Close implements wire.EventLog.
func (s *node) Close(ctx context.Context) error {
	s.end()
	s.running.Wait()
	var err error
	if s.events != nil {
		err = s.events.Close(ctx)
	}

	s.bucket.close()
	s.stop()
	return errors.Join(err, s.clear())
}

func (s *node) clear() error {
	if !s.temporary {
		return nil
	}
	return os.RemoveAll(s.dir)
}
