package crdt

import (
	"encoding/binary"
	"math"
)

// This file encodes a Context as one row for each actor. A row has two varints for each run: the gap before it, and its
// length minus 1. The file also has the helpers with which all decoders read rows.

// Append appends the canonical encoding of c, message Context of crdt.proto: a few bytes for each run.
func (c *Context) Append(b []byte) []byte {
	runs := c.runList()
	for len(runs) > 0 {
		n := 1
		for n < len(runs) && runs[n].Actor == runs[0].Actor {
			n++
		}

		actorRuns := runs[:n]
		runs = runs[n:]

		b = appendNested(b, 1, func(b []byte) []byte {
			b = appendUint(b, 1, uint64(actorRuns[0].Actor))
			return appendNested(b, 2, func(b []byte) []byte {
				var prevEnd uint64 // Runs are at least one dot apart, so each gap after the first is stored minus 1
				for i, r := range actorRuns {
					gap := r.From - prevEnd - 1
					if i > 0 {
						gap--
					}

					b = appendPacked(b, gap)
					b = appendPacked(b, r.To-r.From)
					prevEnd = r.To
				}

				return b
			})
		})
	}

	return b
}

// DecodeContext decodes a context from all of b. Memory stays within 12 times len(b). Invalid input returns a *DecodeError.
func DecodeContext(b []byte) (Context, error) { return decodeContext(nil, b) }

// decodeContext is like DecodeContext, but stores the runs in buffer, an empty slice, as long as they fit.
func decodeContext(buffer []Run, b []byte) (Context, error) {
	c := Context{runs: buffer}
	r := reader{message: "Context", b: b}
	var last Actor
	for r.repeated(1) {
		row := reader{message: "Context.Row", b: r.bytes()}
		if r.err != nil {
			break
		}

		actor := row.actor(last)
		packed := row.packed(2, "Context.Row.runs")
		if len(packed.b) == 0 {
			row.fail("no runs")
		}

		var prevEnd uint64
		for first := true; packed.err == nil && packed.off < len(packed.b); first = false {
			from := packed.sum(packed.sum(prevEnd, packed.varint()), 1)
			if !first {
				from = packed.sum(from, 1)
			}

			to := packed.sum(from, packed.varint())
			if packed.err == nil {
				c.runs = ensureCapacity(&r, c.runs, func() int {
					return (countVarints(packed.b[packed.off:]) + r.countAhead(func(row []byte) int { return countVarints(row) - rowHeaderVarints })) / 2
				})
				c.runs = append(c.runs, Run{actor, from, to})
			}

			prevEnd = to
		}

		row.inner(&packed)
		r.inner(&row)
		last = actor
	}

	return finished(&r, c)
}

// actor reads field 1 as an actor above last.
func (r *reader) actor(last Actor) Actor {
	if !r.required(1, "the replica id") {
		return 0
	}

	a := Actor(r.uint())
	if r.err == nil && a <= last {
		r.fail("replica id %d after %d", a, last)
	}

	return a
}

// packed opens field num, which must come next, as packed varints.
func (r *reader) packed(num int32, message string) reader {
	if !r.next() || int32(r.num) != num {
		r.fail("field %d is missing", num)
		return reader{message: message}
	}
	return reader{message: message, b: r.bytes()}
}

// inner finishes the reader of a nested message. If that reader has failed, or has bytes left, r fails too.
func (r *reader) inner(in *reader) {
	if err := in.finish(); err != nil {
		r.failWith(err, "inner message")
	}
}

// sum adds two counters, and fails on overflow.
func (r *reader) sum(a, b uint64) uint64 {
	if a > math.MaxUint64-b {
		r.fail("counter overflow")
		return a
	}
	return a + b
}

func appendPacked(b []byte, v uint64) []byte { return binary.AppendUvarint(b, v) }
