package spread

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/cluster/internal/spanning"
	"github.com/martinelli-go/martinelli/cluster/overlay/deltasync"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file fetches the data that a node lacks when the scope of a link (the set of variables that it carries) has grown. The node
// divides its variables into hash buckets, and sends the sum of the hashes in each (compare). The neighbour answers with the hashes
// of the variables in the buckets that differ (sendHashes). The node sends digests of the variables that differ (sendDigests):
// summaries from which the neighbour can compute what the node lacks. The neighbour queues these as pending answers, and turns them
// into deltas when the link has capacity (sendPending). Machine.handleRecord calls sendHashes and sendDigests as the records
// arrive.

const (
	variablesPerBucket = 8
	maxBuckets         = 1 << 20
	sumSize            = 8
)

// pendingAnswer is an answer that is computed only when its link has capacity. It is either the part of a variable that a digest
// lacks, or a barrier marker (which checks whether a node has caught up: see route.go), which must not overtake the answers before
// it.
type pendingAnswer struct {
	id     wire.ID
	digest []byte
	chunks [][]byte // the chunks that are still to be sent; nil until they are computed
	marker *message
}

func hashOf(id wire.ID, seed uint64) uint64 {
	return xxh3.HashStringSeed(id.Key(), xxh3.HashStringSeed(id.Kind(), seed))
}

func bucketOf(id wire.ID, buckets int) int { return int(hashOf(id, 0) % uint64(buckets)) }

func sumsOf(variables []*variable, buckets int) []uint64 {
	sums := make([]uint64, buckets)
	for _, v := range variables {
		sums[bucketOf(v.id, buckets)] += hashOf(v.id, v.state.Hash())
	}
	return sums
}

// compare sends the sums of this node's variables in a scope, which starts fetching the data that only the neighbour has.
func (m *Machine) compare(l *link, s Scope) {
	variables := m.inScope(s)
	msg := message{Regions: s}
	for _, sum := range sumsOf(variables, min(1+len(variables)/variablesPerBucket, maxBuckets)) {
		msg.Sums = binary.LittleEndian.AppendUint64(msg.Sums, sum)
	}

	write(l, recordSums, msg)
}

// sendHashes answers a neighbour's sums.
func (m *Machine) sendHashes(l *link, s Scope, sums []byte) error {
	if len(sums) == 0 || len(sums)%sumSize != 0 {
		return fmt.Errorf("%w: sums of %d bytes", spanning.ErrMalformed, len(sums))
	}

	variables := m.inScope(s.intersect(l.State.scope))
	ours := sumsOf(variables, len(sums)/sumSize)
	hashes := batch{link: l, kind: recordHashes}
	for _, v := range variables {
		switch bucket := bucketOf(v.id, len(ours)); binary.LittleEndian.Uint64(sums[bucket*sumSize:]) {
		case ours[bucket]: // the bucket is equal at both ends
		case 0: // the neighbour has nothing there, so it gets the whole state without a comparison of hashes
			l.State.pending = append(l.State.pending, pendingAnswer{id: v.id})
		default:
			hashes.add(item{ID: v.id, Hash: v.state.Hash()})
		}
	}

	hashes.flush()
	return nil
}

// sendDigests answers a neighbour's hashes with a digest of each variable that differs. An empty digest asks for the whole state.
func (m *Machine) sendDigests(l *link, hashes []item) {
	digests := batch{link: l, kind: recordDigests}
	for _, o := range hashes {
		switch v := m.find(o.ID); {
		// Nothing to ask for: the variable has left the scope meanwhile, or is equal.
		case !l.State.scope.Has(o.ID) || v != nil && v.state.Hash() == o.Hash:
		case v == nil || m.cfg.Kinds[o.ID.Kind()].Counter: // all replicas' counts, packed, are shorter than a digest
			digests.add(item{ID: o.ID})
		default:
			digest := v.state.Digest()
			if len(digest) > spanning.MaxRecord/2 {
				digest = nil
			}
			digests.add(item{ID: o.ID, Data: digest})
		}
	}

	digests.flush()
}

// sendPending writes the pending answers in order, while the link's backlog is less than chunkSize.
func (m *Machine) sendPending(l *link) {
	n := &l.State
	deltas := batch{link: l, kind: recordDeltas}
	for len(n.pending) > 0 && l.Backlog() < chunkSize {
		answer := &n.pending[0]
		if answer.marker != nil {
			deltas.flush()
			write(l, recordMarker, *answer.marker)
		} else if answer.chunks == nil {
			answer.chunks = m.missingChunks(n, answer.id, answer.digest)
		}

		if len(answer.chunks) > 0 {
			deltas.addDelta(m.itemOf(n, answer.id, answer.chunks[0]), m.entries(answer.id, answer.chunks[0]))
			answer.chunks = answer.chunks[1:]
		}

		if len(answer.chunks) == 0 {
			*answer, n.pending = pendingAnswer{}, n.pending[1:]
		}
	}

	deltas.flush()
	if len(n.pending) == 0 {
		n.pending = nil
	}
}

// itemOf wraps a delta for a link. Packing a counter changes the table of the link's packer, so the item must then be
// written.
func (m *Machine) itemOf(n *neighbour, id wire.ID, delta []byte) item {
	if m.cfg.Kinds[id.Kind()].Counter && m.cfg.Mode != deltasync.State {
		return item{ID: id, Packed: n.packer.Pack(nil, spanning.RowsOf(delta, 0))}
	}
	return item{ID: id, Data: delta}
}

// entries returns how many entries a delta counts as in the statistics.
func (m *Machine) entries(id wire.ID, delta []byte) int {
	switch {
	case m.cfg.Kinds[id.Kind()].Counter:
		return len(spanning.RowsOf(delta, 0))
	case m.cfg.Entries != nil:
		return m.cfg.Entries(id.Kind(), delta)
	}

	return 1
}

// missingChunks returns the chunks of a variable that a neighbour with that digest lacks.
func (m *Machine) missingChunks(n *neighbour, id wire.ID, digest []byte) [][]byte {
	v := m.find(id)
	if v == nil || !n.scope.Has(id) {
		return nil
	}

	chunks, err := chunksOf(v.state, digest)
	if err != nil {
		n.warnUnreadable(id, err)
	}

	return chunks
}

// chunksOf returns the part of a state that a digest lacks, split into chunks.
func chunksOf(state wire.Object, digest []byte) (chunks [][]byte, err error) {
	err = catchPanic(func() error {
		if len(digest) == 0 {
			if whole := state.State(); len(whole) <= chunkSize {
				chunks = [][]byte{whole}
				return nil
			}
		}

		all, err := state.Pieces(digest, chunkSize)
		if err == nil {
			chunks = slices.Collect(all)
		}

		return err
	})

	return chunks, err
}

func (n *neighbour) warnUnreadable(id wire.ID, err error) {
	n.setWarning(id.Kind(), fmt.Errorf("this build cannot read what a neighbour has of variable %.200v: %w: run the same build on both", id, err))
}
