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

// Two layers connect the replicas. stream makes and accepts the connections. Each passes Config.Guard and then the greeting,
// which refuses other clusters and removed stores. transport wraps raft's NetworkTransport on top of that, and records the
// peers' answers to heartbeats. Raft calls it from many goroutines. Its other methods are in dial.go, heartbeats.go,
// pace.go, idle.go, distant.go, refused.go, resume.go and unused.go.

// transport is raft's own, over connections of one cluster.
type transport struct {
	*raft.NetworkTransport                        // dials; see unused.go
	serving                *raft.NetworkTransport // accepts
	unused                 *time.Timer            // closes the dialled connections that are idle

	raft     atomic.Pointer[raft.Raft] // nil until it runs
	requests chan raft.RPC             // one: a heartbeat waits there while raft is busy

	snapshots atomic.Pointer[diskSnapshots]       // nil in memory
	refuses   atomic.Pointer[func(raft.RPC) bool] // nil without a snapshot: see guardSnapshot

	refusal atomic.Pointer[refusal] // the last time that a leader's port was refused: see refused.go

	ahead     *aheadLog     // nil in memory
	pipelines atomic.Int64  // that are open
	beat      time.Duration // Config.Beat
	repeat    time.Duration // how often an idle leader repeats what is committed: see pipeline.repeats
	idleClock *idle.Clock
	commits   commits       // the last commit to announce: see prompt.go
	end       logEnd        // wakes idle pipelines: see idle.go
	failures  atomic.Uint64 // of heartbeats
	mayBeFar  bool          // Config.Distant
	distant   atomic.Bool   // some follower is distant: see distant.go

	proddedBeat atomic.Int64 // the last beat at which awaitBeat has prodded raft, in Unix nanoseconds

	name   []byte // of this replica: see EncodePeer
	stream *stream
	quit   chan struct{} // closed by release
	once   sync.Once

	mu       sync.Mutex
	resumed  map[raft.ServerID]chan struct{} // closed at the peer's next answer to a heartbeat
	contacts map[raft.ServerID]contact
}

// contact is what a peer said to a heartbeat.
type contact struct {
	at   time.Time
	end  uint64        // of its log
	took time.Duration // from a heartbeat to its answer: see noteDistance
}

// patience bounds how long a call that carries entries waits for a peer that
// does not answer.
const patience = 30 * time.Second

