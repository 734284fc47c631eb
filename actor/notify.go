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

// The receiving side of notifications. Node.receive calls inboxes.put on the goroutine that reads the connection, so put never
// waits: notifications that exceed a limit are dropped and counted. Each sender and service has an inbox, which calls the handler
// with one notification at a time, in order. The inboxes are kept in a sharded map. The lock of a shard is taken before that of
// the idle actors (idleInboxes).

// inboxes queue notifications for their handlers. There is one protoactor-go actor for each (sender, service) pair that has sent
// a notification recently. A client has an actor only while its messages are queued, because there can be many clients. The
// actor's mailbox preserves the order, and this type enforces the limits.
type inboxes struct {
	node   *Node
	start  sync.Once
	system *protoactor.ActorSystem // created on first use, because it costs 3 MB
	seed   maphash.Seed
	bytes  atomic.Int64 // the total size of all queued payloads
	shard  [16]struct {
		sync.Mutex
		boxes map[inboxKey]*inbox
		swept time.Time // when idle inboxes were last removed
		_     [24]byte  // pads each shard to a cache line
	}
	free idleInboxes
}

// idleInboxes are idle actors, kept for the next senders. They are reused because the registry of protoactor-go grows with each
// new name, and never shrinks.
type idleInboxes struct {
	sync.Mutex
	boxes []*inbox
}

// maxIdleInboxes bounds the idle actors that are kept after a burst of senders.
const maxIdleInboxes = 64

type inboxKey struct {
	sender  string
	service Service
}

// inbox is the actor that passes the notifications from one sender to one service on to the handler. It stays in its shard from
// its first message until release, which requires that no message is queued.
type inbox struct {
	in       *inboxes
	mu       *sync.Mutex // the lock of its shard
	key      inboxKey
	handler  func(Peer, []byte)
	pid      *protoactor.PID
	waiting  int       // messages in the mailbox; guarded by mu
	busy     bool      // the handler is running; guarded by mu
	lastUsed time.Time // when the last message was queued; guarded by mu
}

// notification is the message of an inbox.
type notification struct {
	*Envelope
	from origin
}

const (
	// notifyOverhead is what a queued notification costs beyond its payload.
	notifyOverhead = 384
	// inboxIdleTime is the minimum time for which an empty inbox is kept. An inbox costs 1 kB. (An actor's own receive timeout
	// would serve the purpose, but in protoactor-go its timer races with the actor.)
	inboxIdleTime = 10 * time.Second
)

func (b *inboxes) init(n *Node) {
	b.node, b.seed = n, maphash.MakeSeed()
	for i := range b.shard {
		b.shard[i].boxes = map[inboxKey]*inbox{}
	}
}

// root returns the context in which the actors are spawned.
func (b *inboxes) root() *protoactor.RootContext {
	if b.node.cfg.Network != nil {
		return systemInMemory().Root
	}
	b.start.Do(func() { b.system = newSystem(debugLevelHandler{b.node.cfg.Logger.Handler()}) })
	return b.system.Root
}

// systemInMemory serves all in-memory nodes. Tests start thousands of them, and a system takes milliseconds to create. It has no
// goroutine, and each node stops its own actors.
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
func (b *inboxes) put(env *Envelope, from origin) (retained bool) {
	n := b.node
	h, ok := lookup(&n.notifyHandlers, Service(env.Service))
	size := int64(len(env.Payload) + notifyOverhead)

	if !ok || len(env.Payload) > n.cfg.limit(from.channel) {
		n.countDropped("a notification that nobody handles or over the limit", env)
		return false
	}

	if b.bytes.Add(size) > int64(n.cfg.NotifyQueueBytes) {
		b.bytes.Add(-size)
		n.countDropped("a notification: too many bytes wait", env)
		return false
	}

	key := inboxKey{env.Sender, Service(env.Service)}
	s := &b.shard[b.shardIndex(key)]
	s.Lock()
	now := time.Now()
	if now.Sub(s.swept) > inboxIdleTime {
		s.swept = now
		b.sweep(s.boxes, now.Add(-inboxIdleTime))
	}

	box := s.boxes[key]
	switch {
	case n.stopped.Load():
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
		n.countDropped("a notification: its handler is too slow", env)
		return false
	}

	box.waiting = box.waiting + 1
	box.lastUsed = now

	// Send under the lock, so that a sender's messages keep their order, and none is sent after the actor has been stopped.
	b.root().Send(box.pid, &notification{env, from})
	s.Unlock()
	return true
}

