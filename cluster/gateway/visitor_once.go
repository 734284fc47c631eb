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
	blocks "github.com/martinelli-go/martinelli/txn/host"
)

// A request of Silo.API may have an idempotency key. Its first try claims the key in the ledger (package idempotency), runs,
// and stores its answer. A repetition gets that answer. If an earlier try has left no answer, the claim has Again set, and
// the id of that try. A call is then repeated under the same id, so that its block commits once. An increment runs as an
// atomic block for the same reason. once has these steps, and a tryFunc makes one try.
//
// A claim ends in one of three ways. Settle stores the answer. Release frees the key, which is safe only if no try has had an
// effect or can still have one. Leave keeps the key without an answer, and lets the next try take over.
//
// front.Once.Effect says what a write does if it is made twice. One that Settles is simply repeated. One that Counts runs as a
// block. One that Spends the rights of a replica cannot run as a block, so it is never repeated, and its fate stays unknown.

// maxOnceKey bounds an idempotency key, in bytes.
const maxOnceKey = 255

// Keeping says how a visitor keeps the keys of requests. A context with a front.Once requires it, and a deadline.
type Keeping struct {
	Time time.Duration
	// Replayed is called when a request gets a stored answer.
	Replayed func()
}

type keepingKey struct{}

// In returns a context that has k.
func (k Keeping) In(ctx context.Context) context.Context {
	return context.WithValue(ctx, keepingKey{}, k)
}

// tryOutcome is what a try has found out about all tries under its key.
type tryOutcome uint8

const (
	endedInDoubt  tryOutcome = iota
	endedAnswered            // the reply is the answer to all
	endedUndone              // no try has had an effect, or ever will
	endedEarlier             // like endedUndone, but this try was not made: claim the key anew
)

type tryFunc = func(context.Context, *protocol.Request, *idempotency.Claim) (protocol.Reply, tryOutcome)

// once serves a request that has a key. A try goes on when its caller has gone, because a repetition will want its answer.
func (v *Visitor) once(caller context.Context, r *protocol.Request, hasID bool, try tryFunc) protocol.Reply {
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

	reply, ended := try(ctx, r, claim)
	failure := errorOf(reply)
	switch {
	case ended == endedInDoubt:
		claim.Leave()
		return protocol.Reply{Error: inDoubt(failure)}
	case ended != endedAnswered:
		err = claim.Release()
	case reply.Error != nil:
		err = claim.Settle(idempotency.Answer{Failed: true, Body: wire.AppendError(nil, reply.Error, nil)})
	default:
		err = claim.Settle(idempotency.Answer{Failed: failure != nil, Body: reply.Body})
	}

	switch {
	case err != nil && failure != nil: // Another try may yet succeed.
		return protocol.Reply{Error: inDoubt(err)}
	case err != nil: // The ledger keeps the outcome for a repetition.
	case ended == endedEarlier:
		return v.once(caller, r, hasID, try)
	// Give the id up. Known delays that, because an earlier try may still be running.
	case claim.Again:
		calling.Known.Settle(v.ids, claim.ID, failure)
	default:
		calling.None.Settle(v.ids, claim.ID, failure)
	}

	if ended == endedUndone && reply.Error != nil {
		reply.Error = front.KeyUnused{Err: reply.Error}
	}

	return reply
}

// inDoubt returns the error for a request whose fate is unknown. It leaves out the id that err may have: if the caller asked
// for the outcome of that id, no repetition could run afterwards.
func inDoubt(err error) error {
	if call, ok := err.(*wire.CallError); ok {
		err = &wire.CallError{To: call.To, Method: call.Method, Cause: call.Cause, Detail: call.Detail}
	}
	return fmt.Errorf("%s: %w. Repeat the request with the same key", wire.WithoutFate(err.Error()), wire.ErrUnknown)
}

// claim claims the request's key, or finds the earlier claim. Ctx bounds the work, and caller is the request's own context.
func (v *Visitor) claim(ctx, caller context.Context, r *protocol.Request, hasID bool) (_ *idempotency.Claim, err error) {
	once := front.OnceOf(caller)
	keeping := caller.Value(keepingKey{}).(Keeping)
	sessionQuota := v.guest.sessionQuota

	if len(once.Key) > maxOnceKey {
		return nil, front.Wrong("Idempotency-Key", "a key has at most %d bytes", maxOnceKey)
	}

	request := idempotency.Request{
		Principal: v.guest.Principal, Key: once.Key, To: r.To, Keep: keeping.Time, Gone: caller.Done(),
		Content: []string{r.To.Kind(), r.To.Key(), strconv.FormatUint(uint64(r.Method.Number), 10), string(once.Content)},
		Admit: func(own, all int64) error {
			if once.Refusal != nil {
				return once.Refusal
			}
			return sessionQuota.refusal(sessionQuota.account.Fits(quota.Stored, own, own, all))
		},
	}

	if hasID && once.Refusal == nil { // Only a new key needs an id.
		request.ID, err = v.ids.Next(ctx, v)
		if errors.Is(err, wire.ErrOverloaded) {
			return nil, err
		} else if err != nil {
			return nil, inDoubt(err)
		}
	}

	claim, refusal, err := v.host.Keys.Claim(ctx, request)
	if err != nil { // The entry may have the id.
		return nil, inDoubt(err)
	}

	// The new id is not used: the key was refused, or has the id of an earlier try.
	if refusal != nil || claim.ID != request.ID {
		v.ids.Answer(request.ID)
	}

	switch {
	case errors.Is(refusal, idempotency.ErrReused):
		return nil, refusal
	case refusal != nil:
		return nil, front.KeyUnused{Err: refusal}
	case claim.Answer != nil:
		keeping.Replayed()
	}

	return claim, nil
}

