package device

import (
	"cmp"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/crdt/meter"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Neither silos nor peers trust a device. The elements of its repeated fields are counted before they are decoded, so that the
// memory for a message is proportional to its size. Each limit is the maximum that a Machine sends.
//
// See doc.go for the terms that this file uses.

// listLimit is the limit of a repeated field.
type listLimit struct {
	number   protowire.Number
	label    string
	maxLen   int // the maximum number of elements
	minBytes int // the minimum size of each element
}

var (
	releases     = listLimit{3, "variables to release", MaxWants, 0}
	peerCounts   = listLimit{11, "counts", MaxWants, 0}
	peerPrunes   = listLimit{15, "prunes", MaxWants, 0}
	follows      = listLimit{24, "prefixes", MaxPrefixes, 0}
	groupChanges = listLimit{1, "changes in a group", MaxGroup, 0}
	fetchWants   = listLimit{3, "variables in a fetch", MaxWants, 0}
	pushChanges  = listLimit{6, "changes in a push", MaxChanges, 0}
	shareDeltas  = listLimit{2, "deltas in a share", MaxWants, 0}
	shareChanges = listLimit{7, "changes in a share", batchBytes/new(commit.Change).Size() + 1, 0}
	// A variable has a receipt for each opening that has written it. The name of an opening has ten bytes.
	shareReceipts = listLimit{6, "receipts", 1 << 20, 10}
)

// count returns the number of elements of the field in the encoded message b, and checks them against the limit.
func (l listLimit) count(b []byte) (n int, err error) {
	err = wire.EachField(b, func(f wire.Field) error {
		if f.Number != l.number {
			return nil
		}

		n++
		if n > l.maxLen {
			return f.Errorf("more than %d %s", l.maxLen, l.label)
		}

		element, err := f.Bytes()
		if err == nil && len(element) < l.minBytes {
			return f.Errorf("one of the %s has only %d bytes", l.label, len(element))
		}

		return err
	})

	return n, err
}

// reserve checks the limit of a repeated field in the encoded message b, and grows dest to fit its elements. The generated
// decoders call it through the preallocate methods, before they read the message.
func reserve[T any](dest *[]T, b []byte, l listLimit) error {
	n, err := l.count(b)
	if err == nil {
		*dest = meter.Grow(nil, *dest, n)
	}
	return err
}

// preallocate checks the limits of the repeated fields in the encoded message b, and preallocates their slices.
func (m *Message) preallocate(b []byte) error {
	_, err := follows.count(b)
	return cmp.Or(err, reserve(&m.Release, b, releases), reserve(&m.Counts, b, peerCounts), reserve(&m.Prunes, b, peerPrunes))
}

func (g *Grouped) preallocate(b []byte) error { return reserve(&g.Changes, b, groupChanges) }

func (r *Fetch) preallocate(b []byte) error { return reserve(&r.Wants, b, fetchWants) }

func (s *Share) preallocate(b []byte) error {
	return cmp.Or(reserve(&s.Deltas, b, shareDeltas), reserve(&s.Receipts, b, shareReceipts), reserve(&s.Changes, b, shareChanges))
}

func nameBytes(id wire.ID) int { return len(id.Kind()) + len(id.Key()) }

// decodeHandIn decodes a push, and also limits the size of its variable names. A name is sent once for many changes, but the
// answer may repeat it for each change.
func decodeHandIn(b []byte) (h commit.HandIn, err error) {
	if !siloLinked {
		return h, errMisplacedChange
	}

	_, err = pushChanges.count(b)
	if err == nil {
		h, err = commit.DecodeHandIn(b)
	}

	totalBytes := 0
	for i := 0; i < len(h.Changes) && err == nil; i++ {
		n := nameBytes(h.Changes[i].Variable)
		totalBytes += n
		if n > maxName || totalBytes > batchBytes {
			err = fmt.Errorf("the name of a variable has more than %d bytes, or those of a push more than %d", maxName, batchBytes)
		}
	}

	return h, err
}
