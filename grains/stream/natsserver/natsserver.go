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

// This file contains what the silo uses: Server, and the supervisor that Open returns as the silo's wire.EventLog. Open does not
// wait for a server. The supervisor's goroutine (servers.go) starts one, calls serve when it is ready, and calls pause before it
// stops. Append, Read and Delete wait in awaitLog until a server is ready, and then use package natsstream. The supervisor is
// also the dialer of that package's connection, so that it reconnects to the new server after a replacement.

// Config has the settings that the servers need in addition to the silos' own configuration. Its zero value works.
type Config struct {
	// Listen is the host:port at which other programs on the machine reach the server as NATS clients, such as 127.0.0.1:4222.
	// They can publish and read everything. Other addresses are refused. Default: none, only the silo reaches the server.
	Listen string
	// User and Password are the credentials that clients at Listen must present. Default: none.
	User, Password string
	// MaxAge is how long events are kept: 100 ms or more. It applies when a stream is created. Default 7 days; negative: forever.
	MaxAge time.Duration
	// MaxBytes limits each stream on the disk of each silo, as natsstream.Config.MaxBytes does.
	MaxBytes int64
}

// New returns a provider for silo.Config.Streams.
func New(c Config) *Server { return &Server{config: c} }

// Server runs a NATS server in the silo that has it as its silo.Config.Streams.
type Server struct {
	config Config
	newest atomic.Pointer[supervisor] // the supervisor that Open returned last. A silo opens a new one when it rejoins the cluster
}

var _ grains.EventProvider = (*Server)(nil)

