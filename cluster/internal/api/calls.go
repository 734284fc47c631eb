package api

import (
	"context"
	"errors"
	"iter"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/gateway"
	"github.com/martinelli-go/martinelli/cluster/internal/front"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// Requests over HTTP and over sockets both reach caller.do, which picks the operation. Package front serves variables and views.
// This file serves calls of grains, queries for the outcome of a call that is in doubt, and observers (objects on a client that
// receive one-way calls). It has no Go types of the application: package transcode turns JSON into the encoding of grains and
// back, and the API session makes the call with those bytes.

// caller serves the requests of one principal, whichever transport delivered them.
type caller struct {
	*handler
	apiSession  *gateway.Visitor
	data        front.Data
	observers   *sync.Map // observer by the text of its request's id; nil without a socket
	isInProcess bool      // it serves a request of package grpcapi
}

func (h *handler) newCaller(v *gateway.Visitor) *caller {
	c := &caller{handler: h, apiSession: v}
	c.data = front.Data{
		Engine: v, Table: h.table, Shapes: h.jsonAdapters, Serves: h.serves, MaxSize: h.MaxBody, Follow: v.FollowView, Hold: v.Hold,
		Pace: v.Pace, Admit: c.admit, Sealer: v, Guard: v, KeepsKeys: true,
	}

	return c
}

// sharedCaller returns the caller that all plain HTTP requests of an API session share. It must not be changed.
func (h *handler) sharedCaller(v *gateway.Visitor) *caller {
	c, ok := v.Speaker.Load().(*caller) // Speaker is the API session's storage for this handler.
	if !ok {
		c = h.newCaller(v)
		v.Speaker.Store(c)
	}

	return c
}

// do serves a request. It returns nil if the request has no result. Only subscriptions and iterators call emit.
func (c *caller) do(ctx context.Context, r *front.Request, emit front.Emit) ([]byte, error) {
	if r.Op != "write" { // front.Data.Write calls admit itself, when that write is next in order.
		release, err := c.admit(ctx, r)
		if err != nil {
			return nil, err
		}
		defer release()
	}

	switch r.Op {
	case "call":
		return c.call(ctx, r, emit)
	case "read":
		return c.data.Read(ctx, r)
	case "keys":
		return c.data.Keys(ctx, r)
	case "watch":
		return nil, c.data.Watch(ctx, r, emit)
	case "write":
		return nil, c.data.Write(ctx, r)
	case "publish":
		return nil, c.publish(ctx, r)
	case "events":
		return nil, c.events(ctx, r, emit)
	case "saga":
		return c.saga(ctx, r)
	case "outcome":
		return c.outcome(ctx, r)
	case "observe":
		return nil, c.serveObserver(ctx, r, emit)
	}

	return nil, front.Wrong("op", "there is no operation %.40q", r.Op)
}

// kind returns a stream or a saga, if that method of it is served.
func (c *caller) kind(name string, category wire.Sort, method string) (*transcode.Kind, error) {
	k, err := c.data.Kind(name, category)
	if err == nil && !c.served[servedName{name, method}] {
		err = noMethod(name, method)
	}
	return k, err
}

func noMethod(kind, method string) error {
	return front.Refuse(front.NotFound, "no method %.100q of %s is served here. Check the name, and APIConfig.Serve", method, kind)
}

// method is like servedMethod, but also checks the key.
func (c *caller) method(r *front.Request) (*transcode.Kind, *transcode.Method, error) {
	k, m, err := c.servedMethod(r)
	if err != nil {
		return nil, nil, err
	}
	return k, m, front.CheckKey(k, r.Key)
}

func (c *caller) servedMethod(r *front.Request) (*transcode.Kind, *transcode.Method, error) {
	k, err := c.data.Kind(r.Name, wire.IsGrain)
	if err != nil {
		return nil, nil, err
	}

	m := k.Method(r.Method)
	if m == nil || !c.served[servedName{k.Name, m.Name}] {
		return nil, nil, noMethod(k.Name, r.Method)
	}

	return k, m, nil
}

func (c *caller) encode(t *transcode.Type, json []byte) (wire.Encoded, error) {
	options := transcode.Options{MaxSize: c.MaxBody}
	if c.observers != nil {
		options.Observer = c.lookupObserver
	}
	return t.FromJSON(make([]byte, 0, len(json)), json, options)
}

// requestContext returns a context with Config.Timeout, and with the idempotency key if there is one. A retry with that key must
// have the same body and the same operation, which identifies the method or the signal.
func (c *caller) requestContext(ctx context.Context, key, operation string, body []byte) (context.Context, context.CancelFunc) {
	if key != "" {
		ctx = front.WithOnce(ctx, front.Once{Key: key, Content: append(wire.AppendText(nil, operation), body...)})
	}

	limit := &link.TimeLimit{Parent: ctx, At: time.Now().Add(c.Timeout)} // Most calls need no timer of their own.
	return limit, limit.Cancel
}

// encodedCodec is the codec for bytes that stay encoded. It does not copy a result, which is read only once, and immediately.
var encodedCodec = wire.EncodedCodec(func(b []byte) ([]byte, error) { return b, nil })

func (c *caller) call(ctx context.Context, r *front.Request, emit front.Emit) (_ []byte, err error) {
	k, m, err := c.method(r)
	if err != nil {
		return nil, err
	}

	args, err := c.encode(m.Args, r.Body)
	if err != nil {
		return nil, err
	}

	// Build the method as generated code would, with encoded bytes as its types. Of identifies the version of the interface,
	// and table encodes the application's errors.
	hosted, _ := c.data.Engine.Hosted(k.Name)
	generated := hosted.Grain().Method(m.Number)
	defer func() { err = c.classifyArgumentError(err, hosted, m, args) }()

	ref, iface, table := wire.NewRef(wire.NewCaller(c.data.Engine), k.Name, r.Key), generated.Info().Of, generated.ErrorTable()
	key := r.Once
	if m.ReadOnly {
		key = ""
	}

	if m.Stream {
		if key != "" {
			return nil, front.Wrong("Idempotency-Key", "an iterator cannot be made to run once. Leave the key out")
		}

		method := &wire.StreamMethod[wire.Encoded, wire.Encoded]{
			Number:  m.Number,
			Name:    m.Name,
			Traits:  m.Traits,
			Of:      iface,
			Args:    encodedCodec,
			Element: encodedCodec,
			Errors:  table,
		}

		return nil, c.iterate(wire.Stream(ctx, ref, method, args), k, m, table, emit)
	}

	ctx, cancel := c.requestContext(ctx, key, strconv.Itoa(int(m.Number)), args)
	defer cancel()

	var result wire.Encoded

	// Post stores the call, and does not wait for the method.
	if m.Durable {
		err = wire.Post(ctx, ref, &wire.Method[wire.Encoded, struct{}]{Number: m.Number, Name: m.Name, Args: encodedCodec}, args)
	} else {
		method := &wire.Method[wire.Encoded, wire.Encoded]{
			Number: m.Number,
			Name:   m.Name,
			Traits: m.Traits,
			Of:     iface,
			Args:   encodedCodec,
			Result: encodedCodec,
			Errors: table,
		}

		result, err = wire.Call(ctx, ref, method, args)
	}

	if _, ran := err.(front.Ran); ran { // The method has run.
		// This uses front.Explain, not explain: a saga or stream error that the method returns is not a refusal of this request.
		return nil, c.withStatus(withErrorName(front.Explain(err), err, k, table), err, table)
	}
	if err != nil || m.Result.Class == transcode.Nothing {
		return nil, err
	}

	return resultJSON(m.Result, result)
}

// iterate emits each element of an iterator as JSON, until the first error.
func (c *caller) iterate(elements iter.Seq2[wire.Encoded, error], k *transcode.Kind, m *transcode.Method, table *wire.ErrorTable, emit front.Emit) error {
	started := false
	for element, err := range elements {
		if err != nil {
			p := explain(err)
			if started || p.Name == front.Internal.Name { // The method yielded the error.
				p = front.Explain(front.Ran{Err: err})
			}
			return c.withStatus(withErrorName(p, err, k, table), err, table)
		}

		json, err := resultJSON(m.Result, element)
		started = true
		if err == nil {
			err = emit(front.Update{JSON: front.Object{}.Raw("value", json).End()})
		}

		if err != nil {
			return err
		}
	}

	return nil
}

func (c *caller) outcome(ctx context.Context, r *front.Request) ([]byte, error) {
	first, second, _ := strings.Cut(r.Key, ".")
	client, err1 := strconv.ParseUint(first, 10, 64)
	seq, err2 := strconv.ParseUint(second, 10, 64)
	if err1 != nil || err2 != nil || client == 0 {
		return nil, front.Wrong("id", "give the id of a problem, such as 12.345")
	}

	outcome, err := c.apiSession.Outcome(ctx, wire.BlockID{Client: client, Seq: seq})
	return transcode.AppendText(nil, outcome.String()), err
}

// observer is an observer that a socket's client has registered. The client knows it by the id of its request, and never
// learns the reference, by which anybody could call it.
type observer struct {
	kind string
	ref  wire.ObserverRef
}

func (c *caller) lookupObserver(kind *transcode.Kind, id string) (wire.ObserverRef, error) {
	found, _ := c.observers.Load(id)
	if o, ok := found.(observer); ok && kind != nil && o.kind == kind.Name {
		return o.ref, nil
	}
	return wire.ObserverRef{}, errNoObserver
}

var errNoObserver = errors.New("this socket has no such observer. Observe again")

func (c *caller) serveObserver(ctx context.Context, r *front.Request, emit front.Emit) error {
	k := c.table.Kind(r.Name)
	if k == nil || k.Is != wire.IsObserver {
		return front.Refuse(front.NotFound, "there is no observer %.100q. Check the name", r.Name)
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	calls := make(chan wire.Told) // A wire.Told is one call. Unbuffered: calls wait in the observer's queue, which is bounded.
	ref, stop, err := c.apiSession.Observe(func(_ context.Context, t wire.Told) error {
		select {
		case calls <- t:
		case <-ctx.Done():
		}
		return nil
	})
	if err != nil {
		return err
	}

	context.AfterFunc(ctx, stop)
	id := strconv.FormatInt(r.ID, 10)
	c.observers.Store(id, observer{k.Name, ref})
	defer c.observers.Delete(id)

	for err = emit(front.Update{JSON: front.Object{}.Text("ref", id).End()}); err == nil; {
		select {
		case t := <-calls:
			err = forwardToObserver(k, t, emit)
		case <-ctx.Done():
			err = ctx.Err()
		}
	}

	return err
}

// forwardToObserver forwards a call to an observer. It drops a call of a method that this silo's build lacks, and only a newer
// build has.
func forwardToObserver(k *transcode.Kind, t wire.Told, emit front.Emit) error {
	for _, m := range k.Methods {
		if m.Number != t.Method {
			continue
		}

		args, err := resultJSON(m.Args, t.Args)
		if err != nil {
			return err
		}

		return emit(front.Update{JSON: front.Object{}.Text("method", m.Name).Raw("args", args).End()})
	}

	return nil
}
