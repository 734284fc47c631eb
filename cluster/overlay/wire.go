package overlay

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine"
)

// A packet is its sender's incarnation, and then messages. A message is one byte with its kind and flags, its group unless that
// is Everybody, and the fields of its kind in the order of their bits. Numbers are varints. The senders of a list of spans are
// encoded as differences from the previous sender.
const (
	kindMask   = 1<<5 - 1
	flagGroup  = 1 << 5
	flagForce  = 1 << 6
	flagClient = 1 << 7

	maxMessages = 1024 // in a packet
	maxSpans    = 8192 // in a message
	maxHops     = math.MaxUint16
	maxNumber   = 1 << 62 // of a broadcast or a position, so that sums do not overflow
	maxAge      = 1 << 40 // milliseconds
)

// ErrMalformed is returned for a packet that [Decode] cannot read.
var ErrMalformed = errors.New("malformed packet")

// Encode encodes messages as a packet, as the given incarnation of a node would send it.
func Encode(incarnation machine.Incarnation, messages ...Message) []byte {
	b := binary.AppendUvarint(nil, uint64(incarnation))
	for i := range messages {
		b = appendMessage(b, &messages[i])
	}
	return b
}

func appendMessage(b []byte, m *Message) []byte {
	head := byte(m.Kind) & kindMask
	if m.Force {
		head |= flagForce
	}
	if m.Client {
		head |= flagClient
	}

	if m.Group == Everybody {
		b = append(b, head)
	} else {
		b = binary.AppendUvarint(append(b, head|flagGroup), uint64(m.Group))
	}

	if !m.Kind.known() {
		return b
	}

	fields := kindFormats[m.Kind].fields
	if fields&withPeer != 0 {
		b = appendPeer(b, m.Peer)
	}

	if fields&withPeers != 0 {
		b = binary.AppendUvarint(b, uint64(len(m.Peers)))
		for _, p := range m.Peers {
			b = appendPeer(b, p)
		}
	}

	if fields&withHops != 0 {
		b = binary.AppendUvarint(b, uint64(m.Hops))
	}
	if fields&withAge != 0 {
		b = binary.AppendUvarint(b, uint64((m.Age+time.Millisecond-1)/time.Millisecond))
	}
	if fields&withPositions != 0 {
		b = binary.AppendUvarint(binary.AppendUvarint(b, m.From), m.To-m.From)
	}
	if fields&withSpan != 0 {
		b = appendSpan(b, m.Span, Sender{})
	}

	if fields&withSpans != 0 {
		b = binary.AppendUvarint(b, uint64(len(m.Spans)))
		var previous Sender
		for _, s := range m.Spans {
			b = appendSpan(b, s, previous)
			previous = s.Sender
		}
	}

	if fields&withPayload != 0 {
		b = append(binary.AppendUvarint(b, uint64(len(m.Payload))), m.Payload...)
	}

	return b
}

func appendPeer(b []byte, p Peer) []byte {
	b = binary.AppendUvarint(b, uint64(p.ID))
	return append(binary.AppendUvarint(b, uint64(len(p.Addr))), p.Addr...)
}

// appendSpan writes the sender as its difference from previous, then First, then Hops shifted left by one bit. The low bit is set
// if Last − First follows.
func appendSpan(b []byte, s Span, previous Sender) []byte {
	b = binary.AppendUvarint(b, uint64(s.Node-previous.Node))
	b = binary.AppendVarint(b, int64(s.Run-previous.Run))
	b = binary.AppendUvarint(b, s.First)
	if s.Last == s.First {
		return binary.AppendUvarint(b, uint64(s.Hops)<<1)
	}

	return binary.AppendUvarint(binary.AppendUvarint(b, uint64(s.Hops)<<1|1), s.Last-s.First)
}

// Decode returns the incarnation that has sent a packet, and its messages. Their payloads refer to the packet.
// The error is [ErrMalformed].
func Decode(packet []byte) (machine.Incarnation, []Message, error) { return decode(packet, nil) }

