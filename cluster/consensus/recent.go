package consensus

import (
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
)

const (
	recentEntries = 256
	recentBytes   = 16 << 10 // of one entry
	// Of larger entries the last few are kept, up to largeBytes each. Others are read from the disk.
	largeEntries = 4
	largeBytes   = 128 << 10
	smallEntry   = 512
)

// recent is the end of the log, in memory. Raft reads entries back soon after it has stored them: followers to apply
// them, and the leader to send them.
type recent struct {
	mu      sync.Mutex
	entries [recentEntries]raft.Log // by index; an index of 0 is a free place
	large   [largeEntries]raft.Log  // likewise
	block   []byte                  // is only appended to
}

// packed returns small data inside a block. Where it was allocated, each would keep a page of the heap in use.
func (r *recent) packed(data []byte) []byte {
	if len(data) == 0 || len(data) > smallEntry {
		return data
	}
	if len(data) > cap(r.block)-len(r.block) {
		r.block = make([]byte, 0, recentBytes)
	}
	r.block = append(r.block, data...)
	return slices.Clip(r.block[len(r.block)-len(data):])
}

func (r *recent) put(entries []*raft.Log) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, e := range entries[max(0, len(entries)-recentEntries):] {
		place, large := &r.entries[e.Index%recentEntries], &r.large[e.Index%largeEntries]
		*place, *large = raft.Log{}, raft.Log{}
		switch size := len(e.Data) + len(e.Extensions); {
		case !tuning.Get().RecentEntries:
		case size <= recentBytes:
			*place = *e
			place.Data = r.packed(e.Data)
		case size <= largeBytes:
			*large = *e
		}
	}
}

func (r *recent) get(index uint64, entry *raft.Log) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, e := range [...]*raft.Log{&r.entries[index%recentEntries], &r.large[index%largeEntries]} {
		if index != 0 && e.Index == index {
			*entry = *e
			return true
		}
	}
	return false
}

// drop forgets all: some entries are about to be removed, and others to take their indices.
func (r *recent) drop() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.entries, r.large = [recentEntries]raft.Log{}, [largeEntries]raft.Log{}
}
