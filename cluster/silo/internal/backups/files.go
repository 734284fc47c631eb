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

// This file lets a backup pull the bytes of stored files (package grains/files). They are not captured: each is read from
// the provider when it is pulled, and is not removed while a capture exists.

// Capturing says whether this silo has a capture. The bytes of files stay meanwhile, because it may have their records.
func (s *Backups) Capturing() bool {
	s.captures.mu.Lock()
	defer s.captures.mu.Unlock()
	return s.captures.now != nil
}

// describeFiles completes the answer to link.BackupCapture.
func (s *Backups) describeFiles(r *link.BackupRequest, reply *link.BackupReply) error {
	reply.Files, reply.Stores = s.Files.Storage.IsUsed(), s.Files.Host != nil
	if reply.Files && !r.KnowsFiles {
		return errors.New("the cluster has stored files, which this backup would lack: take it with a siloctl of the silos' build")
	}
	return nil
}

// pullFile answers link.BackupFile.
func (s *Backups) pullFile(r *link.BackupRequest) (*link.BackupReply, error) {
	p := s.captures.file(r, func(ctx context.Context, to io.Writer) error {
		switch err := s.Files.Storage.BackUp(ctx, to, r.File); {
		case err == nil, errors.Is(err, fs.ErrNotExist): // The puller notices missing bytes by the hash, unless the file is empty.
			return nil
		case errors.Is(err, files.ErrUnreadable):
			s.Self.Log.Warn("a backup leaves out a file that cannot be read", "name", r.File, "error", err)
			return nil
		default:
			// The puller recognizes the prefix. The cause is not wrapped, because a part takes any io.EOF for its end.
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

// file returns the part with the bytes of a file, nil if the capture is gone. The first pull makes it.
func (b *captures) file(r *link.BackupRequest, write func(context.Context, io.Writer) error) *part {
	b.mu.Lock()
	defer b.mu.Unlock()

	c := b.now
	if c == nil || c.id != r.Backup || !c.stayed {
		return nil
	}

	c.idle.Reset(BackupIdle)
	if c.files[r.File] == nil && r.Seq == 1 {
		c.files[r.File] = withEmptyEnd(c.writingLazily(func(to io.Writer) error { return write(c.life, to) }))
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

	if b.now != nil && b.now.id == r.Backup {
		delete(b.now.files, r.File)
		if succeeded && r.Seq > 1 {
			b.now.lastPulls[r.File] = r.Seq
		}
	}
}
