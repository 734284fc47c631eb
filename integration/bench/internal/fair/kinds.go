package fair

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/cluster/mirror/exchange"
	"github.com/martinelli-go/martinelli/cluster/remote/protocol"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/session/peering"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/suites/devices"
	"github.com/martinelli-go/martinelli/integration/suites/sessions"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file lists the kinds of flood. Each loads another service or resource of a silo. fair measures one round beside each
// entry of kinds, and the child process in flood.go looks the entry up by its name.

// kind is one kind of request.
type kind struct {
	name string
	// The flood has so many sessions with each silo, and so many senders in each session.
	sessions, senders int
	principal         string // default greedy
	deaf              bool   // it reads no answer
	// prepare is called before a session starts.
	prepare func(*flooder) sender
	// connect takes the place of prepare, if the requests are connections.
	connect func(url string) error
}

// sender sends request n of its session, and waits for the answer if there is one.
type sender func(ctx context.Context, n uint64) error

// each is prepare for requests that need nothing.
func each(send func(ctx context.Context, f *flooder, n uint64) error) func(*flooder) sender {
	return func(f *flooder) sender {
		return func(ctx context.Context, n uint64) error { return send(ctx, f, n) }
	}
}

// request is prepare for a request of package protocol.
func request(service session.Service, of func(f *flooder, n uint64) protocol.Request) func(*flooder) sender {
	return each(func(ctx context.Context, f *flooder, n uint64) error { return f.tell(ctx, service, new(of(f, n))) })
}

// deskOf returns one of 1,024 desks that no user has.
func deskOf(f *flooder, n uint64) sessions.Desk { return sessions.GetDesk(f, -1-int64(n%1024)) }

// keyOf returns one of 1,024 keys that no user has.
func keyOf(n uint64) string { return fmt.Sprint(greedy, n%1024) }

func echo(size int) func(*flooder) sender {
	b := make([]byte, size)
	return each(func(ctx context.Context, f *flooder, n uint64) error {
		_, err := deskOf(f, n).Echo(ctx, b)
		return err
	})
}

var largeRead = request(session.ServiceVariables, func(f *flooder, _ uint64) protocol.Request {
	return protocol.Request{Op: protocol.Read, To: devices.Shouts.At(f, largeKey).ID()}
})

var kinds = []kind{
	{name: "calls", sessions: 2, senders: 1000, prepare: echo(32)},
	{name: "calls that are denied", sessions: 2, senders: 1000, principal: banned, prepare: echo(32)},
	{name: "calls in many sessions", sessions: 700, senders: 4, prepare: echo(32)},
	{name: "large calls", sessions: 2, senders: 16, prepare: echo(900 << 10)},
	{name: "calls that commit", sessions: 2, senders: 1000, prepare: each(func(ctx context.Context, f *flooder, n uint64) error {
		_, err := deskOf(f, n).Add(ctx, 1)
		return err
	})},
	{name: "blocks", sessions: 2, senders: 400, prepare: transactions},
	{name: "writes", sessions: 2, senders: 1000, prepare: each(func(ctx context.Context, f *flooder, n uint64) error {
		return devices.Clicks.At(f, keyOf(n)).Add(ctx, 1)
	})},
	{name: "large reads", sessions: 2, senders: 200, prepare: largeRead},
	{name: "answers that are not read", sessions: 32, senders: 200, deaf: true, prepare: largeRead},
	{name: "lists of keys", sessions: 2, senders: 200, prepare: request(session.ServiceVariables, func(f *flooder, _ uint64) protocol.Request {
		return protocol.Request{Op: protocol.Keys, To: wire.NewID(devices.Clicks.At(f, greedy).ID().Kind(), "")}
	})},
	{name: "registrations", sessions: 16, senders: 100, prepare: request(session.ServiceLedger, func(*flooder, uint64) protocol.Request {
		return protocol.Request{Op: protocol.Register}
	})},
	{name: "questions for outcomes", sessions: 2, senders: 1000, prepare: request(session.ServiceLedger, func(_ *flooder, n uint64) protocol.Request {
		return protocol.Request{Op: protocol.Outcome, ID: wire.BlockID{Client: 1 + n%32, Seq: n}} // the silos have some of these numbers
	})},
	{name: "views", sessions: 16, senders: 100, prepare: each(func(ctx context.Context, f *flooder, n uint64) error {
		open := exchange.Message{Type: exchange.Open, View: "sessions.even", Subscription: n}
		_, err := f.Request(ctx, session.ServiceViews, session.Changes, open.Encode())
		return err
	})},
	{name: "fetches", sessions: 16, senders: device.MaxFetches, prepare: synced(fetch)},
	{name: "hand-ins", sessions: 16, senders: 1, prepare: synced(push)},
	{name: "hand-ins in many sessions", sessions: 700, senders: 1, prepare: synced(push)},
	{name: "tickets", sessions: 2, senders: 1000, prepare: each(func(ctx context.Context, f *flooder, _ uint64) error {
		_, err := f.Request(ctx, session.ServiceTicket, session.Control, nil)
		return err
	})},
	{name: "signals", sessions: 16, senders: 1, prepare: func(f *flooder) sender {
		signal := peering.Signal{From: peering.NodeID{1, byte(rand.N(256)), byte(rand.N(256))}}.Encode()
		return func(ctx context.Context, _ uint64) error {
			return f.Notify(ctx, session.ServiceSignal, session.Calls, signal)
		}
	}},
	{name: "unknown requests", sessions: 2, senders: 1000, prepare: request(99, func(*flooder, uint64) protocol.Request { return protocol.Request{} })},
	{name: "sessions", sessions: 32, connect: keeping(func(url string) (session.Conn, error) { return greet(url, greedy) })},
	{name: "silent connections", sessions: 32, connect: keeping(func(url string) (session.Conn, error) {
		return session.Dial(context.Background(), url)
	})},
	// These come last, because they outlive their sessions.
	{name: "observers", sessions: 32, senders: 32, prepare: func(f *flooder) sender {
		key := fmt.Sprint(rand.Uint64())
		return func(ctx context.Context, n uint64) error {
			return f.tell(ctx, session.ServiceObservers, &protocol.Request{Op: protocol.Observe, Observer: n, Key: key})
		}
	}},
	{name: "streams", sessions: 2, senders: 1000, prepare: each(func(ctx context.Context, f *flooder, n uint64) (err error) {
		deskOf(f, n).Count(ctx, 1000)(func(_ int64, first error) bool {
			err = first
			return false
		})
		return err
	})},
}

