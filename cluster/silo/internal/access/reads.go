package access

import (
	"cmp"
	"context"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/internal/guard"
	variablehost "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file checks everything that a client can read, apart from the results of calls: variables, their keys, and views.

// Unreadable asks Config.AuthorizeRead. It returns nil, or an error that is wire.ErrDenied.
func (s *Policy) Unreadable(ctx context.Context, from actor.Peer, r wire.Reading) error {
	return s.GroupUnreadable(ctx, from, r, nil)
}

// GroupUnreadable is Unreadable for the rows of one key of a view. group is the encoded key, or nil for the whole view.
func (s *Policy) GroupUnreadable(ctx context.Context, from actor.Peer, r wire.Reading, group []byte) error {
	if from.Silo {
		return nil
	}

	// Closed and ClosedVariable return an error for the views and variables that only silos may use.
	if err := cmp.Or(guard.Closed(r.View), guard.ClosedVariable(r.Variable)); err != nil || s.AuthorizeRead == nil {
		return err
	}

	r.Principal = from.Principal
	if err := s.AuthorizeRead(hookContext(ctx, from, &wire.Asked{Group: group}), r); err != nil {
		return wire.Denied(r, err)
	}

	return nil
}

// VariableUnreadable returns the reason why a client may not receive the response to the variable request b, or nil.
func (s *Policy) VariableUnreadable(ctx context.Context, from actor.Peer, b []byte) error {
	if from.Silo || s.AuthorizeRead == nil {
		return nil
	}

	id, keys, prepares := variablehost.Read(b) // what the request would read
	if id.IsZero() || prepares && s.Authorize == nil {
		return nil
	}

	// Denied returns nil if Config.Authorize allows the write. wire.Asked has the details of the request, for the hook.
	if prepares && s.Denied(ctx, from, wire.Access{Variable: id}, &wire.Asked{InBlock: true, Op: variablehost.Operation(b)}) == nil {
		return nil // b prepares a write, and a client that may write a variable may also see the state that the write reads
	}

	return s.Unreadable(ctx, from, wire.Reading{Variable: id, Keys: keys})
}
