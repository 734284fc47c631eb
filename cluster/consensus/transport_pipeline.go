package consensus

import (
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// This file shapes what a leader sends to a follower. Raft limits a request by the number of entries, and gives every request the
// same timeout. Over a slow link, a request to a replica that is far behind would never arrive. So trimRequest limits requests by
// bytes, and deadlineConn extends the deadlines by the bytes in flight.
//
// pipeline wraps raft's pipeline to one follower. Raft's replication goroutine calls its AppendEntries. Two goroutines of its own
// forward the responses to raft (forwardResponses) and announce commits (sendCommits, in transport_commits.go). Its other methods are in
// transport_idle.go and transport_distant.go.

// Limits of one request.
const (
	// maxAppendBytes limits the size of a request's entries. A single entry may be larger.
	maxAppendBytes = 512 << 10
	// maxAppendEntries limits the entries that raft reads from its log for each request, before the request is trimmed. With
	// maxBatchBytes, that is 64 MiB.
	maxAppendEntries = 64
	// minBytesPerSecond is the bandwidth of the slowest link over which replication must work.
	minBytesPerSecond = 128 << 10
)

// trimRequest trims a request to maxAppendBytes. Raft inspects the request after it has been sent, and continues after its last
// entry.
//
// It also caps the commit index at the end of the request. Raft's followers commit up to the end of their own log, which may hold
// an entry of an earlier leader that the request has not checked against this leader's log.
func trimRequest(r *raft.AppendEntriesRequest) {
	size := 0
	for i, entry := range r.Entries {
		size += len(entry.Data)
		if size > maxAppendBytes && i > 0 {
			r.Entries = r.Entries[:i]
			break
		}
	}

	r.LeaderCommitIndex = min(r.LeaderCommitIndex, r.PrevLogEntry+uint64(len(r.Entries)))
}

// AppendEntriesPipeline implements raft.Transport.
func (t *transport) AppendEntriesPipeline(id raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	p, err := t.NetworkTransport.AppendEntriesPipeline(id, peerName(id, target))
	if err != nil {
		return nil, err
	}

	q := &pipeline{
		AppendPipeline: p, transport: t, responses: make(chan raft.AppendFuture), failed: make(chan raft.AppendFuture, 1),
		closed: make(chan struct{}), sendLock: make(chan struct{}, 1), answered: make(chan struct{}, 1),
	}

	t.pipelines.Add(1)
	go q.forwardResponses()
	go q.sendCommits(t.commits.last())

	return q, nil
}

// pipeline is the stream of requests to one follower. It closes itself after the first response that rejects a request. Raft
// stops reading responses at that point, but may still send a request. That send would wait forever for capacity that only
// responses free, and replication to the follower could neither continue nor stop.
type pipeline struct {
	raft.AppendPipeline
	transport  *transport
	responses  chan raft.AppendFuture // unbuffered: raft takes them one by one
	failed     chan raft.AppendFuture // the first request that could not be sent
	closed     chan struct{}
	once       sync.Once
	ackedIndex atomic.Uint64 // the last entry that the follower has acknowledged

	unanswered atomic.Int64  // the number of requests without a response
	answered   chan struct{} // capacity 1: wakes awaitCapacity

	// sendLock guards the fields below. It is a channel, because simulated time stands still while a goroutine waits for a mutex.
	sendLock   chan struct{}
	next       raft.AppendEntriesRequest // the request without entries that continues the last request
	lastNotice commitNotice              // the content of the last request without entries
	repeatAt   time.Time                 // when that request is to be repeated
}

// forwardResponses forwards responses to raft until the pipeline ends.
func (p *pipeline) forwardResponses() {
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
		case p.responses <- f:
		case <-p.closed:
			return
		}

		if r := f.Response(); !r.Success || r.Term > f.Request().Term {
			_ = p.Close() // unblocks any sender
			return
		}

		p.ackedIndex.Store(emptyAfter(*f.Request()).PrevLogEntry)
	}
}

// AppendEntries implements raft.AppendPipeline. A request passes these steps:
//
//  1. waitWhileIdle blocks or drops it if it has nothing new (transport_idle.go).
//  2. trimRequest trims it to the size limit.
//  3. capCommitIndex lowers its commit index to what is durable here (log_async.go).
//  4. raiseCommitIndex raises that index to the last announced commit, which is durable too (transport_commits.go).
//  5. send drops it if it repeats the previous request (transport_idle.go), and otherwise sends it and waits for capacity (transport_distant.go).
func (p *pipeline) AppendEntries(r *raft.AppendEntriesRequest, answer *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	if !p.waitWhileIdle(r) {
		return nil, nil
	}

	p.transport.idleClock.AwaitBeat(p.transport.quit) // waits only while a test skips idle time
	trimRequest(r)
	p.transport.asyncLog.capCommitIndex(r)
	p.sendLock <- struct{}{}
	defer func() { <-p.sendLock }()

	p.transport.commits.last().raiseCommitIndex(r) // a commit may have been announced since raft built the request
	p.send(r, answer)
	return nil, nil // raft takes futures from Consumer alone
}

