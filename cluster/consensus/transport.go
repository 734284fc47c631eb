package consensus

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/martinelli-go/martinelli/actor/dial"
	"github.com/martinelli-go/martinelli/cluster/internal/idle"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
)

// Two layers connect the replicas. The type stream, a raft.StreamLayer, opens and accepts the connections. Each connection passes
// through Config.Guard, which authenticates it, and then the hello exchange, which rejects other clusters and removed stores.
// transport wraps raft's NetworkTransport on top of that, and records the peers' heartbeat responses. Raft calls it from many
// goroutines. Its other methods are in transport_dial.go, transport_receive.go, transport_pipeline.go, transport_idle.go,
// transport_distant.go, election_refused_port.go, snapshots_resume.go and transport_idle_conns.go.

// transport wraps raft's network transport, over connections that are restricted to one cluster.
type transport struct {
	*raft.NetworkTransport                        // only dials: see transport_idle_conns.go
	serving                *raft.NetworkTransport // only accepts connections
	idleTimer              *time.Timer            // closes the dialled connections that are idle

	raft     atomic.Pointer[raft.Raft] // nil until raft runs
	requests chan raft.RPC             // capacity 1: holds a heartbeat while raft is busy

	snapshots    atomic.Pointer[diskSnapshots]       // nil in memory
	shouldReject atomic.Pointer[func(raft.RPC) bool] // nil without a snapshot: see guardSnapshot

	portRefusal atomic.Pointer[portRefusal] // the last time that a leader refused a connection: see election_refused_port.go

	asyncLog          *asyncLog     // nil in memory
	pipelines         atomic.Int64  // the number of open pipelines
	heartbeatInterval time.Duration // Config.Beat
	repeatInterval    time.Duration // how often an idle leader repeats the commit index: see pipeline.isRedundant
	idleClock         *idle.Clock   // Config.Lull: suspends requests while a test skips idle time (an idle period), see idle_period.go
	commits           commitFeed    // the last commit to announce: see transport_commits.go
	logEnd            logEnd        // wakes idle pipelines: see transport_idle.go
	heartbeatFailures atomic.Uint64 // the number of failed heartbeats
	allowDistant      bool          // Config.Distant
	distant           atomic.Bool   // some follower has a long round-trip time: see transport_distant.go

	lastInterruptAt atomic.Int64 // the last heartbeat time at which awaitHeartbeatTime called interruptWait, in Unix nanoseconds

	name   []byte // the encoded name of this replica: see EncodePeer
	stream *stream
	quit   chan struct{} // closed by disconnect
	once   sync.Once

	mu             sync.Mutex
	contactWaiters map[raft.ServerID]chan struct{} // closed at the peer's next heartbeat response
	contacts       map[raft.ServerID]contact
}

// contact is a peer's last response to a heartbeat.
type contact struct {
	at        time.Time
	lastIndex uint64        // the last index of the peer's log
	rtt       time.Duration // the heartbeat's round-trip time: see updateDistant
}

// peerWaitTimeout bounds how long a call that carries entries waits for a peer that
// does not answer.
const peerWaitTimeout = 30 * time.Second

func newTransport(cfg Config, memberTracker *memberTracker, log *slog.Logger, raftLogger hclog.Logger) (*transport, error) {
	s := &stream{
		self: cfg.Self, cluster: cfg.ClusterID, memberTracker: memberTracker, log: log, guard: cfg.Guard, locate: cfg.Locate,
		accepted:   make(chan net.Conn),
		connClosed: make(chan struct{}, 1),
		closed:     make(chan struct{}),
	}

	s.ctx, s.cancel = context.WithCancel(context.Background())
	if cfg.Network != nil {
		l, err := cfg.Network.listen(cfg.Self.Addr, cfg.Group)
		if err != nil {
			return nil, err
		}

		s.listener = l
		s.dial = func(addr string, timeout time.Duration) (net.Conn, error) {
			if err := cfg.Network.simulateConnect(s.ctx, cfg.Self.Addr, addr, timeout); err != nil {
				return nil, err
			}
			return cfg.Network.dial(cfg.Self.Addr, addr, cfg.Group)
		}
	} else {
		s.listener = cfg.Listener
		s.dialer = cmp.Or(cfg.Dialer, new(dial.Dialer))

		s.dial = func(addr string, timeout time.Duration) (net.Conn, error) {
			c, err := s.dialTCP(addr, timeout)
			if err != nil {
				return nil, err
			}

			if cfg.Group != 0 {
				if _, err := c.Write([]byte{cfg.Group}); err != nil {
					return nil, errors.Join(err, c.Close())
				}
			}

			return c, nil
		}
	}

	s.tasks.Add(1)
	go s.listen()
	t := &transport{stream: s, quit: make(chan struct{}), contactWaiters: map[raft.ServerID]chan struct{}{}, contacts: map[raft.ServerID]contact{}}
	t.name = []byte(peerName(raft.ServerID(cfg.Self.ID), raft.ServerAddress(cfg.Self.Addr)))
	t.heartbeatInterval = cfg.Beat
	t.repeatInterval = 5 * cfg.Heartbeat / 2
	t.idleClock = cfg.Lull
	poolSize := 1 // each connection has large buffers
	t.allowDistant = cfg.Distant
	if t.allowDistant {
		poolSize = maxDistantHeartbeats
	}

	newNetworkTransport := func(s raft.StreamLayer) *raft.NetworkTransport {
		return raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
			Stream: s, MaxPool: poolSize, MaxRPCsInFlight: maxDistantRequests, Timeout: 4 * cfg.Heartbeat, Logger: raftLogger,
		})
	}

	t.NetworkTransport, t.serving = newNetworkTransport(dialOnlyStream{s, make(chan struct{})}), newNetworkTransport(s)
	t.idleTimer = time.AfterFunc(tuning.Get().UnusedTime, func() {
		if !t.idleClock.During() { // otherwise a leader would redial after each idle period
			t.CloseStreams()
		}
	})

	t.requests = make(chan raft.RPC, 1)
	t.serving.SetHeartbeatHandler(t.handleHeartbeat)
	s.tasks.Go(t.receive)

	return t, nil
}

