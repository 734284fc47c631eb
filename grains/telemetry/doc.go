// Package telemetry provides traces and metrics of grain calls for OpenTelemetry, and logs failed and slow calls with
// log/slog. It uses nothing but [grains.Interceptor], and is an example of how to write your own.
//
//	t := telemetry.Config{Tracer: tracerProvider, Meter: meterProvider}
//	s, err := silo.Start(ctx, silo.Config{Grains: wine.Grains(mail), Incoming: t.Incoming(), Outgoing: t.Outgoing()})
//	c, err := cluster.Connect(ctx, cluster.Config{Silos: seeds, Outgoing: t.Outgoing()})
//	stop, err := t.Observe(s) // the silo's own counters
//
// # Traces
//
// A call has a span where it is made, and a child span where it runs. Both are named by kind and method ("wine.User/Purchase").
// The trace context is propagated with the call in the W3C format (traceparent, tracestate). A method that returns an iterator
// has a span for each batch of its results ("wine.User/Orders next batch"). Attributes: rpc.system.name "martinelli", rpc.method;
// grains.outcome as below; error.type, the class of the error; grains.in_block, whether the call is part of a transaction; and,
// if Config.Keys is set, grains.key.
//
// # Metrics
//
// All metrics are broken down by kind and method, and never by key.
//
//	rpc.client.call.duration   histogram, s   calls that are made here; its count is their number
//	rpc.server.call.duration   histogram, s   calls that run here, without the wait for their turn
//	grains.calls.active        calls in flight, by grains.side
//	grains.panics              calls that panicked here
//
// Both histograms have the attribute grains.outcome:
//
//	ok        it ran
//	failed    it ran, and its method returned an error, or panicked
//	refused   it did not run, and will not
//	unknown   it may or may not have run
//
// Observe adds the silo's own counters:
//
//	grains.activations          grains in memory, by kind
//	grains.variables.active     variables in memory, by kind
//	grains.operators.active     dataflow operators that run, by kind (the declared name)
//	grains.collected            grains that left memory (grains.reason): idle, memory, requested
//	grains.calls.waiting        calls that wait for their turn
//	grains.calls.arguments      bytes of arguments of calls from elsewhere that run or wait
//	grains.calls.refused        calls not executed (grains.reason): grain, silo, bytes, node, expired
//	grains.oneway.pending       one-way calls in flight, or waiting for their turn
//	grains.oneway.calls         what became of them (grains.became): delivered, failed, undelivered, unknown, refused
//	grains.messages.dropped     messages between nodes that were lost: over capacity, or no receiver
//
// # What may happen several times
//
// When a transaction is retried, its calls are made again, and each time they get spans and are counted; see
// [grains.Interceptor]. The span of the call that began the transaction shows whether it committed.
package telemetry

// For maintainers: trace.go, measure.go and log.go contain the interceptors, and outcome.go classifies errors for all of them. A
// stream here is a method that returns an iterator.
