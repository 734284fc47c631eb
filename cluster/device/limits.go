package device

import (
	"cmp"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/crdt/meter"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Neither silos nor peers trust a device. Its lists are counted before they are decoded, so that a message takes memory in
// proportion to its bytes. Each limit is what the machine sends at most.

// list is the limit of a repeated field.
type list struct {
	number protowire.Number
	what   string
	most   int // elements
	least  int // bytes of each
}

var (
	releases      = list{3, "variables to release", MaxWants, 0}
	peerCounts    = list{11, "counts", MaxWants, 0}
	peerPrunes    = list{15, "prunes", MaxWants, 0}
	follows       = list{24, "prefixes", MaxPrefixes, 0}
	groupChanges  = list{1, "changes in a group", MaxGroup, 0}
	fetchWants    = list{3, "variables in a fetch", MaxWants, 0}
	handInChanges = list{6, "changes in a hand-in", MaxChanges, 0}
	shareDeltas   = list{2, "deltas in a share", MaxWants, 0}
	shareChanges  = list{7, "changes in a share", batchBytes/new(commit.Change).Size() + 1, 0}
	// A variable has a receipt for each opening that has written it. The name of an opening has ten bytes.
	shareReceipts = list{6, "receipts", 1 << 20, 10}
)

// count returns how many elements a message has.
func (l list) count(b []byte) (n int, err error) {
	err = wire.EachField(b, func(f wire.Field) error {
		if f.Number != l.number {
			return nil
		}

		n++
		if n > l.most {
			return f.Errorf("more than %d %s", l.most, l.what)
		}

		element, err := f.Bytes()
		if err == nil && len(element) < l.least {
			return f.Errorf("one of the %s has only %d bytes", l.what, len(element))
		}

		return err
	})

	return n, err
}

// roomFor checks the limit of a repeated field in the encoded message b, and grows all to fit its elements. The generated
// decoders call it through the makeRoom methods, before they read the message.
func roomFor[T any](all *[]T, b []byte, l list) error {
	n, err := l.count(b)
	if err == nil {
		*all = meter.Grow(nil, *all, n)
	}
	return err
}

func (m *Message) makeRoom(b []byte) error {
	_, err := follows.count(b)
	return cmp.Or(err, roomFor(&m.Release, b, releases), roomFor(&m.Counts, b, peerCounts), roomFor(&m.Prunes, b, peerPrunes))
}

func (g *Grouped) makeRoom(b []byte) error { return roomFor(&g.Changes, b, groupChanges) }

func (r *Fetch) makeRoom(b []byte) error { return roomFor(&r.Wants, b, fetchWants) }

func (s *Share) makeRoom(b []byte) error {
	return cmp.Or(roomFor(&s.Deltas, b, shareDeltas), roomFor(&s.Receipts, b, shareReceipts), roomFor(&s.Changes, b, shareChanges))
}

func nameBytes(id wire.ID) int { return len(id.Kind()) + len(id.Key()) }

// decodeHandIn bounds the names too. A name travels once for many changes, and the answer may repeat it for each.
func decodeHandIn(b []byte) (h commit.HandIn, err error) {
	if !siloLinked {
		return h, errElsewhere
	}

	_, err = handInChanges.count(b)
	if err == nil {
		h, err = commit.DecodeHandIn(b)
	}

	names := 0
	for i := 0; i < len(h.Changes) && err == nil; i++ {
		n := nameBytes(h.Changes[i].Variable)
		names += n
		if n > maxName || names > batchBytes {
			err = fmt.Errorf("the name of a variable has more than %d bytes, or those of a hand-in more than %d", maxName, batchBytes)
		}
	}

	return h, err
}
