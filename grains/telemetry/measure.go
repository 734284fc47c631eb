package telemetry

import (
	"context"
	"sync"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"

	"github.com/martinelli-go/martinelli/grains"
)

// bounds are the histogram bucket boundaries, in seconds: those of OpenTelemetry's conventions, and finer ones below, because a
// call within one silo takes less than a microsecond.
var bounds = []float64{
	0.000_01, 0.000_025, 0.000_05, 0.000_1, 0.000_25, 0.000_5, 0.001, 0.002_5,
	0.005, 0.01, 0.025, 0.05, 0.075, 0.1, 0.25, 0.5, 0.75, 1, 2.5, 5, 7.5, 10,
}

// Measure returns an interceptor, for incoming and outgoing calls, that counts and times calls.
func Measure(c Config) grains.Interceptor {
	meter := c.withDefaults().Meter.Meter(scope)
	histogram := func(name, description string) metric.Float64Histogram {
		h, err := meter.Float64Histogram(name, metric.WithUnit("s"), metric.WithDescription(description), metric.WithExplicitBucketBoundaries(bounds...))
		return reportFailure(h, err)
	}

	m := &meters{
		client: histogram("rpc.client.call.duration", "How long calls of grains take that are made here."),
		server: histogram("rpc.server.call.duration", "How long calls of grains take that run here."),
		active: reportFailure(meter.Int64UpDownCounter("grains.calls.active", metric.WithUnit("{call}"),
			metric.WithDescription("Calls of grains that are under way here."))),
	}

	return m.intercept
}

// reportFailure returns an instrument. If the instrument could not be created, it passes err to OpenTelemetry's error handler,
// and the instrument does nothing.
func reportFailure[I any](instrument I, err error) I {
	if err != nil {
		otel.Handle(err)
	}
	return instrument
}

type meters struct {
	client, server metric.Float64Histogram
	active         metric.Int64UpDownCounter
	// sets caches the attributes of each seriesKey that has been seen: as many as there are methods, multiplied by the number of
	// outcomes.
	sets sync.Map
}

// seriesKey identifies one series of measurements. It never has the key of a grain.
type seriesKey struct {
	kind, method string
	incoming     bool
	outcome      Outcome // "" for the series of grains.calls.active
	class        string
}

func (m *meters) intercept(ctx context.Context, c grains.CallInfo, next func(context.Context) error) error {
	series := seriesKey{kind: c.Grain.Kind(), method: c.Method, incoming: c.Incoming}
	active := m.attributesOf(series)
	m.active.Add(ctx, 1, active)
	start := time.Now()
	series.outcome, series.class = Failed, "panic" // overwritten unless next panics

	defer func() {
		m.active.Add(ctx, -1, active)
		h := m.client
		if c.Incoming {
			h = m.server
		}

		h.Record(ctx, time.Since(start).Seconds(), m.attributesOf(series))
	}()

	err := next(ctx)
	series.outcome = OutcomeOf(c, err)
	series.class = ""
	if err != nil {
		series.class = classOf(err)
	}

	return err
}

// attributesOf returns the attributes of a series, as an option for an instrument.
func (m *meters) attributesOf(series seriesKey) metric.MeasurementOption {
	if s, ok := m.sets.Load(series); ok {
		return s.(metric.MeasurementOption)
	}

	side := "client"
	if series.incoming {
		side = "server"
	}

	attributes := []attribute.KeyValue{attribute.String("rpc.system.name", system), attribute.String("rpc.method", series.kind+"/"+series.method)}
	if series.outcome == "" {
		attributes = append(attributes, attribute.String("grains.side", side))
	} else {
		attributes = append(attributes, attribute.String("grains.outcome", string(series.outcome)))
	}

	if series.class != "" {
		attributes = append(attributes, attribute.String("error.type", series.class))
	}

	s, _ := m.sets.LoadOrStore(series, metric.WithAttributeSet(attribute.NewSet(attributes...)))
	return s.(metric.MeasurementOption)
}
