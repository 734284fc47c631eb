package backups

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/martinelli-go/martinelli/cluster/link"
)

// This file adds the events of streams to a backup, if the silos run the event servers themselves. Preparing them may take
// minutes, so it happens on a goroutine before any ledger is paused. The backup's client repeats link.BackupPrepare until the
// reply's field End is set. captureAt later adds the events to the capture, which is the set of snapshots that this silo takes
// for the backup.

// archiver is an event log that the silos store themselves. One silo writes it into a backup.
type archiver interface {
	// Prepare may take minutes. Its context lasts as long as the backup. The returned function capture is called while the
	// ledgers are paused, once per attempt. write is called afterwards, for the last capture.
	Prepare(ctx context.Context) (capture func(context.Context) (write func(io.Writer) error, err error), err error)
}

// archive is the preparation of the events for one backup.
type archive struct {
	id        uint64
	cancel    func()
	idleTimer *time.Timer
	done      chan struct{} // closed when capture and err are set

	capture func(context.Context) (func(io.Writer) error, error)
	err     error
}

// prepareArchive answers link.BackupPrepare.
func (s *Backups) prepareArchive(ctx context.Context, id uint64, reply *link.BackupReply) error {
	log, ok := s.Events.(archiver)
	reply.Archives = ok
	if !ok {
		return nil
	}

	a := s.captures.prepare(s.Life.Context(), id, log)
	select {
	case <-a.done:
		reply.End = true
		if a.err != nil {
			s.captures.forgetArchive(a)
		}
		return a.err
	case <-time.After(replyTimeout):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// prepare returns the archive of a backup, and begins it if necessary. It ends the archive of any other backup.
func (b *captures) prepare(ctx context.Context, id uint64, log archiver) *archive {
	b.mu.Lock()
	defer b.mu.Unlock()

	if a := b.useArchive(id); a != nil {
		return a
	}

	b.endArchive()
	a := &archive{id: id, done: make(chan struct{}), idleTimer: time.AfterFunc(BackupIdle, func() { b.end(id) })}
	ctx, a.cancel = context.WithCancel(ctx)
	b.archive = a
	go func() { // ends with ctx
		defer close(a.done)
		a.capture, a.err = log.Prepare(ctx)
	}()

	return a
}

// forgetArchive ends an archive that has failed, so that the next request tries again.
func (b *captures) forgetArchive(a *archive) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.archive == a {
		b.endArchive()
	}
}

// useArchive returns the archive of a backup, or nil, and resets its idle timer. The caller holds mu.
func (b *captures) useArchive(id uint64) *archive {
	if b.archive == nil || b.archive.id != id {
		return nil
	}
	b.archive.idleTimer.Reset(BackupIdle)
	return b.archive
}

// endArchive frees the prepared archive. The caller holds mu.
func (b *captures) endArchive() {
	if a := b.archive; a != nil {
		a.cancel()
		a.idleTimer.Stop()
		b.archive = nil
	}
}

// captureArchive adds the events to a capture, if this silo has prepared them.
func (b *captures) captureArchive(ctx context.Context, c *capture) error {
	b.mu.Lock()
	a := b.useArchive(c.id)
	b.mu.Unlock()

	if a == nil {
		return nil
	}

	select {
	case <-a.done:
	default:
		return errors.New("the events of streams are not prepared yet")
	}

	if a.err != nil {
		return nil // the backup is partial, and continues without the events
	}

	write, err := a.capture(ctx)
	if err == nil {
		c.parts[link.BackupStreams] = c.newLazyPart(write)
	}

	return err
}
