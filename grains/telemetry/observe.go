package telemetry

import (
	"context"
	"errors"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"

	"github.com/martinelli-go/martinelli/grains"
)

// Observed is the source of the counters that Observe reads. *silo.Silo implements it.
type Observed interface{ Stats() grains.Stats }

// Observe exports a silo's own counters as metrics. Whenever the metrics are read, the silo inspects each of its grains. stop
// ends the export.
func (c Config) Observe(s Observed) (stop func() error, err error) {
	meter := c.withDefaults().Meter.Meter(scope)
	var errs []error
	var instruments []metric.Observable
	gauge := func(name, unit, description string) metric.Int64ObservableGauge {
		g, err := meter.Int64ObservableGauge(name, metric.WithUnit(unit), metric.WithDescription(description))
		errs, instruments = append(errs, err), append(instruments, g)
		return g
	}

	counter := func(name, unit, description string) metric.Int64ObservableCounter {
		n, err := meter.Int64ObservableCounter(name, metric.WithUnit(unit), metric.WithDescription(description))
		errs, instruments = append(errs, err), append(instruments, n)
		return n
	}

	activations := gauge("grains.activations", "{grain}", "Grains in memory.")
	variables := gauge("grains.variables.active", "{variable}", "Variables in memory.")
	operators := gauge("grains.operators.active", "{operator}", "Dataflow operators that run.")
	collected := counter("grains.collected", "{grain}", "Grains that left memory though they did not move.")
	waiting := gauge("grains.calls.waiting", "{call}", "Calls that wait for their turn.")
	argumentBytes := gauge("grains.calls.arguments", "By", "Arguments of calls from elsewhere that run or wait.")
	refused := counter("grains.calls.refused", "{call}", "Calls that were not executed.")
	pending := gauge("grains.oneway.pending", "{call}", "One-way calls on their way, or waiting for their turn.")
	oneWay := counter("grains.oneway.calls", "{call}", "What became of one-way calls.")
	dropped := counter("grains.messages.dropped", "{message}", "Messages between nodes that were dropped for lack of capacity or of a receiver.")

	if err := errors.Join(errs...); err != nil {
		return nil, err
	}

	r, err := meter.RegisterCallback(func(_ context.Context, o metric.Observer) error {
		stats := s.Stats()
		observeBy := func(instrument metric.Int64Observable, key string, counts map[string]uint64) {
			for value, n := range counts {
				o.ObserveInt64(instrument, int64(n), metric.WithAttributes(attribute.String(key, value)))
			}
		}

		observeByKind := func(instrument metric.Int64Observable, counts map[string]int) {
			for kind, n := range counts {
				o.ObserveInt64(instrument, int64(n), metric.WithAttributes(attribute.String("grains.kind", kind)))
			}
		}

		observeByKind(activations, stats.Activations)
		observeByKind(variables, stats.ActiveVariables)
		observeByKind(operators, stats.ActiveOperators)
		observeBy(collected, "grains.reason", map[string]uint64{
			"idle": stats.Collected.Idle, "memory": stats.Collected.Memory, "requested": stats.Collected.Requested,
		})
		o.ObserveInt64(waiting, stats.Waiting)
		o.ObserveInt64(argumentBytes, stats.ArgumentBytes)
		observeBy(refused, "grains.reason", map[string]uint64{
			"grain": stats.Refused.Grain, "silo": stats.Refused.Calls, "bytes": stats.Refused.Bytes,
			"node": stats.Refused.Node, "expired": stats.Refused.Expired,
		})

		o.ObserveInt64(pending, int64(stats.OneWay.Pending))
		observeBy(oneWay, "grains.became", map[string]uint64{
			"delivered": stats.OneWay.Delivered, "failed": stats.OneWay.Failed, "undelivered": stats.OneWay.Undelivered,
			"unknown": stats.OneWay.Unknown, "refused": stats.OneWay.Refused,
		})

		o.ObserveInt64(dropped, int64(stats.Dropped))
		return nil
	}, instruments...)
	if err != nil {
		return nil, err
	}

	return r.Unregister, nil
}
