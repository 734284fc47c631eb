package silo

import (
	"context"
	"fmt"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/internal/guard"
	dataflow "github.com/martinelli-go/martinelli/grains/dataflow/host"
	variables "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Here is everything that a client can read but for what grains return: variables, their keys, and views.

// unreadable asks Config.AuthorizeRead. It returns nil, or an error that is wire.ErrDenied.
func (s *run) unreadable(ctx context.Context, from actor.Peer, r wire.Reading) error {
	return s.groupUnreadable(ctx, from, r, nil)
}

// groupUnreadable is unreadable for the group of a view that has an encoded key, if that is not nil.
func (s *run) groupUnreadable(ctx context.Context, from actor.Peer, r wire.Reading, group []byte) error {
	if from.Silo {
		return nil
	}
	if err := guard.Closed(r.View); err != nil || s.config.AuthorizeRead == nil {
		return err
	}
	r.Principal = from.Principal
	if err := s.config.AuthorizeRead(asking(ctx, from, &wire.Asked{Group: group}), r); err != nil {
		return fmt.Errorf("%v: %w: %w", r, err, wire.ErrDenied)
	}
	return nil
}

// variableUnreadable says why a client may not have the answer to a request for variables.
func (s *run) variableUnreadable(ctx context.Context, from actor.Peer, b []byte) error {
	if from.Silo || s.config.AuthorizeRead == nil {
		return nil
	}
	id, keys, prepares := variables.Read(b)
	if id.IsZero() || prepares && s.config.Authorize == nil {
		return nil
	}
	if prepares && s.denied(ctx, from, wire.Access{Variable: id}, &wire.Asked{InBlock: true, Op: variables.Operation(b)}) == nil {
		return nil // who may write a variable may learn what a write observes
	}
	return s.unreadable(ctx, from, wire.Reading{Variable: id, Keys: keys})
}

// serveSnapshots is the handler of link.ServiceSnapshots.
func (s *run) serveSnapshots(ctx context.Context, from actor.Peer, b []byte) ([]byte, error) {
	if view := dataflow.Asked(b); view != "" && !from.Silo {
		if err := s.groupUnreadable(ctx, from, wire.Reading{View: view}, dataflow.AskedGroup(b)); err != nil {
			return dataflow.Denied(err), nil
		}
	}
	return s.flows.ServeRequest(ctx, from.Addr, b)
}
