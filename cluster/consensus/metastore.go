package consensus

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/hashicorp/raft-wal/types"
	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/cluster/disk"
)

// metaStore replaces raft-wal's own store of metadata: the list of the log's files, the term and the vote. It keeps them in
// memory. Each change rewrites the whole file atomically, in bolt's format (boltfile.go) and with a checksum. openLog gives
// it to raft-wal, which calls it.

// The file and its buckets are those of raft-wal's own store, which the first release uses. Only sumBucket is ours: it holds
// the number of the last change, and a checksum of the other buckets. The first release leaves that bucket alone when it
// writes. So the checksum counts only if its number is that of the file's last change.
const (
	metaFile = "wal-meta.db"
	// metaLimit is far more than the names of all files of a log take.
	metaLimit = 16 << 20

	stateBucket = "wal-meta"
	stateKey    = "m"
	voteBucket  = "stable"
	sumBucket   = "martinelli"
	sumKey      = "sum"

	voteTermKey  = "LastVoteTerm"
	candidateKey = "LastVoteCand"
)

// metaStore is where the log keeps the list of its files, and raft its term and its vote. Each change replaces the
// file. It implements types.MetaStore.
type metaStore struct {
	on     disk.FS
	failed func(error) // is told when a change could not be written; nil: only the caller gets the error

	mu     sync.Mutex
	path   string
	held   buckets
	change uint64 // the number of the file's last change; 0 without a file
	term   []byte // of a vote whose candidate is still to come
}

// Load implements types.MetaStore.
func (m *metaStore) Load(dir string) (state types.PersistentState, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.path = m.on.PathJoin(dir, metaFile)
	m.held, m.change, err = m.read()
	if err != nil {
		return state, err
	}

	if b := m.held[stateBucket][stateKey]; b != nil {
		err = json.Unmarshal(b, &state)
	}

	return state, err
}

func (m *metaStore) read() (buckets, uint64, error) {
	file, err := disk.Read(m.on, m.path, metaLimit)
	if errors.Is(err, fs.ErrNotExist) {
		names, err := m.on.List(m.on.PathDir(m.path))
		if i := slices.IndexFunc(names, func(name string) bool { return strings.HasSuffix(name, segmentSuffix) }); err == nil && i >= 0 {
			err = fmt.Errorf("%s is missing, and %s is there", metaFile, names[i]) // raft-wal would remove that file
		}
		return buckets{stateBucket: {}, voteBucket: {}}, 0, err
	}

	if err != nil {
		return nil, 0, err
	}

	return readMeta(file)
}

// readMeta returns what a file holds, and the number of its last change.
func readMeta(file []byte) (buckets, uint64, error) {
	held, change, err := decodeBolt(file)
	if err != nil {
		return nil, 0, fmt.Errorf("%s: %w", metaFile, err)
	}
	if held[stateBucket] == nil || held[voteBucket] == nil {
		return nil, 0, fmt.Errorf("%s lacks the list of the log's files, or the vote", metaFile)
	}
	if sum := held[sumBucket][sumKey]; len(sum) == 16 && order.Uint64(sum) == change && order.Uint64(sum[8:]) != sumOf(held) {
		return nil, 0, fmt.Errorf("%s does not hold what was written: its checksum is wrong", metaFile)
	}

	return held, change, nil
}

// sumOf is a checksum of what the log and raft keep.
func sumOf(held buckets) uint64 {
	h := xxh3.New()
	for _, name := range []string{stateBucket, voteBucket} {
		for _, key := range slices.Sorted(maps.Keys(held[name])) {
			_, _ = fmt.Fprintf(h, "%s %q %x\n", name, key, held[name][key])
		}
	}

	return h.Sum64()
}

// set makes a change durable. A nil value removes its key. The caller holds mu.
func (m *metaStore) set(bucket string, values map[string][]byte) error {
	next := maps.Clone(m.held)
	next[bucket] = maps.Clone(next[bucket])

	for key, value := range values {
		if value == nil {
			delete(next[bucket], key)
		} else {
			next[bucket][key] = slices.Clone(value)
		}
	}

	change := m.change + 1
	sum := order.AppendUint64(order.AppendUint64(nil, change), sumOf(next))
	next[sumBucket] = map[string][]byte{sumKey: sum}

	if err := disk.Replace(m.on, m.path, encodeBolt(next, change)); err != nil {
		if m.failed != nil {
			m.failed(err)
		}
		return err
	}

	m.held = next
	m.change = change
	return nil
}

// CommitState implements types.MetaStore.
func (m *metaStore) CommitState(state types.PersistentState) error {
	b, err := json.Marshal(state)
	if err != nil {
		return err
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	return m.set(stateBucket, map[string][]byte{stateKey: b})
}

// GetStable implements types.MetaStore.
func (m *metaStore) GetStable(key []byte) ([]byte, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.held[voteBucket][string(key)]), nil
}

// SetStable implements types.MetaStore. Raft sets the term of a vote and then its candidate. Here the term waits in m.term,
// and both are one change. Otherwise a crash between them would leave the new term with the previous candidate, which would
// then get the vote whatever its log (hashicorp/raft issue 661).
func (m *metaStore) SetStable(key, value []byte) error {
	m.mu.Lock()
	defer m.mu.Unlock()

	values := map[string][]byte{string(key): value}
	switch {
	case string(key) == voteTermKey:
		m.term = slices.Clone(value)
		return nil
	case string(key) == candidateKey && m.term != nil:
		values[voteTermKey] = m.term
		m.term = nil
	}

	return m.set(voteBucket, values)
}

// Close implements io.Closer.
func (m *metaStore) Close() error { return nil }