// EncodePeer implements raft.Transport. The result is the name by which this replica identifies itself to others, and which they
// record when they vote for it. An address alone would not be enough: a store that takes over the address of another would be
// mistaken for the store that already has their vote.
func (t *transport) EncodePeer(id raft.ServerID, addr raft.ServerAddress) []byte {
	if self := t.stream.self; string(id) == self.ID && string(addr) == self.Addr { // the common case, in each request and response
		return t.name
	}
	return []byte(peerName(id, addr))
}

const peerSeparator = " at "

// addressOf undoes EncodePeer.
func addressOf(id raft.ServerID, peer raft.ServerAddress) string {
	return strings.TrimPrefix(string(peer), string(id)+peerSeparator)
}

// AppendEntries implements raft.Transport. Raft doubles its backoff after each failed call that carries entries, up to ten
// seconds, and does not cut it short when the peer is reachable again. A replica that was offline for half a minute would then
// lag for several more seconds. So such a call does not fail at once: it waits until the peer next answers a heartbeat, and is
// then retried.
func (t *transport) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	t.idleClock.AwaitBeat(t.quit) // waits only during an idle period
	isHeartbeat := len(args.Entries) == 0 && args.PrevLogEntry == 0 && args.LeaderCommitIndex == 0
	if isHeartbeat {
		// Heartbeats wait for the next multiple of Config.Beat (transport_idle.go), and overlap while followers are distant
		// (transport_distant.go).
		t.awaitHeartbeatTime(id)
		if t.distant.Load() {
			return t.overlapHeartbeats(id, target, *args, resp)
		}
		return t.heartbeat(id, target, args, resp)
	}

	// Raft sends this way until it opens a pipeline. Trim the request to size (transport_pipeline.go), and lower its commit index to what is
	// durable here (log_async.go).
	trimRequest(args)
	t.asyncLog.capCommitIndex(args)
	peerBack := t.nextContact(id) // before the call, so that no answer is missed
	err := t.NetworkTransport.AppendEntries(id, peerName(id, target), args, resp)
	if err == nil {
		return nil
	}

	timer := time.NewTimer(peerWaitTimeout)
	defer timer.Stop()

	select {
	case <-peerBack:
		return t.NetworkTransport.AppendEntries(id, peerName(id, target), args, resp)
	case <-timer.C:
	case <-t.quit:
	}

	return err
}

// heartbeat sends a heartbeat at once.
func (t *transport) heartbeat(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	t.resetIdleTimer()
	sent := time.Now()
	err := t.NetworkTransport.AppendEntries(id, peerName(id, target), args, resp)
	if err == nil {
		t.recordContact(id, contact{at: time.Now(), lastIndex: resp.LastLog, rtt: time.Since(sent)})
	} else {
		// The follower may be restarting. Wake the idle pipelines, so that they tell it again what is committed (transport_idle.go).
		t.heartbeatFailures.Add(1)
		t.logEnd.wake()
	}

	return err
}

// nextContact returns a channel that is closed when the peer next answers a heartbeat, or stops being a member.
func (t *transport) nextContact(id raft.ServerID) <-chan struct{} {
	t.mu.Lock()
	defer t.mu.Unlock()

	ch := t.contactWaiters[id]
	if ch == nil {
		ch = make(chan struct{})
		t.contactWaiters[id] = ch
	}

	return ch
}

