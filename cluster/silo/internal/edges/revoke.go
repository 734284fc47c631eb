package edges

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/gateway"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A principal's sessions may be on any silo. So they are ended or rechecked by a command that OrderAll sends to all live silos,
// and that ServeRevoke executes on each silo.

// The commands that a request of link.ServiceRevoke can carry. The numbers are sent to other silos, so do not change them. A
// principal is sent as the key of an ID.
const (
	OrderEndSessions    byte = iota + 1 // end the sessions of a principal
	commandRenewTickets                 // make a principal's devices fetch new credentials for peers, and all devices with friends the new revocations
	OrderRecheck                        // authorize the sessions that read a variable again
	commandCatchUp                      // apply ledger 0 as far as it is committed now
	commandEndByHash                    // end the sessions of the principal whose gateway.HashOf is the key, in decimal
	commandRelayed                      // execute the revocations in the key, unless ledger 0 is applied up to the position in the kind
)

// commandRetryDelay is the delay before a command is sent again.
const commandRetryDelay = 100 * time.Millisecond

// OrderAll makes each live silo execute a command, and waits for that. A silo that dies meanwhile counts as done: it has lost its
// sessions, or will lose them before it passes on later changes (suspend.go). Its cached principals expire when it serves again.
func (s *Edges) OrderAll(ctx context.Context, command byte, subject wire.ID) error {
	b := link.Revocation{Order: command, About: subject}.Append(nil)
	others := make(chan error, 1)
	go func() { others <- s.sendCommandToOthers(ctx, b) }()
	_, err := s.ServeRevoke(ctx, b)
	return errors.Join(err, <-others)
}

// sendCommandToOthers is OrderAll without this silo, for an encoded command.
func (s *Edges) sendCommandToOthers(ctx context.Context, b []byte) error {
	members := slices.DeleteFunc(s.Self.Views.Current().Living(), func(m view.Member) bool { return m.ID == s.Self.ID })
	failures := make([]error, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		wg.Go(func() { failures[i] = s.sendCommand(ctx, m, b) })
	}

	wg.Wait()
	return errors.Join(failures...)
}

// sendCommand repeats a command until the silo has answered or is dead, or ctx ends.
func (s *Edges) sendCommand(ctx context.Context, m view.Member, b []byte) error {
	for {
		attemptCtx, cancel := context.WithTimeout(ctx, time.Second)
		_, err := s.Self.Peers.With(link.ServiceRevoke).Request(attemptCtx, m.ID, b)
		cancel()

		if current, ok := s.Self.Views.Current().Member(m.ID); err == nil || !ok || !current.Alive() {
			return nil
		}
		if !backoff.Sleep(ctx, commandRetryDelay) {
			// WithoutFate removes the cause's own statement of the outcome, because this error reports the outcome as unknown.
			return fmt.Errorf("silo %s has not answered (%s). Try again: %w: %w", m.Addr, wire.WithoutFate(err.Error()), ctx.Err(), wire.ErrUnknown)
		}
	}
}

// ServeRevoke is the handler of link.ServiceRevoke.
func (s *Edges) ServeRevoke(ctx context.Context, b []byte) ([]byte, error) {
	r, err := link.DecodeRevocation(b)
	if err == nil && r.Order == commandCatchUp {
		return nil, s.catchUp(ctx)
	}

	if err == nil && r.Order == OrderEndSessions {
		s.endPrincipalsByHash(map[uint64]bool{gateway.HashOf(r.About.Key()): true})
		return nil, nil
	}

	if err == nil && r.Order == commandEndByHash {
		hash, err := strconv.ParseUint(r.About.Key(), 10, 64)
		s.endPrincipalsByHash(map[uint64]bool{hash: true})
		return nil, err
	}

	if err == nil && r.Order == commandRelayed {
		return nil, s.executeRelayed(r.About)
	}

	if err == nil && r.Order == commandRenewTickets && r.About.Key() != "" {
		s.revocableRequests.end(map[uint64]bool{gateway.HashOf(r.About.Key()): true})
	}

	host := s.hostForCommand()
	if err != nil || host == nil {
		return nil, err
	}

	switch r.Order {
	case commandRenewTickets:
		host.RenewTickets(r.About.Key())
	case OrderRecheck:
		host.Recheck(r.About)
	default:
		return nil, fmt.Errorf("session command %d: %w: upgrade this silo", r.Order, wire.ErrUnsupported)
	}

	return nil, nil
}

// endPrincipalsByHash ends everything that some principals have open on this silo. The principals are identified by their gateway.HashOf.
func (s *Edges) endPrincipalsByHash(principals map[uint64]bool) {
	if len(principals) == 0 {
		return
	}

	isRevoked := func(principal string) bool { return principals[gateway.HashOf(principal)] }
	s.Hosts.Grains.EndStreamsWhere(isRevoked) // Even without sessions here, because a session on another silo may read this silo's iterators.
	s.revocableRequests.end(principals)
	s.Logins.ForgetWhere(isRevoked)

	if host := s.hostForCommand(); host != nil {
		host.EndHashed(principals)
	}
}
