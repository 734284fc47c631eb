package backups

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/backup"
	"github.com/martinelli-go/martinelli/cluster/link"
)

// This file keeps a capture between the requests of a backup, and streams its parts. A goroutine writes each part into a pipe,
// and each pull reads the next chunk. Pulls are numbered, so a pull whose answer was lost can be repeated. A silo has one capture
// at most. It drops the capture when the backup ends, when another capture is taken, or after BackupIdle without a pull.

const (
	// pauseTimeout is how long transactions may wait for a backup's capture.
	pauseTimeout = 2 * time.Second
	// BackupIdle is how long a capture is kept while nobody pulls from it.
	BackupIdle = 2 * time.Minute
	// BackupChunk is how many bytes are pulled at a time.
	BackupChunk = 256 << 10
	// replyTimeout is how long a request waits for slow work. The request is then answered without a result, and the sender
	// repeats it.
	replyTimeout = time.Second
)

// capture holds the snapshots that this silo has taken for one backup.
type capture struct {
	id          uint64
	pos         uint64 // of the ledger
	isConfirmed bool   // the ledger stayed at pos until all silos had captured; nothing can be pulled before this is set
	release     func() error
	idleTimer   *time.Timer
	parts       map[link.BackupPart]*part
	files       map[string]*part // the files that are being pulled, by name
	writes      sync.WaitGroup   // the goroutines that write the parts
	ctx         context.Context  // ends when the capture is dropped
	cancel      func()

	lastPulls map[string]uint64 // the number of the last pull of each finished file that took several pulls
}

// part is one stream of bytes of a capture. seq is the number of the last pull, and last its answer.
type part struct {
	mu     sync.Mutex
	reader *io.PipeReader
	seq    uint64
	last   link.BackupReply
	sender *backup.Sender // if the first pull has asked for hash lists
	// next returns the next bytes. It may return none, and is then called again.
	next func() (data []byte, end bool, err error)
}

// captures holds the newest capture and its archive.
type captures struct {
	mu      sync.Mutex
	current *capture
	archive *archive
	closed  bool
}

func (b *captures) put(c *capture) error {
	b.mu.Lock()
	defer b.mu.Unlock()

	err := b.drop()
	if b.closed {
		err = errors.New("the silo stops")
	}

	if err != nil {
		return errors.Join(err, c.drop())
	}

	c.idleTimer = time.AfterFunc(BackupIdle, func() { b.end(c.id) })
	b.current = c
	return nil
}

// drop releases the newest capture. The caller holds mu.
func (b *captures) drop() error {
	c := b.current
	if c == nil {
		return nil
	}

	b.current = nil
	c.idleTimer.Stop()
	return c.drop()
}

// drop ends the goroutines that write the parts, and then releases the snapshots.
func (c *capture) drop() error {
	c.cancel()
	for _, p := range slices.AppendSeq(slices.Collect(maps.Values(c.parts)), maps.Values(c.files)) {
		p.reader.CloseWithError(errors.New("the backup is over"))
	}

	c.writes.Wait()
	return c.release()
}

func (b *captures) end(id uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()

	if b.useArchive(id) != nil {
		b.endArchive()
	}
	if b.current != nil && b.current.id == id {
		_ = b.drop() // it only releases an in-memory snapshot, so the error is ignored
	}
}

func (b *captures) close() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closed = true
	b.endArchive()
	return b.drop()
}

var errNoCapture = errors.New("it has dropped what it had captured, perhaps because it is stopping: back up again")

// confirm decides whether a capture is valid. paused reports whether the ledger was still paused when all silos had captured,
// and upTo is the position at which it was paused. If the ledger had resumed earlier, the capture is dropped: what this silo has
// applied since then may be in the later capture of another silo.
func (b *captures) confirm(id, upTo uint64, paused bool) (stayed bool, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()

	if b.current == nil || b.current.id != id {
		return false, errNoCapture // Without an error, the reply would look like that of a build that lacks the field Stayed.
	}

	b.current.isConfirmed = paused && upTo == b.current.pos
	if !b.current.isConfirmed {
		return false, errors.Join(errPauseExpired, b.drop())
	}

	return true, nil
}

