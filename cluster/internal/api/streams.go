package api

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/internal/front"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// This file publishes to a stream, and reads its events. It uses the ordinary stream.Topic through the API session, with events as
// encoded bytes. A reader that loses its iterator continues from its last position, so the client does not notice.

// topic is one key of a stream. Its events stay encoded.
type topic struct {
	stream.Topic[wire.Encoded]
	event *transcode.Type
	codec codec
}

// singleKindEngine answers Hosted with one kind: the stream, declared again for encoded events.
type singleKindEngine struct {
	wire.Engine
	kind wire.Kind
}

func (e singleKindEngine) Hosted(string) (wire.Kind, bool) { return e.kind, true }

func (c *caller) topic(r *front.Request, method string) (*topic, error) {
	k, err := c.kind(r.Name, wire.IsStream, method)
	if err != nil {
		return nil, err
	}

	hosted, _ := c.apiSession.Hosted(k.Name)
	t := &topic{event: k.Value, codec: codecOf(hosted.Events().Codec)}

	// Declare the stream once more, with string keys and encoded events. Its codec passes each event through the application's
	// codec (codec.go).
	family := stream.By[string](stream.Of[wire.Encoded](k.Name))
	t.Topic = family.At(wire.NewCaller(singleKindEngine{c.apiSession, stream.KindBy(family, wire.EncodedCodec(t.codec.recode))}), r.Key)
	return t, front.CheckKey(k, r.Key)
}

func (c *caller) publish(ctx context.Context, r *front.Request) error {
	t, err := c.topic(r, "Publish")
	if err != nil {
		return err
	}

	event, err := c.encode(t.event, r.Body)
	if err != nil {
		return err
	}

	ctx, cancel := c.requestContext(ctx, r.Once, "", event)
	defer cancel()

	event, err = c.encodeForStorage(t.codec, event)
	if err != nil {
		return err
	}
	if r.Once == "" { // The request has no idempotency key.
		return t.Publish(ctx, event)
	}

	return t.PublishOnce(ctx, fmt.Sprintf("%x", sha256.Sum256([]byte(r.Once))), event)
}

func (t *topic) position(ctx context.Context, text string) (stream.Position, error) {
	last, err := t.Last(ctx) // This also asks the rules, before the reader is told that the stream has begun.
	switch {
	case err != nil || text == "" || text == "now":
		return last, err
	case text == "start":
		return stream.Start, nil
	}

	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		return 0, front.Wrong("after", "give the position of an event, start or now")
	}

	return stream.Position(n), nil
}

func positionText(position stream.Position) string { return strconv.FormatUint(uint64(position), 10) }

func (c *caller) events(ctx context.Context, r *front.Request, emit front.Emit) error {
	t, err := c.topic(r, "Events")
	if err != nil {
		return err
	}

	after, err := t.position(ctx, r.After)
	if err != nil {
		return err
	}

	err = emit(front.Update{JSON: front.Object{}.Text("at", positionText(after)).End(), Position: positionText(after)})
	for err == nil {
		after, err = t.relay(ctx, after, emit)
		if errors.Is(err, wire.ErrStreamLost) && backoff.Sleep(ctx, 100*time.Millisecond) { // Its grain has moved, or the reader was slow.
			err = nil
		}
	}

	return err
}

// relay emits events until there is an error, and returns the position that it has reached.
func (t *topic) relay(ctx context.Context, after stream.Position, emit front.Emit) (stream.Position, error) {
	for e, err := range t.Events(ctx, after) {
		var json []byte
		if err == nil {
			json, err = resultJSON(t.event, e.Value)
		}

		at := positionText(e.At)

		// The error is about one event. With its position, the client can continue after it.
		if err != nil && e.At != 0 {
			p := explain(err)
			p.At = at
			err = p
		}

		if err == nil {
			o := front.Object{}.Raw("value", json).Text("at", at).Text("time", e.Time.UTC().Format(time.RFC3339Nano))
			err = emit(front.Update{JSON: o.End(), Position: at})
		}

		if err != nil {
			return after, err
		}

		after = e.At
	}

	return after, wire.ErrStreamLost
}