func (t *transport) contact(id raft.ServerID) contact {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.contacts[id]
}

// recordContact records a peer's heartbeat response, and wakes the calls that wait for the peer. Passing the zero contact forgets
// a former member.
func (t *transport) recordContact(id raft.ServerID, c contact) {
	t.mu.Lock()
	defer t.mu.Unlock()

	previous := t.contacts[id]
	if c == (contact{}) {
		delete(t.contacts, id)
	} else {
		t.contacts[id] = c
	}

	t.updateDistant(id, previous)
	if ch := t.contactWaiters[id]; ch != nil {
		close(ch)
		delete(t.contactWaiters, id)
	}
}

// disconnect ends the calls that wait for a peer, and closes every connection.
func (t *transport) disconnect() {
	t.once.Do(func() {
		close(t.quit)
		_ = t.stream.Close()
		t.stream.closeConns()
	})
}

// Close implements raft.WithClose.
func (t *transport) Close() error {
	t.disconnect()
	t.idleTimer.Stop()
	err := errors.Join(t.serving.Close(), t.NetworkTransport.Close())
	t.serving.CloseStreams()
	t.CloseStreams()
	t.stream.tasks.Wait()

	return err
}

const (
	// A connection begins with the hello message: helloMagic; the cluster's id and the store's id, each preceded by its length in
	// one byte; and, in eight bytes, the version of the newest configuration in the store's log that lists the store. The
	// accepting side responds with one byte.
	helloMagic   = "martinelli-raft\x02"
	maxClusterID = 255
	maxStoreID   = 255

	helloAccepted       byte = 1
	helloForeignCluster byte = 2
	helloRemoved        byte = 3

	// maxHandshakes bounds the connections that have not finished their handshake.
	maxHandshakes    = 256
	handshakeTimeout = 2 * time.Second
)

var errForeign = errors.New("peer belongs to another cluster, or this silo does: compare the cluster ids and the data directories")

// stream is the connection layer under raft's transport. Connections that do not begin with this cluster's hello message never
// reach raft.
type stream struct {
	self          Server
	cluster       string
	memberTracker *memberTracker
	log           *slog.Logger
	guard         Guard // nil without Config.Guard
	locate        func(store string) string
	listener      net.Listener
	dial          func(addr string, timeout time.Duration) (net.Conn, error)
	dialer        *dial.Dialer // nil in memory

	ctx    context.Context // cancels dials, because raft cannot shut down while one is in progress
	cancel context.CancelFunc

	accepted        chan net.Conn // unbuffered: raft takes them one by one
	connClosed      chan struct{} // capacity 1: signals that an accepted connection has ended, see watchLeaderPort
	handshakes      handshakeLimiter
	refusalThrottle logThrottle
	closed          chan struct{}
	once            sync.Once
	tasks           sync.WaitGroup // listen, the handshakes and transport.receive
	conns           sync.Map       // *trackedConn → nil
}

// Addr implements net.Listener with the address that others know, which is how
// raft recognises itself.
func (s *stream) Addr() net.Addr { return address(s.self.Addr) }

type address string

func (a address) Network() string { return "tcp" }
func (a address) String() string  { return string(a) }

