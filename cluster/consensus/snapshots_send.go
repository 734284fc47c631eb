package consensus

import (
	"bufio"
	"errors"
	"io"
	"maps"
	"time"

	"github.com/martinelli-go/martinelli/cluster/disk"
	"github.com/martinelli-go/martinelli/cluster/machine/faults"
)

// This file streams a snapshot to another replica, and receives it there (trackedSink.ReadFrom). A snapshot with files (see
// Checkpointer) may take long to send, and newer ones may be taken meanwhile. So diskSnapshots keeps the snapshot while a reader
// is open (pin, beginRemoval), and keeps the log after it for some time longer (limitForTransfers). snapshots_checkpoint.go has
// the format of the stream.

// snapshotReader reads a snapshot in the format in which it is sent to another replica. A local restore uses its state and its
// files directly instead.
type snapshotReader struct {
	store  *diskSnapshots
	meta   *snapshotMeta
	state  disk.File
	opened time.Time

	pipe       *io.PipeReader // nil until the first Read of a snapshot with files
	writerDone chan struct{}  // closed when the goroutine that writes to the pipe has ended
	complete   bool           // the snapshot was read to its end
	closed     bool
}

func (r *snapshotReader) dir() string { return r.store.path(r.meta.ID, filesDir) }

// Read returns the state alone for a snapshot without files. Otherwise a goroutine writes the list, the files and the state into
// a pipe. Each Read records in diskSnapshots.readers that the transfer is alive. A reader that stalls for too long is removed
// from that map by limitForTransfers, and fails.
func (r *snapshotReader) Read(b []byte) (int, error) {
	if len(r.meta.Files) == 0 {
		return r.state.Read(b)
	}

	if r.pipe == nil {
		var w *io.PipeWriter
		r.pipe, w = io.Pipe()
		r.writerDone = make(chan struct{})
		go func() {
			defer close(r.writerDone)

			err := r.send(w)
			// Unless the reader was closed, the disk failed or the snapshot is no longer pinned, a file is damaged. The FSM reads
			// the same files, so the replica must stop.
			if err != nil && !errors.Is(err, io.ErrClosedPipe) && !isDiskFailure(err) && r.renew() {
				r.store.onDamage(&Damaged{Dir: r.store.dir, Cause: err})
			}

			w.CloseWithError(err)
		}()
	}

	if !r.renew() {
		return 0, errSuperseded
	}

	n, err := r.pipe.Read(b)
	r.complete = err == io.EOF
	return n, err
}

// renew reports whether the snapshot is still pinned for the reader, and if so extends the pin.
func (r *snapshotReader) renew() bool {
	r.store.mu.Lock()
	defer r.store.mu.Unlock()

	_, pinned := r.store.readers[r]
	if pinned {
		r.store.readers[r] = time.Now()
	}

	return pinned
}

func (r *snapshotReader) send(w io.Writer) error {
	if _, err := w.Write(encodeFilesHeader(r.meta.Files)); err != nil {
		return err
	}

	for _, f := range r.meta.Files {
		if f.Omitted {
			continue
		}
		if err := f.send(w, r.store.fsys, r.dir()); err != nil {
			return err
		}
	}

	_, err := io.Copy(w, r.state)
	return err
}

const (
	// minCatchUpTime is the minimum time that a replica has to fetch the entries after a snapshot with files.
	minCatchUpTime = 10 * time.Second
	// stallTimeout is how long a transfer may stall before nothing is retained for it any more. Raft would wait for hours.
	stallTimeout = time.Minute
)

// Close may be called more than once, which raft does.
func (r *snapshotReader) Close() error {
	if r.closed {
		return nil
	}

	r.closed = true
	if r.pipe != nil {
		_ = r.pipe.Close()
		<-r.writerDone
	}

	r.store.mu.Lock()

	// After a complete transfer, keep the log for twice as long as the transfer took.
	if lastRead, pinned := r.store.readers[r]; pinned && r.complete {
		faults.Probe("raft/checkpoint-sent") // a coverage point for the simulator
		r.store.retainUntil[r.meta.Index] = time.Now().Add(max(minCatchUpTime, 2*lastRead.Sub(r.opened)))
	}
	delete(r.store.readers, r)
	r.store.mu.Unlock()

	return r.state.Close()
}

// limitForTransfers lowers the index up to which the log may be deleted. The log must stay from the oldest snapshot with files that is
// being sent, or was just sent. Otherwise the receiver would need the next snapshot too, and might never catch up.
func (s *diskSnapshots) limitForTransfers(index uint64) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()

	maps.DeleteFunc(s.retainUntil, func(_ uint64, until time.Time) bool { return time.Now().After(until) })
	maps.DeleteFunc(s.readers, func(_ *snapshotReader, lastRead time.Time) bool { return time.Since(lastRead) > stallTimeout })

	for sentIndex := range s.retainUntil {
		index = min(index, sentIndex-1) // raft compares logs by the snapshot's last entry
	}

	for r := range s.readers {
		index = min(index, r.meta.Index-1)
	}

	return index
}

// beginRemoval reports whether a snapshot may be removed, and if so prevents it from being opened.
func (s *diskSnapshots) beginRemoval(id string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	for r := range s.readers {
		if r.meta.ID == id {
			return false
		}
	}

	s.removing = id
	return true
}

// pin keeps the files of a snapshot until its reader is closed. It fails if reap is removing them (s.removing), or has already
// removed them (the Stat fails).
func (s *diskSnapshots) pin(r *snapshotReader) error {
	s.mu.Lock()
	beingRemoved := s.removing == r.meta.ID
	s.readers[r] = r.opened
	s.mu.Unlock()

	if beingRemoved {
		return errSuperseded
	}

	_, err := s.fsys.Stat(r.dir())
	return err
}

// ReadFrom receives a snapshot that another replica sends. Raft calls it through io.Copy.
func (s *trackedSink) ReadFrom(src io.Reader) (_ int64, err error) {
	counter := &byteCounter{r: src}
	r := bufio.NewReaderSize(counter, 1<<16)
	if sink, ok := s.SnapshotSink.(*diskSink); ok {
		sink.store.receivingIndex.Store(sink.meta.Index)
		sink.meta.Files, err = sink.store.receiveFiles(r, sink.filesDir())
	}

	if err == nil {
		_, err = r.WriteTo(s.SnapshotSink)
	}

	return counter.n, err
}
