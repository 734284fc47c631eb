package wire

import (
	"context"
	"errors"
	"io"
	"iter"
	"time"
)

// This file has the contracts for streams of published events; iterators are in stream.go. An EventProvider opens the EventLog of
// a silo. The silo adds its own services to that log (EventService), and gives it to grains and to package grains/stream, which
// publishes and delivers. The types are declared here so that silos, providers and that package can share them.

// Event is one event of a stream that grains and clients publish to; see package grains/stream.
type Event struct {
	// Position is greater than that of every earlier event of the stream.
	Position uint64
	Key      string
	// ID is the publisher's id for the event. The log deduplicates events with the same key and ID that arrive within a short
	// time.
	ID   string
	Data []byte // in the encoding of the stream's elements
	Time time.Time
	// Origin identifies who published the event. It never leaves the silos.
	Origin Origin
	// Age is an input to Append: an earlier attempt may have stored the event up to this long ago. In that case it is not stored
	// again.
	Age time.Duration
	// Unique is an input to Append: the framework has generated the ID, and no other event has it.
	Unique bool
	// Mark is zero for an event. Otherwise the element is not an event, but a marker that describes the positions up to Position.
	Mark EventMark
	// OrDeleted is set on MarkExpired and MarkExpiredBefore if the log cannot tell whether the events expired or were deleted.
	OrDeleted bool
	// Values are the publisher's request values, as Values.ForEvent returns them, or nil. They never leave the silos. A log that
	// stores bytes uses EncodeEventValues and DecodeEventValues.
	Values *Values
}

// EventMark is the kind of a marker. A marker is an element of a read, and informs the reader about positions for which it
// receives no events. See EventQuery.Marks.
type EventMark uint8

// The kinds of markers. They are sent to clients, so their numbers must not change.
const (
	// MarkPassed means that there are no more events for the query up to the position.
	MarkPassed EventMark = 1
	// MarkExpiredBefore means that the events up to the position had expired before the read began. The log no longer knows their
	// keys.
	MarkExpiredBefore EventMark = 2
	// MarkExpired means that the events up to the position expired while the reader was lagging behind.
	MarkExpired EventMark = 3
	// MarkTooLarge replaces an event that does not fit in a message to a client.
	MarkTooLarge EventMark = 4
)

// EventParts is the number of partitions that the keys of a stream are divided into. Each is delivered by one silo at a time.
const EventParts = 16

// EventQuery selects the events of a stream to read.
type EventQuery struct {
	Stream string
	After  uint64 // the position before the first event to read; NoEvent for future events only
	Key    string // the key of the events to read
	Part   int    // an alternative to Key: the events of all keys in this partition, counted from 1
	// Marks asks for markers (EventMark) between the events. If After is NoEvent, the first element is the MarkPassed of the last
	// position.
	Marks bool
	// Newest, if it is not 0, is the position of an event that the log is known to have had, and NewestTime is that event's time.
	// A log that has been rolled back to an earlier state uses them to find out which of its events are new to the reader.
	Newest     uint64
	NewestTime time.Time
}

// NoEvent is a position after all existing events.
const NoEvent = ^uint64(0)

// EventLog keeps the events of streams, for one silo. Its methods may be called from any goroutine.
type EventLog interface {
	// Append stores an event, and returns its position when it is as durable as the log promises. The error is an ErrUnknown if
	// the event may have been stored.
	Append(ctx context.Context, stream string, e Event) (position uint64, err error)
	// Read yields events in the order of their positions, and waits for more until ctx ends. An error is the last
	// element.
	Read(ctx context.Context, q EventQuery) iter.Seq2[Event, error]
	// Close releases the log's resources. Acknowledged events remain stored.
	Close(ctx context.Context) error
}

// EventChecker is implemented by an EventLog that knows its size limits, and that supports markers (see EventMark).
type EventChecker interface {
	// Check returns an ErrTooLarge if Append would. It does not block.
	Check(stream string, e Event) error
}

// EventService is the EventLog that a silo gives to its grains.
type EventService interface {
	EventLog
	EventChecker
	// MaxMessage returns the MaxMessage of the silo's Config.
	MaxMessage() int
	// GiveUp stores a dead letter. If it returns an error, the caller must keep the event. If the event is deleted concurrently,
	// either deleted returns true in time, or the deletion finds the dead letter.
	GiveUp(ctx context.Context, l Letter, deleted func() bool) error
	Subscriptions() *Subscriptions
	Notes() EventNotes
	// Life returns a context that ends when the silo closes.
	Life() context.Context
	Logger() siloLogger
}

// EventKeeper is an EventLog that keeps events on the disks of the silos.
type EventKeeper interface {
	// KeepsAlone reports whether the silo with that store id has the only copy of the events.
	KeepsAlone(store string) (bool, error)
}

// EventProvider opens the log of a silo. Open does not wait for servers: the methods of the log do.
type EventProvider interface {
	Open(at EventSite) (EventLog, error)
}

