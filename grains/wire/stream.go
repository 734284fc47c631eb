package wire

import (
	"context"
	"errors"
	"iter"
	"math/rand/v2"
)

// This file is the reader's side of a method that returns an iterator, which the code calls a stream. Published events are in
// events.go. Stream sends a request (a pull) for each batch of elements, as an ordinary call, and yields the elements of the
// reply. stream_producer.go is the grain's side.

// StreamMethod describes a method whose only result is an iter.Seq2[R, error]. Generated code declares one such variable per
// method, next to the Methods of the interface and in the same list of Handlers:
//
//	var methodUserList = wire.StreamMethod[argsUserList, Item]{
//		Number: 3, Name: "List", Of: &interfaceUser, Traits: wire.Traits{Stream: true},
//		Args: …, Element: codecItem, Errors: errorTable,
//		Do: func(ctx context.Context, impl any, args argsUserList) iter.Seq2[Item, error] {
//			return impl.(User).List(ctx, args.A1)
//		},
//	}
//
//	func (r userRef) List(ctx context.Context, a1 string) iter.Seq2[Item, error] {
//		return wire.Stream(ctx, r.Ref, &methodUserList, argsUserList{a1})
//	}
//
// A stream consists of ordinary calls. The first call runs the method until it has yielded a batch, and each later call resumes
// it for another batch, always in a turn of the grain. Between calls the method is suspended in its yield, and other calls run. A
// slow method keeps its turn, or releases it while it waits, and the calls are answered with the elements so far, possibly none.
// The reader numbers its calls, and the grain's side keeps the last batch. So a call whose reply was lost can be retried, and no
// element is duplicated or skipped. The first call is retried only if the method is ReadOnly or Idempotent, because it would run
// the beginning of the method again.
type StreamMethod[A, R any] struct {
	Number uint32
	Name   string
	Traits // Stream is implied
	Of     *Interface
	Args   Codec[A]
	// Element is the codec of what the method yields. A value that comes with an error is dropped.
	Element Codec[R]
	Errors  *ErrorTable
	// Do calls the method on an implementation.
	Do func(ctx context.Context, impl any, a A) iter.Seq2[R, error]
	// BindArgs and BindElement are as in Method.
	BindArgs    func(e Engine, a A) A
	BindElement func(e Engine, r R) R
	// ArgsSize and ElementSize correspond to ArgsSize and ResultSize in Method.
	ArgsSize    func(a A) int
	ElementSize func(r R) int
}

// String returns the method's name.
func (m *StreamMethod[A, R]) String() string { return m.Name }

// Info describes the method.
func (m *StreamMethod[A, R]) Info() MethodInfo {
	t := m.Traits
	t.Stream = true
	return MethodInfo{m.Number, m.Name, t, m.Of}
}

// ResultCodec returns nil. The ledger uses that codec to keep a transaction's result as the reply of its call, and a batch is
// never such a result.
func (m *StreamMethod[A, R]) ResultCodec() any { return nil }

// ErrorTable returns the table with which the method's errors are encoded and decoded.
func (m *StreamMethod[A, R]) ErrorTable() *ErrorTable { return m.Errors }

// Joins reports whether the call with these arguments is answered without a turn of its own: Serve is then called outside of any
// turn.
func (m *StreamMethod[A, R]) Joins(s *Streams, args []byte) bool {
	p, err := decodePull(args)
	return err == nil && s.needsNoTurn(p)
}

// Serve implements Handler.
func (m *StreamMethod[A, R]) Serve(ctx context.Context, impl any, args, b []byte) ([]byte, error) {
	p, err := decodePull(args)
	if err != nil {
		return nil, &BadArguments{m.Name, err}
	}

	batch, err := m.pull(ctx, impl, p, true, func() (A, error) {
		a, err := m.Args.Decode(p.args)
		if err != nil {
			return a, &BadArguments{m.Name, err}
		}
		return a, nil
	})
	if err != nil {
		return nil, err
	}

	return putBatch(b, batch), nil
}

const (
	// firstBatch is the maximum number of elements in the first batch of a stream, and maxBatchLen the maximum in any batch. Each
	// batch may have twice as many elements as the previous one.
	firstBatch, maxBatchLen = 8, 100
	// batchBytes is the encoded size at which a batch accepts no more elements. A single element may be larger.
	batchBytes = 64 << 10
)

