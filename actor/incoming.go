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

// This is the receiving side of the TCP transport. After the handshake, tcp.serve reads the frames of one connection
// (link.go has their form), answers pings, and gives each whole envelope to Node.receive. The first envelope names the
// sender's address, and all later ones must name the same. When the connection ends, tcp.leave fails what depended on it.

const (
	// readBytes is what is read at a time: some hundred small requests.
	readBytes = 32 << 10
	// firstReadBytes is the same until a read fills the buffer. A silo has
	// thousands of connections that never carry more than one small request.
	firstReadBytes = 1 << 10
	// bulkReadBytes is the same on the Bulk channel, whose chunks are read to
	// where they belong.
	bulkReadBytes = 4 << 10
)

// incoming reads one connection that another node has opened, on a goroutine of
// its own that ends with it. It never stops reading: what a frame brings is
// taken in, or refused, without waiting.
type incoming struct {
	tcp    *tcp
	node   *Node
	conn   net.Conn
	in     *bufio.Reader
	from   origin
	sender string   // who speaks here; known from the first envelope
	spare  *arrival // to decode the next into
	most   int      // bytes of a frame

	filled bool   // a read has filled the buffer of in
	unread []byte // what was left in that buffer when it was replaced

	open map[uint32]*arriving // on the Bulk channel: transfers by number
	buf  []byte               // on the Bulk channel: a frame of which nothing is kept

	deadline time.Time // the read deadline that is set on conn
	ponged   time.Time // when the last pong was written
	ping     uint32    // the number of the last ping

	closedIdle bool // the sender has closed it by frameIdleClose, so nothing was lost

	order uint64 // its position among all accepted connections
	last  uint64 // the highest id of this node's requests that may be answered here; set when the sender speaks on a later connection
}

// arriving is a transfer of which the end has not come yet.
type arriving struct {
	*arrival        // nil: it was refused, and what comes of it is dropped
	data     []byte // all of the payload
	have     int
	left     uint64 // bytes to come
}

// serve reads a connection until it ends.
func (t *tcp) serve(conn net.Conn, ch Channel, who identity, order uint64) {
	in := &incoming{
		tcp:   t,
		node:  t.node,
		conn:  conn,
		from:  origin{identity: who, channel: ch, requestQueue: new(requestQueue)},
		spare: new(arrival),
		order: order,
		last:  math.MaxUint64,
	}

	if ch == Bulk {
		in.in = bufio.NewReaderSize(in, bulkReadBytes)
		in.most = chunkBytes + maxHead
		in.open = map[uint32]*arriving{}
		in.buf = make([]byte, in.most)
	} else {
		in.in = bufio.NewReaderSize(in, firstReadBytes)
		in.most = t.node.cfg.Limit + envelopeOverhead
	}

	t.ins.Store(in, nil)
	if t.closed.Load() {
		_ = conn.Close()
	}

	defer func() {
		if r := recover(); r != nil {
			t.node.cfg.Logger.Error("an incoming connection panicked", slog.String("node", t.node.addr),
				slog.String("from", in.sender), slog.Any("panic", r), slog.String("stack", string(debug.Stack())))
		}

		for _, x := range in.open { // before the close, so that a sender that sees it and tries again finds room
			in.release(x)
		}

		_ = conn.Close()
		if in.from.peer != nil {
			t.leave(in)
			t.node.letGo(in.sender, in.from.peer)
		}

		t.ins.Delete(in)
	}()

	if err := in.read(); !t.closed.Load() {
		t.node.cfg.Logger.Debug("a connection ended", slog.String("node", t.node.addr), slog.String("from", in.sender),
			slog.String("channel", ch.String()), slog.Any("error", err))
	}
}

