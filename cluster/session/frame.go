package session

import (
	"encoding/binary"
	"fmt"
)

// This is the format of all frames after the handshake (handshake.go). The writer (send.go) builds chunks with appendChunk, and the
// reader (receive.go) reassembles messages with an assembler.
//
// A frame is a sequence of chunks. Numbers are unsigned varints.
//
//	first chunk of a message:  kind<<2|class  service  id  timeout  size  length  bytes
//	each further chunk:        kindMore<<2|class                          length  bytes
//
// Size is that of the whole message. A class, which is a priority level, has one unfinished message at a time.

type kind uint8

const (
	kindMore kind = iota
	kindRequest
	kindAnswer
	kindFailure // an answer that is an error
	kindNotify
	kindCancel
	kindPing
	kindPong
	kindClose // the service is a Reason, or 0; the bytes are a text

	numKinds
)

// maxHeader is the maximum size of a chunk without its payload.
const maxHeader = 2 + 4*binary.MaxVarintLen64

// header describes a message.
type header struct {
	kind      kind
	class     Class
	service   Service
	id        uint64 // of the request
	timeout   uint64 // of a request, in milliseconds; 0 for none
	size      uint64
	budgetErr error // not sent; set if the shared memory Budget refused the bytes of this message as it arrived
}

func appendChunk(b []byte, h header, data []byte) []byte {
	b = append(b, byte(h.kind)<<2|byte(h.class))
	if h.kind != kindMore {
		b = append(b, byte(h.service))
		b = binary.AppendUvarint(b, h.id)
		b = binary.AppendUvarint(b, h.timeout)
		b = binary.AppendUvarint(b, h.size)
	}

	return append(binary.AppendUvarint(b, uint64(len(data))), data...)
}

// cutChunk takes the first chunk from a frame that is not empty.
func cutChunk(b []byte) (h header, data, rest []byte, err error) {
	h.kind = kind(b[0] >> 2)
	h.class = Class(b[0] & 3)
	b = b[1:]

	if h.kind >= numKinds {
		return h, nil, nil, fmt.Errorf("%w: a message of kind %d", ErrProtocol, h.kind)
	}

	isComplete := true
	readUvarint := func() uint64 {
		v, n := binary.Uvarint(b)
		if n <= 0 {
			isComplete = false
			return 0
		}

		b = b[n:]
		return v
	}

	if h.kind != kindMore && len(b) > 0 {
		h.service = Service(b[0])
		b = b[1:]
		h.id = readUvarint()
		h.timeout = readUvarint()
		h.size = readUvarint()
	}

	length := readUvarint()
	if !isComplete || length > uint64(len(b)) {
		return h, nil, nil, fmt.Errorf("%w: a frame ends inside a chunk", ErrProtocol)
	}

	return h, b[:length:length], b[length:], nil
}

// assembler reassembles messages from chunks. It allocates memory as bytes arrive, not as they are announced.
type assembler struct {
	limit  uint64
	budget Budget // may be nil
	open   [numClasses]partialMessage
}

// partialMessage is a message of which some chunks have arrived.
type partialMessage struct {
	header
	data    []byte
	missing uint64
	taken   int // the bytes that it has taken from the budget
}

// addChunk adds a chunk to a message. It copies the bytes, so that retaining a small message does not retain its whole frame.
func (a *assembler) addChunk(m *partialMessage, chunk []byte) {
	if m.size > a.limit || m.budgetErr != nil {
		return
	}

	if m.size > MaxFrame && a.budget != nil {
		m.budgetErr = a.budget.Take(len(chunk))
		if m.budgetErr != nil {
			a.drop(m)
			return
		}

		m.taken += len(chunk)
	}

	if need := len(m.data) + len(chunk); need > cap(m.data) { // The capacity doubles, and its last step is exactly the message's size.
		capacity := int(m.size)
		for (capacity+1)/2 >= need && capacity > 1 {
			capacity = (capacity + 1) / 2
		}
		m.data = append(make([]byte, 0, capacity), m.data...)
	}

	m.data = append(m.data, chunk...)
}

// drop releases the bytes of a message.
func (a *assembler) drop(m *partialMessage) {
	if m.taken > 0 {
		a.budget.Give(m.taken)
	}
	m.data = nil
	m.taken = 0
}

// readFrame reads a frame, and calls deliver for each message that it completes. A message beyond the limit or the
// budget is delivered without its bytes.
func (a *assembler) readFrame(frame []byte, deliver func(h header, data []byte) error) error {
	if len(frame) > MaxFrame {
		return fmt.Errorf("%w: a frame of %d bytes", ErrProtocol, len(frame))
	}

	for len(frame) > 0 {
		h, data, rest, err := cutChunk(frame)
		if err != nil {
			return err
		}

		frame = rest
		if h.kind >= kindCancel { // These are never split, and may appear between the chunks of another message.
			if err := deliver(h, data); err != nil {
				return err
			}
			continue
		}

		m := &a.open[h.class]
		if (h.kind == kindMore) != (m.missing > 0) {
			return fmt.Errorf("%w: chunks out of order", ErrProtocol)
		}

		if h.kind != kindMore {
			m.header = h
			m.missing = h.size
		}

		if uint64(len(data)) > m.missing {
			return fmt.Errorf("%w: a message is longer than announced", ErrProtocol)
		}

		m.missing -= uint64(len(data))
		a.addChunk(m, data)
		if m.missing == 0 {
			data = m.data
			a.drop(m)
			if err := deliver(m.header, data); err != nil {
				return err
			}
		}
	}

	return nil
}