// Stream returns the sequence that a stub's method returns. No call is made until the caller ranges over it, and each range opens
// a new stream. An error of a call, or of the stream, is the last element. Errors that the method yields keep their positions in
// the sequence.
func Stream[A, R any](ctx context.Context, r Ref, m *StreamMethod[A, R], args A) iter.Seq2[R, error] {
	args, err := duplicate(m.Args, args)
	if err != nil {
		return func(yield func(R, error) bool) {
			var zero R
			yield(zero, notSent(r.id, m.Name, err))
		}
	}

	return func(yield func(R, error) bool) {
		var zero R
		e := r.resolveEngine()
		if m.ArgsSize != nil {
			if err := checkArguments(e, r.id, &streamCall[A, R]{m: m, args: args}, m.ArgsSize(args)); err != nil {
				yield(zero, err)
				return
			}
		}

		c := streamCall[A, R]{m: m, args: args, pull: pull{id: rand.Uint64()>>1 + 1, want: firstBatch}}

		// open is true while the grain may still hold the stream, and so must be notified when the reader stops.
		open := true
		defer func() { // the loop may have ended by a panic
			if open {
				c.close(ctx, e, r.id)
			}
		}()

		for ; ; c.seq++ {
			call := c // each call has its own copy, with its own batch
			err := callCheckingDepth(ctx, e, r.id, &call)
			if err == nil {
				err = call.batch.statusError(r.id, m.Name)
				if err != nil {
					open = false
				}
			}

			if err != nil {
				// A first call that was not executed has opened nothing.
				open = open && (c.seq > 0 || !errors.Is(err, ErrNotExecuted))
				err = c.convertContextError(ctx, r.id, normalizeTooLarge(e, m.Of, err))
				yield(zero, err)
				return
			}

			open = !call.batch.end
			for _, entry := range call.batch.items {
				if entry.err == nil && m.ElementSize != nil {
					limit := limitBelow(e, m.ElementSize(entry.value))
					if limit > 0 && len(m.Element.Append(nil, entry.value)) > limit {
						yield(zero, resultTooLarge(r.id, m.Name, limit))
						return
					}
				}

				if entry.err == nil && m.BindElement != nil {
					entry.value = m.BindElement(e, entry.value)
				}

				if !yield(entry.value, entry.err) {
					return
				}
			}

			if !open {
				return
			}

			c.want = min(2*c.want, maxBatchLen)
		}
	}
}

// streamCall is one of the calls that a stream consists of.
type streamCall[A, R any] struct {
	m *StreamMethod[A, R]
	pull
	args  A
	batch batch[R]
}

// convertContextError turns the error of a call that failed because the reader's context ended into an ErrStreamLost. So the
// reader gets the same error wherever the grain is, and however far the call had progressed. Once elements have been delivered,
// it is of no use to know whether one call of the stream was executed. Other errors are returned unchanged.
func (c *streamCall[A, R]) convertContextError(ctx context.Context, to ID, err error) error {
	call, isCallError := err.(*CallError)
	switch {
	case !isCallError || call.To != to || ctx.Err() == nil && call.Ended == nil: // the error is not about this call, or no context has ended
	case call.Cause == ErrUnknown, call.Cause == ErrNotExecuted && c.seq > 0, call.Cause == ErrStreamLost:
		return &CallError{To: to, Method: c.m.Name, Cause: ErrStreamLost, Detail: call.Detail, Ended: EndOf(ctx)}
	}

	return err
}

// close tells the grain with a one-way call that the reader has stopped. The call is made outside any transaction of ctx, because
// nothing waits for what the method does then. If the call is lost, the stream expires by itself.
func (c *streamCall[A, R]) close(ctx context.Context, e Engine, to ID) {
	c.over = true
	_ = e.Call(WithBlock(context.WithoutCancel(ctx), nil), to, c)
}

func (c *streamCall[A, R]) Method() Handler { return c.m }

// Joins is StreamMethod.Joins for a reader in this process.
func (c *streamCall[A, R]) Joins(s *Streams) bool { return s.needsNoTurn(c.pull) }

// Traits lets the engine retry every call except the first: the grain's side answers a retry with the same batch. The closing
// call is one-way.
func (c *streamCall[A, R]) Traits() Traits {
	t := c.m.Info().Traits
	t.Idempotent = t.Idempotent || c.seq > 0 || c.over
	t.OneWay = c.over
	return t
}