// EventSite is the information that a silo gives a provider about itself.
type EventSite struct {
	// Store is the id of the silo's data directory. Addr is the silo's advertised address, and Listen the address that it listens
	// on, or "" for an in-memory silo. Dir is for the provider's files, and is "" if there is no directory.
	Store, Addr, Listen, Dir string
	// Cluster is the id of the cluster. A cluster that was restored from a backup has a different id than the original.
	Cluster string
	// Restoring reports whether the silo is bootstrapping its cluster from a backup, and is the only member until it has started.
	// Archive opens the data that the original cluster's log wrote into that backup. It is nil if there is no such data.
	Restoring bool
	Archive   func() (io.ReadCloser, error)
	// Members returns the addresses of the cluster's silos by store id, including silos that are temporarily down. It returns
	// none while the silo does not know them.
	Members func() map[string]string
	Notes   EventNotes
	// Zones returns the zones of the silos that have one, by store id, and the preferred zone for leaders, or "". A nil function
	// means that there are no zones.
	Zones func() (byStore map[string]string, leaderZone string)
	// Upgraded reports whether no silo of the cluster runs a release with the older layout of events. In the newer layout, the
	// ids that deduplicate events are scoped to their key, and the provider's servers know which cluster they belong to. Both
	// results are false while the silo starts, and true once it serves. A nil function counts as true.
	Upgraded func() (upgraded, known bool)
	// Secret is the cluster's secret, or "" if there is none. Cert, Key and CA are the certificate files, and SiloName is the
	// name in the silos' certificates.
	Secret, Cert, Key, CA, SiloName string
	Logger                          siloLogger
}

// EventNotes are small records in the ledger that all silos share.
type EventNotes interface {
	// Open returns a record, or nil if there is none, and a function that replaces it. That function fails if another writer has
	// replaced the record since Open; the record must then be opened again.
	Open(ctx context.Context, id ID) (value []byte, replace func(ctx context.Context, value []byte) error, err error)
}

// EventState is the state number under which the ledger stores a record of EventNotes.
const EventState = ReminderState + 2

// EventsOf returns the event log of an engine, or nil if it has none, as on clients.
func EventsOf(e Engine) EventLog {
	if o, ok := e.(interface{ Events() EventLog }); ok {
		return o.Events()
	}
	return nil
}

// EventKind describes a stream to nodes. The Kind of a stream also describes the grains that publish on behalf of clients.
type EventKind struct {
	// Codec is the Codec of its elements.
	Codec any
	// Memory creates a provider for silos that all run in one process.
	Memory func() EventProvider
	// Renamed is [Kind.Renamed] for a method of the grains that publish.
	Renamed func(method uint32, args []byte, rename func(string) string) []byte
	// Problem is the error in the declaration, if any. A node refuses to register a kind that has one.
	Problem error
}

// NewEventKind returns the kind of a stream. publisher is the kind of the grains that publish on behalf of clients.
func NewEventKind(publisher Kind, e EventKind) Kind {
	publisher.events = &e
	return publisher
}

// Events returns the description of a stream, or nil if k is not a stream.
func (k Kind) Events() *EventKind { return k.events }

// EventHost holds the services that a silo provides to the code that delivers events to grains.
type EventHost struct {
	Log    EventLog // an EventService
	Caller Caller
	// Holds reports whether this silo serves a grain, and under which fencing token.
	Holds func(id ID) (token uint64, ok bool)
	// Watch arranges for f to be called whenever the result of Holds may have changed.
	Watch  func(f func()) (cancel func())
	Notes  EventNotes
	Logger siloLogger
	// Idle, if set, is called before each iteration of periodic work. It waits while a test skips idle time, or until done is
	// closed.
	Idle func(done <-chan struct{})
	// Examine, if set, registers a function that the silo polls for health warnings and metrics.
	Examine func(func(*Findings))
}

// Delivery delivers events to the grains of a kind.
type Delivery struct {
	// Start starts the delivery on a silo, and returns a function that stops it.
	Start func(EventHost) (stop func(ctx context.Context))
	// Method is the method through which events are delivered to grains.
	Method Handler
}

// DeliverNumber is the number of Delivery.Method in every kind that subscribes to streams.
const DeliverNumber = reservedMethods + 1

// WithDelivery returns k with the Delivery d, for grains that subscribe to streams.
func (k Kind) WithDelivery(d Delivery) Kind {
	grain := *k.grain
	grain.Delivery = &d
	k.grain = &grain
	return k
}

// Untaken reports whether a call itself failed, so that its method is not known to have run. A caller that promises at-least-once
// delivery must retry it. It is false for any error that the method returned.
func Untaken(err error) bool {
	var call *CallError
	return errors.As(err, &call) && !call.PassedOn && (errors.Is(err, ErrNotExecuted) || errors.Is(err, ErrUnknown))
}
