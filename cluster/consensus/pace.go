package consensus

import (
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// This file shapes what a leader sends to a follower. Raft limits a request by the number of entries, and gives every
// request the same timeout. Over a slow link, a request to a replica that is far behind would never arrive. So shorten
// limits requests by bytes, and pacedConn extends the deadlines by the bytes in flight.
//
// pipeline wraps raft's pipeline to one follower. Raft's replication goroutine calls its AppendEntries. Two goroutines of
// its own pass the answers back (pass) and announce commits (tell, in prompt.go). idle.go and distant.go have its other
// methods.

// Limits of one request.
const (
	// appendLimit ends a request. One entry alone may be larger.
	appendLimit = 512 << 10
	// appendEntries bounds what raft reads from its log for each request, before that is cut: with batchLimit, 64 MiB.
	appendEntries = 64
	// slowest is the rate, in bytes a second, of the slowest link over which replicas follow.
	slowest = 128 << 10
)

// shorten cuts a request. Raft looks at what is in it when it has been sent, and goes on from there.
//
// It also ends the commit index with the request. Raft's followers commit up to the end of their own log, which may be an
// entry of an earlier leader that the request has not compared.
func shorten(r *raft.AppendEntriesRequest) {
	size := 0
	for i, entry := range r.Entries {
		size += len(entry.Data)
		if size > appendLimit && i > 0 {
			r.Entries = r.Entries[:i]
			break
		}
	}

	r.LeaderCommitIndex = min(r.LeaderCommitIndex, r.PrevLogEntry+uint64(len(r.Entries)))
}

// AppendEntriesPipeline implements raft.Transport.
func (t *transport) AppendEntriesPipeline(id raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	p, err := t.NetworkTransport.AppendEntriesPipeline(id, peerAt(id, target))
	if err != nil {
		return nil, err
	}

	q := &pipeline{
		AppendPipeline: p, of: t, ready: make(chan raft.AppendFuture), failed: make(chan raft.AppendFuture, 1),
		closed: make(chan struct{}), sending: make(chan struct{}, 1), answered: make(chan struct{}, 1),
	}

	t.pipelines.Add(1)
	go q.pass()
	go q.tell(t.commits.last())

	return q, nil
}

// pipeline is the stream of requests to one follower. It closes itself after the first answer that refuses a request. Raft
// stops reading answers then, but may still send a request. That send would wait for ever for room that only answers free,
// and the follower could neither be replicated to nor stopped.
type pipeline struct {
	raft.AppendPipeline
	of     *transport
	ready  chan raft.AppendFuture // unbuffered: raft takes them one by one
	failed chan raft.AppendFuture // the first request that could not be sent
	closed chan struct{}
	once   sync.Once
	stored atomic.Uint64 // the last entry that the follower has acknowledged

	unanswered atomic.Int64  // requests
	answered   chan struct{} // one: it tells awaitRoom to look again

	// sending is the lock of the fields below. It is a channel, because simulated time stands still while a goroutine waits
	// for a mutex.
	sending chan struct{}
	next    raft.AppendEntriesRequest // the request without entries that continues the last request
	told    commitNotice              // what the last request without entries has said
	again   time.Time                 // when that request is to be repeated
}

// pass hands answers on until the pipeline ends.
func (p *pipeline) pass() {
	for {
		var f raft.AppendFuture
		select {
		case f = <-p.AppendPipeline.Consumer():
			p.unanswered.Add(-1)
			select {
			case p.answered <- struct{}{}:
			default:
			}
		case f = <-p.failed:
		case <-p.closed:
			return
		}

		select {
		case p.ready <- f:
		case <-p.closed:
			return
		}

		if r := f.Response(); !r.Success || r.Term > f.Request().Term {
			_ = p.Close() // whoever sends waits no longer
			return
		}

		p.stored.Store(emptyAfter(*f.Request()).PrevLogEntry)
	}
}

// AppendEntries implements raft.AppendPipeline. A request passes these steps:
//
//  1. waitWhileIdle blocks or drops it if it has nothing new (idle.go).
//  2. shorten cuts it to size.
//  3. limit lowers its commit index to what is durable here (ahead.go).
//  4. raise lifts that index to the last announced commit, which is durable too (prompt.go).
//  5. send drops it if it repeats the last one (idle.go), and otherwise sends it and waits for room (distant.go).
func (p *pipeline) AppendEntries(r *raft.AppendEntriesRequest, answer *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	if !p.waitWhileIdle(r) {
		return nil, nil
	}

	p.of.idleClock.AwaitBeat(p.of.quit)
	shorten(r)
	p.of.ahead.limit(r)
	p.sending <- struct{}{}
	defer func() { <-p.sending }()

	p.of.commits.last().raise(r) // it may have come since raft has made the request
	p.send(r, answer)
	return nil, nil // raft takes futures from Consumer alone
}

// send is called under p.sending.
func (p *pipeline) send(r *raft.AppendEntriesRequest, answer *raft.AppendEntriesResponse) {
	p.next = emptyAfter(*r)
	if p.repeats(r) {
		return
	}

	p.unanswered.Add(1)
	if _, err := p.AppendPipeline.AppendEntries(r, answer); err != nil {
		select {
		case p.failed <- unsent{r, time.Now(), err}:
		default:
		}
		return
	}

	p.awaitRoom(r)
}

// unsent is a request that could not be sent. Raft gets it like one whose answer was lost, and ends the pipeline.
// An error from AppendEntries would race with a change of the follower's address (hashicorp/raft issue 681).
type unsent struct {
	request *raft.AppendEntriesRequest
	at      time.Time
	err     error
}

func (u unsent) Error() error                          { return u.err }
func (u unsent) Start() time.Time                      { return u.at }
func (u unsent) Request() *raft.AppendEntriesRequest   { return u.request }
func (u unsent) Response() *raft.AppendEntriesResponse { return new(raft.AppendEntriesResponse) }

// Consumer implements raft.AppendPipeline.
func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.ready }

