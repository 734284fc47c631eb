package wire

import (
	"context"
	"errors"
)

// A retry repeats a call whose outcome is unknown, under the id of that call. If the retry is not executed, the first attempt
// may still have committed. A caller who is told "not executed" makes a new call and may pay twice, so a retry never says that.

// RetryKey is the key under which a context has the id of WithRetry. A turn hides it, because the calls that a retried method
// makes are not retries.
type RetryKey struct{}

// WithRetry returns a context whose next call from outside is made under an id that was used before.
func WithRetry(ctx context.Context, id BlockID) context.Context {
	return context.WithValue(ctx, RetryKey{}, id)
}

// RetryOf returns the id of WithRetry.
func RetryOf(ctx context.Context) (BlockID, bool) {
	id, ok := ctx.Value(RetryKey{}).(BlockID)
	return id, ok
}

// StillUnknown returns the ErrUnknown of a call that may have run in an earlier attempt, and whose last attempt was refused.
func StillUnknown(refusal error, to ID, inv Invocation, id BlockID) error {
	last, ok := refusal.(*CallError)
	if !ok {
		last = &CallError{Method: inv.Method().Info().Name, Cause: refusal}
	}
	detail := "it may have run at an earlier try, and the last one failed"
	for _, why := range []string{last.Detail, last.Cause.Error()} {
		if why = WithoutFate(why); why != "" {
			detail += ": " + why
		}
	}
	return &CallError{To: to, Method: last.Method, Cause: ErrUnknown, Call: id, Detail: detail, Ended: last.Ended}
}

// unknownIfRetry replaces the ErrNotExecuted of a retry. Call applies it above the engine, so that it also covers refusals
// that come before the call is routed, such as those of a stopped node or an interceptor.
func unknownIfRetry(ctx context.Context, err error, to ID, inv Invocation) error {
	if id, retry := RetryOf(ctx); retry && BlockOf(ctx) == nil && errors.Is(err, ErrNotExecuted) {
		return StillUnknown(err, to, inv, id)
	}
	return err
}
