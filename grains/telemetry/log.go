package telemetry

import (
	"context"
	"fmt"
	"log/slog"
	"runtime/debug"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"

	"github.com/martinelli-go/martinelli/grains"
)

// Log returns an interceptor, for incoming and outgoing calls, that logs calls. Calls that were refused, that were slow or whose
// outcome is unknown are logged at Warn. Calls whose method returned an error are logged at Info. The logger gets the call's
// context, from which a slog.Handler can add the trace.
func Log(c Config) grains.Interceptor {
	c = c.withDefaults()
	return func(ctx context.Context, call grains.CallInfo, next func(context.Context) error) error {
		start := time.Now()
		err := next(ctx)
		elapsed := time.Since(start)
		outcome := OutcomeOf(call, err)
		level := slog.LevelWarn
		message := "a call was slow"
		switch {
		case outcome == Failed:
			level = slog.LevelInfo
			message = "a call failed"
		case err != nil:
			message = "a call failed"
		case c.Slow < 0 || elapsed <= c.Slow:
			return nil
		}

		attributes := append(c.attributes(call), slog.Duration("took", elapsed), slog.String("outcome", string(outcome)))
		if err != nil {
			attributes = append(attributes, slog.Any("error", err))
		}

		c.Logger.LogAttrs(ctx, level, message, attributes...)
		return err
	}
}

// attributes returns the log attributes that identify a call.
func (c Config) attributes(call grains.CallInfo) []slog.Attr {
	grain := call.Grain.Kind()
	if c.Keys {
		grain = call.Grain.String()
	}
	return []slog.Attr{slog.String("grain", grain), slog.String("method", call.Method), slog.Bool("incoming", call.Incoming)}
}

// Recover returns an incoming interceptor that turns a panic into an error. Silos do that in any case, but Recover
// also counts the panic, and logs it with the stack and the call's context. Put it last in the list, so that the
// other interceptors see the error.
func Recover(c Config) grains.Interceptor {
	c = c.withDefaults()
	panics := reportFailure(c.Meter.Meter(scope).Int64Counter("grains.panics", metric.WithUnit("{call}"),
		metric.WithDescription("Calls of grains that panicked here.")))
	return func(ctx context.Context, call grains.CallInfo, next func(context.Context) error) (err error) {
		defer func() {
			p := recover()
			if p == nil {
				return
			}

			panics.Add(ctx, 1, metric.WithAttributes(attribute.String("rpc.method", call.Grain.Kind()+"/"+call.Method)))
			c.Logger.LogAttrs(ctx, slog.LevelError, "a grain panicked",
				append(c.attributes(call), slog.Any("panic", p), slog.String("stack", string(debug.Stack())))...)
			err = &grains.CallError{To: call.Grain, Method: call.Method, Cause: grains.ErrPanic, Detail: fmt.Sprint(p)}
		}()

		return next(ctx)
	}
}
