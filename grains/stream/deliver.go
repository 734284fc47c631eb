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
// moved, which parts of the streams this silo holds, and starts or stops a partDelivery (part.go) for each. A partDelivery
// calls ReceiveEvent on the grain with the event's key, wherever that grain is.

// Subscribed returns the kind of grains with methods that receive events, for generated code.
func Subscribed(k wire.Kind, handlers ...Handler) wire.Kind {
	m := deliveryMethod(handlers)
	return k.WithDelivery(wire.Delivery{Method: m, Start: func(h wire.EventHost) (stop func(context.Context)) {
		return deliver(h, k.Name(), m, handlers)
	}})
}

// brought is the argument of ReceiveEvent: an event, and the name of the subscribed method that is to get it.
//
//pb:options decode=decodeBrought order=5
type brought struct {
	Method string `pb:"1,if=!v.Large 5,has=Large,omitempty,name=large_method"`
	Data   []byte `pb:"2,copy,if=!v.Large"`
	At     uint64 `pb:"3"`
	Again  bool   `pb:"4"` // it was a dead letter
	// Large says that Data does not fit in a message, and that the grain's silo reads it from the log. Other programs can
	// store such events. Method then has another number: silos of earlier releases find none, and the event waits for another.
	Large  bool
	Origin wire.Origin `pb:"6,omitempty,enc=.Append,dec=wire.DecodeOrigin,type=wire.Origin"`
	// Values are set only in a series, for wire.WithSeriesValues. An event that travels alone has them in its call.
	Values *wire.Values `pb:"15,put=.Append,get=wire.DecodeValues,type=wire.Values"`
}

var broughtCodec = wire.Codec[brought]{Append: func(b []byte, v brought) []byte { return putBrought(b, &v) }, Decode: decodeBrought}

// deliveryMethod makes ReceiveEvent, which runs in the grain's turn and calls the subscribed method that the event names.
// Its result is false if this build has no method of that name.
func deliveryMethod(handlers []Handler) *wire.Method[brought, bool] {
	return &wire.Method[brought, bool]{
		Number: wire.DeliverNumber, Name: "ReceiveEvent", Args: broughtCodec, Result: wire.BoolCodec[bool](),
		Do: func(ctx context.Context, impl any, e brought) (bool, error) {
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
					e.Data, err = fetch(ctx, wire.EventServiceOf(g), wire.NewID(h.stream, g.GrainID().Key()), e.At)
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

// fetch reads the data of one event. If the first element after at-1 is a mark or a later event, the event is gone.
func fetch(ctx context.Context, log wire.EventLog, topic wire.ID, at uint64) ([]byte, error) {
	ctx, cancel := bounded(ctx)
	defer cancel()

	for e, err := range log.Read(ctx, wire.EventQuery{Stream: topic.Kind(), Key: topic.Key(), After: at - 1, Marks: true}) {
		if err == nil && (e.Mark != 0 || e.Position != at) {
			err = fmt.Errorf("event %d of %s has expired, and was too large for a copy", at, topic)
		}
		return e.Data, err
	}

	return nil, fmt.Errorf("read event %d of %s: %w", at, topic, ctx.Err())
}

// deliverer is this silo's share in delivering events to the grains of one kind. Each part of a stream is delivered by the
// silo that holds the slot of the part's name.
type deliverer struct {
	wire.EventHost
	events    wire.EventService // the host's Log
	kind      string
	receivers []*receiver
	method    *wire.Method[brought, bool]
	life      context.Context // of the calls of grains. It outlasts the reading, so that calls can finish when the silo stops
	moved     chan struct{}   // capacity one: slots have moved since the last assign

	mu      sync.Mutex
	working map[part]worker
}

// pinning is a silo's log, which delays the move of a part until its calls have returned and its progress is written.
type pinning interface {
	// PinPart calls leave when the part's slot is sealed. busy says whether a call is under way.
	PinPart(part wire.ID, leave func(), busy func() bool) (release func())
}

// watchingSilos is a silo's log, which knows the membership.
type watchingSilos interface {
	// WatchSilos returns a function that says whether a grain has lost its silo since. The zero ID stands for any grain.
	WatchSilos(ctx context.Context) (lostSilo func(wire.ID) bool)
}

// worker is a part that this silo delivers, and the function that stops it.
type worker struct {
	*partDelivery
	leave context.CancelFunc
}

// deliver starts a deliverer. stop ends the reading at once, and waits for the calls under way until its context ends.
func deliver(h wire.EventHost, kind string, m *wire.Method[brought, bool], handlers []Handler) (stop func(context.Context)) {
	d := &deliverer{EventHost: h, events: h.Log.(wire.EventService), kind: kind, method: m, moved: make(chan struct{}, 1), working: map[part]worker{}}
	for _, h := range handlers {
		d.receivers = append(d.receivers, &receiver{Handler: h})
	}

	life, end := context.WithCancel(context.Background())
	d.life = life
	reading, leave := context.WithCancel(life)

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
		for ; reading.Err() == nil; d.await(reading) {
			d.assign(reading, &running)
		}
	})

	return func(ctx context.Context) {
		unwatch()
		leave()

		// leave has ended the reading. The calls under way run under life, which ends only when ctx does, or when all have
		// returned.
		cut := context.AfterFunc(ctx, end)
		if !wire.RunOrAbandon(ctx, running.Wait) {
			d.Logger.Warn("the silo stops while a subscribed method ignores the end of its context", slog.String("kind", d.kind))
		}

		cut()
		end()
		d.mu.Lock()
		defer d.mu.Unlock()

		clear(d.working)
	}
}

func (d *deliverer) await(ctx context.Context) {
	select {
	case <-d.moved:
	case <-ctx.Done():
	}
}

// part is a part of a stream, and the method that receives it.
type part struct {
	*receiver
	number int
}

// name returns a grain ID for a part. Nobody calls that grain: the ID only picks the part's slot, and names its records of
// progress.
func (d *deliverer) name(p part) wire.ID {
	return wire.NewID(d.kind, fmt.Sprintf("%s/%s/%d", p.method, p.stream, p.number))
}

// assign starts the delivery of each part that this silo holds, and stops that of all others. It restarts a part whose
// fencing token has changed.
func (d *deliverer) assign(reading context.Context, running *sync.WaitGroup) {
	for _, r := range d.receivers {
		for n := 1; n <= wire.EventParts; n++ {
			p := part{r, n}
			token, held := d.Holds(d.name(p))
			d.mu.Lock()
			w, works := d.working[p]
			if works && (!held || w.token != token) {
				w.leave()
				delete(d.working, p)
				works = false
			}

			if held && !works {
				ctx, leave := context.WithCancel(reading)
				f := &partDelivery{deliverer: d, part: p, token: token}
				d.working[p] = worker{f, leave}
				release := d.events.(pinning).PinPart(d.name(p), leave, func() bool { return f.trying.Load() > 0 })
				running.Go(func() {
					defer release()
					f.run(ctx)
				})
			}
			d.mu.Unlock()
		}
	}
}
