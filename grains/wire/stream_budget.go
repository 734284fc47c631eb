package wire

import "sync"

// StreamRoom is the memory budget that the open iterators of one silo share. Streams (stream_registry.go) reserves a full batch and the
// arguments for each iterator, and refuses a new iterator that does not fit. Its methods may be called from any goroutine. A nil
// StreamRoom has no limit.
type StreamRoom struct {
	// Bytes is the limit. A principal that would hold at most a 64th of it may exceed it by a quarter, so that heavy readers do
	// not lock others out. Bytes must not change once the StreamRoom is in use.
	Bytes int64

	mu               sync.Mutex
	reservedBytes    int64
	reservedByReader *map[readerID]int64 // a pointer, so that a StreamRoom can be compared
}

// readerID identifies who opened a stream: a principal, or the silos.
type readerID struct {
	principal string
	client    bool
}

// Readers returns the principals that have an open iterator (a "stream" here).
func (r *StreamRoom) Readers() (principals []string) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.reservedByReader == nil {
		return nil
	}

	for reader := range *r.reservedByReader {
		if reader.client {
			principals = append(principals, reader.principal)
		}
	}

	return principals
}

// IsRead reports whether a principal has a stream.
//
// Deprecated: Silos no longer use it.
func (r *StreamRoom) IsRead(principal string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.reservedByReader == nil {
		return false
	}

	_, ok := (*r.reservedByReader)[readerID{principal, true}]
	return ok
}

// reserve reserves n bytes for a reader until release frees them. It returns false if they do not fit.
func (r *StreamRoom) reserve(reader readerID, n int64) bool {
	if r == nil {
		return true
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	if r.reservedByReader == nil {
		r.reservedByReader = &map[readerID]int64{}
	}

	limit := r.Bytes
	reservedByReader := *r.reservedByReader
	if reservedByReader[reader]+n <= r.Bytes/64 {
		limit += r.Bytes / 4
	}

	if r.reservedBytes+n > limit {
		return false
	}

	r.reservedBytes += n
	reservedByReader[reader] += n
	return true
}

func (r *StreamRoom) release(reader readerID, n int64) {
	if r == nil {
		return
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	r.reservedBytes -= n
	reservedByReader := *r.reservedByReader
	reservedByReader[reader] -= n

	if reservedByReader[reader] == 0 {
		delete(reservedByReader, reader)
	}
}

// isHalfFree reports whether at least half of the budget is free.
func (r *StreamRoom) isHalfFree() bool { return r == nil || r.Taken() <= r.Bytes/2 }

// Taken returns the number of reserved bytes.
func (r *StreamRoom) Taken() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.reservedBytes
}
