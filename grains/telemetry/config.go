package telemetry

import (
	"log/slog"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"github.com/martinelli-go/martinelli/grains"
)

// Config specifies where telemetry is sent. Its zero value uses OpenTelemetry's global providers, and slog.Default().
type Config struct {
	// Tracer and Meter provide tracers and meters. Default: the global ones.
	Tracer trace.TracerProvider
	Meter  metric.MeterProvider
	// Propagator writes traces into calls and reads them. Default: the W3C's trace context.
	Propagator propagation.TextMapPropagator
	// Logger gets the calls that failed or were slow. Default slog.Default().
	Logger *slog.Logger
	// Slow is how long a call may take before it is logged as slow. Default 1 second; negative: no call is logged as slow.
	Slow time.Duration
	// Keys puts the keys of grains into spans and logs. They show what happened to one grain, but they may also be
	// personal data. They are never in metrics. Default false.
	Keys bool
}

func (c Config) withDefaults() Config {
	if c.Tracer == nil {
		c.Tracer = otel.GetTracerProvider()
	}
	if c.Meter == nil {
		c.Meter = otel.GetMeterProvider()
	}
	if c.Propagator == nil {
		c.Propagator = propagation.TraceContext{}
	}
	if c.Logger == nil {
		c.Logger = slog.Default()
	}
	if c.Slow == 0 {
		c.Slow = time.Second
	}

	return c
}

// Incoming returns all interceptors of this package, for silo.Config.Incoming: [Trace], [Measure], [Log] and
// [Recover].
func (c Config) Incoming() []grains.Interceptor {
	return []grains.Interceptor{Trace(c), Measure(c), Log(c), Recover(c)}
}

// Outgoing returns the interceptors for Config.Outgoing of silos and clients: [Trace], [Measure] and [Log].
func (c Config) Outgoing() []grains.Interceptor {
	return []grains.Interceptor{Trace(c), Measure(c), Log(c)}
}

// scope is the instrumentation scope of this package's tracers and meters.
const scope = "github.com/martinelli-go/martinelli/grains/telemetry"
