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

// This file publishes an event, on the caller's goroutine. Append sends it again and again until NATS acknowledges it,
// refuses it for good, or ctx ends. NATS drops a repetition by the event's name, but only within its window of two minutes
// or less. So a late try first looks for the event in the stream (find in once.go). An error says whether the event may have
// been stored: wire.ErrUnknown or wire.ErrNotExecuted.

// headerBytes is what headers take beside the name and the key.
const headerBytes = 50

// originHeader says who has published an event.
const originHeader = "Martinelli-Origin"

func originText(o wire.Origin) string { return base64.RawURLEncoding.EncodeToString(o.Append(nil)) }

// originIn returns the origin of an event. A header that cannot be read is that of a client without a principal.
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

// valuesHeader has the request values of an event's publisher.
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
func (l *log) Check(to string, e wire.Event) error {
	largest := l.payload.Load()
	kept := stream.Retention{MaxBytes: l.MaxBytes}
	if s := l.settingsOf(to); s != nil {
		kept.MaxBytes = s.maxBytes
		if s.largest > 0 {
			largest = min(largest, s.largest)
		}
	}

	if e.Origin.Client {
		largest -= int64(len(originHeader) + len(": \r\n") + len(originText(e.Origin)))
	}
	if e.Values != nil {
		largest -= int64(len(valuesHeader) + len(": \r\n") + len(valuesText(e.Values)))
	}

	// First a cheap bound: encoding at most triples a text, and the headers have the ID twice and the key once. Only an
	// event near the limit is measured exactly.
	if room := largest - int64(headerBytes+6*len(e.ID)+3*len(e.Key)); int64(len(e.Data)) > room {
		room = largest - int64(headerBytes+len(plainName(e))+len(keyedName(e)))
		if int64(len(e.Data)) > room {
			return fmt.Errorf("the event has %d bytes, and NATS takes %d. Publish less at a time, or raise its max_payload: %w",
				len(e.Data), room, wire.ErrTooLarge)
		}
	}

	return kept.Fits(len(e.Data))
}

// Append implements wire.EventLog.
func (l *log) Append(ctx context.Context, to string, e wire.Event) (uint64, error) {
	select {
	case l.room <- struct{}{}:
		defer func() { <-l.room }()
	case <-ctx.Done():
		return 0, fmt.Errorf("%d events wait for NATS already: %w: %w", pending, ctx.Err(), wire.ErrNotExecuted)
	}

	a := appending{log: l, to: to, Event: e}

	// An earlier Append, perhaps on another silo, may have stored the event up to Age ago.
	if e.Age != 0 {
		a.since = time.Now().Add(-e.Age.Abs())
	}

	var cause error
	for try := 0; ; try++ {
		sequence, err := a.try(ctx)
		if err == nil {
			t, _ := l.timelineOf(to).now()
			return t.Shifts.position(sequence), nil
		}

		if cause == nil || ctx.Err() == nil { // that the time is over says less than the error before
			cause = err
		}

		fate := wire.ErrNotExecuted
		if a.unsure {
			fate = wire.ErrUnknown
		}

		switch {
		case errors.Is(err, wire.ErrTooLarge) || isPermanent(err):
			return 0, fmt.Errorf("%w: %w", err, fate)
		case ctx.Err() != nil && errors.Is(cause, ctx.Err()):
			return 0, fmt.Errorf("NATS has not acknowledged the event: %w: %w", cause, fate)
		case ctx.Err() != nil:
			return 0, fmt.Errorf("NATS has not acknowledged the event: %w: %w: %w", cause, ctx.Err(), fate)
		}

		backoff.Sleep(ctx, backoff.Doubled(10*time.Millisecond, try, 500*time.Millisecond))
	}
}

// appending is the state of one Append, over all its tries.
type appending struct {
	*log
	to string
	wire.Event
	since  time.Time // from when on the event may be stored; zero if it surely is not
	unsure bool      // this Append may have stored it
}

// try stores the event, or finds it, and returns its sequence.
func (a *appending) try(ctx context.Context) (uint64, error) {
	s, err := a.ensure(ctx, a.to)
	if err != nil {
		return 0, cmp.Or(a.Check(a.to, a.Event), err)
	}
	if err := a.Check(a.to, a.Event); err != nil {
		return 0, err
	}
	if a.ID == "" {
		return a.publish(ctx, nil)
	}

	// Look after a quarter of the window already. The rest covers the event's way to this silo, and on to the server.
	if !a.since.IsZero() && time.Since(a.since) > s.window/4 {
		if at, err := a.find(ctx, a.to, a.Event, a.since.Add(-clockSlack), time.Time{}, s.window); at != 0 || err != nil {
			return at, err
		}
	}

	// The framework has made the ID, and no other event has it. So the name needs no key.
	if a.Unique {
		return a.publish(ctx, plainHeader(a.Event))
	}

	return a.tryNamed(ctx, s.window)
}

// tryNamed is try for an event that the application has named. As long as a silo of an earlier release may have stored the
// event under its plain name within the window, tryNamed looks for that first.
func (a *appending) tryNamed(ctx context.Context, window time.Duration) (uint64, error) {
	if until, now := a.plainUntil(), time.Now(); now.Sub(until) < window {
		if now.Before(until) {
			until = now
		}

		if at, err := a.find(ctx, a.to, a.Event, now.Add(-window), until, window); at != 0 || err != nil {
			return at, err
		}
	}

	return a.publish(ctx, nats.Header{nats.MsgIdHdr: {keyedName(a.Event)}})
}

// publish sends the event once, and returns its sequence.
func (a *appending) publish(ctx context.Context, h nats.Header) (position uint64, err error) {
	if err := ctx.Err(); err != nil {
		return 0, err
	}

	m := &nats.Msg{Subject: a.Prefix + "." + a.to + "." + stream.KeyToken(a.Key), Data: a.Data, Header: h}
	if a.Origin.Client {
		setHeader(m, originHeader, originText(a.Origin))
	}
	if a.Values != nil {
		setHeader(m, valuesHeader, valuesText(a.Values))
	}

	sent := time.Now()
	ack, err := a.js().PublishMsgAsync(m)
	if err != nil {
		a.markStale(a.to) // another server may have another max_payload
		return 0, a.explain(err)
	}

	select {
	case stored := <-ack.Ok():
		return stored.Sequence, nil
	case err = <-ack.Err():
	case <-ctx.Done():
		err = ctx.Err()
	}

	a.markStale(a.to)
	switch code := codeOf(err); {
	case code == codeTooLarge:
		return 0, fmt.Errorf("%w: %w", err, wire.ErrTooLarge)
	// The event may be stored: the server is still storing one of this name, or has not answered. With any other code the
	// server has refused it, and with ErrNoStreamResponse no stream has got it.
	case code == codeNameInProcess, code == 0 && !errors.Is(err, jetstream.ErrNoStreamResponse):
		a.unsure = true
		if a.since.IsZero() {
			a.since = sent
		}
	}

	return 0, a.explain(err)
}