// read returns when the connection ends or breaks the rules, with the reason.
func (in *incoming) read() error {
	for {
		// The connection is busy, so it gets the large buffer. Read passes on what the small one still has.
		if in.filled && in.in.Size() == firstReadBytes {
			in.unread, _ = in.in.Peek(in.in.Buffered()) // cannot fail
			in.in = bufio.NewReaderSize(in, readBytes)
		}

		head, err := in.in.Peek(frameHead)
		if err != nil {
			return err
		}

		kind, number, size := head[0], binary.BigEndian.Uint32(head[1:]), int64(binary.BigEndian.Uint32(head[5:]))
		_, _ = in.in.Discard(frameHead)
		if size > int64(in.most) {
			return fmt.Errorf("a frame of %d bytes, more than %d", size, in.most)
		}

		switch {
		case kind == framePing && size == 0:
			in.ping = number
			err = in.pong()
		case kind == frameIdleClose && size == 0:
			in.closedIdle = true
			return nil
		case kind == frameWhole && in.from.channel != Bulk:
			err = in.whole(int(size))
		case kind == frameBegin && in.from.channel == Bulk:
			err = in.begin(number, uint32(size))
		case kind == frameData && in.from.channel == Bulk:
			err = in.data(number, uint32(size))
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

// Read fills the buffered reader from the connection. It fails if nothing arrives within silenceLimit. It also sends pongs
// unasked while data keeps coming, because the sender's pings wait behind that data.
func (in *incoming) Read(b []byte) (int, error) {
	if len(in.unread) > 0 {
		n := copy(b, in.unread)
		in.unread = in.unread[n:]
		return n, nil
	}

	now := time.Now()
	// The deadline is moved only when an eighth of it has passed, and not for each read.
	if in.deadline.Sub(now) < silenceLimit-silenceLimit/8 {
		in.deadline = now.Add(silenceLimit)
		if err := in.conn.SetReadDeadline(in.deadline); err != nil {
			return 0, err
		}
	}

	if now.Sub(in.ponged) > pingEvery && !in.ponged.IsZero() {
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
	in.ponged = time.Now()
	_ = in.conn.SetWriteDeadline(in.ponged.Add(silenceLimit))
	_, err := in.conn.Write(appendHead(nil, framePong, in.ping, 0))
	return err
}

// whole takes in an envelope that is one frame.
func (in *incoming) whole(size int) error {
	env := &in.spare.env
	small := size <= in.in.Size() // of its memory only the payload is kept, if anything
	var b []byte
	var err error
	if small {
		b, err = in.in.Peek(size)
	} else {
		b = make([]byte, size)
		_, err = io.ReadFull(in.in, b)
	}

	if err != nil {
		return err
	}
	if err := decodeEnvelope(env, b, in.sender); err != nil {
		return fmt.Errorf("an envelope: %w", err)
	}
	if beside := size - len(env.Payload); beside > envelopeOverhead { // payloads are what is counted
		return fmt.Errorf("an envelope that has %d bytes beside its payload, more than %d", beside, envelopeOverhead)
	}

	if small {
		_, _ = in.in.Discard(size) // b stays as it is until the next read
	}

	if ok, err := in.speaks(env); !ok {
		return err
	}

	// A handler of Node.HandleNotifyAtOnce runs here, on the bytes of the read buffer. All else needs a copy of a small
	// payload.
	if env.Kind == Kind_KIND_NOTIFY && in.from.silo && len(env.Payload) <= in.node.cfg.Limit {
		if h, ok := lookup(&in.node.atOnce, Service(env.Service)); ok {
			if in.node.hears(env, in.from) {
				in.node.deliver(h, env, in.from)
			}
			return nil
		}
	}

	if small && env.Payload != nil {
		env.Payload = append(make([]byte, 0, len(env.Payload)), env.Payload...)
	}

	// receive reports whether it keeps the arrival. Otherwise the next envelope is decoded into the same one.
	if in.node.receive(in.spare, in.from) {
		in.spare = new(arrival)
	}

	return nil
}

// speaks says whether env names the sender of this connection. The first envelope sets that sender. An error ends the
// connection.
func (in *incoming) speaks(env *Envelope) (bool, error) {
	if in.sender == "" && env.Sender != "" && len(env.Sender) <= maxAddr {
		if !in.introduce(env.Sender) {
			return false, in.refuseImpostor(env.Sender)
		}
	} else if in.isImpostor() {
		return false, in.refuseImpostor(in.sender)
	}

	if env.Sender != in.sender || in.sender == "" {
		in.node.garbage("an envelope in another's name", env)
		return false, nil
	}

	return true, nil
}

// introduce makes sender the address of this connection. If a client names a silo's address, in.sender stays empty, and the
// envelope is dropped. It reports false if the address belongs to a client with another principal.
func (in *incoming) introduce(sender string) bool {
	p := in.node.hold(sender)
	in.sender = sender

	// Only a client must own the address that it names (owner.go). claim makes it the owner, unless another is.
	free := in.from.silo || p.silo.Load() || p.claim(in.from.principal, false)
	if !free || !in.from.silo && p.silo.Load() || !in.tcp.enter(in) {
		in.sender = ""
		in.node.letGo(sender, p)
		return free
	}

	if in.from.older {
		p.older.Store(true)
	}

	in.from.peer = p
	return true
}

// begin makes room for a transfer, or refuses it.
func (in *incoming) begin(id, size uint32) error {
	b := in.buf[:size]
	if _, err := io.ReadFull(in.in, b); err != nil {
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
	a := new(arrival)
	first := b[head:]
	env := &a.env
	if err := decodeEnvelope(env, b[:head], in.sender); err != nil {
		return fmt.Errorf("a transfer's envelope: %w", err)
	}
	if uint64(len(first)) > payload || in.open[id] != nil || len(in.open) >= bulkAtOnce {
		return fmt.Errorf("transfer %d breaks the rules: it holds more than it says, or too many take turns", id)
	}

	env.Payload = nil
	x := &arriving{arrival: a, left: payload}
	speaks, err := in.speaks(env)
	if err != nil {
		return err
	}

	// reserve counts the whole payload against Config.BulkBytes, until release. A refused transfer stays open, because its
	// sender goes on sending chunks.
	if speaks && in.node.accepts(env, in.from) && in.node.reserve(env, in.from, payload) {
		x.data = make([]byte, payload)
	} else {
		x.arrival = nil
	}

	in.open[id] = x
	return in.take(id, x, first, nil)
}

// data reads a further chunk of an open transfer.
func (in *incoming) data(id, size uint32) error {
	x := in.open[id]
	if x == nil || uint64(size) > x.left || size == 0 {
		return fmt.Errorf("data of a transfer that is not open, or more than it said")
	}

	b := in.buf[:size]
	if x.arrival != nil {
		b = x.data[x.have : x.have+int(size)]
	}

	if _, err := io.ReadFull(in.in, b); err != nil {
		return err
	}

	return in.take(id, x, nil, b)
}

// take counts a chunk of x, and gives x to the node when it is whole. The chunk is either first, which take copies into
// x.data, or read, which the caller has put there.
func (in *incoming) take(id uint32, x *arriving, first, read []byte) error {
	if x.arrival != nil {
		copy(x.data[x.have:], first)
		x.have += len(first) + len(read)
	}

	x.left -= uint64(len(first) + len(read))
	if x.left > 0 {
		return nil
	}

	delete(in.open, id)
	in.release(x)
	if x.arrival != nil {
		x.env.Payload = x.data
		in.node.receive(x.arrival, in.from)
	}

	return nil
}

func (in *incoming) release(x *arriving) {
	if x.arrival != nil {
		in.node.unreserve(x.env.Sender, in.from, uint64(len(x.data)))
	}
}