// transactions returns a sender that runs transactions which write a variable.
func transactions(f *flooder) sender {
	f.Handle(session.ServiceRun, func(ctx context.Context, b []byte) ([]byte, error) {
		r, err := protocol.DecodeRequest(b)
		if err == nil {
			err = devices.Clicks.At(f, keyOf(r.ID.Seq)).Add(context.WithValue(ctx, attemptKey{}, r.Block), 1)
		}
		return new(protocol.Reply).Append(nil), err
	})

	number := sync.OnceValues(func() (*protocol.Reply, error) {
		return f.ask(f.Context(), session.ServiceLedger, &protocol.Request{Op: protocol.Register})
	})
	return func(ctx context.Context, n uint64) error {
		reply, err := number()
		if err != nil {
			f.Close(err)
			return err
		}

		return f.tell(ctx, session.ServiceAtomic, &protocol.Request{ID: wire.BlockID{Client: reply.Number, Seq: n}})
	}
}

// synced is prepare for the messages of a device.
func synced(message func(f *flooder, n uint64) *device.Message) func(*flooder) sender {
	return func(f *flooder) sender {
		answers := make(chan error, device.MaxFetches) // one for each sender
		f.HandleNotify(session.ServiceSync, func(b []byte) error {
			switch m, err := device.DecodeMessage(b); {
			case err != nil:
				return err
			case m.Failed != "":
				answers <- errors.New(m.Failed)
			case m.Handed != nil && m.Handed.Sequences[0].Receipt.Count == 0, m.Fetched != nil && len(m.Fetched.Problems) > 0:
				answers <- wire.ErrNotExecuted
			case m.Handed != nil, m.Fetched != nil:
				answers <- nil
			}

			return nil
		})

		return func(ctx context.Context, n uint64) error {
			if err := f.Notify(ctx, session.ServiceSync, session.Changes, message(f, n).Append(nil)); err != nil {
				return err
			}

			select {
			case err := <-answers:
				return err
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	}
}

func fetch(f *flooder, n uint64) *device.Message {
	all := &device.Fetch{Number: n}
	for i := range uint64(device.MaxWants) {
		all.Wants = append(all.Wants, device.Want{Variable: devices.Clicks.At(f, keyOf(n*device.MaxWants+i)).ID()})
	}
	return &device.Message{Fetch: all}
}

// push returns a message in which a new device pushes changes to 64 variables.
func push(f *flooder, n uint64) *device.Message {
	opening := commit.Opening{Name: crdt.FirstOpening + crdt.Actor(rand.Uint32()), Device: rand.Uint64(), Born: time.Now().UnixNano()}
	h := &commit.HandIn{Device: opening.Device, Open: opening.Born}
	op := crdt.AppendSetOp(nil, crdt.SetOp[string]{Add: []string{greedy}}, wire.StringCodec[string]())
	for i := range uint64(64) {
		c := commit.Change{Opening: opening, Variable: devices.Lonely.At(f, keyOf(n*64+i)).ID(), Number: 1, Last: 1, Op: op}
		c.Seal()
		h.Changes = append(h.Changes, c)
	}

	return &device.Message{HandIn: h}
}

// keeping is connect for connections that stay open, until 3,000 newer ones are.
func keeping(open func(url string) (session.Conn, error)) func(url string) error {
	kept := make(chan session.Conn, 3000)
	return func(url string) error {
		c, err := open(url)
		for err == nil {
			select {
			case kept <- c:
				return nil
			default:
				_ = (<-kept).Close() // It is of no use either way.
			}
		}

		return err
	}
}