// send sends a request, unless it is redundant. The caller holds p.sendLock.
func (p *pipeline) send(r *raft.AppendEntriesRequest, answer *raft.AppendEntriesResponse) {
	p.next = emptyAfter(*r)
	if p.isRedundant(r) {
		return
	}

	p.unanswered.Add(1)
	if _, err := p.AppendPipeline.AppendEntries(r, answer); err != nil {
		select {
		case p.failed <- unsentRequest{r, time.Now(), err}:
		default:
		}
		return
	}

	p.awaitCapacity(r)
}

// unsentRequest is a request that could not be sent. Raft receives it like a request whose response was lost, and ends the
// pipeline. An error from AppendEntries would race with a change of the follower's address (hashicorp/raft issue 681).
type unsentRequest struct {
	request *raft.AppendEntriesRequest
	at      time.Time
	err     error
}

func (u unsentRequest) Error() error                          { return u.err }
func (u unsentRequest) Start() time.Time                      { return u.at }
func (u unsentRequest) Request() *raft.AppendEntriesRequest   { return u.request }
func (u unsentRequest) Response() *raft.AppendEntriesResponse { return new(raft.AppendEntriesResponse) }

// Consumer implements raft.AppendPipeline.
func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.responses }

// Close implements raft.AppendPipeline.
func (p *pipeline) Close() (err error) {
	p.once.Do(func() {
		close(p.closed)
		p.transport.pipelines.Add(-1)
		err = p.AppendPipeline.Close()
	})

	return err
}

// deadlineConn is an outgoing connection that extends its deadlines. It adds the time that the unanswered bytes would take on
// the slowest link.
type deadlineConn struct {
	net.Conn
	timeout time.Duration // the timeout of an empty request

	mu                          sync.Mutex
	readDeadline, writeDeadline time.Time
	unansweredBytes             int // bytes written since the last read
}

// writeChunkSize is the number of bytes that are written before the deadlines are reconsidered.
const writeChunkSize = 64 << 10

func (p *deadlineConn) Write(b []byte) (n int, err error) {
	for {
		chunk := b[:min(len(b), writeChunkSize)]
		err = p.extendDeadlines(len(chunk))
		if err != nil {
			return n, err
		}

		var written int
		written, err = p.Conn.Write(chunk)
		n = n + written
		b = b[written:]
		if err != nil || len(b) == 0 {
			return n, err
		}
	}
}

// extendDeadlines allows time for size more bytes.
func (p *deadlineConn) extendDeadlines(size int) error {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.unansweredBytes += size
	if p.unansweredBytes < writeChunkSize { // small requests keep the deadlines that raft has set
		return nil
	}

	deadline := time.Now().Add(p.timeout + time.Duration(p.unansweredBytes)*time.Second/minBytesPerSecond)
	if !p.writeDeadline.IsZero() && deadline.After(p.writeDeadline) {
		p.writeDeadline = deadline
		if err := p.Conn.SetWriteDeadline(deadline); err != nil {
			return err
		}
	}

	if !p.readDeadline.IsZero() && deadline.After(p.readDeadline) {
		p.readDeadline = deadline
		return p.Conn.SetReadDeadline(deadline)
	}

	return nil
}

func (p *deadlineConn) Read(b []byte) (int, error) {
	n, err := p.Conn.Read(b)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.unansweredBytes = 0
	return n, err
}

func (p *deadlineConn) SetDeadline(deadline time.Time) error {
	if err := p.SetWriteDeadline(deadline); err != nil {
		return err
	}
	return p.SetReadDeadline(deadline)
}

func (p *deadlineConn) SetWriteDeadline(deadline time.Time) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.writeDeadline = deadline
	return p.Conn.SetWriteDeadline(deadline)
}

// SetReadDeadline extends the deadline by the time that the bytes in flight need.
func (p *deadlineConn) SetReadDeadline(deadline time.Time) error {
	p.mu.Lock()
	defer p.mu.Unlock()

	if !deadline.IsZero() && p.unansweredBytes >= writeChunkSize {
		deadline = deadline.Add(time.Duration(p.unansweredBytes) * time.Second / minBytesPerSecond)
	}

	p.readDeadline = deadline
	return p.Conn.SetReadDeadline(deadline)
}