// open returns an unused inbox.
func (b *inboxes) open() *inbox {
	b.free.Lock()
	defer b.free.Unlock()

	if n := len(b.free.boxes); n > 0 {
		box := b.free.boxes[n-1]
		b.free.boxes = b.free.boxes[:n-1]
		return box
	}

	box := &inbox{in: b}
	box.pid = b.root().Spawn(protoactor.PropsFromProducer(func() protoactor.Actor { return box }, protoactor.WithDispatcher(dispatcher{})))
	return box
}

// sweep releases the idle inboxes of a shard that were last used before since. The caller holds the shard's lock.
func (b *inboxes) sweep(boxes map[inboxKey]*inbox, since time.Time) {
	for _, box := range boxes {
		if box.waiting == 0 && !box.busy && box.lastUsed.Before(since) {
			b.release(boxes, box)
		}
	}
}

// release removes an empty inbox from its shard, whose lock the caller holds. Another sender may reuse the inbox immediately.
func (b *inboxes) release(boxes map[inboxKey]*inbox, box *inbox) {
	delete(boxes, box.key)
	b.free.Lock()
	defer b.free.Unlock()

	if len(b.free.boxes) < maxIdleInboxes {
		b.free.boxes = append(b.free.boxes, box)
	} else {
		b.root().Stop(box.pid)
	}
}

// Receive implements protoactor.Actor.
func (x *inbox) Receive(c protoactor.Context) {
	m, ok := c.Message().(*notification)
	if !ok { // a lifecycle message: the actor is starting or stopping
		return
	}

	x.in.bytes.Add(-int64(len(m.Payload) + notifyOverhead))
	x.begin()
	defer x.end(m.from.silo)

	if !x.in.node.stopped.Load() {
		x.in.node.deliver(x.handler, m.Envelope, m.from)
	}
}

// begin records that a message is being handled.
func (x *inbox) begin() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.busy = true
	x.waiting--
}

// end records that the handler has returned. It releases a client's inbox if no message is queued.
func (x *inbox) end(fromSilo bool) {
	x.mu.Lock()
	defer x.mu.Unlock()

	x.busy = false
	if b := x.in; !fromSilo && x.waiting == 0 && !b.node.stopped.Load() { // once the node has stopped, close stops the actor
		b.release(b.shard[b.shardIndex(x.key)].boxes, x)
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

func (b *inboxes) shardIndex(key inboxKey) uint64 {
	return maphash.Comparable(b.seed, key) % uint64(len(b.shard))
}

// close stops the actors. Queued notifications are dropped, and a running handler finishes. Node.stopped is already set.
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

	b.free.Lock()
	for _, box := range b.free.boxes {
		b.root().Stop(box.pid)
	}
	b.free.boxes = nil
	b.free.Unlock()

	b.start.Do(func() {}) // prevents an actor system from being started later
	if b.system != nil {
		b.system.Shutdown()
	}
}

// debugLevelHandler is a log/slog handler that lowers protoactor-go's messages to the debug level, because it logs events that
// are normal here, such as its own start.
type debugLevelHandler struct{ slog.Handler }

func (d debugLevelHandler) Enabled(ctx context.Context, _ slog.Level) bool {
	return d.Handler.Enabled(ctx, slog.LevelDebug)
}

func (d debugLevelHandler) Handle(ctx context.Context, r slog.Record) error {
	r.Level = min(r.Level, slog.LevelDebug)
	return d.Handler.Handle(ctx, r)
}

func (d debugLevelHandler) WithAttrs(a []slog.Attr) slog.Handler {
	return debugLevelHandler{d.Handler.WithAttrs(a)}
}

func (d debugLevelHandler) WithGroup(name string) slog.Handler {
	return debugLevelHandler{d.Handler.WithGroup(name)}
}

// validText replaces invalid UTF-8, which a protobuf string must not contain.
func validText(text string) string { return strings.ToValidUTF8(text, "\uFFFD") }
