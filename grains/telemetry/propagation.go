package telemetry

import (
	"context"

	"go.opentelemetry.io/otel/trace"

	"github.com/martinelli-go/martinelli/grains"
)

// This file carries a trace from the caller of a grain to the silo that runs the call. The Trace interceptor (trace.go)
// calls inject before an outgoing call, and extract before an incoming one. Each header of the trace travels as a
// grains.Value.

// carrier exposes the request values (grains.Value) in a context to an OpenTelemetry propagator, which writes and reads them.
type carrier struct{ ctx context.Context }

// header returns the request value that carries a header of the trace.
func header(name string) grains.Value[string] { return grains.NewValue[string]("otel." + name) }

// Get implements propagation.TextMapCarrier.
func (c *carrier) Get(name string) string { return header(name).Of(c.ctx) }

// Set implements propagation.TextMapCarrier. A header that exceeds the size limit of request values is omitted: an incomplete
// trace is better than a failed call.
func (c *carrier) Set(name, text string) {
	if header(name).Of(c.ctx) == text {
		return
	}

	if next := header(name).With(c.ctx, text); next.Err() == nil {
		c.ctx = next
	}
}

// Keys implements propagation.TextMapCarrier. It returns nil, because propagators ask for the headers that they know.
func (c *carrier) Keys() []string { return nil }

// inject returns a context whose calls carry the span of ctx.
func (t tracing) inject(ctx context.Context) context.Context {
	if !trace.SpanContextFromContext(ctx).IsValid() {
		return ctx // the request's existing trace headers are passed on
	}

	c := &carrier{ctx}
	for _, name := range t.Propagator.Fields() { // clear the headers of any earlier trace
		c.Set(name, "")
	}

	t.Propagator.Inject(ctx, c)
	return c.ctx
}

// extract returns a context in which the caller's span is the parent.
func (t tracing) extract(ctx context.Context) context.Context {
	if trace.SpanContextFromContext(ctx).IsValid() {
		return ctx // the call was made on this silo
	}
	return t.Propagator.Extract(ctx, &carrier{ctx})
}
