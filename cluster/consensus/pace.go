package consensus

import (
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// Raft cuts what it sends to another replica by the number of entries, and gives every request the same time. Over a
// slow link the request of a replica that is far behind would then never arrive. So requests are cut by bytes here,
// and each has time for what it measures.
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
		if size += len(entry.Data); size > appendLimit && i > 0 {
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

// pipeline cuts requests, and ends when raft takes no more answers. Raft stops taking them after the first that says
// no, but may be about to send more. It would wait for ever then, for room that only answers make: the replica could
// neither be replicated to nor stopped.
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

	// sending is the lock of what follows. Simulated time would stand still while somebody waits for a mutex.
	sending chan struct{}
	next    raft.AppendEntriesRequest // see emptyAfter
	told    told                      // by the last request without entries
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

// AppendEntries implements raft.AppendPipeline.
func (p *pipeline) AppendEntries(r *raft.AppendEntriesRequest, answer *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	if !p.rest(r) {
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
	if p.next = emptyAfter(*r); p.repeats(r) {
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

// paced is a connection to another replica whose deadlines are moved by the time that takes what was written, and is
// not answered yet.
type paced struct {
	net.Conn
	timeout time.Duration // of a request that measures nothing

	mu          sync.Mutex
	read, write time.Time // the deadlines
	unanswered  int       // bytes
}

// piece is how much is written before the deadlines are looked at again.
const piece = 64 << 10

func (p *paced) Write(b []byte) (n int, err error) {
	for {
		part := b[:min(len(b), piece)]
		if err = p.reckon(len(part)); err != nil {
			return n, err
		}
		var written int
		written, err = p.Conn.Write(part)
		if n, b = n+written, b[written:]; err != nil || len(b) == 0 {
			return n, err
		}
	}
}

// reckon moves the deadlines for what is written next.
func (p *paced) reckon(size int) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.unanswered += size; p.unanswered < piece {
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

func (p *paced) Read(b []byte) (int, error) {
	n, err := p.Conn.Read(b)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.unanswered = 0
	return n, err
}

func (p *paced) SetDeadline(at time.Time) error {
	if err := p.SetWriteDeadline(at); err != nil {
		return err
	}
	return p.SetReadDeadline(at)
}

func (p *paced) SetWriteDeadline(at time.Time) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.write = at
	return p.Conn.SetWriteDeadline(at)
}

// SetReadDeadline leaves time for what is on its way.
func (p *paced) SetReadDeadline(at time.Time) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !at.IsZero() && p.unanswered >= piece {
		at = at.Add(time.Duration(p.unanswered) * time.Second / slowest)
	}
	p.read = at
	return p.Conn.SetReadDeadline(at)
}