func (v *Visitor) tryCall(ctx context.Context, r *protocol.Request, c *idempotency.Claim) (protocol.Reply, tryOutcome) {
	r.ID, r.Retry, r.Answered = c.ID, c.Again && !c.ID.IsZero(), v.ids.Answered(c.ID)
	reply := v.guardedCall(ctx, r)
	err := errorOf(reply)

	// A method that faults or the deadline have stopped may succeed the next time, so its error is no answer.
	stopped := errors.Is(err, wire.ErrAborted) || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)
	switch {
	case err == nil:
		return reply, endedAnswered
	case errors.Is(err, wire.ErrUnknown): // in doubt
	// Only the first try can tell that none has had an effect.
	case !c.Again && (!hasRun(reply) || errors.Is(err, wire.ErrClientGone)):
		return reply, endedUndone
	case hasRun(reply) && !stopped:
		return reply, endedAnswered
	}

	return reply, endedInDoubt
}

func (v *Visitor) mutateOnce(ctx context.Context, r *protocol.Request) protocol.Reply {
	once := front.OnceOf(ctx)
	once.Refusal = cmp.Or(once.Refusal, v.mayMutateNow(ctx, r))
	ctx = front.WithOnce(ctx, once)
	if once.Effect == front.Counts {
		return v.once(ctx, r, true, v.tryInBlock)
	}

	return v.once(ctx, r, false, func(ctx context.Context, r *protocol.Request, c *idempotency.Claim) (protocol.Reply, tryOutcome) {
		// This is a repetition whose operation cannot be made from the present state.
		if once.Refusal != nil && r.Body == nil {
			return protocol.Reply{Error: once.Refusal}, endedInDoubt
		}
		if c.Again && once.Effect == front.Spends {
			return protocol.Reply{Error: errors.New("an earlier try may have changed the counter, and no other will")}, endedInDoubt
		}

		reply := v.variable(ctx, r)
		return reply, endOfWrite(reply.Error, c)
	})
}

// mayMutateNow asks the rules about a write before its key is claimed. A refusal stops only a new key, and no repetition:
// the rule may refuse just because the first request has taken effect.
func (v *Visitor) mayMutateNow(ctx context.Context, r *protocol.Request) error {
	if r.Body == nil || v.guest.Authorize == nil {
		return nil
	}

	w := &weight{guest: v.guest, body: len(r.Body)}
	defer w.release()

	if err := weighOperation(v.silo.Kinds[r.To.Kind()], r.Body, w.scale(v.silo.MaxMessage)); err != nil {
		return err
	}

	return v.guest.MayWrite(wire.Asking(ctx, &wire.Asked{Op: r.Body}), r.To)
}

func endOfWrite(err error, c *idempotency.Claim) tryOutcome {
	switch {
	case err == nil:
		return endedAnswered
	case c.Again || front.Explain(err).Fate != front.NotRun:
		return endedInDoubt
	}

	return endedUndone
}

// tryInBlock makes a write as an atomic block, so that the ledger can say whether it has counted.
func (v *Visitor) tryInBlock(ctx context.Context, r *protocol.Request, c *idempotency.Claim) (protocol.Reply, tryOutcome) {
	if c.Again {
		switch outcome, err := v.silo.Blocks.OutcomeFor(ctx, c.ID, true); { // true: the id is the principal's own
		case err != nil:
			return protocol.Reply{Error: err}, endedInDoubt
		case outcome == wire.Committed:
			return protocol.Reply{}, endedAnswered
		case outcome == wire.Aborted:
			return protocol.Reply{Error: wire.ErrAborted}, endedEarlier
		}

		return protocol.Reply{Error: errors.New("the ledger has forgotten the outcome of an earlier try")}, endedInDoubt
	}

	err := v.guest.MayWrite(wire.Asking(ctx, &wire.Asked{Op: r.Body}), r.To)
	if err == nil {
		err = v.silo.Blocks.AtomicFor(ctx, blocks.Guest{
			ID: c.ID, Answered: v.ids.Answered(c.ID), Committed: v.committed,
			Run:   func(ctx context.Context) error { return v.engine.Mutate(ctx, r.To, r.Body) },
			Check: func(context.Context, commit.Decision) error { return nil }, // Its only write is allowed.
		})
	}

	return protocol.Reply{Error: err}, endOfWrite(err, c)
}
