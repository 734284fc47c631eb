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

// This file connects package deletions with the steps of an erasure. For deleted accounts, a silo sends the steps instead of
// siloctl. The field Remains of a step's reply describes the data that the step could not erase.

// handleAccounts answers an administrator's request to delete an account, or to list deleted accounts.
func (s *Admin) handleAccounts(ctx context.Context, from actor.Peer, o records.AccountsOrder) (*records.DeletedAccounts, error) {
	ctx, cancel := link.Bounded(ctx)
	defer cancel()

	if other := s.Deleter.Elsewhere(); other != "" {
		return nil, redirectError(other)
	}

	if o.Delete {
		if err := s.Deleter.Check(o.Principal); err != nil {
			return nil, permanentError{err}
		}

		s.Self.Log.InfoContext(sparse.Always(ctx), "an administrator deletes an account", "from", from.Addr, "principal", from.Principal)
		if err := s.Deleter.Delete(ctx, o.Principal, true); err != nil {
			return nil, err
		}
	}

	list, err := s.Deleter.List(ctx, o.Principal, records.MostDeletedAccounts)
	return &list, err
}

// StepAtAny implements deletions.Steps. It asks this silo first, and then the other live silos, preferring any silo that an
// answer names.
func (s *Admin) StepAtAny(ctx context.Context, request records.Erase) (done records.Erased, err error) {
	queue := []string{s.Self.Addr}
	for _, m := range s.Self.Views.Current().Living() {
		queue = append(queue, m.Addr)
	}

	for queried := map[string]bool{}; len(queue) > 0 && ctx.Err() == nil; {
		addr := queue[0]
		queue = queue[1:]
		if queried[addr] {
			continue
		}

		queried[addr] = true
		var failure error
		done, failure = s.stepAt(ctx, addr, records.Request{ForAccounts: &request})
		if other, isElsewhere := errors.AsType[redirectError](failure); isElsewhere {
			queue = slices.Insert(queue, 0, string(other))
			continue
		}

		if failure == nil && len(done.Remains) > 0 {
			failure = permanentError{errors.New(strings.Join(done.Remains, "; "))}
		}

		err = failure
		if err == nil || errors.As(err, new(permanentError)) {
			return done, err
		}
	}

	if err == nil {
		err = errors.New("no silo can run the step at the moment")
	}

	return done, err
}

// StepAtAll implements deletions.Steps.
func (s *Admin) StepAtAll(ctx context.Context, request records.Erase) (map[string]records.Erased, error) {
	return s.stepAtAll(ctx, records.Request{ForAccounts: &request})
}

// findAliases lists all principals that linked regions have for the person with the request's principal.
func (e *erasure) findAliases(ctx context.Context) error {
	if !e.isLinkedLogin(wire.NewID(logins.UserKind, e.request.Principal)) {
		return nil
	}

	ctx = variable.WithLevel(ctx, variable.Majority)
	loginDirectory, err := e.openLogins(ctx)
	if err == nil {
		e.Aliases, err = loginDirectory.Aliases(ctx, e.request.Principal)
	}

	return err
}

// endLogin ends the sessions of the request's principal, and also its login if package login created it.
func (e *erasure) endLogin(ctx context.Context) error {
	id := wire.NewID(logins.UserKind, e.request.Principal)
	switch isLocal, err := e.hostsKind(id.Kind()); {
	case !logins.IsPrincipal(id.Key()) || !isLocal && err == nil:
		return wire.Revoke(ctx, &e.Hosts.Engine, id.Key())
	case err != nil:
		return err
	}

	err := e.deleteLookups(ctx, id)
	e.Remains = nil // The delete step repeats this, and reports what remains then.
	return err
}

// reportExternalData reports data that stays outside the cluster, however often the erasure is repeated. The deletion of an
// account must not wait for such data, so its erasure logs a warning instead.
func (e *erasure) reportExternalData(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); e.forAccounts {
		e.Self.Log.Warn("the erasure of a deleted account leaves data outside of the cluster", "advice", text)
	} else {
		e.Remains = append(e.Remains, text)
	}
}
