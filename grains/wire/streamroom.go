package wire

import "sync"

// StreamRoom is the memory budget that the open iterators of one silo share. Streams (streams.go) reserves a full batch and
// the arguments for each, and refuses a new iterator that does not fit. Its methods may be called from any goroutine. A nil
// StreamRoom has no limit.
type StreamRoom struct {
	// Bytes is the limit. A principal that would hold at most a 64th of it may exceed it by a quarter, so that heavy readers
	// do not lock others out. It does not change once the room is used.
	Bytes int64

	mu    sync.Mutex
	taken int64
	by    *map[reader]int64 // a pointer, so that a StreamRoom can be compared
}

// reader is who has opened a stream: a principal, or the silos.
type reader struct {
	principal string
	client    bool
}

// Readers returns the principals that have a stream.
func (r *StreamRoom) Readers() (principals []string) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.by == nil {
		return nil
	}

	for one := range *r.by {
		if one.client {
			principals = append(principals, one.principal)
		}
	}

	return principals
}

// IsRead says whether a principal has a stream.
//
// Deprecated: Silos no longer use it.
func (r *StreamRoom) IsRead(principal string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.by == nil {
		return false
	}

	_, has := (*r.by)[reader{principal, true}]
	return has
}

// take reserves n bytes for a reader until give returns them. It reports false if they do not fit.
func (r *StreamRoom) take(who reader, n int64) bool {
	if r == nil {
		return true
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	if r.by == nil {
		r.by = &map[reader]int64{}
	}

	most := r.Bytes
	by := *r.by
	if by[who]+n <= r.Bytes/64 {
		most += r.Bytes / 4
	}

	if r.taken+n > most {
		return false
	}

	r.taken += n
	by[who] += n
	return true
}

func (r *StreamRoom) give(who reader, n int64) {
	if r == nil {
		return
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	r.taken -= n
	by := *r.by
	by[who] -= n

	if by[who] == 0 {
		delete(by, who)
	}
}

// plenty says whether half of the room is free.
func (r *StreamRoom) plenty() bool { return r == nil || r.Taken() <= r.Bytes/2 }

// Taken is how many bytes are taken.
func (r *StreamRoom) Taken() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.taken
}
