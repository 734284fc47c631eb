package replica

import (
	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/grains/wire"
	"google.golang.org/protobuf/encoding/protowire"
)

// Every message is a protobuf message: the incarnation that it is meant for, the kinds that its keys
// name by position, and exactly one body.
const (
	fieldTo      = 1
	fieldKind    = 2
	fieldBatch   = 3
	fieldAck     = 4
	fieldSums    = 5
	fieldPages   = 6
	fieldDigests = 7
	fieldAnswers = 8
	// Neighbours whose builds do not compare by kind are not sent these.
	fieldTotals  = 9
	fieldUnequal = 10
	// Every message has fieldTrees, which older builds skip. Only who has sent it is sent notes and announcements.
	fieldTrees = 11
	fieldNote  = 12
)

// batch carries novelties of a stream: frames with the numbers first, first+1, …. The sender has nothing
// below base any more: it was acknowledged or left to repair.
type batch struct {
	stream, base, first uint64
	frames              []frame
}

// frame is one novelty. One without key is empty and marks the end of the sender's pass.
type frame struct {
	key   wire.ID
	delta []byte
	news  *news // nil: it travels along no tree
	lazy  bool  // only the id of its news is sent
}

// note is what changes trees. It belongs to no stream, and is not acknowledged.
type note struct {
	grafts   []uint64 // ids of announced news that the sender lacks
	prunes   []uint64 // roots whose news the sender gets from another neighbour
	settled  []uint64 // ids of the sender's own news that all its sharers have logged
	supplies []frame  // the answers to grafts
}

// sentSize is what a frame takes of a message, and size what it takes of a window.
func (f frame) sentSize() int {
	if f.lazy {
		return 9
	}
	return f.size()
}

func (f frame) mark() bool { return f.key.IsZero() && len(f.delta) == 0 && !f.lazy }

func (f frame) size() int {
	size := len(f.key.Kind()) + len(f.key.Key()) + len(f.delta) + 16
	if f.news != nil {
		size += 18
	}
	return size
}

// ack says that everything below next is durable at the receiver of the stream. If missing is not zero it
// has received something from until on and waits for what is before.
type ack struct {
	stream, next, missing, until uint64
	reach                        // older builds skip it
}

// totals asks which kinds differ: those whose sums are others, and, unless it is about only these, those that the other
// side shares and that are not among them.
type totals struct {
	id    uint64
	only  bool
	kinds []kindSum
}

type kindSum struct {
	kind string
	sum  uint64
}

// unequal answers totals.
type unequal struct {
	id    uint64
	kinds []string
}

// sums asks to compare ranges of positions, of one kind or, for "", of all. Range i holds the positions p with p>>shift == lo>>shift + i,
// the first one only from lo on.
type sums struct {
	id    uint64
	kind  string
	lo    uint64
	shift uint8
	sums  []uint64
}

// last is the last position that the request speaks of; the decoder has checked that there is one.
func (s *sums) last() uint64 { return s.rangeEnd(len(s.sums) - 1) }

func (s *sums) rangeEnd(i int) uint64 {
	return (s.lo>>s.shift+uint64(i))<<s.shift | (1<<s.shift - 1)
}

// pages answers sums: all positions from the asked lo to last were compared, and differ at most within
// the listed segments.
type pages struct {
	id, last uint64
	segments []segment
	stalled  bool // the sender's stream is; older builds do not say it
}

// segment lists all that the sender holds of the positions lo to last.
type segment struct {
	lo, last uint64
	entries  []keyHash
}

type keyHash struct {
	key  wire.ID
	hash uint64
}

// digests asks what is new beyond each digest.
type digests struct {
	id    uint64
	at    standing
	items []keyDigest
}

type keyDigest struct {
	key    wire.ID
	digest []byte
}

// answers answers digests, in part where not everything fits.
type answers struct {
	id    uint64
	at    standing
	owes  bool // the answers leave out what is under way
	items []answer
}

// answer is what the asker lacks, and the answerer's own digest. refused says that there will be none, coming that the
// answerer's host brings what the asker lacks, and tooLarge, by nodes that cannot do that, that it takes so many bytes.
type answer struct {
	key      wire.ID
	digest   []byte
	delta    []byte
	refused  bool
	tooLarge uint64
	coming   bool
}

// message is a decoded message; exactly one body is set.
type message struct {
	to      machine.Incarnation
	trees   bool
	note    *note
	batch   *batch
	ack     *ack
	sums    *sums
	pages   *pages
	digests *digests
	answers *answers
	totals  *totals
	unequal *unequal
}

// kinds numbers the kinds that a message names.
type kinds struct {
	index map[string]uint64
	last  string
	at    uint64
	list  []string
}

func (k *kinds) number(kind string) uint64 {
	if len(k.list) > 0 && k.last == kind {
		return k.at
	}
	n, ok := k.index[kind]
	if !ok {
		if k.index == nil {
			k.index = map[string]uint64{}
		}
		n = uint64(len(k.list))
		k.index[kind] = n
		k.list = append(k.list, kind)
	}
	k.last, k.at = kind, n
	return n
}

func varint(b []byte, f protowire.Number, v uint64) []byte {
	if v == 0 {
		return b
	}
	return protowire.AppendVarint(protowire.AppendTag(b, f, protowire.VarintType), v)
}

func fixed(b []byte, f protowire.Number, v uint64) []byte {
	if v == 0 {
		return b
	}
	return protowire.AppendFixed64(protowire.AppendTag(b, f, protowire.Fixed64Type), v)
}

// fixedEach appends a repeated field, zeros too.
func fixedEach(b []byte, f protowire.Number, all ...uint64) []byte {
	for _, v := range all {
		b = protowire.AppendFixed64(protowire.AppendTag(b, f, protowire.Fixed64Type), v)
	}
	return b
}

