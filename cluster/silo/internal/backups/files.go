package backups

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/files"
	"github.com/martinelli-go/martinelli/grains/files/seam"
)

// This file lets a backup pull the contents of stored files (package grains/files). They are not captured: each is read from the
// provider when it is pulled, and is not removed while a capture (the snapshots that this silo has taken for a backup) exists.

// Capturing reports whether this silo has a capture. The contents of files must not be removed meanwhile, because the capture may
// have their records.
func (s *Backups) Capturing() bool {
	s.captures.mu.Lock()
	defer s.captures.mu.Unlock()
	return s.captures.current != nil
}

// describeFiles completes the answer to link.BackupCapture. Files reports whether the cluster has stored files, and Stores
// whether this silo's build has a file store.
func (s *Backups) describeFiles(r *link.BackupRequest, reply *link.BackupReply) error {
	reply.Files, reply.Stores = s.Files.Storage.IsUsed(), s.Files.Host != nil
	if reply.Files && !r.KnowsFiles {
		return errors.New("the cluster has stored files, which this backup would lack: take it with a siloctl of the silos' build")
	}
	return nil
}

// pullFile answers link.BackupFile.
func (s *Backups) pullFile(r *link.BackupRequest) (*link.BackupReply, error) {
	p := s.captures.file(r, func(ctx context.Context, w io.Writer) error {
		switch err := s.Files.Storage.BackUp(ctx, w, r.File); {
		case err == nil, errors.Is(err, fs.ErrNotExist): // The backup's client notices missing bytes by the file's hash, unless the file is empty.
			return nil
		case errors.Is(err, files.ErrUnreadable):
			s.Self.Log.Warn("a backup leaves out a file that cannot be read", "name", r.File, "error", err)
			return nil
		default:
			// The backup's client recognizes the text of seam.ErrStorage at the start of the message. The cause is not wrapped,
			// because a part treats any io.EOF as its end.
			return fmt.Errorf("%w: %v", seam.ErrStorage, err)
		}
	})
	if p == nil {
		return nil, errors.New("this silo has nothing for that backup any more")
	}

	reply, err := p.answer(r)
	if err != nil || reply.End {
		s.captures.endFile(r, err == nil)
	}

	return &reply, err
}

// file returns the part with the contents of a file, or nil if the capture is gone. The first pull creates the part.
func (b *captures) file(r *link.BackupRequest, write func(context.Context, io.Writer) error) *part {
	b.mu.Lock()
	defer b.mu.Unlock()

	c := b.current
	if c == nil || c.id != r.Backup || !c.isConfirmed {
		return nil
	}

	c.idleTimer.Reset(BackupIdle)
	if c.files[r.File] == nil && r.Seq == 1 {
		c.files[r.File] = withEmptyEnd(c.newLazyPart(func(w io.Writer) error { return write(c.ctx, w) }))
	}

	if last, ended := c.lastPulls[r.File]; ended && c.files[r.File] == nil {
		return &part{seq: last, last: link.BackupReply{Status: link.AdminOK, End: true}}
	}

	return c.files[r.File]
}

// withEmptyEnd makes the last answer of a part empty, so that it can be repeated without keeping any bytes. A file that fits
// into the first answer needs no second one, because repeating that pull reads the file again.
func withEmptyEnd(p *part) *part {
	read := p.next
	p.next = func() ([]byte, bool, error) {
		data, end, err := read()
		return data, end && (p.seq == 0 || len(data) == 0), err
	}

	return p
}

// endFile frees the part of a file after its last pull.
func (b *captures) endFile(r *link.BackupRequest, succeeded bool) {
	b.mu.Lock()
	defer b.mu.Unlock()

	if b.current != nil && b.current.id == r.Backup {
		delete(b.current.files, r.File)
		if succeeded && r.Seq > 1 {
			b.current.lastPulls[r.File] = r.Seq
		}
	}
}
