package wire

import "sync"

// StreamRoom is what the open streams of a silo may take together: each counts for a full batch and its arguments.
// Its methods may be called from any goroutine; of a nil room there is always enough.
type StreamRoom struct {
	// Bytes is the most, but a quarter more is kept for principals that have less than a 64th. It does not change once the
	// room is used.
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

// IsRead says whether a principal has a stream.
func (r *StreamRoom) IsRead(principal string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.by == nil {
		return false
	}
	_, has := (*r.by)[reader{principal, true}]
	return has
}

// take says whether there was room for n bytes, which are taken until give.
func (r *StreamRoom) take(who reader, n int64) bool {
	if r == nil {
		return true
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.by == nil {
		r.by = &map[reader]int64{}
	}
	most, by := r.Bytes, *r.by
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
	if by[who] -= n; by[who] == 0 {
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
