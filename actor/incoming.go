package actor

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net"
	"runtime/debug"
	"time"
)

// This is the receiving side of the TCP transport. After the handshake, tcp.serve reads the frames of one connection (link.go
// describes their format), answers pings, and gives each whole envelope to Node.receive. The first envelope names the sender's
// address, and all later ones must name the same. When the connection ends, tcp.unregisterIncoming fails the requests that depended on it.

const (
	// readBytes is the size of the read buffer. It holds a few hundred small requests.
	readBytes = 32 << 10
	// firstReadBytes is the buffer's initial size, which is used until a read fills the buffer. A silo has thousands of
	// connections that never carry more than one small request.
	firstReadBytes = 1 << 10
	// bulkReadBytes is the buffer's size on the Bulk channel, whose chunks are read directly into their destination.
	bulkReadBytes = 4 << 10
)

// incoming reads one connection that another node has opened, on a goroutine that ends with the connection. It never stops
// reading: the content of each frame is accepted or refused without blocking.
type incoming struct {
	tcp           *tcp
	node          *Node
	conn          net.Conn
	reader        *bufio.Reader
	from          origin
	sender        string           // the sender's address, from the first envelope
	nextMessage   *incomingMessage // the memory into which the next envelope is decoded
	maxFrameBytes int              // the maximum size of a frame

	filled bool   // a read has filled the reader's buffer
	unread []byte // what was left in that buffer when it was replaced

	open map[uint32]*incomingTransfer // on the Bulk channel: transfers by number
	buf  []byte                       // on the Bulk channel: scratch space for a frame that is not retained

	deadline time.Time // the read deadline that is set on conn
	lastPong time.Time // when the last pong was written
	ping     uint32    // the number of the last ping

	closedIdle bool // the sender has closed the connection with frameIdleClose, so nothing was lost

	order         uint64 // the connection's sequence number among all accepted connections
	lastRequestID uint64 // set once the sender has a newer connection: the highest id of this node's requests whose replies may arrive here
}

// incomingTransfer is a transfer that has not been received completely.
type incomingTransfer struct {
	*incomingMessage        // nil if the transfer was refused; its chunks are then discarded
	data             []byte // the buffer for the whole payload
	received         int
	remaining        uint64 // bytes not yet received
}

// serve reads a connection until it ends.
func (t *tcp) serve(conn net.Conn, ch Channel, peerID identity, order uint64) {
	in := &incoming{
		tcp:           t,
		node:          t.node,
		conn:          conn,
		from:          origin{identity: peerID, channel: ch, requestQueue: new(requestQueue)},
		nextMessage:   new(incomingMessage),
		order:         order,
		lastRequestID: math.MaxUint64,
	}

	if ch == Bulk {
		in.reader = bufio.NewReaderSize(in, bulkReadBytes)
		in.maxFrameBytes = chunkBytes + maxHeader
		in.open = map[uint32]*incomingTransfer{}
		in.buf = make([]byte, in.maxFrameBytes)
	} else {
		in.reader = bufio.NewReaderSize(in, firstReadBytes)
		in.maxFrameBytes = t.node.cfg.Limit + envelopeOverhead
	}

	t.incomingConns.Store(in, nil)
	if t.closed.Load() {
		_ = conn.Close()
	}

	defer func() {
		if r := recover(); r != nil {
			t.node.cfg.Logger.Error("an incoming connection panicked", slog.String("node", t.node.addr),
				slog.String("from", in.sender), slog.Any("panic", r), slog.String("stack", string(debug.Stack())))
		}

		for _, x := range in.open { // release before closing, so that a sender that retries after the close finds free capacity
			in.release(x)
		}

		_ = conn.Close()
		if in.from.peer != nil {
			t.unregisterIncoming(in)
			t.node.releasePeer(in.sender, in.from.peer)
		}

		t.incomingConns.Delete(in)
	}()

	if err := in.read(); !t.closed.Load() {
		t.node.cfg.Logger.Debug("a connection ended", slog.String("node", t.node.addr), slog.String("from", in.sender),
			slog.String("channel", ch.String()), slog.Any("error", err))
	}
}

