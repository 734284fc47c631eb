package silo

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Revoke ends all sessions of a principal, on all silos, and its tickets for peers. Its devices connect again by
// themselves. The function of [Silo.Edges] and the hooks then decide anew about each login, and about all that it holds and
// follows. So first end the login or take the right away, and then call Revoke. Calls that are under way in those sessions
// end with grains.ErrUnknown. Clients with a port of their own have no sessions, and go on. The principal is the name that
// hooks see, with its EdgeConfig.Prefix.
//
// Revoke returns when all silos have done that. It waits until ctx ends, or for 30 seconds if ctx has no end. After an error
// some may not have, and it can be repeated. The error is a grains.ErrUnsupported if a silo runs an earlier release; the
// others have obeyed then.
func (s *Silo) Revoke(ctx context.Context, principal string) error {
	s.warnOfPrefix(principal)
	return s.withdrawing(ctx, fmt.Sprintf("revoke %q", principal), func(ctx context.Context, r *run) error {
		// A session that went on would get the new ticket. One that is not reached must not save the old ones.
		end, _ := ctx.Deadline()
		half, cancel := context.WithTimeout(ctx, time.Until(end)/2)
		defer cancel()
		return errors.Join(r.orderAll(half, orderEndSessions, wire.NewID("", principal)), r.endTickets(ctx, principal))
	})
}

// warnOfPrefix warns of a name that no handler of this silo gives. That is no error: another silo may have other handlers.
func (s *Silo) warnOfPrefix(principal string) {
	var lacks []string
	for prefix := range s.prefixes.Range {
		if strings.HasPrefix(principal, prefix.(string)) {
			return
		}
		lacks = append(lacks, prefix.(string))
	}
	if lacks != nil {
		s.log.Warn("Revoke was called with a name that no session of this silo has. Put EdgeConfig.Prefix before it", "principal", principal, "prefixes", lacks)
	}
}

// Recheck has all silos ask rules and hooks again about each session that holds or watches a variable. A session gets no
// later change until they allow it, and a device deletes its copy if they refuse. Call it when somebody has lost the right to
// read the variable, with the ID of its handle. The ID may also be that of a view, or of a group.
// It waits and fails as [Silo.Revoke] does.
func (s *Silo) Recheck(ctx context.Context, variable grains.ID) error {
	return s.withdrawing(ctx, fmt.Sprintf("recheck %v", variable), func(ctx context.Context, r *run) error {
		name, _ := wire.SplitGroup(variable.Kind())
		if k := r.kinds[name]; k.Variable() == nil && k.Node() == nil {
			return fmt.Errorf("%w: pass the ID of a variable or a view", wire.ErrNoSuchKind)
		}
		return r.orderAll(ctx, orderRecheck, variable)
	})
}

// withdrawing runs do, and adds to its error what the caller has to know.
func (s *Silo) withdrawing(ctx context.Context, what string, do func(context.Context, *run) error) error {
	r := s.serving.Load()
	if r == nil {
		return fmt.Errorf("%s: silo %s does not serve. Try another silo, or later: %w", what, s.Addr(), wire.ErrNotExecuted)
	}
	ctx, cancel := link.Bounded(ctx)
	defer cancel()
	if err := do(ctx, r); err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	living := r.views.Current().Living()
	if i := slices.IndexFunc(living, predatesGuests); i >= 0 {
		return fmt.Errorf("%s: silo %s runs an earlier release, and asks again only after EdgeConfig.Every. Upgrade it: %w", what, living[i].Addr, wire.ErrUnsupported)
	}
	return nil
}

// What a request of link.ServiceRevoke orders. The numbers travel. A principal travels as the key of an ID.
const (
	orderEndSessions byte = iota + 1
	orderRenewTickets
	orderRecheck
)

// orderAgain is the pause before an order is sent again.
const orderAgain = 100 * time.Millisecond

// orderAll has each living silo obey that knows how. One that has died meanwhile has lost its sessions, or will before it
// joins again.
func (s *run) orderAll(ctx context.Context, order byte, about wire.ID) error {
	b := wire.AppendString(wire.AppendString(wire.AppendUint(nil, 1, order), 2, about.Kind()), 3, about.Key())
	members := slices.DeleteFunc(s.views.Current().Living(), func(m view.Member) bool { return m.ID == s.id || predatesGuests(m) })
	failures := make([]error, len(members))
	var sent sync.WaitGroup
	for i, m := range members {
		sent.Go(func() { failures[i] = s.orderOne(ctx, m, b) })
	}
	_, err := s.serveRevoke(ctx, b)
	sent.Wait()
	return errors.Join(err, errors.Join(failures...))
}

func (s *run) orderOne(ctx context.Context, m view.Member, b []byte) error {
	for {
		try, cancel := context.WithTimeout(ctx, time.Second)
		_, err := s.peers.With(link.ServiceRevoke).Request(try, m.ID, b)
		cancel()
		if now, ok := s.views.Current().Member(m.ID); err == nil || !ok || !now.Alive() {
			return nil
		}
		if !backoff.Sleep(ctx, orderAgain) {
			return fmt.Errorf("silo %s has not answered (%s). Try again: %w: %w", m.Addr, wire.WithoutFate(err.Error()), ctx.Err(), wire.ErrUnknown)
		}
	}
}

// serveRevoke is the handler of link.ServiceRevoke.
func (s *run) serveRevoke(_ context.Context, b []byte) ([]byte, error) {
	var order byte
	var kind, key string
	err := wire.EachField(b, func(f wire.Field) (err error) {
		switch f.Number {
		case 1:
			order, err = wire.DecodeUint[byte](f)
		case 2:
			kind, err = f.String()
		case 3:
			key, err = f.String()
		}
		return err
	})
	host := s.edges.present()
	if err != nil || host == nil {
		return nil, err
	}
	switch order {
	case orderEndSessions:
		host.EndSessions(key)
	case orderRenewTickets:
		host.RenewTickets(key)
	case orderRecheck:
		host.Recheck(wire.NewID(kind, key))
	default:
		return nil, fmt.Errorf("order %d about sessions: %w: upgrade this silo", order, wire.ErrUnsupported)
	}
	return nil, nil
}
