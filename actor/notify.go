package actor

import (
	"context"
	"hash/maphash"
	"log/slog"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	protoactor "github.com/asynkron/protoactor-go/actor"
)

// The receiving side of notifications. Node.receive calls inboxes.put on the goroutine that reads the connection, so put
// never waits: what exceeds a bound is dropped and counted. Each sender and service has an inbox, which calls the handler
// with one notification at a time, in order. The lock of a shard is taken before that of the spares.

// inboxes queue notifications for their handlers: an actor of protoactor-go for
// each (sender, service) that has sent anything for a while. A client has one
// only while its messages wait, because clients are many. The mailbox keeps the
// order; what bounds it is here.
type inboxes struct {
	node   *Node
	start  sync.Once
	system *protoactor.ActorSystem // made on first use: it costs 3 MB
	seed   maphash.Seed
	bytes  atomic.Int64 // of all payloads that wait
	shard  [16]struct {
		sync.Mutex
		boxes map[inboxKey]*inbox
		swept time.Time // when idle ones were looked for last
		_     [24]byte  // a cache line each
	}
	spare spares
}

// spares are idle actors, kept for the next senders. They are reused because the registry of protoactor-go grows with each
// new name, and never shrinks.
type spares struct {
	sync.Mutex
	boxes []*inbox
}

// maxSpares bounds what is kept after many senders at a time.
const maxSpares = 64

type inboxKey struct {
	sender  string
	service Service
}

// inbox is the actor that passes what one sender sends to one service on to the handler. It is in its shard from its first
// message until release, which requires that no message waits.
type inbox struct {
	in      *inboxes
	mu      *sync.Mutex // of its shard
	key     inboxKey
	handler func(Peer, []byte)
	pid     *protoactor.PID
	waiting int       // in the mailbox, guarded by mu
	busy    bool      // the same
	used    time.Time // the same
}

// notification is the message of an inbox.
type notification struct {
	*Envelope
	from origin
}

const (
	// notifyOverhead is what a queued notification costs beyond its payload.
	notifyOverhead = 384
	// keptInbox is how long an inbox without messages is kept, at least. One costs 1 kB. (An actor's own
	// receive timeout would do, but its timer and the actor race in protoactor-go.)
	keptInbox = 10 * time.Second
)

func (b *inboxes) init(n *Node) {
	b.node, b.seed = n, maphash.MakeSeed()
	for i := range b.shard {
		b.shard[i].boxes = map[inboxKey]*inbox{}
	}
}

// root is where the actors are started.
func (b *inboxes) root() *protoactor.RootContext {
	if b.node.cfg.Network != nil {
		return systemInMemory().Root
	}
	b.start.Do(func() { b.system = newSystem(demoted{b.node.cfg.Logger.Handler()}) })
	return b.system.Root
}

// systemInMemory serves all nodes in memory. Tests start thousands of them, and a system takes milliseconds to make. It has
// no goroutine, and each node stops its own actors.
var systemInMemory = sync.OnceValue(func() *protoactor.ActorSystem { return newSystem(slog.DiscardHandler) })

func newSystem(log slog.Handler) *protoactor.ActorSystem {
	return protoactor.NewActorSystem(func(c *protoactor.Config) {
		c.LoggerFactory = func(*protoactor.ActorSystem) *slog.Logger { return slog.New(log) }
	})
}

// dispatcher runs an inbox while it has messages, each time on a goroutine of its own.
type dispatcher struct{}

// Schedule implements protoactor.Dispatcher.
func (dispatcher) Schedule(run func()) {
	go func() {
		DeepStack()
		run()
	}()
}

// Throughput implements protoactor.Dispatcher. It is how many messages an inbox handles before it lets others run.
func (dispatcher) Throughput() int { return 300 }

// put queues a notification for its handler, or drops it. It reports whether it keeps env.
func (b *inboxes) put(env *Envelope, from origin) (kept bool) {
	n := b.node
	h, ok := lookup(&n.notified, Service(env.Service))
	size := int64(len(env.Payload) + notifyOverhead)

	if !ok || len(env.Payload) > n.cfg.limit(from.channel) {
		n.garbage("a notification that nobody handles or over the limit", env)
		return false
	}

	if b.bytes.Add(size) > int64(n.cfg.NotifyQueueBytes) {
		b.bytes.Add(-size)
		n.garbage("a notification: too many bytes wait", env)
		return false
	}

	key := inboxKey{env.Sender, Service(env.Service)}
	s := &b.shard[b.of(key)]
	s.Lock()
	now := time.Now()
	if now.Sub(s.swept) > keptInbox {
		s.swept = now
		b.sweep(s.boxes, now.Add(-keptInbox))
	}

	box := s.boxes[key]
	switch {
	case n.left.Load():
		b.bytes.Add(-size)
		s.Unlock()
		return false
	case box == nil:
		box = b.open()
		box.mu = &s.Mutex
		box.key = key
		box.handler = h
		s.boxes[key] = box
	case box.waiting >= n.cfg.NotifyQueue:
		b.bytes.Add(-size)
		s.Unlock()
		n.garbage("a notification: its handler is too slow", env)
		return false
	}

	box.waiting = box.waiting + 1
	box.used = now

	// Under the lock, so that a sender's messages keep their order and none comes behind the actor's end.
	b.root().Send(box.pid, &notification{env, from})
	s.Unlock()
	return true
}

