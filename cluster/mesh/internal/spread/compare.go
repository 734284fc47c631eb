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

const (
	perBucket  = 8 // variables
	maxBuckets = 1 << 20
	sumSize    = 8
)

// debt is an answer that is made when its link has room: what a digest lacks of a variable, or an echo.
type debt struct {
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

// compare begins to fetch what a neighbour has more.
func (m *Machine) compare(l *link, s Scope) {
	variables, msg := m.inScope(s), message{Regions: s}
	for _, sum := range sumsOf(variables, min(1+len(variables)/perBucket, maxBuckets)) {
		msg.Sums = binary.LittleEndian.AppendUint64(msg.Sums, sum)
	}
	write(l, recordSums, msg)
}

func (m *Machine) offer(l *link, s Scope, sums []byte) error {
	if len(sums) == 0 || len(sums)%sumSize != 0 {
		return fmt.Errorf("%w: sums of %d bytes", spanning.ErrMalformed, len(sums))
	}
	variables := m.inScope(s.intersect(l.State.scope))
	ours, offers := sumsOf(variables, len(sums)/sumSize), batch{link: l, kind: recordOffers}
	for _, v := range variables {
		switch bucket := bucketOf(v.id, len(ours)); binary.LittleEndian.Uint64(sums[bucket*sumSize:]) {
		case ours[bucket]:
		case 0: // the neighbour has nothing there
			l.State.owed = append(l.State.owed, debt{id: v.id})
		default:
			offers.add(item{ID: v.id, Hash: v.state.Hash()})
		}
	}
	offers.flush()
	return nil
}

func (m *Machine) ask(l *link, offers []item) {
	digests := batch{link: l, kind: recordDigests}
	for _, o := range offers {
		switch v := m.find(o.ID); {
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

// pay sends what is owed, while little waits on the link.
func (m *Machine) pay(l *link) {
	n, deltas := &l.State, batch{link: l, kind: recordDeltas}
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
			*d, n.owed = debt{}, n.owed[1:]
		}
	}
	if deltas.flush(); len(n.owed) == 0 {
		n.owed = nil
	}
}

func (m *Machine) itemOf(n *neighbour, id wire.ID, delta []byte) item {
	if m.cfg.Kinds[id.Kind()].Counter && m.cfg.Mode != deltasync.State {
		return item{ID: id, Packed: n.packer.Pack(nil, spanning.RowsOf(delta, 0))}
	}
	return item{ID: id, Data: delta}
}

func (m *Machine) entries(id wire.ID, delta []byte) int {
	switch {
	case m.cfg.Kinds[id.Kind()].Counter:
		return len(spanning.RowsOf(delta, 0))
	case m.cfg.Entries != nil:
		return m.cfg.Entries(id.Kind(), delta)
	}
	return 1
}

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
