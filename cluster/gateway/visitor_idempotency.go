package gateway

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/calling"
	"github.com/martinelli-go/martinelli/cluster/internal/front"
	"github.com/martinelli-go/martinelli/cluster/internal/idempotency"
	"github.com/martinelli-go/martinelli/cluster/internal/quota"
	"github.com/martinelli-go/martinelli/cluster/remote/protocol"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// A request of Silo.API may have an idempotency key. An attempt here is one execution of such a request. The first attempt claims
// the key, which records it in the ledger (an idempotency.Claim, unrelated to the claims of a login), runs, and stores its
// answer. A retry gets that answer. If an earlier attempt left no answer, the claim has Again set, and contains the id of that
// attempt. A call is then retried under the same id, so that its transaction commits once. An increment runs as a transaction for
// the same reason. serveOnce performs these steps, and an attemptFunc makes one attempt.
//
// A claim ends in one of three ways. Settle stores the answer. Release frees the key, which is safe only if no attempt has had an
// effect or can still have one. Leave keeps the key without an answer, and lets the next attempt take over.
//
// front.Once.Effect describes what a write does if it is executed twice. An idempotent write (front.Settles) is simply repeated.
// A write that would count twice (front.Counts) runs as a transaction. A write that uses up one replica's rights to decrement a
// bounded counter (front.Spends) cannot run as a transaction, so it is never repeated, and its outcome stays unknown.

// maxIdempotencyKey bounds an idempotency key, in bytes.
const maxIdempotencyKey = 255

// Keeping configures how an API session retains the idempotency keys of requests. A context with a front.Once must also have a Keeping
// and a deadline.
type Keeping struct {
	Time time.Duration
	// Replayed is called when a request gets a stored answer.
	Replayed func()
}

type retentionKey struct{}

// In returns a context that carries k.
func (k Keeping) In(ctx context.Context) context.Context {
	return context.WithValue(ctx, retentionKey{}, k)
}

// attemptOutcome is what one attempt has found out about all attempts with the same key.
type attemptOutcome uint8

const (
	outcomeInDoubt        attemptOutcome = iota
	outcomeAnswered                      // the reply is the answer to all attempts
	outcomeNoEffect                      // no attempt has had an effect, or ever will
	outcomeEarlierAborted                // like outcomeNoEffect, but this attempt did not run: claim the key again
)

type attemptFunc = func(context.Context, *protocol.Request, *idempotency.Claim) (protocol.Reply, attemptOutcome)

// serveOnce serves a request that has an idempotency key. An attempt continues after its caller has disconnected, because a
// retry will need its answer.
func (v *Visitor) serveOnce(caller context.Context, r *protocol.Request, hasID bool, run attemptFunc) protocol.Reply {
	deadline, _ := caller.Deadline()
	ctx, cancel := context.WithDeadline(v.host.Keys.Context(), deadline)
	defer cancel()

	claim, err := v.claim(ctx, caller, r, hasID)
	switch {
	case err != nil:
		return protocol.Reply{Error: err}
	case claim.Answer != nil && claim.Answer.Failed:
		return protocol.Reply{Status: protocol.MethodError, Body: claim.Answer.Body}
	case claim.Answer != nil:
		return protocol.Reply{Body: claim.Answer.Body}
	}

	reply, outcome := run(ctx, r, claim)
	failure := errorOf(reply)
	switch {
	case outcome == outcomeInDoubt:
		claim.Leave()
		return protocol.Reply{Error: inDoubtError(failure)}
	case outcome != outcomeAnswered:
		err = claim.Release()
	case reply.Error != nil:
		err = claim.Settle(idempotency.Answer{Failed: true, Body: wire.AppendError(nil, reply.Error, nil)})
	default:
		err = claim.Settle(idempotency.Answer{Failed: failure != nil, Body: reply.Body})
	}

	switch {
	case err != nil && failure != nil: // Another attempt may still succeed.
		return protocol.Reply{Error: inDoubtError(err)}
	case err != nil: // The ledger keeps the outcome for a retry.
	case outcome == outcomeEarlierAborted:
		return v.serveOnce(caller, r, hasID, run)
	case claim.Again:
		// This Settle releases the id, so that the ledger may forget its outcome. calling.Known delays the release, because an
		// earlier attempt may still be running.
		calling.Known.Settle(v.ids, claim.ID, failure)
	default:
		calling.None.Settle(v.ids, claim.ID, failure)
	}

	if outcome == outcomeNoEffect && reply.Error != nil {
		reply.Error = front.KeyUnused{Err: reply.Error}
	}

	return reply
}

