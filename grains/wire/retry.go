package wire

import (
	"context"
	"errors"
	"fmt"
)

// A retry repeats a call whose outcome is unknown, under the id of that call. If the retry is not executed, the first attempt may
// still have committed. A caller that is told "not executed" makes a new call and may, for example, pay twice, so a retry never
// reports that outcome.

// RetryKey is the key under which a context has the id that was passed to WithRetry. A turn's context hides it, because the calls
// that a retried method makes are not retries.
type RetryKey struct{}

// WithRetry returns a context whose next call is made under id, the id of an earlier call. It applies only to a call from outside
// the grains.
func WithRetry(ctx context.Context, id BlockID) context.Context {
	return context.WithValue(ctx, RetryKey{}, id)
}

// RetryOf returns the id that was passed to WithRetry, and whether ctx has one.
func RetryOf(ctx context.Context) (BlockID, bool) {
	id, ok := ctx.Value(RetryKey{}).(BlockID)
	return id, ok
}

// IDOf implements txn.IDOf. It returns the id of the transaction or call whose outcome err reports as unknown.
func IDOf(err error) (BlockID, bool) {
	if err == nil {
		return BlockID{}, false
	}
	if isTreeTooLarge(err) {
		err = flatten(err)
	}

	if inDoubt := (*InDoubt)(nil); errors.As(err, &inDoubt) {
		return inDoubt.ID, true
	}
	if call := (*CallError)(nil); errors.As(err, &call) && !call.Call.IsZero() {
		return call.Call, true
	}
	return BlockID{}, false
}

// RefuseRetry returns the error of a call that was not made, because the context of txn.Retry does not apply to it. It matches
// neither ErrNotExecuted nor ErrAborted, which would make callers retry.
func RefuseRetry(to ID, inv Invocation, reason string) error {
	return &CallError{To: to, Method: inv.Method().Info().Name, Cause: ErrWrongRetry, Detail: reason}
}

// AfterChange returns the error of a method that has changed something and then failed with err. The result does not match
// ErrAborted, which would tell the caller that nothing has happened.
func AfterChange(err error, t *ErrorTable) error {
	if isTreeTooLarge(err) {
		err = flatten(err)
	}
	if !errors.Is(err, ErrAborted) {
		return err
	}

	explained := fmt.Errorf("an earlier part of the call has taken effect, and a later one has failed: %w", err)
	return DecodeError(appendError(nil, explained, t, methodChanged), t)
}

// Effects describes what a call has done that its failure does not undo.
type Effects uint8

// The effects.
const (
	// Changed means that the call may have changed stored data, or sent a one-way call or an event.
	Changed Effects = 1 << iota
	// CommittedChanges means that a transaction of the call may have committed changes. Changed is set too.
	CommittedChanges
)

// EffectsKey is the key under which the context of a turn has an EffectRecorder.
type EffectsKey struct{}

// EffectRecorder is implemented by a turn, which collects the effects of its method and of the calls that the method makes.
type EffectRecorder interface {
	// RecordEffects adds effects. It may be called from any goroutine.
	RecordEffects(e Effects)
}

// RecordChange records that the turn of ctx, if there is one, may have changed something outside of transactions.
func RecordChange(ctx context.Context) {
	if turn, ok := ctx.Value(EffectsKey{}).(EffectRecorder); ok {
		turn.RecordEffects(Changed)
	}
}

// KeptReplyKey is the key under which the context of a turn has a KeptReply, once the ledger keeps a reply for the turn's call.
type KeptReplyKey struct{}

// KeptReply is implemented by a turn whose transaction has stored a reply for txn.Retry.
type KeptReply interface {
	// CompareReply gets the encoding of the result that the method actually returned.
	CompareReply(result []byte)
}

func keptReplyOf(ctx context.Context) KeptReply {
	reply, _ := ctx.Value(KeptReplyKey{}).(KeptReply)
	return reply
}

// StillUnknown returns the ErrUnknown of a call that may have run in an earlier attempt, and whose last attempt was refused.
func StillUnknown(refusal error, to ID, inv Invocation, id BlockID) error {
	last, ok := refusal.(*CallError)
	if !ok {
		last = &CallError{Method: inv.Method().Info().Name, Cause: refusal}
	}

	detail := "it may have run in an earlier attempt, and the last one failed"
	for _, reason := range []string{last.Detail, last.Cause.Error()} {
		reason = WithoutFate(reason) // removes the text of ErrNotExecuted or ErrUnknown from the end
		if reason != "" {
			detail += ": " + reason
		}
	}

	return &CallError{To: to, Method: last.Method, Cause: ErrUnknown, Call: id, Detail: detail, Ended: last.Ended}
}

// unknownIfRetry replaces the ErrNotExecuted of a retry. Call applies it above the engine, so that it also covers refusals that
// occur before the call is routed, such as those of a stopped node or an interceptor.
func unknownIfRetry(ctx context.Context, err error, to ID, inv Invocation) error {
	if id, retry := RetryOf(ctx); retry && BlockOf(ctx) == nil && errors.Is(err, ErrNotExecuted) {
		return StillUnknown(err, to, inv, id)
	}
	return err
}
