package operations

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/internal/logins"
	"github.com/martinelli-go/martinelli/cluster/internal/records"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/sparse"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file connects package deletions with the steps of an erasure. A silo sends them in place of siloctl.

// orderAccounts answers an administrator.
func (s *Admin) orderAccounts(ctx context.Context, from actor.Peer, o records.AccountsOrder) (*records.DeletedAccounts, error) {
	ctx, cancel := link.Bounded(ctx)
	defer cancel()

	if other := s.Deleter.Elsewhere(); other != "" {
		return nil, elsewhere(other)
	}

	if o.Delete {
		if err := s.Deleter.Check(o.Principal); err != nil {
			return nil, refusal{err}
		}

		s.Self.Log.InfoContext(sparse.Always(ctx), "an administrator deletes an account", "from", from.Addr, "principal", from.Principal)
		if err := s.Deleter.Delete(ctx, o.Principal, true); err != nil {
			return nil, err
		}
	}

	list, err := s.Deleter.List(ctx, o.Principal, records.MostDeletedAccounts)
	return &list, err
}

// StepAtAny implements deletions.Steps. It asks this silo first, and next any silo that an answer names.
func (s *Admin) StepAtAny(ctx context.Context, order records.Erase) (done records.Erased, err error) {
	next := []string{s.Self.Addr}
	for _, m := range s.Self.Views.Current().Living() {
		next = append(next, m.Addr)
	}

	for asked := map[string]bool{}; len(next) > 0 && ctx.Err() == nil; {
		addr := next[0]
		next = next[1:]
		if asked[addr] {
			continue
		}

		asked[addr] = true
		var failure error
		done, failure = s.stepAt(ctx, addr, records.Request{ForAccounts: &order})
		if other, isElsewhere := errors.AsType[elsewhere](failure); isElsewhere {
			next = slices.Insert(next, 0, string(other))
			continue
		}

		if failure == nil && len(done.Remains) > 0 {
			failure = refusal{errors.New(strings.Join(done.Remains, "; "))}
		}

		err = failure
		if err == nil || errors.As(err, new(refusal)) {
			return done, err
		}
	}

	if err == nil {
		err = errors.New("no silo can make the step at the moment")
	}

	return done, err
}

// StepAtAll implements deletions.Steps.
func (s *Admin) StepAtAll(ctx context.Context, order records.Erase) (map[string]records.Erased, error) {
	return s.stepAtAll(ctx, records.Request{ForAccounts: &order})
}

// findAliases lists all principals of the person who has the order's principal.
func (e *erasing) findAliases(ctx context.Context) error {
	if !e.isLinkedLogin(wire.NewID(logins.UserKind, e.order.Principal)) {
		return nil
	}

	ctx = variable.WithLevel(ctx, variable.Majority)
	shared, err := e.openLogins(ctx)
	if err == nil {
		e.Aliases, err = shared.Aliases(ctx, e.order.Principal)
	}

	return err
}

// endLogin ends the login of the order's principal, if package login has made it, and its sessions.
func (e *erasing) endLogin(ctx context.Context) error {
	id := wire.NewID(logins.UserKind, e.order.Principal)
	switch own, err := e.hosts(id.Kind()); {
	case !logins.IsPrincipal(id.Key()) || !own && err == nil:
		return wire.Revoke(ctx, &e.Hosts.Engine, id.Key())
	case err != nil:
		return err
	}

	err := e.unlink(ctx, id)
	e.Remains = nil // The step delete repeats this, and reports what remains then.
	return err
}

// remainsOutside reports data that stays outside of the cluster, however often the erasure is repeated. An account must not
// wait for that, so its erasure logs a warning instead.
func (e *erasing) remainsOutside(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); e.ofAccounts {
		e.Self.Log.Warn("the erasure of a deleted account leaves data outside of the cluster", "advice", text)
	} else {
		e.Remains = append(e.Remains, text)
	}
}
