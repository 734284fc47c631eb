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

// This file fetches what a node lacks when the scope of a link has grown. The node sends sums of hashes (compare). The
// neighbour answers with the hashes of the variables in the buckets that differ (offer). The node sends digests of the
// variables that differ (ask). The neighbour queues these as owed answers, and turns them into deltas when the link has room
// (sendOwed). Machine.take calls offer and ask as the records arrive.

const (
	perBucket  = 8 // variables
	maxBuckets = 1 << 20
	sumSize    = 8
)

// owedAnswer is an answer that is made only when its link has room. It is either the part of a variable that a digest lacks,
// or an echo of a barrier, which must not overtake the answers before it.
type owedAnswer struct {
	id     wire.ID
	digest []byte
	pieces [][]byte // that are still to be sent; nil before the first
	echo   *message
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

// compare sends the sums of this node's variables in a scope, and so begins to fetch what the neighbour has beyond them.
func (m *Machine) compare(l *link, s Scope) {
	variables := m.inScope(s)
	msg := message{Regions: s}
	for _, sum := range sumsOf(variables, min(1+len(variables)/perBucket, maxBuckets)) {
		msg.Sums = binary.LittleEndian.AppendUint64(msg.Sums, sum)
	}

	write(l, recordSums, msg)
}

// offer answers a neighbour's sums.
func (m *Machine) offer(l *link, s Scope, sums []byte) error {
	if len(sums) == 0 || len(sums)%sumSize != 0 {
		return fmt.Errorf("%w: sums of %d bytes", spanning.ErrMalformed, len(sums))
	}

	variables := m.inScope(s.intersect(l.State.scope))
	ours := sumsOf(variables, len(sums)/sumSize)
	offers := batch{link: l, kind: recordOffers}
	for _, v := range variables {
		switch bucket := bucketOf(v.id, len(ours)); binary.LittleEndian.Uint64(sums[bucket*sumSize:]) {
		case ours[bucket]: // the bucket is equal at both ends
		case 0: // the neighbour has nothing there, so it gets the whole state without an offer
			l.State.owed = append(l.State.owed, owedAnswer{id: v.id})
		default:
			offers.add(item{ID: v.id, Hash: v.state.Hash()})
		}
	}

	offers.flush()
	return nil
}

// ask answers offers with a digest of each variable that differs. An empty digest asks for the whole state.
func (m *Machine) ask(l *link, offers []item) {
	digests := batch{link: l, kind: recordDigests}
	for _, o := range offers {
		switch v := m.find(o.ID); {
		// Nothing to ask for: the variable has left the scope meanwhile, or is equal.
		case !l.State.scope.Has(o.ID) || v != nil && v.state.Hash() == o.Hash:
		case v == nil || m.cfg.Kinds[o.ID.Kind()].Counter: // all rows, packed, are shorter than a digest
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

// sendOwed writes the owed answers in order, while less than pieceSize waits on the link.
func (m *Machine) sendOwed(l *link) {
	n := &l.State
	deltas := batch{link: l, kind: recordDeltas}
	for len(n.owed) > 0 && l.Backlog() < pieceSize {
		d := &n.owed[0]
		if d.echo != nil {
			deltas.flush()
			write(l, recordEcho, *d.echo)
		} else if d.pieces == nil {
			d.pieces = m.lacking(n, d.id, d.digest)
		}

		if len(d.pieces) > 0 {
			deltas.addDelta(m.itemOf(n, d.id, d.pieces[0]), m.entries(d.id, d.pieces[0]))
			d.pieces = d.pieces[1:]
		}

		if len(d.pieces) == 0 {
			*d, n.owed = owedAnswer{}, n.owed[1:]
		}
	}

	deltas.flush()
	if len(n.owed) == 0 {
		n.owed = nil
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

// entries weighs a delta, for statistics.
func (m *Machine) entries(id wire.ID, delta []byte) int {
	switch {
	case m.cfg.Kinds[id.Kind()].Counter:
		return len(spanning.RowsOf(delta, 0))
	case m.cfg.Entries != nil:
		return m.cfg.Entries(id.Kind(), delta)
	}

	return 1
}

// lacking returns the pieces of a variable that a neighbour with that digest lacks.
func (m *Machine) lacking(n *neighbour, id wire.ID, digest []byte) [][]byte {
	v := m.find(id)
	if v == nil || !n.scope.Has(id) {
		return nil
	}

	pieces, err := piecesOf(v.state, digest)
	if err != nil {
		n.unreadable(id, err)
	}

	return pieces
}

// piecesOf returns what a digest lacks of a state.
func piecesOf(state wire.Object, digest []byte) (pieces [][]byte, err error) {
	err = guarded(func() error {
		if len(digest) == 0 {
			if whole := state.State(); len(whole) <= pieceSize {
				pieces = [][]byte{whole}
				return nil
			}
		}

		all, err := state.Pieces(digest, pieceSize)
		if err == nil {
			pieces = slices.Collect(all)
		}

		return err
	})

	return pieces, err
}

func (n *neighbour) unreadable(id wire.ID, err error) {
	n.trouble(id.Kind(), fmt.Errorf("this build cannot read what a neighbour has of variable %.200v: %w: run the same build on both", id, err))
}
