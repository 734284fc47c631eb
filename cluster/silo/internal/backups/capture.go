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

// This file keeps a capture between the requests of a backup, and streams its parts. A goroutine writes each part into a
// pipe, and each pull reads the next chunk. Pulls are numbered, so one whose answer was lost can be repeated. A silo has one
// capture at most. It drops that when the backup ends, when another comes, or after BackupIdle without a pull.

const (
	// backupHold is how long blocks may wait for a backup's capture.
	backupHold = 2 * time.Second
	// BackupIdle is how long a capture is kept while nobody pulls from it.
	BackupIdle = 2 * time.Minute
	// BackupChunk is how many bytes are pulled at a time.
	BackupChunk = 256 << 10
	// answerTime is how long a request waits for slow work. It is then answered without a result, and comes again.
	answerTime = time.Second
)

// captured is what this silo has for one backup.
type captured struct {
	id      uint64
	pos     uint64 // of the ledger
	stayed  bool   // the ledger stayed there until all silos had captured theirs; nothing is pulled before
	release func() error
	idle    *time.Timer
	parts   map[link.BackupPart]*part
	files   map[string]*part // that are being pulled, by name
	writes  sync.WaitGroup   // of the parts
	life    context.Context  // ends when the capture is dropped
	cancel  func()

	lastPulls map[string]uint64 // the number of the last pull of each finished file that took several
}

// part is one stream of bytes of a capture. seq is the number of the last pull, and last its answer.
type part struct {
	mu     sync.Mutex
	from   *io.PipeReader
	seq    uint64
	last   link.BackupReply
	sender *backup.Sender // if the first pull has asked for outlines
	// next returns the next bytes. It may return none, and is then asked again.
	next func() (data []byte, end bool, err error)
}

// captures has the newest capture.
type captures struct {
	mu      sync.Mutex
	now     *captured
	archive *archive
	ended   bool
}

func (b *captures) put(c *captured) error {
	b.mu.Lock()
	defer b.mu.Unlock()

	err := b.drop()
	if b.ended {
		err = errors.New("the silo stops")
	}

	if err != nil {
		return errors.Join(err, c.drop())
	}

	c.idle = time.AfterFunc(BackupIdle, func() { b.end(c.id) })
	b.now = c
	return nil
}

// drop releases the newest capture; mu is held.
func (b *captures) drop() error {
	c := b.now
	if c == nil {
		return nil
	}

	b.now = nil
	c.idle.Stop()
	return c.drop()
}

// drop ends the goroutines that write the parts, and then releases the snapshots.
func (c *captured) drop() error {
	c.cancel()
	for _, p := range slices.AppendSeq(slices.Collect(maps.Values(c.parts)), maps.Values(c.files)) {
		p.from.CloseWithError(errors.New("the backup is over"))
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
	if b.now != nil && b.now.id == id {
		_ = b.drop() // of a snapshot in memory
	}
}

func (b *captures) close() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.ended = true
	b.endArchive()
	return b.drop()
}

var errNoCapture = errors.New("it has dropped what it had captured, perhaps because it is stopping: back up again")

// goOn decides whether a capture counts. held and upTo say whether the ledger's gate was still held when all silos had
// captured, and at which position. If the gate had opened before, the capture is dropped: what this silo applied since may
// be in the later capture of another silo.
func (b *captures) goOn(id, upTo uint64, held bool) (stayed bool, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()

	if b.now == nil || b.now.id != id {
		return false, errNoCapture // Without an error, the reply would be that of a build that lacks the field Stayed.
	}

	b.now.stayed = held && upTo == b.now.pos
	if !b.now.stayed {
		return false, errors.Join(errLate, b.drop())
	}

	return true, nil
}

// part returns a part of a capture that counts, or nil. It keeps the capture for another BackupIdle.
func (b *captures) part(id uint64, what link.BackupPart) *part {
	b.mu.Lock()
	defer b.mu.Unlock()

	if b.now == nil || b.now.id != id || !b.now.stayed {
		return nil
	}

	b.now.idle.Reset(BackupIdle)
	b.useArchive(id)
	return b.now.parts[what]
}

// writing has a part written by a goroutine, which ends with it, or when the capture is dropped.
func (c *captured) writing(write func(io.Writer) error) *part {
	from, to := io.Pipe()
	c.writes.Go(func() { to.CloseWithError(write(to)) })

	return &part{from: from, next: func() ([]byte, bool, error) {
		var b bytes.Buffer
		_, err := io.CopyN(&b, from, BackupChunk)
		if errors.Is(err, io.EOF) {
			return b.Bytes(), true, nil
		}

		return b.Bytes(), false, err
	}}
}

// writingLazily is writing for a part that costs much, and may stall. The work begins with the first pull. A pull that has
// waited for answerTime returns no bytes.
func (c *captured) writingLazily(write func(io.Writer) error) *part {
	type chunk struct {
		data []byte
		end  bool
		err  error
	}

	begin := make(chan struct{})
	p := c.writing(func(w io.Writer) error {
		select {
		case <-begin:
			return write(w)
		case <-c.life.Done():
			return context.Cause(c.life)
		}
	})

	read, want := p.next, sync.OnceFunc(func() { close(begin) })
	var coming chan chunk // one, so that the reader ends with the pipe; nil while nobody reads
	p.next = func() ([]byte, bool, error) {
		want()
		if coming == nil {
			coming = make(chan chunk, 1)
			go func(to chan<- chunk) {
				data, end, err := read()
				to <- chunk{data, end, err}
			}(coming)
		}

		select {
		case got := <-coming:
			coming = nil
			return got.data, got.end, got.err
		case <-time.After(answerTime):
			return nil, false, nil
		}
	}

	return p
}

// pull returns the next bytes of a part, or again the last ones.
func (p *part) pull(seq uint64) (data []byte, end bool, err error) {
	reply, err := p.answer(&link.BackupRequest{Seq: seq})
	return reply.Data, reply.End, err
}

// answer answers a pull. Pulls are numbered from 1, and the last one may be repeated.
//
// In an incremental backup the first pull asks for outlines. Each answer then has the outline of the next chunk, and the
// sections of the last chunk that the pull wants (r.Wanted). The part ends when no outline is left.
func (p *part) answer(r *link.BackupRequest) (reply link.BackupReply, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()

	switch {
	case r.Seq == p.seq && r.Seq > 0:
		return p.last, nil
	case r.Seq != p.seq+1 || p.last.End:
		return reply, fmt.Errorf("pull %d does not follow on %d", r.Seq, p.seq)
	case r.Seq == 1 && r.Outlined != "":
		p.sender = backup.NewSender(r.Outlined)
	}

	data, end, err := p.next()
	if err != nil {
		return reply, err
	}

	var outline []byte
	if p.sender != nil {
		data, outline = p.sender.Next(r.Wanted, data, end)
	}

	p.seq = r.Seq
	p.last = link.BackupReply{Status: link.AdminOK, Data: data, Outline: outline, End: end && len(outline) == 0}
	return p.last, nil
}
