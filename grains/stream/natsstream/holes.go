package natsstream

import (
	"cmp"
	"context"
	"encoding/binary"
	"slices"
	"time"
)

// This file records deleted events in the middle of a stream. When the event before them expires, the stream's first
// sequence jumps past them too, and a reader could take them for expired. So a deletion lists its events, and the
// deletionNote keeps them as holes. The list is bounded. A hole that is missing from it hides no expiry: a reader that meets
// it is told that the events have expired or were deleted.

// mostHoles bounds the record of a stream, which is written every few seconds. mostListed bounds what a deletion reads of its key.
const mostHoles, mostListed = 1024, 1 << 16

// hole is the sequences from from up to, but not including, to.
type hole struct{ from, to uint64 }

// holes are in order, and do not touch. Each bound is a varint of its distance from the one before.
type holes []byte

func (b holes) decode() (all []hole) {
	for at := uint64(0); ; {
		gap, n := binary.Uvarint(b)
		length, m := binary.Uvarint(b[max(n, 0):])
		if n <= 0 || m <= 0 {
			return all
		}

		all = append(all, hole{at + gap, at + gap + length})
		at = at + gap + length
		b = b[n+m:]
	}
}

// with returns b merged with more, without the holes that end before the sequence first. Beyond mostHoles it keeps the
// longest.
func (b holes) with(more []hole, first uint64) (next holes) {
	inOrder := func(x, y hole) int { return cmp.Compare(x.from, y.from) }
	var all []hole
	for _, h := range slices.SortedFunc(slices.Values(append(b.decode(), more...)), inOrder) {
		if last := len(all) - 1; last >= 0 && h.from <= all[last].to {
			all[last].to = max(all[last].to, h.to)
		} else {
			all = append(all, h)
		}
	}

	all = slices.DeleteFunc(all, func(h hole) bool { return h.to < first })
	if len(all) > mostHoles {
		slices.SortStableFunc(all, func(x, y hole) int { return cmp.Compare(y.to-y.from, x.to-x.from) })
		all = slices.SortedFunc(slices.Values(all[:mostHoles]), inOrder)
	}

	var at uint64
	for _, h := range all {
		next = binary.AppendUvarint(binary.AppendUvarint(next, h.from-at), h.to-h.from)
		at = h.to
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

// listing is the holes of one deletion, which its tries share.
type listing struct {
	turn  int
	last  uint64
	holes []hole
	whole bool // holes has all events of the key
}

// holesOf returns a hole for each event of a subject, up to its last. It leaves half of the time to the deletion.
func (l *log) holesOf(ctx context.Context, stream, subject string, last uint64) (all []hole, whole bool) {
	if end, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(end)/2)
		defer cancel()
	}

	l.eachEvent(ctx, stream, subject, 1, func(_ string, sequence uint64) bool {
		if sequence < last {
			all = append(all, hole{sequence, sequence + 1})
		}
		whole = sequence >= last
		return !whole && len(all) < mostListed
	})

	return append(all, hole{last, last + 1}), whole
}