// decode appends to messages, which is empty.
func decode(packet []byte, messages []Message) (machine.Incarnation, []Message, error) {
	if len(packet) > MaxPacket {
		return 0, nil, fmt.Errorf("%w: it has %d bytes, and the limit is %d", ErrMalformed, len(packet), MaxPacket)
	}

	r := reader{rest: packet}
	incarnation := machine.Incarnation(r.number(math.MaxUint64))

	for len(r.rest) > 0 {
		if len(messages) == maxMessages {
			r.fail("it has too many messages")
			break
		}

		messages = append(messages, Message{})
		r.message(&messages[len(messages)-1])
	}

	if r.err != nil {
		return 0, nil, r.err
	}

	return incarnation, messages, nil
}

// reader keeps its first error, and returns zeros after it.
type reader struct {
	rest []byte
	err  error
}

func (r *reader) fail(reason string) {
	if r.err == nil {
		r.err = fmt.Errorf("%w: %s", ErrMalformed, reason)
	}
	r.rest = nil
}

func (r *reader) number(limit uint64) uint64 {
	v, n := binary.Uvarint(r.rest)
	if n <= 0 || v > limit {
		r.fail("a number is cut off or too large")
		return 0
	}

	r.rest = r.rest[n:]
	return v
}

// count reads the length of a list whose elements take at least size bytes each.
func (r *reader) count(limit, size int) int {
	n := int(r.number(uint64(limit)))
	if n*size > len(r.rest) {
		r.fail("it is cut off")
		return 0
	}

	return n
}

func (r *reader) bytes(limit int) []byte {
	n := r.count(limit, 1)
	if n == 0 {
		return nil
	}

	b := r.rest[:n:n]
	r.rest = r.rest[n:]
	return b
}

func (r *reader) peer() Peer {
	return Peer{machine.NodeID(r.number(math.MaxUint64)), string(r.bytes(MaxAddr))}
}

func (r *reader) span(previous Sender) Span {
	var s Span
	s.Node = previous.Node + machine.NodeID(r.number(math.MaxUint64))
	zigzag := r.number(math.MaxUint64)
	s.Run = previous.Run + machine.Incarnation(zigzag>>1^-(zigzag&1)) // undoes binary.AppendVarint
	s.First = r.number(maxNumber)
	hops := r.number(maxHops<<1 | 1)
	s.Hops, s.Last = int(hops>>1), s.First
	if hops&1 != 0 {
		s.Last += r.number(maxNumber - s.First)
	}
	if s.Node == 0 || s.First == 0 {
		r.fail("a broadcast has no sender or no number")
	}

	return s
}

func (r *reader) message(m *Message) {
	head := r.rest[0]
	r.rest = r.rest[1:]
	m.Kind = Kind(head & kindMask)
	m.Force = head&flagForce != 0
	m.Client = head&flagClient != 0

	if !m.Kind.known() {
		r.fail("it has a message of an unknown kind")
		return
	}

	if head&flagGroup != 0 {
		m.Group = Group(r.number(math.MaxUint64))
	}

	fields := kindFormats[m.Kind].fields
	if fields&withPeer != 0 {
		m.Peer = r.peer()
	}

	if fields&withPeers != 0 {
		for range r.count(MaxLinks, 2) {
			m.Peers = append(m.Peers, r.peer())
		}
	}

	if fields&withHops != 0 {
		m.Hops = int(r.number(joinWalkHops))
	}
	if fields&withAge != 0 {
		m.Age = time.Duration(r.number(maxAge)) * time.Millisecond
	}

	if fields&withPositions != 0 {
		m.From = r.number(maxNumber)
		m.To = m.From + r.number(maxNumber)
	}

	if fields&withSpan != 0 {
		m.Span = r.span(Sender{})
	}

	if fields&withSpans != 0 {
		m.Spans = make([]Span, r.count(maxSpans, 4))
		var previous Sender
		for i := range m.Spans {
			m.Spans[i] = r.span(previous)
			previous = m.Spans[i].Sender
		}
	}

	if fields&withPayload != 0 {
		m.Payload = r.bytes(MaxPayload)
	}
}

// FirstKind returns the kind of the first message of a packet without decoding it, or 0.
func FirstKind(packet []byte) Kind {
	if _, n := binary.Uvarint(packet); n > 0 && n < len(packet) {
		return Kind(packet[n] & kindMask)
	}
	return 0
}
