package natsstream

import (
	"cmp"
	"context"
	"encoding/binary"
	"slices"
	"time"
)

// This file records deleted events in the middle of a stream. When the event before them expires, the stream's first sequence
// jumps past them too, and a reader could mistake them for expired events. So a deletion lists its events, and the deletionRecord
// keeps them as holes. The list is bounded. A hole that is missing from it hides no expiry: a reader that meets it is told that
// the events have expired or were deleted.

// maxHoles limits the size of a stream's ledger record (timeline.go), which is written every few seconds. maxListed limits how
// many events of its key a deletion reads.
const maxHoles, maxListed = 1024, 1 << 16

// hole is the half-open range of sequences [from, to).
type hole struct{ from, to uint64 }

// holes is an encoded list of holes, which are sorted and not adjacent. Each bound is a varint of its distance from the previous
// bound.
type holes []byte

func (b holes) decode() (list []hole) {
	for offset := uint64(0); ; {
		gap, n := binary.Uvarint(b)
		length, m := binary.Uvarint(b[max(n, 0):])
		if n <= 0 || m <= 0 {
			return list
		}

		list = append(list, hole{offset + gap, offset + gap + length})
		offset = offset + gap + length
		b = b[n+m:]
	}
}

// with returns b merged with more, without the holes that end before the sequence first. Beyond maxHoles it keeps the longest
// holes.
func (b holes) with(more []hole, first uint64) (next holes) {
	inOrder := func(x, y hole) int { return cmp.Compare(x.from, y.from) }
	var merged []hole
	for _, h := range slices.SortedFunc(slices.Values(append(b.decode(), more...)), inOrder) {
		if last := len(merged) - 1; last >= 0 && h.from <= merged[last].to {
			merged[last].to = max(merged[last].to, h.to)
		} else {
			merged = append(merged, h)
		}
	}

	merged = slices.DeleteFunc(merged, func(h hole) bool { return h.to < first })
	if len(merged) > maxHoles {
		slices.SortStableFunc(merged, func(x, y hole) int { return cmp.Compare(y.to-y.from, x.to-x.from) })
		merged = slices.SortedFunc(slices.Values(merged[:maxHoles]), inOrder)
	}

	var offset uint64
	for _, h := range merged {
		next = binary.AppendUvarint(binary.AppendUvarint(next, h.from-offset), h.to-h.from)
		offset = h.to
	}

	return next
}

// start returns where the deleted events right before a sequence begin. Without any it returns that sequence.
func (b holes) start(sequence uint64) uint64 {
	for _, h := range b.decode() {
		if h.from < sequence && sequence <= h.to {
			return h.from
		}
	}

	return sequence
}

// listing is the list of holes of one deletion, which its attempts share.
type listing struct {
	generation int
	last       uint64
	holes      []hole
	complete   bool // whether holes covers all events of the key
}

// holesOf returns a hole for each event of a subject, up to the sequence last. It uses at most half of the remaining time, and
// leaves the rest for the deletion.
func (l *log) holesOf(ctx context.Context, stream, subject string, last uint64) (list []hole, complete bool) {
	if deadline, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)/2)
		defer cancel()
	}

	l.eachEvent(ctx, stream, subject, 1, func(_ string, sequence uint64) bool {
		if sequence < last {
			list = append(list, hole{sequence, sequence + 1})
		}
		complete = sequence >= last
		return !complete && len(list) < maxListed
	})

	return append(list, hole{last, last + 1}), complete
}