func bytesField(b []byte, f protowire.Number, v []byte) []byte {
	if len(v) == 0 {
		return b
	}
	return protowire.AppendBytes(protowire.AppendTag(b, f, protowire.BytesType), v)
}

func stringField(b []byte, f protowire.Number, v string) []byte {
	if len(v) == 0 {
		return b
	}
	return protowire.AppendString(protowire.AppendTag(b, f, protowire.BytesType), v)
}

// nested appends a message or list as a field, also an empty one.
func nested(b []byte, f protowire.Number, body []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(b, f, protowire.BytesType), body)
}

// append appends the fields 3 to 6 of digests and of answers.
func (s standing) append(b []byte) []byte {
	b = varint(varint(b, 3, s.takes.stream), 4, s.takes.number)
	return varint(varint(b, 5, s.gives.stream), 6, s.gives.number)
}

// encode returns the message's bytes.
func (m *message) encode() []byte {
	var k kinds
	var body, item []byte
	var field protowire.Number
	id := func(b []byte, key wire.ID) []byte { // fields 1 and 2 of everything that has a key
		return stringField(varint(b, 1, k.number(key.Kind())), 2, key.Key())
	}
	payload := func(f frame) []byte {
		item = bytesField(id(item[:0], f.key), 3, f.delta)
		if len(item) == 0 { // it would be read as a mark
			item = protowire.AppendVarint(protowire.AppendTag(item, 1, protowire.VarintType), 0)
		}
		if f.news != nil {
			item = fixed(fixed(item, 4, f.news.root), 5, f.news.circle)
		}
		return item
	}
	switch {
	case m.note != nil:
		field = fieldNote
		body = fixedEach(fixedEach(fixedEach(body, 1, m.note.grafts...), 2, m.note.prunes...), 3, m.note.settled...)
		for _, f := range m.note.supplies {
			body = nested(body, 4, payload(f))
		}
	case m.batch != nil:
		field = fieldBatch
		size := 0
		for _, f := range m.batch.frames {
			size += f.sentSize()
		}
		body = make([]byte, 0, size+32)
		body = varint(body, 1, m.batch.stream)
		body = varint(body, 2, m.batch.base)
		body = varint(body, 3, m.batch.first)
		for _, f := range m.batch.frames {
			switch {
			case f.lazy:
				body = fixedEach(body, 5, f.news.id)
			case f.mark():
				body = nested(body, 4, nil)
			default:
				body = nested(body, 4, payload(f))
			}
		}
	case m.ack != nil:
		field = fieldAck
		body = varint(body, 1, m.ack.stream)
		body = varint(body, 2, m.ack.next)
		body = varint(body, 3, m.ack.missing)
		body = varint(body, 4, m.ack.until)
		body = varint(body, 5, m.ack.pos)
		for _, o := range m.ack.omitted {
			body = nested(body, 6, varint(varint(item[:0], 1, k.number(o.kind)), 3, o.pos))
		}
	case m.sums != nil:
		field = fieldSums
		body = varint(body, 1, m.sums.id)
		body = fixed(body, 2, m.sums.lo)
		body = varint(body, 3, uint64(m.sums.shift))
		item = make([]byte, 0, 8*len(m.sums.sums))
		for _, s := range m.sums.sums {
			item = protowire.AppendFixed64(item, s)
		}
		body = nested(body, 4, item)
		if m.sums.kind != "" {
			body = varint(body, 5, k.number(m.sums.kind)+1)
		}
	case m.pages != nil:
		field = fieldPages
		body = varint(body, 1, m.pages.id)
		body = fixed(body, 2, m.pages.last)
		body = varint(body, 4, protowire.EncodeBool(m.pages.stalled))
		var e []byte
		for _, s := range m.pages.segments {
			item = fixed(fixed(item[:0], 1, s.lo), 2, s.last)
			for _, kh := range s.entries {
				e = fixed(id(e[:0], kh.key), 3, kh.hash)
				item = nested(item, 3, e)
			}
			body = nested(body, 3, item)
		}
	case m.digests != nil:
		field = fieldDigests
		body = m.digests.at.append(varint(body, 1, m.digests.id))
		for _, d := range m.digests.items {
			item = bytesField(id(item[:0], d.key), 3, d.digest)
			body = nested(body, 2, item)
		}
	case m.answers != nil:
		field = fieldAnswers
		body = m.answers.at.append(varint(body, 1, m.answers.id))
		body = varint(body, 7, protowire.EncodeBool(m.answers.owes))
		for _, a := range m.answers.items {
			item = bytesField(bytesField(id(item[:0], a.key), 3, a.digest), 4, a.delta)
			if a.refused {
				item = varint(item, 5, 1)
			}
			item = varint(item, 6, a.tooLarge)
			if a.coming {
				item = varint(item, 7, 1)
			}
			body = nested(body, 2, item)
		}
	case m.totals != nil:
		field = fieldTotals
		body = varint(body, 1, m.totals.id)
		if m.totals.only {
			body = varint(body, 2, 1)
		}
		for _, t := range m.totals.kinds {
			body = nested(body, 3, fixed(varint(item[:0], 1, k.number(t.kind)), 3, t.sum))
		}
	case m.unequal != nil:
		field = fieldUnequal
		body = varint(body, 1, m.unequal.id)
		for _, kind := range m.unequal.kinds {
			body = nested(body, 2, varint(item[:0], 1, k.number(kind)))
		}
	}
	out := make([]byte, 0, len(body)+64)
	out = varint(out, fieldTo, uint64(m.to))
	out = varint(out, fieldTrees, protowire.EncodeBool(m.trees))
	for _, kind := range k.list {
		out = nested(out, fieldKind, []byte(kind))
	}
	return nested(out, field, body)
}
