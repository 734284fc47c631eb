package stream

import (
	"context"
	"fmt"
	"log/slog"
	"sync"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file starts the delivery to methods with //grain:subscribe. Generated code calls Subscribed, which gives a kind the
// hidden method ReceiveEvent. Each silo with that kind then runs a deliverer. Its one goroutine checks, whenever slots have
// moved, which partitions of the streams this silo holds, and starts or stops a partitionDelivery (partition.go) for each. A
// partitionDelivery calls ReceiveEvent on the grain with the event's key, wherever that grain is.

// Subscribed returns the kind k, extended by the methods that receive events. It is for generated code.
func Subscribed(k wire.Kind, handlers ...Handler) wire.Kind {
	m := deliveryMethod(handlers)
	return k.WithDelivery(wire.Delivery{Method: m, Start: func(h wire.EventHost) (stop func(context.Context)) {
		return startDeliverer(h, k.Name(), m, handlers)
	}})
}

// deliveryRequest is the argument of ReceiveEvent: an event to deliver, and the name of the subscribed method that is to get it.
//
//pb:options decode=decodeDeliveryRequest order=5
type deliveryRequest struct {
	Method string `pb:"1,if=!v.Large 5,has=Large,omitempty,name=large_method"`
	Data   []byte `pb:"2,copy,if=!v.Large"`
	At     uint64 `pb:"3"`
	Again  bool   `pb:"4"` // whether this is the retry of a dead letter
	// Large reports that Data does not fit in a message, so the grain's silo reads it from the log. Other programs can store such
	// events. Method is then encoded under another field number: silos of earlier releases find no method, and the event waits
	// for a newer silo.
	Large  bool
	Origin wire.Origin `pb:"6,omitempty,enc=.Append,dec=wire.DecodeOrigin,type=wire.Origin"`
	// Values are set only in a batch, for wire.WithSeriesValues. For an event that is sent alone, the call itself carries them.
	Values *wire.Values `pb:"15,put=.Append,get=wire.DecodeValues,type=wire.Values"`
}

var deliveryCodec = wire.Codec[deliveryRequest]{
	Append: func(b []byte, v deliveryRequest) []byte { return putDeliveryRequest(b, &v) },
	Decode: decodeDeliveryRequest,
}

// deliveryMethod creates ReceiveEvent, which runs in the grain's turn and calls the subscribed method that the event names. Its
// result is false if this build has no method of that name.
func deliveryMethod(handlers []Handler) *wire.Method[deliveryRequest, bool] {
	return &wire.Method[deliveryRequest, bool]{
		Number: wire.DeliverNumber, Name: "ReceiveEvent", Args: deliveryCodec, Result: wire.BoolCodec[bool](),
		Do: func(ctx context.Context, impl any, e deliveryRequest) (bool, error) {
			ctx = wire.WithOrigin(ctx, e.Origin)
			if e.Again {
				ctx = asRetry(ctx)
			}

			for _, h := range handlers {
				if h.method != e.Method {
					continue
				}

				if g := impl.(wire.Implementation); e.Large {
					var err error
					e.Data, err = fetchData(ctx, wire.EventServiceOf(g), wire.NewID(h.stream, g.GrainID().Key()), e.At)
					if err != nil {
						return true, err
					}
				}

				return true, h.do(ctx, impl, e.Data, Position(e.At))
			}

			return false, nil
		},
	}
}

// fetchData reads the data of one event. If the first element after position-1 is a marker (see doc.go) or a later event, the
// event no longer exists.
func fetchData(ctx context.Context, log wire.EventLog, topic wire.ID, position uint64) ([]byte, error) {
	ctx, cancel := withDefaultTimeout(ctx)
	defer cancel()

	for e, err := range log.Read(ctx, wire.EventQuery{Stream: topic.Kind(), Key: topic.Key(), After: position - 1, Marks: true}) {
		if err == nil && (e.Mark != 0 || e.Position != position) {
			err = fmt.Errorf("event %d of %s has expired, and was too large for a copy", position, topic)
		}
		return e.Data, err
	}

	return nil, fmt.Errorf("read event %d of %s: %w", position, topic, ctx.Err())
}

// deliverer runs the delivery of events to the grains of one kind, for the partitions that this silo holds. Each partition of a
// stream is delivered by the silo that holds the slot of the partition's ID (see partitionID).
type deliverer struct {
	wire.EventHost
	events    wire.EventService // the host's Log
	kind      string
	receivers []*receiver
	method    *wire.Method[deliveryRequest, bool]
	callCtx   context.Context // the context of the calls to grains. It outlasts the reading, so that calls can finish when the silo stops
	moved     chan struct{}   // capacity one: signals that slots have moved since the last assign

	mu               sync.Mutex
	activePartitions map[partition]runningPartition
}

// partitionPinner is implemented by a silo's log. It delays the move of a partition until its calls have returned and its
// progress is written.
type partitionPinner interface {
	// PinPart calls leave when this silo stops serving the partition's slot so that it can move to another silo. busy reports
	// whether a call is in flight.
	PinPart(partition wire.ID, leave func(), busy func() bool) (release func())
}

// siloWatcher is implemented by a silo's log, which knows the membership.
type siloWatcher interface {
	// WatchSilos returns a function that reports whether a grain has lost its silo since the call of WatchSilos. The zero ID
	// stands for any grain.
	WatchSilos(ctx context.Context) (lostSilo func(wire.ID) bool)
}

// runningPartition is a partition that this silo delivers, with the function that stops it.
type runningPartition struct {
	*partitionDelivery
	cancel context.CancelFunc
}

// startDeliverer starts a deliverer. stop ends the reading at once, and waits for the calls in flight until its context ends.
func startDeliverer(h wire.EventHost, kind string, m *wire.Method[deliveryRequest, bool], handlers []Handler) (stop func(context.Context)) {
	d := &deliverer{
		EventHost: h, events: h.Log.(wire.EventService), kind: kind, method: m,
		moved: make(chan struct{}, 1), activePartitions: map[partition]runningPartition{},
	}
	for _, h := range handlers {
		d.receivers = append(d.receivers, &receiver{Handler: h})
	}

	callCtx, cancelCalls := context.WithCancel(context.Background())
	d.callCtx = callCtx
	readCtx, stopReading := context.WithCancel(callCtx)

	unwatch := h.Watch(func() {
		select {
		case d.moved <- struct{}{}:
		default:
		}
	})

	if h.Examine != nil {
		h.Examine(d.examine)
	}

	var running sync.WaitGroup
	running.Go(func() {
		for ; readCtx.Err() == nil; d.awaitMove(readCtx) {
			d.assign(readCtx, &running)
		}
	})

	return func(ctx context.Context) {
		unwatch()
		stopReading()

		// The reading has ended. The calls in flight run under callCtx, which is cancelled only when ctx ends, or when all of
		// them have returned.
		stopAfterFunc := context.AfterFunc(ctx, cancelCalls)
		if !wire.RunOrAbandon(ctx, running.Wait) {
			d.Logger.Warn("the silo stops while a subscribed method ignores the end of its context", slog.String("kind", d.kind))
		}

		stopAfterFunc()
		cancelCalls()
		d.mu.Lock()
		defer d.mu.Unlock()

		clear(d.activePartitions)
	}
}

func (d *deliverer) awaitMove(ctx context.Context) {
	select {
	case <-d.moved:
	case <-ctx.Done():
	}
}

// partition identifies one partition of a stream, together with the method that receives it.
type partition struct {
	*receiver
	number int
}

// partitionID returns a grain ID for a partition. That grain is never called: the ID only determines the partition's slot, and
// names its progress records.
func (d *deliverer) partitionID(p partition) wire.ID {
	return wire.NewID(d.kind, fmt.Sprintf("%s/%s/%d", p.method, p.stream, p.number))
}

// assign starts the delivery of each partition that this silo holds, and stops that of all others. It restarts a partition whose
// fencing token has changed.
func (d *deliverer) assign(readCtx context.Context, running *sync.WaitGroup) {
	for _, r := range d.receivers {
		for n := 1; n <= wire.EventParts; n++ {
			p := partition{r, n}
			fencingToken, held := d.Holds(d.partitionID(p))
			d.mu.Lock()
			w, active := d.activePartitions[p]
			if active && (!held || w.fencingToken != fencingToken) {
				w.cancel()
				delete(d.activePartitions, p)
				active = false
			}

			if held && !active {
				ctx, cancel := context.WithCancel(readCtx)
				f := &partitionDelivery{deliverer: d, partition: p, fencingToken: fencingToken}
				d.activePartitions[p] = runningPartition{f, cancel}
				release := d.events.(partitionPinner).PinPart(d.partitionID(p), cancel, func() bool { return f.inFlight.Load() > 0 })
				running.Go(func() {
					defer release()
					f.run(ctx)
				})
			}
			d.mu.Unlock()
		}
	}
}