func newTransport(cfg Config, roster *roster, log *slog.Logger, bridge hclog.Logger) (*transport, error) {
	s := &stream{
		self: cfg.Self, cluster: cfg.ClusterID, roster: roster, log: log, guard: cfg.Guard, locate: cfg.Locate,
		accepted: make(chan net.Conn),
		ended:    make(chan struct{}, 1),
		closed:   make(chan struct{}),
	}

	s.life, s.end = context.WithCancel(context.Background())
	if cfg.Network != nil {
		l, err := cfg.Network.listen(cfg.Self.Addr, cfg.Group)
		if err != nil {
			return nil, err
		}

		s.listener = l
		s.dial = func(addr string, timeout time.Duration) (net.Conn, error) {
			if err := cfg.Network.shakeHands(s.life, cfg.Self.Addr, addr, timeout); err != nil {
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
	t := &transport{stream: s, quit: make(chan struct{}), resumed: map[raft.ServerID]chan struct{}{}, contacts: map[raft.ServerID]contact{}}
	t.name = []byte(peerAt(raft.ServerID(cfg.Self.ID), raft.ServerAddress(cfg.Self.Addr)))
	t.beat = cfg.Beat
	t.repeat = 5 * cfg.Heartbeat / 2
	t.idleClock = cfg.Lull
	pool := 1 // each connection has large buffers
	t.mayBeFar = cfg.Distant
	if t.mayBeFar {
		pool = distantHeartbeats
	}

	over := func(s raft.StreamLayer) *raft.NetworkTransport {
		return raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
			Stream: s, MaxPool: pool, MaxRPCsInFlight: distantRequests, Timeout: 4 * cfg.Heartbeat, Logger: bridge,
		})
	}

	t.NetworkTransport, t.serving = over(dialing{s, make(chan struct{})}), over(s)
	t.unused = time.AfterFunc(tuning.Get().UnusedTime, func() {
		if !t.idleClock.During() { // else a leader would dial anew after each idle period
			t.CloseStreams()
		}
	})

	t.requests = make(chan raft.RPC, 1)
	t.serving.SetHeartbeatHandler(t.hear)
	s.tasks.Go(t.receive)

	return t, nil
}

// EncodePeer implements raft.Transport. What it returns is how this replica
// names itself to others, and what they note when they vote for it. An address
// alone would be too little: a store that takes over the address of another
// would be taken for the one that has a vote already.
func (t *transport) EncodePeer(id raft.ServerID, addr raft.ServerAddress) []byte {
	if self := t.stream.self; string(id) == self.ID && string(addr) == self.Addr { // in each request and response
		return t.name
	}
	return []byte(peerAt(id, addr))
}

const peerSeparator = " at "

// addressOf undoes EncodePeer.
func addressOf(id raft.ServerID, peer raft.ServerAddress) string {
	return strings.TrimPrefix(string(peer), string(id)+peerSeparator)
}

// AppendEntries implements raft.Transport. Raft doubles its pause after each
// failed call that carries entries, up to ten seconds, and does not end it when
// the peer is back: a replica that was away for half a minute would lag for
// seconds more. So such a call does not fail at once; it waits for the next
// heartbeat that the peer answers, and is tried again.
func (t *transport) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	t.idleClock.AwaitBeat(t.quit)
	heartbeat := len(args.Entries) == 0 && args.PrevLogEntry == 0 && args.LeaderCommitIndex == 0
	if heartbeat {
		// Heartbeats wait for the next beat (idle.go), and overlap while followers are distant (distant.go).
		t.awaitBeat(id)
		if t.distant.Load() {
			return t.overlapHeartbeats(id, target, *args, resp)
		}
		return t.heartbeat(id, target, args, resp)
	}

	// Raft sends this way until it opens a pipeline. Cut the request to size (pace.go), and lower its commit index to what
	// is durable here (ahead.go).
	shorten(args)
	t.ahead.limit(args)
	back := t.awaited(id) // before the call, so that no answer is missed
	err := t.NetworkTransport.AppendEntries(id, peerAt(id, target), args, resp)
	if err == nil {
		return nil
	}

	timer := time.NewTimer(patience)
	defer timer.Stop()

	select {
	case <-back:
		return t.NetworkTransport.AppendEntries(id, peerAt(id, target), args, resp)
	case <-timer.C:
	case <-t.quit:
	}

	return err
}

// heartbeat sends one at once.
func (t *transport) heartbeat(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	t.used()
	sent := time.Now()
	err := t.NetworkTransport.AppendEntries(id, peerAt(id, target), args, resp)
	if err == nil {
		t.answered(id, contact{at: time.Now(), end: resp.LastLog, took: time.Since(sent)})
	} else {
		// The follower may be restarting. Wake the idle pipelines, so that they tell it again what is committed (idle.go).
		t.failures.Add(1)
		t.end.wake()
	}

	return err
}

// awaited returns a channel that is closed when the peer next answers a heartbeat, or stops being a member.
func (t *transport) awaited(id raft.ServerID) <-chan struct{} {
	t.mu.Lock()
	defer t.mu.Unlock()

	ch := t.resumed[id]
	if ch == nil {
		ch = make(chan struct{})
		t.resumed[id] = ch
	}

	return ch
}

func (t *transport) contact(id raft.ServerID) contact {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.contacts[id]
}