// Accept implements net.Listener.
func (s *stream) Accept() (net.Conn, error) {
	select {
	case c := <-s.accepted:
		return c, nil
	case <-s.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (s *stream) Close() error {
	var err error
	s.once.Do(func() {
		close(s.closed)
		s.cancel()
		err = s.listener.Close()
	})

	return err
}

// closeConns closes every connection.
func (s *stream) closeConns() {
	s.conns.Range(func(c, _ any) bool {
		s.conns.Delete(c)
		_ = c.(*trackedConn).raw.Close() // A handshake may be replacing its Conn.
		return true
	})
}

// trackedConn is a connection that is registered in stream.conns, so that closeConns can close it.
type trackedConn struct {
	net.Conn // raw, or the guard's wrapper around it
	// raw is the connection as it was dialled or accepted. The guard gets it without a wrapper, because it can use cheaper
	// system calls only on a *net.TCPConn.
	raw    net.Conn
	stream *stream
}

func (s *stream) track(c net.Conn) *trackedConn {
	t := &trackedConn{Conn: c, raw: c, stream: s}
	s.conns.Store(t, nil)

	select {
	case <-s.closed: // closeConns may already have run
		_ = t.Close()
	default:
	}

	return t
}

func (t *trackedConn) Close() error {
	defer t.stream.conns.Delete(t) // Closing TLS may block until closeConns closes the raw connection.

	return t.Conn.Close()
}

// acceptedConn is an incoming connection whose hello message was accepted. Raft closes it when the peer has closed its end.
type acceptedConn struct{ *trackedConn }

func (a acceptedConn) Close() error {
	select {
	case a.stream.connClosed <- struct{}{}:
	default:
	}

	return a.trackedConn.Close()
}

func (s *stream) listen() {
	defer s.tasks.Done()

	for {
		c, err := s.listener.Accept()
		if err != nil {
			select {
			case <-s.closed:
				return
			case <-time.After(20 * time.Millisecond): // usually out of file descriptors
			}

			if errors.Is(err, net.ErrClosed) {
				return
			}

			continue
		}

		if !s.handshakes.tryAcquire(c) {
			_ = c.Close()
			continue
		}

		s.tasks.Add(1)
		go s.receive(s.track(c))
	}
}

// receive does the accepting side's handshake and hands the connection to raft.
func (s *stream) receive(c *trackedConn) {
	defer s.tasks.Done()

	var err error
	if s.guard != nil {
		var guarded net.Conn
		guarded, err = s.guard.Accept(c.raw)
		if err == nil {
			c.Conn = guarded
		}
	}

	if err == nil {
		err = s.answerHello(c)
	}

	s.handshakes.release(c.raw)
	if err != nil {
		level := slog.LevelWarn
		remote := c.RemoteAddr().String()
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrClosedPipe) {
			level = slog.LevelDebug // the other end went away first
		} else if !s.refusalThrottle.shouldLog(strings.ReplaceAll(err.Error(), remote, "")) { // without the address: each connection has a different port
			level = slog.LevelDebug
		}

		s.log.Log(context.Background(), level, "raft connection refused", "remote", remote, "reason", err.Error())
		_ = c.Close()
		return
	}

	select {
	case s.accepted <- acceptedConn{c}:
	case <-s.closed:
		_ = c.Close()
	}
}

// answerHello reads the hello message of an accepted connection, and responds to it.
func (s *stream) answerHello(c net.Conn) error {
	if err := c.SetDeadline(time.Now().Add(handshakeTimeout)); err != nil {
		return err
	}

	head := make([]byte, len(helloMagic)+1)
	if _, err := io.ReadFull(c, head); err != nil {
		return fmt.Errorf("no hello message: %w", err)
	}
	if string(head[:len(helloMagic)]) != helloMagic {
		return errors.New("not a raft connection of this version")
	}

	cluster := make([]byte, int(head[len(helloMagic)])+1)
	if _, err := io.ReadFull(c, cluster); err != nil {
		return fmt.Errorf("no cluster id: %w", err)
	}

	cluster, size := cluster[:len(cluster)-1], cluster[len(cluster)-1]
	tail := make([]byte, int(size)+8) // read the whole message, or the response may be lost
	if _, err := io.ReadFull(c, tail); err != nil {
		return fmt.Errorf("no store id: %w", err)
	}

	store, version := string(tail[:size]), binary.BigEndian.Uint64(tail[size:])
	if string(cluster) != s.cluster {
		_, _ = c.Write([]byte{helloForeignCluster})
		return fmt.Errorf("it names cluster %q, this is %q", cluster, s.cluster)
	}

	// The store was removed if a configuration later than version is committed here, and lacks it.
	if s.memberTracker.wasRemoved(store, version) {
		_, _ = c.Write([]byte{helloRemoved})
		return fmt.Errorf("store %s was removed from this cluster", store)
	}

	if _, err := c.Write([]byte{helloAccepted}); err != nil {
		return err
	}

	return c.SetDeadline(time.Time{})
}

// Dial implements raft.StreamLayer.
func (s *stream) Dial(addr raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	select {
	case <-s.closed:
		return nil, net.ErrClosed
	default:
	}

	if s.memberTracker.status() == Removed { // a removed store opens no connections
		return nil, ErrRemoved
	}

	c, err := s.dialPeer(string(addr), timeout)
	if err != nil {
		return nil, err
	}

	return &deadlineConn{Conn: c, timeout: timeout}, nil
}

// sendHello sends the hello message on a dialled connection. If the peer answers that this store was removed, it tells the member
// tracker.
func (s *stream) sendHello(c net.Conn, timeout time.Duration) error {
	if err := c.SetDeadline(time.Now().Add(timeout)); err != nil {
		return err
	}

	hello := append([]byte(helloMagic), byte(len(s.cluster)))
	hello = append(append(hello, s.cluster...), byte(len(s.self.ID)))
	hello = binary.BigEndian.AppendUint64(append(hello, s.self.ID...), s.memberTracker.listedVersion())
	if _, err := c.Write(hello); err != nil {
		return err
	}

	answer := make([]byte, 1)
	if _, err := io.ReadFull(c, answer); err != nil {
		return err
	}

	switch answer[0] {
	case helloAccepted:
	case helloRemoved:
		return errors.Join(ErrRemoved, s.memberTracker.onRemovalReported())
	default:
		return errForeign
	}

	return c.SetDeadline(time.Time{})
}