// inDoubtError returns the error for a request whose outcome is unknown. It leaves out the id that err may have: if the caller
// asked for the outcome of that id, no retry could run afterwards.
func inDoubtError(err error) error {
	if call, ok := err.(*wire.CallError); ok {
		err = &wire.CallError{To: call.To, Method: call.Method, Cause: call.Cause, Detail: call.Detail}
	}
	return fmt.Errorf("%s: %w. Repeat the request with the same key", wire.WithoutFate(err.Error()), wire.ErrUnknown)
}

// claim claims the request's key, or finds the earlier claim. The context ctx bounds the work, and caller is the request's own
// context.
func (v *Visitor) claim(ctx, caller context.Context, r *protocol.Request, hasID bool) (_ *idempotency.Claim, err error) {
	once := front.OnceOf(caller)
	retention := caller.Value(retentionKey{}).(Keeping)
	sessionQuota := v.node.sessionQuota

	if len(once.Key) > maxIdempotencyKey {
		return nil, front.Wrong("Idempotency-Key", "a key has at most %d bytes", maxIdempotencyKey)
	}

	request := idempotency.Request{
		Principal: v.node.Principal, Key: once.Key, To: r.To, Keep: retention.Time, Gone: caller.Done(),
		Content: []string{r.To.Kind(), r.To.Key(), strconv.FormatUint(uint64(r.Method.Number), 10), string(once.Content)},
		Admit: func(ownBytes, totalBytes int64) error {
			if once.Refusal != nil {
				return once.Refusal
			}
			return sessionQuota.refusal(sessionQuota.account.Fits(quota.Stored, ownBytes, ownBytes, totalBytes))
		},
	}

	if hasID && once.Refusal == nil { // Only a new key needs an id.
		request.ID, err = v.ids.Next(ctx, v)
		if errors.Is(err, wire.ErrOverloaded) {
			return nil, err
		} else if err != nil {
			return nil, inDoubtError(err)
		}
	}

	claim, refusal, err := v.host.Keys.Claim(ctx, request)
	if err != nil { // The ledger may have recorded the id all the same.
		return nil, inDoubtError(err)
	}

	// The new id is not used: the key was refused, or has the id of an earlier attempt. Answer releases it.
	if refusal != nil || claim.ID != request.ID {
		v.ids.Answer(request.ID)
	}

	switch {
	case errors.Is(refusal, idempotency.ErrReused):
		return nil, refusal
	case refusal != nil:
		return nil, front.KeyUnused{Err: refusal}
	case claim.Answer != nil:
		retention.Replayed()
	}

	return claim, nil
}

func (v *Visitor) attemptCall(ctx context.Context, r *protocol.Request, c *idempotency.Claim) (protocol.Reply, attemptOutcome) {
	r.ID, r.Retry, r.Answered = c.ID, c.Again && !c.ID.IsZero(), v.ids.Answered(c.ID)
	reply := v.guardedCall(ctx, r)
	err := errorOf(reply)

	// A method that was stopped by a fault or by the deadline may succeed the next time, so its error is not stored as the
	// answer.
	stopped := errors.Is(err, wire.ErrAborted) || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)
	switch {
	case err == nil:
		return reply, outcomeAnswered
	case errors.Is(err, wire.ErrUnknown): // in doubt
		// Only the first attempt can know that no attempt has had an effect.
	case !c.Again && (!hasRun(reply) || errors.Is(err, wire.ErrClientGone)):
		return reply, outcomeNoEffect
	case hasRun(reply) && !stopped:
		return reply, outcomeAnswered
	}

	return reply, outcomeInDoubt
}