// answered notes a peer's answer to a heartbeat, and wakes the calls that wait for the peer. The zero contact forgets a
// former member.
func (t *transport) answered(id raft.ServerID, c contact) {
	t.mu.Lock()
	defer t.mu.Unlock()

	before := t.contacts[id]
	if c == (contact{}) {
		delete(t.contacts, id)
	} else {
		t.contacts[id] = c
	}

	t.noteDistance(id, before)
	if ch := t.resumed[id]; ch != nil {
		close(ch)
		delete(t.resumed, id)
	}
}

// release ends calls that wait for a peer, and every connection.
func (t *transport) release() {
	t.once.Do(func() {
		close(t.quit)
		_ = t.stream.Close()
		t.stream.drop()
	})
}

// Close implements raft.WithClose.
func (t *transport) Close() error {
	t.release()
	t.unused.Stop()
	err := errors.Join(t.serving.Close(), t.NetworkTransport.Close())
	t.serving.CloseStreams()
	t.CloseStreams()
	t.stream.tasks.Wait()

	return err
}

const (
	// A connection begins with the greeting: these bytes, the cluster's id and
	// the store's id, each after its length in one byte, and in eight bytes the
	// newest configuration in the store's log that names it. The accepting side answers one byte.
	greeting     = "martinelli-raft\x02"
	maxClusterID = 255
	maxStoreID   = 255

	welcome   byte = 1
	foreign   byte = 2
	dismissed byte = 3

	// handshakesAtOnce bounds the connections that have not finished their handshake.
	handshakesAtOnce = 256
	handshakeTimeout = 2 * time.Second
)

var errForeign = errors.New("peer belongs to another cluster, or this silo does: compare the cluster ids and the data directories")

// stream is the connections under raft's transport. Those that do not begin
// with this cluster's greeting never reach raft.
type stream struct {
	self     Server
	cluster  string
	roster   *roster
	log      *slog.Logger
	guard    Guard // nil without
	locate   func(store string) string
	listener net.Listener
	dial     func(addr string, timeout time.Duration) (net.Conn, error)
	dialer   *dial.Dialer // nil in memory

	life context.Context // of dials: raft cannot shut down while one lasts
	end  context.CancelFunc

	accepted   chan net.Conn // unbuffered: raft takes them one by one
	ended      chan struct{} // one: an accepted connection has ended, see watchLeaderPort
	handshakes handshakeLimiter
	refusals   logThrottle
	closed     chan struct{}
	once       sync.Once
	tasks      sync.WaitGroup // listen, the handshakes and transport.receive
	conns      sync.Map       // *tracked → nil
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
		s.end()
		err = s.listener.Close()
	})

	return err
}

// drop closes every connection.
func (s *stream) drop() {
	s.conns.Range(func(c, _ any) bool {
		s.conns.Delete(c)
		_ = c.(*tracked).raw.Close() // A handshake may be replacing its Conn.
		return true
	})
}

// tracked is a connection that drop finds.
type tracked struct {
	net.Conn // raw, or what the guard has made of it
	// raw is the connection as it was dialled or accepted. The guard gets it without a wrapper, because it can use cheaper
	// system calls only on a *net.TCPConn.
	raw net.Conn
	of  *stream
}

func (s *stream) track(c net.Conn) *tracked {
	t := &tracked{Conn: c, raw: c, of: s}
	s.conns.Store(t, nil)

	select {
	case <-s.closed: // drop may have passed already
		_ = t.Close()
	default:
	}

	return t
}

func (t *tracked) Close() error {
	defer t.of.conns.Delete(t) // Closing TLS may block until drop closes the raw connection.

	return t.Conn.Close()
}

// admitted is an accepted connection that has passed the greeting. Raft closes it when the peer has.
type admitted struct{ *tracked }

func (a admitted) Close() error {
	select {
	case a.of.ended <- struct{}{}:
	default:
	}

	return a.tracked.Close()
}

func (s *stream) listen() {
	defer s.tasks.Done()

	for {
		c, err := s.listener.Accept()
		if err != nil {
			select {
			case <-s.closed:
				return
			case <-time.After(20 * time.Millisecond): // out of descriptors, mostly
			}

			if errors.Is(err, net.ErrClosed) {
				return
			}

			continue
		}

		if !s.handshakes.enter(c) {
			_ = c.Close()
			continue
		}

		s.tasks.Add(1)
		go s.receive(s.track(c))
	}
}

