package natsstream

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file publishes an event, on the caller's goroutine. Append resends it until NATS acknowledges it, refuses it permanently,
// or ctx ends. NATS drops a duplicate by the event's message ID, but only within its window of two minutes or less. So an attempt
// that may come after that window first looks for the event in the stream (findDuplicate in dedup.go). An error reports whether
// the event may have been stored: it wraps wire.ErrUnknown or wire.ErrNotExecuted.

// headerBytes is the size of the headers, not counting the event's message ID and key.
const headerBytes = 50

// originHeader identifies who published an event.
const originHeader = "Martinelli-Origin"

func originText(o wire.Origin) string { return base64.RawURLEncoding.EncodeToString(o.Append(nil)) }

// originIn returns the origin of an event. A header that cannot be read is treated as coming from a client without a principal.
func originIn(h nats.Header) wire.Origin {
	text := h.Get(originHeader)
	if text == "" {
		return wire.Origin{}
	}

	if b, err := base64.RawURLEncoding.DecodeString(text); err == nil {
		if o, err := wire.DecodeOrigin(b); err == nil {
			return o
		}
	}

	return wire.Origin{Client: true, Session: true, Direct: true}
}

// valuesHeader has the request values (grains.Value) of an event's publisher.
const valuesHeader = "Martinelli-Values"

// valuesText returns the text of valuesHeader, which is "" for no values.
func valuesText(v *wire.Values) string {
	return base64.RawURLEncoding.EncodeToString(wire.EncodeEventValues(v))
}

// valuesIn returns the request values of an event. A header that cannot be read counts as none.
func valuesIn(h nats.Header) *wire.Values {
	text := h.Get(valuesHeader)
	if text == "" {
		return nil
	}

	encoded, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil {
		return nil
	}

	values, _ := wire.DecodeEventValues(encoded)

	return values
}

// setHeader adds a header to a message.
func setHeader(m *nats.Msg, name, text string) {
	if m.Header == nil {
		m.Header = nats.Header{}
	}

	m.Header.Set(name, text)
}

// Check implements wire.EventChecker.
func (l *log) Check(name string, e wire.Event) error {
	maxSize := l.serverMaxPayload.Load()
	retention := stream.Retention{MaxBytes: l.MaxBytes}
	if s := l.settingsOf(name); s != nil {
		retention.MaxBytes = s.maxBytes
		if s.maxMessageSize > 0 {
			maxSize = min(maxSize, s.maxMessageSize)
		}
	}

	if e.Origin.Client {
		maxSize -= int64(len(originHeader) + len(": \r\n") + len(originText(e.Origin)))
	}
	if e.Values != nil {
		maxSize -= int64(len(valuesHeader) + len(": \r\n") + len(valuesText(e.Values)))
	}

	// First a cheap bound: encoding at most triples a string, and the headers have the ID twice and the key once. Only an event
	// near the limit is measured exactly.
	if maxData := maxSize - int64(headerBytes+6*len(e.ID)+3*len(e.Key)); int64(len(e.Data)) > maxData {
		maxData = maxSize - int64(headerBytes+len(unkeyedMsgID(e))+len(keyedMsgID(e)))
		if int64(len(e.Data)) > maxData {
			return fmt.Errorf("the event has %d bytes, and NATS takes %d. Publish less at a time, or raise its max_payload: %w",
				len(e.Data), maxData, wire.ErrTooLarge)
		}
	}

	return retention.Fits(len(e.Data))
}

// Append implements wire.EventLog.
func (l *log) Append(ctx context.Context, name string, e wire.Event) (uint64, error) {
	select {
	case l.appendSlots <- struct{}{}:
		defer func() { <-l.appendSlots }()
	case <-ctx.Done():
		return 0, fmt.Errorf("%d events wait for NATS already: %w: %w", maxPending, ctx.Err(), wire.ErrNotExecuted)
	}

	a := appendOp{log: l, streamName: name, Event: e}

	// An earlier Append, perhaps on another silo, may have stored the event up to e.Age ago.
	if e.Age != 0 {
		a.since = time.Now().Add(-e.Age.Abs())
	}

	var cause error
	for attempt := 0; ; attempt++ {
		sequence, err := a.attempt(ctx)
		if err == nil {
			// The position is the NATS sequence plus an offset: see timeline.go.
			t, _ := l.timelineOf(name).snapshot()
			return t.Shifts.position(sequence), nil
		}

		if cause == nil || ctx.Err() == nil { // the end of the context is less informative than the previous error
			cause = err
		}

		outcome := wire.ErrNotExecuted
		if a.inDoubt {
			outcome = wire.ErrUnknown
		}

		switch {
		case errors.Is(err, wire.ErrTooLarge) || isPermanent(err):
			return 0, fmt.Errorf("%w: %w", err, outcome)
		case ctx.Err() != nil && errors.Is(cause, ctx.Err()):
			return 0, fmt.Errorf("NATS has not acknowledged the event: %w: %w", cause, outcome)
		case ctx.Err() != nil:
			return 0, fmt.Errorf("NATS has not acknowledged the event: %w: %w: %w", cause, ctx.Err(), outcome)
		}

		backoff.Sleep(ctx, backoff.Doubled(10*time.Millisecond, attempt, 500*time.Millisecond))
	}
}