func (c *streamCall[A, R]) AppendArgs(b []byte) []byte {
	b = c.pull.append(b)
	if c.first() {
		b = AppendElement(b, pullArgs, c.args, c.m.Args.Append)
	}
	return b
}

func (c *streamCall[A, R]) DecodeError(b []byte) error { return DecodeError(b, c.m.Errors) }

func (c *streamCall[A, R]) DecodeResult(b []byte) (err error) {
	c.batch, err = decodeBatch(b, c.m.Element, c.m.Errors)
	return err
}

func (c *streamCall[A, R]) Run(ctx context.Context, impl any) error {
	result, err := c.m.pull(ctx, impl, c.pull, false, func() (A, error) { return c.m.Args.Copy(c.args), nil })
	if err != nil {
		return MethodError(err, c.m.Errors)
	}

	c.batch = *result
	return nil
}

// pull is a reader's request for a batch. It is sent in place of the method's arguments.
//
//pb:options append=append
type pull struct {
	id   uint64 `pb:"1"`                   // the stream's id, which the reader chooses so that nobody else can guess it
	seq  uint64 `pb:"2"`                   // the number of the batch; 0 opens the stream
	want int    `pb:"3,clamp=maxBatchLen"` // the maximum number of elements
	over bool   `pb:"4"`                   // the reader has stopped
	args []byte `pb:"5,write=-"`           // the method's arguments, only if seq is 0
}

const pullArgs = 5 // the field number of pull.args, which streamCall.AppendArgs writes itself

func (p pull) first() bool { return p.seq == 0 && !p.over }

func decodePull(b []byte) (p pull, err error) {
	err = consumePull(b, &p)
	p.want = max(p.want, 1)
	return p, err
}

// batch is the reply to a stream's call: elements, or their encoding, or the reason why there are none.
type batch[R any] struct {
	status  batchStatus
	detail  string
	items   []item[R]
	encoded []byte // instead of items
	end     bool   // the method has returned
}

type item[R any] struct {
	value R
	err   error
}

type batchStatus uint8

const (
	batchOK batchStatus = iota
	batchLost
	batchOverloaded
	batchContextEnded // the context of the call ended; older readers treat it as batchLost
)

const batchElement, batchError = 2, 3

func (b *batch[R]) appendItems(dest []byte, _ int) []byte { return append(dest, b.encoded...) }

func decodeBatch[R any](encoded []byte, element Codec[R], t *ErrorTable) (b batch[R], err error) {
	err = consumeBatch(encoded, &b, itemDecoder[R]{element.Decode, t})
	return b, err
}

type itemDecoder[R any] struct {
	element func([]byte) (R, error)
	errors  *ErrorTable
}

func (d itemDecoder[R]) add(b *batch[R], f Field) error {
	var next item[R]
	m, err := f.Bytes()
	switch {
	case len(b.items) == maxBatchLen:
		return f.Errorf("a batch of more than %d elements", maxBatchLen)
	case err != nil:
		return err
	case f.Number == batchError:
		next.err = DecodeError(m, d.errors)
	default:
		next.value, err = d.element(m)
	}

	b.items = append(b.items, next)
	return err
}

// statusError returns the error that the batch's status represents, or nil if the status is good.
func (b *batch[R]) statusError(to ID, method string) error {
	switch b.status {
	case batchOK:
		return nil
	case batchOverloaded:
		return &CallError{To: to, Method: method, Cause: ErrOverloaded, Detail: b.detail}
	case batchContextEnded:
		return &CallError{To: to, Method: method, Cause: ErrStreamLost, Detail: b.detail, Ended: context.DeadlineExceeded}
	}

	return &CallError{To: to, Method: method, Cause: ErrStreamLost, Detail: b.detail}
}

// appendItem appends an element or an error to a batch's encoding. fromHost is true if the error comes from the host, and not
// from the method.
func appendItem[R any](b []byte, v R, err error, fromHost bool, element Codec[R], t *ErrorTable) []byte {
	if err != nil {
		outcome := methodRan
		if fromHost {
			outcome = outcomeAsStated
		}
		return appendMessage(b, batchError, appendError(nil, err, t, outcome))
	}

	return AppendElement(b, batchElement, v, element.Append)
}
