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
// memory. Each change rewrites the whole file atomically, in bolt's format (log_boltfile.go) and with a checksum. openLog gives
// it to raft-wal, which calls it.

// The file and its buckets are those of raft-wal's own store, which release 0.1 uses. Only sumBucket is added here: it holds the
// id of the last bolt transaction, and a checksum of the other buckets. Release 0.1 does not update that bucket when it writes,
// so the checksum is verified only if its id is that of the file's last transaction.
const (
	metaFile = "wal-meta.db"
	// metaLimit is the maximum size of the file. The names of all of a log's files need far less.
	metaLimit = 16 << 20

	stateBucket = "wal-meta"
	stateKey    = "m"
	voteBucket  = "stable"
	sumBucket   = "martinelli"
	sumKey      = "sum"

	voteTermKey  = "LastVoteTerm"
	candidateKey = "LastVoteCand"
)

// metaStore is where the log keeps the list of its files, and where raft keeps its term and its vote. Each change replaces the
// file. It implements types.MetaStore.
type metaStore struct {
	fsys      disk.FS
	onFailure func(error) // called when a change could not be written; nil: only the caller gets the error

	mu          sync.Mutex
	path        string
	contents    buckets
	txID        uint64 // the id of the file's last bolt transaction; 0 if there is no file
	pendingTerm []byte // the term of a vote whose candidate has not been set yet
}

// Load implements types.MetaStore.
func (m *metaStore) Load(dir string) (state types.PersistentState, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.path = m.fsys.PathJoin(dir, metaFile)
	m.contents, m.txID, err = m.read()
	if err != nil {
		return state, err
	}

	if b := m.contents[stateBucket][stateKey]; b != nil {
		err = json.Unmarshal(b, &state)
	}

	return state, err
}

func (m *metaStore) read() (buckets, uint64, error) {
	file, err := disk.Read(m.fsys, m.path, metaLimit)
	if errors.Is(err, fs.ErrNotExist) {
		names, err := m.fsys.List(m.fsys.PathDir(m.path))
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

// readMeta decodes and verifies a metadata file. It returns the contents, and the id of the last bolt transaction.
func readMeta(file []byte) (buckets, uint64, error) {
	contents, txID, err := decodeBolt(file)
	if err != nil {
		return nil, 0, fmt.Errorf("%s: %w", metaFile, err)
	}
	if contents[stateBucket] == nil || contents[voteBucket] == nil {
		return nil, 0, fmt.Errorf("%s lacks the list of the log's files, or the vote", metaFile)
	}
	if sum := contents[sumBucket][sumKey]; len(sum) == 16 && byteOrder.Uint64(sum) == txID && byteOrder.Uint64(sum[8:]) != metaChecksum(contents) {
		return nil, 0, fmt.Errorf("%s does not hold what was written: its checksum is wrong", metaFile)
	}

	return contents, txID, nil
}

// metaChecksum returns a checksum of the buckets that raft-wal and raft use.
func metaChecksum(contents buckets) uint64 {
	h := xxh3.New()
	for _, name := range []string{stateBucket, voteBucket} {
		for _, key := range slices.Sorted(maps.Keys(contents[name])) {
			_, _ = fmt.Fprintf(h, "%s %q %x\n", name, key, contents[name][key])
		}
	}

	return h.Sum64()
}

// set makes a change durable. A nil value removes its key. The caller holds mu.
func (m *metaStore) set(bucket string, values map[string][]byte) error {
	next := maps.Clone(m.contents)
	next[bucket] = maps.Clone(next[bucket])

	for key, value := range values {
		if value == nil {
			delete(next[bucket], key)
		} else {
			next[bucket][key] = slices.Clone(value)
		}
	}

	txID := m.txID + 1
	sum := byteOrder.AppendUint64(byteOrder.AppendUint64(nil, txID), metaChecksum(next))
	next[sumBucket] = map[string][]byte{sumKey: sum}

	if err := disk.Replace(m.fsys, m.path, encodeBolt(next, txID)); err != nil {
		if m.onFailure != nil {
			m.onFailure(err)
		}
		return err
	}

	m.contents = next
	m.txID = txID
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
	return slices.Clone(m.contents[voteBucket][string(key)]), nil
}

// SetStable implements types.MetaStore. Raft sets the term of a vote and then its candidate. Here the term is held in
// m.pendingTerm, and both are written in one change. Otherwise a crash between them would leave the new term with the previous
// candidate, which would then get the vote regardless of its log (hashicorp/raft issue 661).
func (m *metaStore) SetStable(key, value []byte) error {
	m.mu.Lock()
	defer m.mu.Unlock()

	values := map[string][]byte{string(key): value}
	switch {
	case string(key) == voteTermKey:
		m.pendingTerm = slices.Clone(value)
		return nil
	case string(key) == candidateKey && m.pendingTerm != nil:
		values[voteTermKey] = m.pendingTerm
		m.pendingTerm = nil
	}

	return m.set(voteBucket, values)
}

// Close implements io.Closer.
func (m *metaStore) Close() error { return nil }