// receive does the accepting side's handshake and hands the connection to raft.
func (s *stream) receive(c *tracked) {
	defer s.tasks.Done()

	var err error
	if s.guard != nil {
		var over net.Conn
		over, err = s.guard.Accept(c.raw)
		if err == nil {
			c.Conn = over
		}
	}

	if err == nil {
		err = s.admit(c)
	}

	s.handshakes.leave(c.raw)
	if err != nil {
		level := slog.LevelWarn
		remote := c.RemoteAddr().String()
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrClosedPipe) {
			level = slog.LevelDebug // the other end went away first
		} else if !s.refusals.due(strings.ReplaceAll(err.Error(), remote, "")) { // each connection has another port
			level = slog.LevelDebug
		}

		s.log.Log(context.Background(), level, "raft connection refused", "remote", remote, "reason", err.Error())
		_ = c.Close()
		return
	}

	select {
	case s.accepted <- admitted{c}:
	case <-s.closed:
		_ = c.Close()
	}
}

// admit reads the greeting of an accepted connection, and answers it.
func (s *stream) admit(c net.Conn) error {
	if err := c.SetDeadline(time.Now().Add(handshakeTimeout)); err != nil {
		return err
	}

	head := make([]byte, len(greeting)+1)
	if _, err := io.ReadFull(c, head); err != nil {
		return fmt.Errorf("no greeting: %w", err)
	}
	if string(head[:len(greeting)]) != greeting {
		return errors.New("not a raft connection of this version")
	}

	cluster := make([]byte, int(head[len(greeting)])+1)
	if _, err := io.ReadFull(c, cluster); err != nil {
		return fmt.Errorf("no cluster id: %w", err)
	}

	cluster, size := cluster[:len(cluster)-1], cluster[len(cluster)-1]
	tail := make([]byte, int(size)+8) // to its end, or the answer may be lost
	if _, err := io.ReadFull(c, tail); err != nil {
		return fmt.Errorf("no store id: %w", err)
	}

	store, version := string(tail[:size]), binary.BigEndian.Uint64(tail[size:])
	if string(cluster) != s.cluster {
		_, _ = c.Write([]byte{foreign})
		return fmt.Errorf("it names cluster %q, this is %q", cluster, s.cluster)
	}

	// The store was removed if a configuration later than version is committed here, and lacks it.
	if s.roster.dismissed(store, version) {
		_, _ = c.Write([]byte{dismissed})
		return fmt.Errorf("store %s was removed from this cluster", store)
	}

	if _, err := c.Write([]byte{welcome}); err != nil {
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

	if s.roster.standing() == Removed { // a removed store calls nobody
		return nil, ErrRemoved
	}

	c, err := s.find(string(addr), timeout)
	if err != nil {
		return nil, err
	}

	return &pacedConn{Conn: c, timeout: timeout}, nil
}

// greet sends the greeting on a dialled connection. If the peer answers that this store was removed, it tells the roster.
func (s *stream) greet(c net.Conn, timeout time.Duration) error {
	if err := c.SetDeadline(time.Now().Add(timeout)); err != nil {
		return err
	}

	hello := append([]byte(greeting), byte(len(s.cluster)))
	hello = append(append(hello, s.cluster...), byte(len(s.self.ID)))
	hello = binary.BigEndian.AppendUint64(append(hello, s.self.ID...), s.roster.member())
	if _, err := c.Write(hello); err != nil {
		return err
	}

	answer := make([]byte, 1)
	if _, err := io.ReadFull(c, answer); err != nil {
		return err
	}

	switch answer[0] {
	case welcome:
	case dismissed:
		return errors.Join(ErrRemoved, s.roster.told())
	default:
		return errForeign
	}

	return c.SetDeadline(time.Time{})
}
