package actor

import (
	"log/slog"
	"math/rand/v2"
	"net"
	"time"
)

// Peer identifies one incarnation of a node. A handler receives a Peer as the sender of a message. A caller passes a Peer to
// specify which node must receive a request.
type Peer struct {
	Addr        string
	Incarnation uint64 // 0: whichever incarnation answers at the address
	// Silo, in a sender, reports whether the sender has proved to be a silo, by its certificate or the secret. If neither is
	// configured, it reports the sender's own claim. In a destination, Silo means that nothing is sent until the node at Addr has
	// given that proof.
	Silo bool
	// Store is the id of a silo's data directory, or empty if it is unknown. In a destination, it prevents the request from being
	// sent to a silo that reports a different store.
	Store string
	// Principal is the name in the sender's certificate: its common name, or else its first alternative name. It is empty without
	// TLS.
	Principal string
}

// Config says how a node is reached, and sets its limits. Set one of Listener, Addr or Network.
type Config struct {
	// Listener is a TCP listener that the caller has opened, so that the caller knows that the port is available. Start takes
	// ownership of it, and closes it on errors.
	Listener net.Listener
	// Addr is the address to listen on if there is no Listener, for example "127.0.0.1:0". It must name a TCP port. With a
	// Network, it is the node's name in that network; if it is empty, a name is generated.
	Addr string
	// Network, when set, carries messages in memory instead of TCP.
	Network *Network

	// TLS secures all connections. Without it, anyone who can reach the address can send any message.
	TLS TLS
	// Secret is shared by the silos of one cluster. They prove that they know it by a challenge, so it is never sent. It does not
	// authenticate clients.
	Secret string
	// Silo marks this node as a silo. The node then proves that it knows Secret, and its certificate must contain TLS.SiloName.
	Silo bool
	// Identity reports this silo's cluster and store, and checks what other silos report about theirs. By default, the node
	// reports nothing and accepts every silo.
	Identity Identity
	// FirstRelease is called with the address of a silo of release 0.1, which does not identify itself. If it returns an error,
	// the connection is refused. A connection from an administrator's tool of that release is served without this check. By
	// default, such silos are served too.
	FirstRelease func(addr string) error
	// SilosOnly refuses, as a [*Foreign], to send requests and notifications to nodes that have not proved to be silos.
	SilosOnly bool

	// Advertise is the address by which others reach this node. Default: the
	// address listened on.
	Advertise string
	// Incarnation distinguishes this start of the process from others at the same address. Default: random.
	Incarnation uint64

	// The following limits apply to each channel separately, so that no channel starves another. A request that exceeds a limit
	// is not executed, and fails with a [*LimitReached] or a [*TooLarge].

	// Connections bounds the incoming connections; further ones receive a refusal and are closed. Each peer has one connection
	// for each channel that it uses, and a client closes connections that it has not used for 30 seconds. An eighth of the limit
	// is reserved for silos. Default 4,096.
	Connections int
	// Limit bounds one payload in bytes; all nodes should use the same limit. Default 1 MiB. Memory per connection is a few times
	// this.
	Limit int
	// InFlight bounds the requests being served at a time, including requests that wait for a CPU. Default 16,384.
	InFlight int
	// InFlightBytes bounds the total payload size of those requests. Default 256 MiB; on the bulk channel BulkBytes.
	InFlightBytes int
	// PeerServing bounds the requests of a single peer that are being served. Default half of InFlight.
	PeerServing int
	// PeerInFlight bounds this node's unanswered requests to one peer.
	// Default 16,384.
	PeerInFlight int
	// PeerQueueBytes bounds, for each peer, the payloads of unanswered requests, and the bytes that wait to be written to its
	// connection. Default 64 MiB; on the bulk channel BulkBytes.
	PeerQueueBytes int
	// BulkLimit bounds one payload on the bulk channel, in place of Limit. Default 256 MiB.
	BulkLimit int
	// BulkBytes bounds the payloads that are being received on the bulk channel. One peer may use half of it, and so may all
	// clients together. Default twice BulkLimit.
	BulkBytes int
	// BulkRate is how many bytes per second this node sends on the bulk channel, to all peers together. A higher rate transfers
	// large states sooner, but takes CPU time and bandwidth from calls. Default 64 MiB; negative means unlimited.
	BulkRate int
	// NotifyQueue bounds the notifications waiting for one handler from one
	// sender; more are dropped and counted. Default 4,096.
	NotifyQueue int
	// NotifyQueueBytes bounds the payloads of all waiting notifications.
	// Default 256 MiB.
	NotifyQueueBytes int

	// HeapFloor is the size of a heap ballast: bytes that a process with TCP nodes allocates and never touches. The garbage
	// collector then runs when about that much garbage has accumulated, and not each time a small heap has doubled. The ballast
	// takes address space, lets garbage take up to as much memory, and counts as heap in Go's own statistics. The process uses
	// the largest value that any of its nodes requests. Default 32 MiB. There is no ballast if the value is negative, or if GOGC
	// or a memory limit is set.
	//
	// Without it, a silo that has a small heap but serves many calls would collect garbage thirty times per second, and lose a
	// fifth to a third of its throughput.
	HeapFloor int

	// Timeout is the deadline of requests whose context has none. Default 30 s.
	Timeout time.Duration
	// DialTimeout bounds how long a request waits for a connection. The attempt to connect continues: TCP gets twice this time,
	// and the handshake two to eight times. Default 1 s.
	DialTimeout time.Duration

	// Logger receives handlers' panics and reports of dropped messages. Default slog.Default().
	Logger *slog.Logger
}

func (c Config) withDefaults() Config {
	for _, d := range []struct {
		field *int
		value int
	}{
		{&c.Limit, 1 << 20},
		{&c.Connections, 4 << 10},
		{&c.InFlight, 16 << 10},
		{&c.InFlightBytes, 256 << 20},
		{&c.PeerInFlight, 16 << 10},
		{&c.PeerQueueBytes, 64 << 20},
		{&c.NotifyQueue, 4 << 10},
		{&c.NotifyQueueBytes, 256 << 20},
		{&c.BulkLimit, 256 << 20},
	} {
		if *d.field <= 0 {
			*d.field = d.value
		}
	}

	if c.PeerServing <= 0 {
		c.PeerServing = max(1, c.InFlight/2)
	}
	if c.BulkBytes <= 0 {
		c.BulkBytes = 2 * c.BulkLimit
	}
	if c.HeapFloor == 0 {
		c.HeapFloor = 32 << 20
	}
	if c.BulkRate == 0 {
		c.BulkRate = 64 << 20
	}
	if c.Timeout <= 0 {
		c.Timeout = 30 * time.Second
	}
	if c.DialTimeout <= 0 {
		c.DialTimeout = time.Second
	}

	for c.Incarnation == 0 {
		c.Incarnation = rand.Uint64()
	}

	if c.Logger == nil {
		c.Logger = slog.Default()
	}

	return c
}

// limit bounds one payload on a channel.
func (c *Config) limit(ch Channel) int {
	if ch == Bulk {
		return c.BulkLimit
	}
	return c.Limit
}

// queueBytes bounds the bytes in flight to one peer on a channel.
func (c *Config) queueBytes(ch Channel) int {
	if ch == Bulk {
		return c.BulkBytes
	}
	return c.PeerQueueBytes
}

// servedBytes bounds the bytes of the requests being served on a channel.
func (c *Config) servedBytes(ch Channel) int {
	if ch == Bulk {
		return c.BulkBytes
	}
	return c.InFlightBytes
}
