package gateway

import (
	"context"
	"errors"
	"sync"

	"github.com/martinelli-go/martinelli/cluster/remote/protocol"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/grains/rules"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file asks the rules before the silo spends work on a request. Checking a request's decoded size may decode it, so a
// request of more than maxSmallBody bytes gets that check only after a rule has admitted its sender. Likewise, the silo writes to
// the ledger on behalf of a request only after the rules have allowed it.
//
// An early check (wire.Asked.Early) considers only the sender, without the body. Its refusal counts only if no rule tried to read
// the body. A request that passes is authorized again as a whole.

// mayAccess asks the rules and authorization hooks of this silo. It returns nil, a refusal, or an error that means that they could
// not decide.
func (g *Guest) mayAccess(ctx context.Context, access wire.Access, asked *wire.Asked) error {
	if g.Authorize == nil {
		return nil
	}

	access.Principal = g.Principal
	err := g.Authorize(g.hookContext(wire.Asking(ctx, asked), access.Variable), access)
	if asked.Early && (asked.Looked.Load() || rules.Undecided(err)) { // the whole request will be checked later
		return nil
	}

	// Without a method, the access is to a variable. The refusal of a call is a *wire.CallError.
	if err == nil || access.Method == "" {
		return wire.Denied(access, err)
	}

	refusal := &wire.CallError{To: access.Grain, Method: access.Method, Cause: wire.ErrDenied, Detail: wire.Denied(access, err).Error()}
	refusal.Detail = reasonOf(errors.New(refusal.Detail))
	if rules.Undecided(err) {
		refusal.Cause = wire.ErrNotExecuted
	}

	return refusal
}

// mayCall asks the rules about a call, either as an early check or with its arguments. The grain's silo asks again. If this build
// lacks the method, only the grain's silo asks.
func (c *client) mayCall(ctx context.Context, r *protocol.Request, early bool) error {
	kind := c.silo.Kinds[r.To.Kind()]
	if kind.Grain() == nil || kind.Grain().Method(r.Method.Number) == nil {
		return nil
	}

	called := kind.Grain().Method(r.Method.Number)
	name, err := kind.Grain().Subject(called, r.Body) // the method name under which the call is authorized
	if err != nil {
		return nil
	}

	return c.node.mayAccess(ctx, wire.Access{Grain: r.To, Method: name}, &wire.Asked{Early: early, Kind: kind, Method: called, Args: r.Body})
}

// MayBegin returns an error if the rules refuse the API session a grain's method or a variable, whatever the body is. key is the
// request's idempotency key, or "". A retry with such a key passes, because it gets the stored answer.
//
// A request that passes counts against the quotas later. A refused request counts here. After a refusal, the next request goes
// through the quotas before the rules are asked.
func (v *Visitor) MayBegin(ctx context.Context, access wire.Access, key string) error {
	check := func(ctx context.Context, _ *protocol.Request) (reply protocol.Reply) {
		defer v.recoverPanic(session.ServiceCalls, &reply.Error)
		reply.Error = v.node.mayAccess(ctx, access, &wire.Asked{Early: true, Kind: v.silo.Kinds[access.Grain.Kind()]})
		return reply
	}

	// The usual case costs no quota here. Otherwise v.serveWithQuota counts the request, so that refused requests cannot run
	// rules for free.
	if !v.lastRefused.Load() && check(ctx, nil).Error == nil {
		return nil
	}

	r := &protocol.Request{Method: wire.MethodInfo{Traits: wire.Traits{ReadOnly: true}}} // read-only, so that a silo that shuts down does not wait for it
	err := v.serveWithQuota(ctx, session.ServiceCalls, r, func(ctx context.Context, r *protocol.Request) protocol.Reply {
		reply := check(ctx, r)
		if reply.Error != nil && key != "" && v.host.Keys.MayHave(ctx, v.node.Principal, key) {
			reply.Error = nil
		}
		return reply
	}).Error

	v.lastRefused.Store(err != nil)
	return err
}

// lazySizeCheck checks an operation's decoded size at most once: when a rule first looks at the operation, or else when result is
// called.
type lazySizeCheck struct {
	once             sync.Once
	checkDecodedSize func() error
	err              error
}

func (l *lazySizeCheck) result() error {
	l.once.Do(func() { l.err = l.checkDecodedSize() })
	return l.err
}

// errIfChecked returns the error of the check, if the check has run. It prevents any later check.
func (l *lazySizeCheck) errIfChecked() error {
	l.once.Do(func() {})
	return l.err
}
