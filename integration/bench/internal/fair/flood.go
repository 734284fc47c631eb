package fair

import (
	"cmp"
	"context"
	"fmt"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/cluster/remote/protocol"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/suites/devices"
)

// This file has the two child processes that run beside the users, each on one core: burn and flood. A flood speaks the
// session protocol directly, so that it can ignore the pauses and limits that a real client keeps to. It counts what it has
// sent and what was served.

// Each flood has a principal whose name begins with greedy, so that it owes nothing from the round before. The silos refuse all
// calls and writes of banned.
const greedy, banned = "greedy", "banned"

// counts are the requests of a flood.
type counts struct{ Sent, Served int64 }

// beside does work on one core until the parent is gone. It answers each request with what say returns.
func beside(ctx context.Context, p *child.Parent, work func(), say func() counts) error {
	runtime.GOMAXPROCS(1)
	p.Tell("ready")
	go work()
	return child.Answer(ctx, p, func(context.Context, string) (counts, error) { return say(), nil })
}

func burn(ctx context.Context, p *child.Parent) error {
	return beside(ctx, p, func() {
		for spins := new(atomic.Int64); ; {
			spins.Add(1)
		}
	}, func() counts { return counts{} })
}

// flood sends one kind of request to all silos. It opens a new session whenever one ends, and waits for no refusal's time.
// Its arguments are the name of the kind, and the URLs.
func flood(ctx context.Context, p *child.Parent) error {
	name := p.Args[0]
	urls := p.Args[1:]
	which := slices.IndexFunc(kinds, func(k kind) bool { return k.name == name })
	if which < 0 {
		return fmt.Errorf("there is no kind %q", name)
	}

	k := kinds[which]
	var sent, served atomic.Int64
	count := func(send func() error) {
		sent.Add(1)
		if send() == nil {
			served.Add(1)
		}
	}

	return beside(ctx, p, func() {
		for i := range k.sessions * len(urls) {
			go func() {
				for url := urls[i%len(urls)]; ; {
					if k.connect != nil {
						count(func() error { return k.connect(url) })
					} else if c, err := greet(url, cmp.Or(k.principal, greedy+strconv.Itoa(which))); err == nil {
						k.session(c, count)
					}
				}
			}()
		}
	}, func() counts { return counts{sent.Load(), served.Load()} })
}

// session sends until its session ends.
func (k kind) session(c session.Conn, count func(send func() error)) {
	if k.deaf {
		c = deaf{c}
	}

	f := &flooder{Session: session.New(c, session.Config{})}
	f.AtCaller = wire.NewCaller(floodEngine{flooder: f})
	send := k.prepare(f)
	f.Start()

	var all sync.WaitGroup
	for range k.senders {
		all.Go(func() {
			for ctx := f.Context(); ctx.Err() == nil; {
				count(func() error { return send(ctx, f.last.Add(1)) })
			}
		})
	}

	all.Wait()
}

func greet(url, principal string) (session.Conn, error) {
	c, err := session.Dial(context.Background(), url)
	if err != nil {
		return nil, err
	}

	if _, err := session.Greet(context.Background(), c, session.Hello{Token: principal}); err != nil {
		_ = c.Close() // It is of no use either way.
		return nil, err
	}

	return c, nil
}

// deaf is a connection that reads nothing.
type deaf struct{ session.Conn }

func (deaf) Read(ctx context.Context) ([]byte, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

// flooder is one session of the flood.
type flooder struct {
	*session.Session
	wire.AtCaller
	last atomic.Uint64 // the number of the last request
}

func (f *flooder) ask(ctx context.Context, service session.Service, r *protocol.Request) (*protocol.Reply, error) {
	b, err := f.Request(ctx, service, session.Calls, r.Append(nil))
	if err != nil {
		return nil, err
	}

	reply, err := protocol.DecodeReply(b)
	if err != nil {
		return nil, err
	}

	return reply, reply.Error
}

// tell is ask without the reply.
func (f *flooder) tell(ctx context.Context, service session.Service, r *protocol.Request) error {
	_, err := f.ask(ctx, service, r)
	return err
}

// floodEngine is a minimal wire.Engine, by which generated code sends the flood's calls and writes. It never tells a grain
// that the reader of an iterator has left.
type floodEngine struct {
	wire.Engine // nil: the flood needs no more
	flooder     *flooder
}

// attemptKey is the key of the number of the attempt that a context is in.
type attemptKey struct{}

func (h floodEngine) Call(ctx context.Context, to wire.ID, inv wire.Invocation) error {
	if inv.Traits().OneWay {
		return nil
	}

	reply, err := h.flooder.ask(ctx, session.ServiceCalls, &protocol.Request{To: to, Method: inv.Method().Info(), Body: inv.AppendArgs(nil)})
	if err != nil {
		return err
	}
	if reply.Status == protocol.MethodError {
		return inv.DecodeError(reply.Body)
	}

	return inv.DecodeResult(reply.Body)
}

func (h floodEngine) Mutate(ctx context.Context, variable wire.ID, op []byte) error {
	attempt, _ := ctx.Value(attemptKey{}).(uint64)
	return h.flooder.tell(ctx, session.ServiceVariables, &protocol.Request{Op: protocol.Mutate, To: variable, Body: op, Block: attempt})
}

var shared = devices.Shared()

func (floodEngine) Hosted(name string) (wire.Kind, bool) {
	if i := slices.IndexFunc(shared, func(k wire.Kind) bool { return k.Name() == name }); i >= 0 {
		return shared[i], true
	}
	return wire.Kind{}, false
}