// read returns when the connection ends or violates the protocol, with the reason.
func (in *incoming) read() error {
	for {
		// The connection is busy, so it gets the large buffer. Read passes on the bytes that remain in the small buffer.
		if in.filled && in.reader.Size() == firstReadBytes {
			in.unread, _ = in.reader.Peek(in.reader.Buffered()) // cannot fail
			in.reader = bufio.NewReaderSize(in, readBytes)
		}

		head, err := in.reader.Peek(frameHeader)
		if err != nil {
			return err
		}

		kind, number, size := head[0], binary.BigEndian.Uint32(head[1:]), int64(binary.BigEndian.Uint32(head[5:]))
		_, _ = in.reader.Discard(frameHeader)
		if size > int64(in.maxFrameBytes) {
			return fmt.Errorf("a frame of %d bytes, more than %d", size, in.maxFrameBytes)
		}

		switch {
		case kind == framePing && size == 0:
			in.ping = number
			err = in.pong()
		case kind == frameIdleClose && size == 0:
			in.closedIdle = true
			return nil
		case kind == frameWhole && in.from.channel != Bulk:
			err = in.readWhole(int(size))
		case kind == frameBegin && in.from.channel == Bulk:
			err = in.readBegin(number, uint32(size))
		case kind == frameData && in.from.channel == Bulk:
			err = in.readData(number, uint32(size))
		case kind == frameAbort && in.from.channel == Bulk && size == 0:
			if x := in.open[number]; x != nil {
				in.release(x)
				delete(in.open, number)
			}
		default:
			err = fmt.Errorf("a frame of kind %d and %d bytes", kind, size)
		}

		if err != nil {
			return err
		}
	}
}

// Read fills the buffered reader from the connection. It fails if nothing arrives within silenceLimit. It also sends unsolicited
// pongs while data keeps coming, because the sender's pings are queued behind that data.
func (in *incoming) Read(b []byte) (int, error) {
	if len(in.unread) > 0 {
		n := copy(b, in.unread)
		in.unread = in.unread[n:]
		return n, nil
	}

	now := time.Now()
	// The deadline is extended only when an eighth of silenceLimit has passed, and not for each read.
	if in.deadline.Sub(now) < silenceLimit-silenceLimit/8 {
		in.deadline = now.Add(silenceLimit)
		if err := in.conn.SetReadDeadline(in.deadline); err != nil {
			return 0, err
		}
	}

	if now.Sub(in.lastPong) > pingInterval && !in.lastPong.IsZero() {
		if err := in.pong(); err != nil {
			return 0, err
		}
	}

	n, err := in.conn.Read(b)
	in.filled = in.filled || n == len(b)
	return n, err
}

// pong answers the last ping.
func (in *incoming) pong() error {
	in.lastPong = time.Now()
	_ = in.conn.SetWriteDeadline(in.lastPong.Add(silenceLimit))
	_, err := in.conn.Write(appendHeader(nil, framePong, in.ping, 0))
	return err
}

// readWhole reads and handles an envelope that consists of a single frame.
func (in *incoming) readWhole(size int) error {
	env := &in.nextMessage.env
	small := size <= in.reader.Size() // decode in the read buffer; at most the payload is retained
	var b []byte
	var err error
	if small {
		b, err = in.reader.Peek(size)
	} else {
		b = make([]byte, size)
		_, err = io.ReadFull(in.reader, b)
	}

	if err != nil {
		return err
	}
	if err := decodeEnvelope(env, b, in.sender); err != nil {
		return fmt.Errorf("an envelope: %w", err)
	}
	if overhead := size - len(env.Payload); overhead > envelopeOverhead { // the limits count only payloads
		return fmt.Errorf("an envelope that has %d bytes beside its payload, more than %d", overhead, envelopeOverhead)
	}

	if small {
		_, _ = in.reader.Discard(size) // b stays valid until the next read
	}

	if ok, err := in.checkSender(env); !ok {
		return err
	}

	// A handler of Node.HandleNotifyAtOnce runs here, on the bytes of the read buffer. All other messages need a copy of a small
	// payload.
	if env.Kind == Kind_KIND_NOTIFY && in.from.silo && len(env.Payload) <= in.node.cfg.Limit {
		if h, ok := lookup(&in.node.inlineHandlers, Service(env.Service)); ok {
			if in.node.recordArrival(env, in.from) {
				in.node.deliver(h, env, in.from)
			}
			return nil
		}
	}

	if small && env.Payload != nil {
		env.Payload = append(make([]byte, 0, len(env.Payload)), env.Payload...)
	}

	// receive reports whether it retains in.nextMessage. If it does not, the next envelope is decoded into the same memory.
	if in.node.receive(in.nextMessage, in.from) {
		in.nextMessage = new(incomingMessage)
	}

	return nil
}