// part returns a part of a confirmed capture, or nil. It keeps the capture for another BackupIdle.
func (b *captures) part(id uint64, partID link.BackupPart) *part {
	b.mu.Lock()
	defer b.mu.Unlock()

	if b.current == nil || b.current.id != id || !b.current.isConfirmed {
		return nil
	}

	b.current.idleTimer.Reset(BackupIdle)
	b.useArchive(id)
	return b.current.parts[partID]
}

// newPart returns a part whose bytes a new goroutine produces by calling write. The goroutine ends at the end of the part, or
// when the capture is dropped.
func (c *capture) newPart(write func(io.Writer) error) *part {
	reader, writer := io.Pipe()
	c.writes.Go(func() { writer.CloseWithError(write(writer)) })

	return &part{reader: reader, next: func() ([]byte, bool, error) {
		var b bytes.Buffer
		_, err := io.CopyN(&b, reader, BackupChunk)
		if errors.Is(err, io.EOF) {
			return b.Bytes(), true, nil
		}

		return b.Bytes(), false, err
	}}
}

// newLazyPart is like newPart, for a part that is expensive to produce, and may stall. The work begins with the first pull. A
// pull that has waited for replyTimeout returns no bytes.
func (c *capture) newLazyPart(write func(io.Writer) error) *part {
	type chunk struct {
		data []byte
		end  bool
		err  error
	}

	begin := make(chan struct{})
	p := c.newPart(func(w io.Writer) error {
		select {
		case <-begin:
			return write(w)
		case <-c.ctx.Done():
			return context.Cause(c.ctx)
		}
	})

	read, startWriting := p.next, sync.OnceFunc(func() { close(begin) })
	var pending chan chunk // buffered, so that the reading goroutine ends with the pipe; nil while no read is in progress
	p.next = func() ([]byte, bool, error) {
		startWriting()
		if pending == nil {
			pending = make(chan chunk, 1)
			go func(result chan<- chunk) {
				data, end, err := read()
				result <- chunk{data, end, err}
			}(pending)
		}

		select {
		case next := <-pending:
			pending = nil
			return next.data, next.end, next.err
		case <-time.After(replyTimeout):
			return nil, false, nil
		}
	}

	return p
}

// pull returns the next bytes of a part, or repeats the last ones.
func (p *part) pull(seq uint64) (data []byte, end bool, err error) {
	reply, err := p.answer(&link.BackupRequest{Seq: seq})
	return reply.Data, reply.End, err
}

// answer answers a pull. Pulls are numbered from 1, and the last one may be repeated.
//
// In an incremental backup the first pull asks for hash lists (outlines, in the API), which have the sizes and hashes of the
// sections of a chunk. Each answer then has the hash list of the next chunk, and the sections of the previous chunk that the pull
// wants (r.Wanted). The part ends when no hash list is left.
func (p *part) answer(r *link.BackupRequest) (reply link.BackupReply, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()

	switch {
	case r.Seq == p.seq && r.Seq > 0:
		return p.last, nil
	case r.Seq != p.seq+1 || p.last.End:
		return reply, fmt.Errorf("pull %d does not follow pull %d", r.Seq, p.seq)
	case r.Seq == 1 && r.Outlined != "":
		p.sender = backup.NewSender(r.Outlined)
	}

	data, end, err := p.next()
	if err != nil {
		return reply, err
	}

	var hashList []byte
	if p.sender != nil {
		data, hashList = p.sender.Next(r.Wanted, data, end)
	}

	p.seq = r.Seq
	p.last = link.BackupReply{Status: link.AdminOK, Data: data, Outline: hashList, End: end && len(hashList) == 0}
	return p.last, nil
}