// Open is for silos. It implements wire.EventProvider.
func (p *Server) Open(site wire.EventSite) (wire.EventLog, error) {
	s := &supervisor{
		Config:       p.config,
		site:         site,
		dir:          site.Dir,
		archive:      site.Archive,
		loaded:       make(chan error, 1),
		password:     rand.Text(),
		ready:        make(chan struct{}),
		missingSince: map[string]time.Time{},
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

	spools, _ := fs.Glob(os.DirFS(s.dir), spoolPattern) // left over from backups that a crash interrupted
	for _, name := range spools {
		_ = os.Remove(filepath.Join(s.dir, name))
	}

	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.setReason("the silo does not know the cluster yet")
	s.running.Go(s.run)
	p.newest.Store(s)

	return s, nil
}

// supervisor runs one silo's NATS server, and is the wire.EventLog that uses it.
type supervisor struct {
	Config
	site      wire.EventSite
	dir       string // contains all files of this silo's servers
	temporary bool   // whether dir is temporary, because the silo has no data directory
	password  string // of the NATS users that this process connects as
	ctx       context.Context
	cancel    context.CancelFunc
	running   sync.WaitGroup
	loaded    chan error // capacity one: the result of the first attempt to load a backup

	// Only the goroutine of run uses the following fields, and Close after that goroutine has ended.
	local        *localServer
	missingSince map[string]time.Time          // by store id: since when a server's silo has not been a member
	archive      func() (io.ReadCloser, error) // opens the backup to restore; nil once it is loaded

	pendingBackups   atomic.Int32 // the number of backups whose events are not copied yet
	reconcileFailure wire.Failing
	dataLoss         atomic.Pointer[dataLoss]
	servers          atomic.Pointer[[]string]       // the store ids of the server set
	zoneRisks        atomic.Pointer[[]wire.Trouble] // what layout.zoneRisks returned when this silo's server was last the leader

	siloStates atomic.Pointer[func() (staying, departed []string)] // see FollowSilos
	stopping   atomic.Bool                                         // HandOver has been called

	unavailableReason atomic.Pointer[string] // why nothing can be published; "" if publishing works
	serving           atomic.Pointer[server.Server]
	mu                sync.Mutex
	ready             chan struct{} // closed while serving is set
	events            wire.EventLog // the natsstream log; nil until a server has first been ready
	bucket            bucket
}

// setReason records why nothing can be published, for explain. "" means that publishing works.
func (s *supervisor) setReason(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	s.unavailableReason.Store(&text)
}

// serve makes a server available to this silo's appends and reads.
func (s *supervisor) serve(srv *server.Server) (err error) {
	if s.serving.Load() == srv {
		return nil
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	s.serving.Store(srv)
	if s.events == nil {
		s.events, err = natsstream.New(natsstream.Config{
			MaxAge:   s.MaxAge,
			MaxBytes: s.MaxBytes,
			Count:    s.initialReplicas,
			Options:  s.connectOptions(s),
		}).Open(s.site)
		if err != nil {
			s.serving.Store(nil)
			return err
		}
	}

	close(s.ready)
	return nil
}

// pause makes later appends and reads wait until serve is called again.
func (s *supervisor) pause() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.serving.Swap(nil) != nil {
		s.ready = make(chan struct{})
	}
}

// awaitLog waits until this silo's server is ready, and returns the log that uses it.
func (s *supervisor) awaitLog(ctx context.Context) (wire.EventLog, error) {
	s.mu.Lock()
	ready := s.ready
	s.mu.Unlock()

	select {
	case <-ready:
		return s.events, nil
	case <-ctx.Done():
		return nil, s.explain(fmt.Errorf("%w: %w", ctx.Err(), wire.ErrNotExecuted))
	case <-s.ctx.Done():
		return nil, fmt.Errorf("%w: the silo stops", wire.ErrNotExecuted)
	}
}

// explain adds to an error the reason why the server is unavailable, if there is one.
func (s *supervisor) explain(err error) error {
	if reason := *s.unavailableReason.Load(); err != nil && reason != "" {
		return fmt.Errorf("natsserver: %s: %w", reason, err)
	}
	return err
}

// Append implements wire.EventLog.
func (s *supervisor) Append(ctx context.Context, stream string, e wire.Event) (uint64, error) {
	log, err := s.awaitLog(ctx)
	if err != nil {
		return 0, err
	}

	position, err := log.Append(ctx, stream, e)
	return position, s.explain(err)
}

// Read implements wire.EventLog.
func (s *supervisor) Read(ctx context.Context, q wire.EventQuery) iter.Seq2[wire.Event, error] {
	return func(yield func(wire.Event, error) bool) {
		log, err := s.awaitLog(ctx)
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
func (s *supervisor) Delete(ctx context.Context, name, key string) (stream.Deleted, error) {
	log, err := s.awaitLog(ctx)
	if err != nil {
		return stream.Deleted{}, err
	}

	deleted, err := log.(stream.Deleter).Delete(ctx, name, key)
	if err == nil {
		err = s.AfterDelete(ctx)
	}

	return deleted, s.explain(err)
}

// BeforeDelete is for silos. A deletion waits until BeforeDelete has returned nil on each silo. Otherwise a backup in progress
// would lack events that existed at the moment that it captured.
func (s *supervisor) BeforeDelete() error {
	if s.pendingBackups.Load() > 0 {
		return errors.New("a backup has yet to copy the events. Wait for its end")
	}
	return nil
}

// AfterDelete is for silos, all of which call it. It prevents crash recovery from restoring files that this server has purged. A
// lagging server still has the purge in its Raft log, which it replays.
func (s *supervisor) AfterDelete(ctx context.Context) error {
	if srv := s.serving.Load(); srv != nil {
		return awaitFileListUpdate(ctx, filepath.Dir(srv.StoreDir()))
	}
	return nil
}

// openedLog returns the log if it was ever opened, and does not wait.
func (s *supervisor) openedLog() wire.EventLog {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.events
}

// Check implements wire.EventChecker.
func (s *supervisor) Check(name string, e wire.Event) error {
	if log, ok := s.openedLog().(wire.EventChecker); ok {
		return log.Check(name, e)
	}

	const maxHeaderBytes = 2 << 10 // an upper bound
	if len(e.Data) > maxPayload-maxHeaderBytes {
		return fmt.Errorf("the event has %d bytes, and natsserver takes %d. Publish less at a time: %w",
			len(e.Data), maxPayload-maxHeaderBytes, wire.ErrTooLarge)
	}

	return stream.Retention{MaxBytes: s.MaxBytes}.Fits(len(e.Data))
}

// Ping implements wire.Pinger.
func (s *supervisor) Ping(ctx context.Context) error {
	log, err := s.awaitLog(ctx)
	if err != nil {
		return err
	}
	return s.explain(log.(wire.Pinger).Ping(ctx))
}

// Examine reports the current health warnings.
func (s *supervisor) Examine(f *wire.Findings) {
	s.reconcileFailure.Report(f, wire.Trouble{
		Area: wire.AreaProvider, Name: "streams", What: "the servers of streams have not adapted to the silos",
		Next: "Start the silos that are down, or remove those that are gone permanently",
	})

	if e := s.dataLoss.Load(); e != nil && time.Since(e.at) < time.Hour {
		f.Trouble(wire.Trouble{
			Area: wire.AreaProvider, Name: "streams", What: "streams, and states of grains that were kept with them, have begun empty",
			Next: "Repair what depends on them, or restore a backup that has them", Cause: e.cause.Error(), Since: e.at,
		})
	}

	if srv, risks := s.serving.Load(), s.zoneRisks.Load(); srv != nil && risks != nil && srv.JetStreamIsLeader() {
		for _, t := range *risks {
			f.Trouble(t)
		}
	}

	if log, ok := s.openedLog().(interface{ Examine(*wire.Findings) }); ok {
		log.Examine(f)
	}
}

// InProcessConn implements nats.InProcessConnProvider.
func (s *supervisor) InProcessConn() (net.Conn, error) {
	if srv := s.serving.Load(); srv != nil {
		return srv.InProcessConn()
	}
	return nil, errors.New(*s.unavailableReason.Load())
}

// connectOptions returns the options with which this process connects to one of its servers.
func (s *supervisor) connectOptions(dialer nats.InProcessConnProvider) []nats.Option {
	return []nats.Option{nats.InProcessServer(dialer), nats.UserInfo(siloUser, s.password)}
}

// initialReplicas returns on how many servers a new stream is stored. Servers that are down get their replicas later (see scale).
func (s *supervisor) initialReplicas() int {
	if srv := s.serving.Load(); srv != nil {
		return replicasFor(s.countActive(srv))
	}
	return 1
}

// countActive returns how many servers of the server set can take a stream now, as far as srv, this silo's server, knows.
func (s *supervisor) countActive(srv *server.Server) (n int) {
	reached := reachableFrom(srv)
	for _, id := range *s.servers.Load() {
		if reached[id] {
			n++
		}
	}

	if info, err := srv.Jsz(&server.JSzOptions{}); err == nil && info.Meta != nil { // the meta group lacks the servers that are not admitted yet
		return min(n, info.Meta.Size)
	}

	return n
}

// reachableFrom returns the names of a server and of the servers that it has routes to.
func reachableFrom(srv *server.Server) map[string]bool {
	names := map[string]bool{srv.Name(): true}
	if info, err := srv.Routez(nil); err == nil {
		for _, r := range info.Routes {
			names[r.RemoteName] = true
		}
	}

	return names
}

// replicasFor returns how many replicas of a stream are kept by a server set of the given size.
func replicasFor(servers int) int { return min(max(servers, 1), 3) }

// Close implements wire.EventLog.
func (s *supervisor) Close(ctx context.Context) error {
	s.cancel()
	s.running.Wait()
	var err error
	if s.events != nil {
		err = s.events.Close(ctx)
	}

	s.bucket.close()
	s.stop()
	return errors.Join(err, s.removeTempDir())
}

func (s *supervisor) removeTempDir() error {
	if !s.temporary {
		return nil
	}
	return os.RemoveAll(s.dir)
}