// Close implements raft.AppendPipeline.
func (p *pipeline) Close() (err error) {
	p.once.Do(func() {
		close(p.closed)
		p.of.pipelines.Add(-1)
		err = p.AppendPipeline.Close()
	})

	return err
}

// pacedConn is an outgoing connection that extends its deadlines. It adds the time that the unanswered bytes would take on
// the slowest link.
type pacedConn struct {
	net.Conn
	timeout time.Duration // of an empty request

	mu          sync.Mutex
	read, write time.Time // the deadlines
	unanswered  int       // bytes
}

// piece is how much is written before the deadlines are looked at again.
const piece = 64 << 10

func (p *pacedConn) Write(b []byte) (n int, err error) {
	for {
		part := b[:min(len(b), piece)]
		err = p.extendDeadlines(len(part))
		if err != nil {
			return n, err
		}

		var written int
		written, err = p.Conn.Write(part)
		n = n + written
		b = b[written:]
		if err != nil || len(b) == 0 {
			return n, err
		}
	}
}

// extendDeadlines allows time for size more bytes.
func (p *pacedConn) extendDeadlines(size int) error {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.unanswered += size
	if p.unanswered < piece { // small requests keep the deadlines that raft has set
		return nil
	}

	at := time.Now().Add(p.timeout + time.Duration(p.unanswered)*time.Second/slowest)
	if !p.write.IsZero() && at.After(p.write) {
		p.write = at
		if err := p.Conn.SetWriteDeadline(at); err != nil {
			return err
		}
	}

	if !p.read.IsZero() && at.After(p.read) {
		p.read = at
		return p.Conn.SetReadDeadline(at)
	}

	return nil
}

func (p *pacedConn) Read(b []byte) (int, error) {
	n, err := p.Conn.Read(b)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.unanswered = 0
	return n, err
}

func (p *pacedConn) SetDeadline(at time.Time) error {
	if err := p.SetWriteDeadline(at); err != nil {
		return err
	}
	return p.SetReadDeadline(at)
}

func (p *pacedConn) SetWriteDeadline(at time.Time) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.write = at
	return p.Conn.SetWriteDeadline(at)
}

// SetReadDeadline leaves time for what is on its way.
func (p *pacedConn) SetReadDeadline(at time.Time) error {
	p.mu.Lock()
	defer p.mu.Unlock()

	if !at.IsZero() && p.unanswered >= piece {
		at = at.Add(time.Duration(p.unanswered) * time.Second / slowest)
	}

	p.read = at
	return p.Conn.SetReadDeadline(at)
}