func (v *Visitor) mutateOnce(ctx context.Context, r *protocol.Request) protocol.Reply {
	once := front.OnceOf(ctx)
	once.Refusal = cmp.Or(once.Refusal, v.mayMutateNow(ctx, r))
	ctx = front.WithOnce(ctx, once)
	if once.Effect == front.Counts {
		return v.serveOnce(ctx, r, true, v.attemptInTransaction)
	}

	return v.serveOnce(ctx, r, false, func(ctx context.Context, r *protocol.Request, c *idempotency.Claim) (protocol.Reply, attemptOutcome) {
		// This is a retry whose operation cannot be built from the current state.
		if once.Refusal != nil && r.Body == nil {
			return protocol.Reply{Error: once.Refusal}, outcomeInDoubt
		}
		if c.Again && once.Effect == front.Spends {
			return protocol.Reply{Error: errors.New("an earlier attempt may have changed the counter, and no other will")}, outcomeInDoubt
		}

		reply := v.serveVariable(ctx, r)
		return reply, outcomeOfWrite(reply.Error, c)
	})
}

// mayMutateNow asks the rules about a write before its key is claimed. A refusal stops only a new key, not a retry: the rule may
// refuse just because the first request has taken effect.
func (v *Visitor) mayMutateNow(ctx context.Context, r *protocol.Request) error {
	if r.Body == nil || v.node.Authorize == nil {
		return nil
	}

	w := &decodedMemory{node: v.node, body: len(r.Body)}
	defer w.release()

	if err := checkOperationSize(v.silo.Kinds[r.To.Kind()], r.Body, w.scale(v.silo.MaxMessage)); err != nil {
		return err
	}

	return v.node.MayWrite(wire.Asking(ctx, &wire.Asked{Op: r.Body}), r.To)
}

func outcomeOfWrite(err error, c *idempotency.Claim) attemptOutcome {
	switch {
	case err == nil:
		return outcomeAnswered
	case c.Again || front.Explain(err).Fate != front.NotRun:
		return outcomeInDoubt
	}

	return outcomeNoEffect
}

// attemptInTransaction performs a write as a transaction, so that the ledger can report whether it took effect.
func (v *Visitor) attemptInTransaction(ctx context.Context, r *protocol.Request, c *idempotency.Claim) (protocol.Reply, attemptOutcome) {
	if c.Again {
		switch outcome, err := v.silo.Blocks.OutcomeFor(ctx, c.ID, true); { // true: the id is the principal's own
		case err != nil:
			return protocol.Reply{Error: err}, outcomeInDoubt
		case outcome == wire.Committed:
			return protocol.Reply{}, outcomeAnswered
		case outcome == wire.Aborted:
			return protocol.Reply{Error: wire.ErrAborted}, outcomeEarlierAborted
		}

		return protocol.Reply{Error: errors.New("the ledger has forgotten the outcome of an earlier attempt")}, outcomeInDoubt
	}

	err := v.node.MayWrite(wire.Asking(ctx, &wire.Asked{Op: r.Body}), r.To)
	if err == nil {
		err = v.silo.Blocks.AtomicFor(ctx, txnhost.Guest{
			ID: c.ID, Answered: v.ids.Answered(c.ID), Committed: v.committed,
			Run:   func(ctx context.Context) error { return v.engine.Mutate(ctx, r.To, r.Body) },
			Check: func(context.Context, commit.Decision) error { return nil }, // Its only write is allowed.
		})
	}

	return protocol.Reply{Error: err}, outcomeOfWrite(err, c)
}