// checkSender reports whether env names the sender of this connection. The first envelope sets that sender. An error ends the
// connection.
func (in *incoming) checkSender(env *Envelope) (bool, error) {
	if in.sender == "" && env.Sender != "" && len(env.Sender) <= maxAddr {
		if !in.setSender(env.Sender) {
			return false, in.refuseSpoofing(env.Sender)
		}
	} else if in.isSpoofing() {
		return false, in.refuseSpoofing(in.sender)
	}

	if env.Sender != in.sender || in.sender == "" {
		in.node.countDropped("an envelope with another sender's address", env)
		return false, nil
	}

	return true, nil
}

// setSender makes sender the address of this connection. If a client names a silo's address, in.sender stays empty, and the
// envelope is dropped. It reports false if the address belongs to a client with another principal.
func (in *incoming) setSender(sender string) bool {
	p := in.node.acquirePeer(sender)
	in.sender = sender

	// Only a client must own the address that it names (address_owner.go). claim makes the client the owner, unless another principal
	// owns the address.
	allowed := in.from.silo || p.silo.Load() || p.claim(in.from.principal, false)
	if !allowed || !in.from.silo && p.silo.Load() || !in.tcp.registerIncoming(in) {
		in.sender = ""
		in.node.releasePeer(sender, p)
		return allowed
	}

	if in.from.legacy {
		p.legacy.Store(true)
	}

	in.from.peer = p
	return true
}

// readBegin reads a begin frame, and either reserves memory for the transfer or refuses it.
func (in *incoming) readBegin(id, size uint32) error {
	b := in.buf[:size]
	if _, err := io.ReadFull(in.reader, b); err != nil {
		return err
	}

	payload, n := binary.Uvarint(b)
	if n <= 0 {
		return fmt.Errorf("a transfer without a size")
	}

	head, m := binary.Uvarint(b[n:])
	if m <= 0 || head > uint64(min(len(b)-n-m, envelopeOverhead)) {
		return fmt.Errorf("a transfer without an envelope")
	}

	b = b[n+m:]
	a := new(incomingMessage)
	first := b[head:]
	env := &a.env
	if err := decodeEnvelope(env, b[:head], in.sender); err != nil {
		return fmt.Errorf("a transfer's envelope: %w", err)
	}
	if uint64(len(first)) > payload || in.open[id] != nil || len(in.open) >= maxActiveTransfers {
		return fmt.Errorf("transfer %d violates the protocol: it exceeds its declared size, or too many transfers are open", id)
	}

	env.Payload = nil
	transfer := &incomingTransfer{incomingMessage: a, remaining: payload}
	fromSender, err := in.checkSender(env)
	if err != nil {
		return err
	}

	// reserve counts the whole payload against Config.BulkBytes, until release. A refused transfer stays open, because its sender
	// continues to send chunks.
	if fromSender && in.node.accepts(env, in.from) && in.node.reserve(env, in.from, payload) {
		transfer.data = make([]byte, payload)
	} else {
		transfer.incomingMessage = nil
	}

	in.open[id] = transfer
	return in.addChunk(id, transfer, first, nil)
}

// readData reads a further chunk of an open transfer.
func (in *incoming) readData(id, size uint32) error {
	x := in.open[id]
	if x == nil || uint64(size) > x.remaining || size == 0 {
		return fmt.Errorf("data for a transfer that is not open, or beyond its declared size")
	}

	b := in.buf[:size]
	if x.incomingMessage != nil {
		b = x.data[x.received : x.received+int(size)]
	}

	if _, err := io.ReadFull(in.reader, b); err != nil {
		return err
	}

	return in.addChunk(id, x, nil, b)
}

// addChunk accounts for a chunk of x, and passes x to the node when it is complete. The chunk is either in first, which addChunk
// copies into x.data, or in read, which the caller has already placed there.
func (in *incoming) addChunk(id uint32, x *incomingTransfer, first, read []byte) error {
	if x.incomingMessage != nil {
		copy(x.data[x.received:], first)
		x.received += len(first) + len(read)
	}

	x.remaining -= uint64(len(first) + len(read))
	if x.remaining > 0 {
		return nil
	}

	delete(in.open, id)
	in.release(x)
	if x.incomingMessage != nil {
		x.env.Payload = x.data
		in.node.receive(x.incomingMessage, in.from)
	}

	return nil
}

func (in *incoming) release(x *incomingTransfer) {
	if x.incomingMessage != nil {
		in.node.unreserve(x.env.Sender, in.from, uint64(len(x.data)))
	}
}
