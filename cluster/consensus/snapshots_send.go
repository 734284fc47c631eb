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

// This file streams a snapshot to another replica, and takes it in there (rosterSink.ReadFrom). A snapshot with files may
// take long to send, and newer ones may be taken meanwhile. So diskSnapshots keeps the snapshot while a reader is open
// (hold, condemn), and keeps the log after it for some time longer (needed). checkpoint.go has the format of the stream.

// snapshotReader reads a snapshot as it is sent to another replica. A restore takes its state and its files instead.
type snapshotReader struct {
	of     *diskSnapshots
	about  *aboutSnapshot
	state  disk.File
	opened time.Time

	sent   *io.PipeReader // nil until the first Read of a snapshot with files
	ended  chan struct{}  // closed when nothing writes to sent any more
	whole  bool           // it was read to its end
	closed bool
}

func (r *snapshotReader) dir() string { return r.of.path(r.about.ID, filesDir) }

// Read returns the state alone for a snapshot without files. Otherwise a goroutine writes the list, the files and the state
// into a pipe. Each Read notes in diskSnapshots.reading that the transfer is alive. A reader that stood still for too long
// has been dropped from there by needed, and fails.
func (r *snapshotReader) Read(b []byte) (int, error) {
	if len(r.about.Files) == 0 {
		return r.state.Read(b)
	}

	if r.sent == nil {
		var w *io.PipeWriter
		r.sent, w = io.Pipe()
		r.ended = make(chan struct{})
		go func() {
			defer close(r.ended)

			err := r.send(w)
			// Unless the reader was closed, the disk failed or the snapshot was given up, a file is damaged. The FSM
			// reads the same files, so the replica must stop.
			if err != nil && !errors.Is(err, io.ErrClosedPipe) && !refused(err) && r.renew() {
				r.of.damaged(&Damaged{Dir: r.of.dir, Cause: err})
			}

			w.CloseWithError(err)
		}()
	}

	if !r.renew() {
		return 0, errSuperseded
	}

	n, err := r.sent.Read(b)
	r.whole = err == io.EOF
	return n, err
}

// renew says whether the snapshot is still kept for the reader, and keeps it for longer.
func (r *snapshotReader) renew() bool {
	r.of.mu.Lock()
	defer r.of.mu.Unlock()

	_, held := r.of.reading[r]
	if held {
		r.of.reading[r] = time.Now()
	}

	return held
}

func (r *snapshotReader) send(w io.Writer) error {
	if _, err := w.Write(filesHead(r.about.Files)); err != nil {
		return err
	}

	for _, f := range r.about.Files {
		if f.Omitted {
			continue
		}
		if err := f.send(w, r.of.on, r.dir()); err != nil {
			return err
		}
	}

	_, err := io.Copy(w, r.state)
	return err
}

const (
	// catchUp is the least time that a replica has to fetch the entries after a snapshot with files.
	catchUp = 10 * time.Second
	// stuck is how long a transfer may stand still before nothing is kept for it. Raft would wait for hours.
	stuck = time.Minute
)

// Close may be called more than once, which raft does.
func (r *snapshotReader) Close() error {
	if r.closed {
		return nil
	}

	r.closed = true
	if r.sent != nil {
		_ = r.sent.Close()
		<-r.ended
	}

	r.of.mu.Lock()

	// After a complete transfer, keep the log for twice as long as the transfer took.
	if last, held := r.of.reading[r]; held && r.whole {
		faults.Probe("raft/checkpoint-sent")
		r.of.sent[r.about.Index] = time.Now().Add(max(catchUp, 2*last.Sub(r.opened)))
	}
	delete(r.of.reading, r)
	r.of.mu.Unlock()

	return r.state.Close()
}

// needed lowers the index up to which the log may be deleted. The log must stay from the oldest snapshot with files that is
// being sent, or was just sent. Otherwise the receiver would need the next snapshot too, and might never catch up.
func (s *diskSnapshots) needed(index uint64) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()

	maps.DeleteFunc(s.sent, func(_ uint64, until time.Time) bool { return time.Now().After(until) })
	maps.DeleteFunc(s.reading, func(_ *snapshotReader, last time.Time) bool { return time.Since(last) > stuck })

	for at := range s.sent {
		index = min(index, at-1) // raft compares logs by the snapshot's last entry
	}

	for r := range s.reading {
		index = min(index, r.about.Index-1)
	}

	return index
}

// condemn says whether a snapshot may be removed, and then keeps it from being opened.
func (s *diskSnapshots) condemn(id string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	for r := range s.reading {
		if r.about.ID == id {
			return false
		}
	}

	s.condemned = id
	return true
}

// hold keeps the files of a snapshot until its reader is closed. It fails if reap is removing them (condemned), or has done
// so (the Stat).
func (s *diskSnapshots) hold(r *snapshotReader) error {
	s.mu.Lock()
	gone := s.condemned == r.about.ID
	s.reading[r] = r.opened
	s.mu.Unlock()

	if gone {
		return errSuperseded
	}

	_, err := s.on.Stat(r.dir())
	return err
}

// ReadFrom takes a snapshot that another replica sends. Raft copies it by io.Copy.
func (s *rosterSink) ReadFrom(from io.Reader) (_ int64, err error) {
	whole := &counted{r: from}
	r := bufio.NewReaderSize(whole, 1<<16)
	if sink, ok := s.SnapshotSink.(*diskSink); ok {
		sink.of.fetching.Store(sink.about.Index)
		sink.about.Files, err = sink.of.receiveFiles(r, sink.filesDir())
	}

	if err == nil {
		_, err = r.WriteTo(s.SnapshotSink)
	}

	return whole.n, err
}