// open returns an inbox that nobody uses.
func (b *inboxes) open() *inbox {
	b.spare.Lock()
	defer b.spare.Unlock()

	if n := len(b.spare.boxes); n > 0 {
		box := b.spare.boxes[n-1]
		b.spare.boxes = b.spare.boxes[:n-1]
		return box
	}

	box := &inbox{in: b}
	box.pid = b.root().Spawn(protoactor.PropsFromProducer(func() protoactor.Actor { return box }, protoactor.WithDispatcher(dispatcher{})))
	return box
}

// sweep takes out the inboxes of a shard, which is locked, that were not used since.
func (b *inboxes) sweep(boxes map[inboxKey]*inbox, since time.Time) {
	for _, box := range boxes {
		if box.waiting == 0 && !box.busy && box.used.Before(since) {
			b.release(boxes, box)
		}
	}
}

// release takes an empty inbox out of its shard, which is locked. Another sender may have it at once.
func (b *inboxes) release(boxes map[inboxKey]*inbox, box *inbox) {
	delete(boxes, box.key)
	b.spare.Lock()
	defer b.spare.Unlock()

	if len(b.spare.boxes) < maxSpares {
		b.spare.boxes = append(b.spare.boxes, box)
	} else {
		b.root().Stop(box.pid)
	}
}

// Receive implements protoactor.Actor.
func (x *inbox) Receive(c protoactor.Context) {
	m, ok := c.Message().(*notification)
	if !ok { // it starts, or stops
		return
	}

	x.in.bytes.Add(-int64(len(m.Payload) + notifyOverhead))
	x.begin()
	defer x.end(m.from.silo)

	if !x.in.node.left.Load() {
		x.in.node.deliver(x.handler, m.Envelope, m.from)
	}
}

// begin says that a message is being handled.
func (x *inbox) begin() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.busy = true
	x.waiting--
}

// end notes that the handler has returned. It releases the inbox of a client if no message waits.
func (x *inbox) end(ofSilo bool) {
	x.mu.Lock()
	defer x.mu.Unlock()

	x.busy = false
	if b := x.in; !ofSilo && x.waiting == 0 && !b.node.left.Load() { // after that, close stops it
		b.release(b.shard[b.of(x.key)].boxes, x)
	}
}

// deliver calls the handler of a notification.
func (n *Node) deliver(handler func(Peer, []byte), env *Envelope, from origin) {
	defer func() {
		if r := recover(); r != nil {
			n.cfg.Logger.Error("a notification's handler panicked", slog.String("node", n.addr),
				slog.Uint64("service", uint64(env.Service)), slog.Any("panic", r), slog.String("stack", string(debug.Stack())))
		}
	}()

	handler(from.sender(env), env.Payload)
}

func (b *inboxes) of(key inboxKey) uint64 {
	return maphash.Comparable(b.seed, key) % uint64(len(b.shard))
}

// close ends the actors: what waits is dropped, a handler that is running
// finishes. Node.left is set.
func (b *inboxes) close() {
	for i := range b.shard {
		s := &b.shard[i]
		s.Lock()
		for key, box := range s.boxes {
			delete(s.boxes, key)
			b.root().Stop(box.pid)
		}
		s.Unlock()
	}

	b.spare.Lock()
	for _, box := range b.spare.boxes {
		b.root().Stop(box.pid)
	}
	b.spare.boxes = nil
	b.spare.Unlock()

	b.start.Do(func() {}) // none is started any more
	if b.system != nil {
		b.system.Shutdown()
	}
}

// demoted is a handler of log/slog in which what protoactor-go has to say is of
// the level debug: it logs what is normal here, such as that it has started.
type demoted struct{ slog.Handler }

func (d demoted) Enabled(ctx context.Context, _ slog.Level) bool {
	return d.Handler.Enabled(ctx, slog.LevelDebug)
}

func (d demoted) Handle(ctx context.Context, r slog.Record) error {
	r.Level = min(r.Level, slog.LevelDebug)
	return d.Handler.Handle(ctx, r)
}

func (d demoted) WithAttrs(a []slog.Attr) slog.Handler { return demoted{d.Handler.WithAttrs(a)} }

func (d demoted) WithGroup(name string) slog.Handler { return demoted{d.Handler.WithGroup(name)} }

// validText makes text fit for a protobuf string.
func validText(text string) string { return strings.ToValidUTF8(text, "\uFFFD") }
