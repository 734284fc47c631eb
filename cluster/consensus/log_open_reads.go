package consensus

import "sync"

// Raft-wal replaces its list of the log's files whenever a file is added or removed. It keeps a removed file open only for the
// reads that use the last list that included the file. A read that began with an even older list can therefore find the file
// closed. An operating system file then fails with fs.ErrClosed, and raftLog.GetLog retries. An in-memory file would panic, so
// reads are counted.

// openReads counts the reads of one file, and delays its closing until they have ended.
type openReads struct {
	mu     sync.Mutex
	count  int
	closer func() error // nil while the file is open
}

// begin returns false if the file is closed. Otherwise the caller must call end.
func (r *openReads) begin() bool {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.closer != nil {
		return false
	}

	r.count++
	return true
}

func (r *openReads) end() {
	r.mu.Lock()
	r.count--
	last := r.count == 0
	closer := r.closer
	r.mu.Unlock()

	if last && closer != nil {
		_ = closer() // all that the file holds was synced
	}
}

// close refuses further reads. It calls closer, or leaves that to the last read in progress.
func (r *openReads) close(closer func() error) error {
	r.mu.Lock()
	idle := r.count == 0 && r.closer == nil
	r.closer = closer
	r.mu.Unlock()

	if !idle {
		return nil
	}

	return closer()
}