// appendOp is the state of one Append, across all its attempts.
type appendOp struct {
	*log
	streamName string
	wire.Event
	since   time.Time // the earliest time at which the event may have been stored; zero if it certainly was not
	inDoubt bool      // whether this Append may have stored the event
}

// attempt stores the event, or finds it in the stream, and returns its sequence.
func (a *appendOp) attempt(ctx context.Context) (uint64, error) {
	s, err := a.ensure(ctx, a.streamName)
	if err != nil {
		return 0, cmp.Or(a.Check(a.streamName, a.Event), err)
	}
	if err := a.Check(a.streamName, a.Event); err != nil {
		return 0, err
	}
	if a.ID == "" {
		return a.publish(ctx, nil)
	}

	// Start looking after only a quarter of the window. The rest covers the time that the event takes to reach this silo, and
	// then the server.
	if !a.since.IsZero() && time.Since(a.since) > s.window/4 {
		if sequence, err := a.findDuplicate(ctx, a.streamName, a.Event, a.since.Add(-maxClockSkew), time.Time{}, s.window); sequence != 0 || err != nil {
			return sequence, err
		}
	}

	// The framework has generated the ID, and no other event has it. So the message ID needs no key.
	if a.Unique {
		return a.publish(ctx, unkeyedHeader(a.Event))
	}

	return a.attemptWithAppID(ctx, s.window)
}

// attemptWithAppID makes an attempt for an event whose ID the application has chosen. As long as a silo of release 0.3 or earlier
// may have stored the event under its unkeyed message ID (dedup.go) within the window, attemptWithAppID looks for that copy first.
func (a *appendOp) attemptWithAppID(ctx context.Context, window time.Duration) (uint64, error) {
	if until, now := a.unkeyedIDsUntil(), time.Now(); now.Sub(until) < window {
		if now.Before(until) {
			until = now
		}

		if sequence, err := a.findDuplicate(ctx, a.streamName, a.Event, now.Add(-window), until, window); sequence != 0 || err != nil {
			return sequence, err
		}
	}

	return a.publish(ctx, nats.Header{nats.MsgIdHdr: {keyedMsgID(a.Event)}})
}

// publish sends the event once, and returns its sequence.
func (a *appendOp) publish(ctx context.Context, h nats.Header) (sequence uint64, err error) {
	if err := ctx.Err(); err != nil {
		return 0, err
	}

	m := &nats.Msg{Subject: a.Prefix + "." + a.streamName + "." + stream.KeyToken(a.Key), Data: a.Data, Header: h}
	if a.Origin.Client {
		setHeader(m, originHeader, originText(a.Origin))
	}
	if a.Values != nil {
		setHeader(m, valuesHeader, valuesText(a.Values))
	}

	sent := time.Now()
	ack, err := a.js().PublishMsgAsync(m)
	if err != nil {
		a.markStale(a.streamName) // another server may have another max_payload
		return 0, a.explain(err)
	}

	select {
	case stored := <-ack.Ok():
		return stored.Sequence, nil
	case err = <-ack.Err():
	case <-ctx.Done():
		err = ctx.Err()
	}

	a.markStale(a.streamName)
	switch code := codeOf(err); {
	case code == codeTooLarge:
		return 0, fmt.Errorf("%w: %w", err, wire.ErrTooLarge)
		// The event may be stored: the server is still storing an event with this message ID, or has not answered. With any other
		// code the server has refused it, and with ErrNoStreamResponse no stream has received it.
	case code == codeMsgIDInProcess, code == 0 && !errors.Is(err, jetstream.ErrNoStreamResponse):
		a.inDoubt = true
		if a.since.IsZero() {
			a.since = sent
		}
	}

	return 0, a.explain(err)
}
