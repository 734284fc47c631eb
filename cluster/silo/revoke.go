package silo

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/edges"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Revoke ends all sessions of a principal, on all silos, and invalidates its peer tickets, the secrets with which its devices
// authenticate each other. Its devices reconnect automatically. The silos then authenticate each device again, with the function
// that was passed to [Silo.Edges]. The hooks authorize again everything that the device holds or watches. So invalidate the login
// or remove the permission before you call Revoke.
//
// Calls that are in flight in those sessions fail with grains.ErrUnknown. Clients that connect directly to the silos' port do not
// use sessions, and are not affected. The principal is the name that hooks see, including its EdgeConfig.Prefix.
//
// Revoke returns when all silos have done that. It waits until ctx ends, or for 30 seconds if ctx has no deadline. After an error
// some silos may not have done it, and you can call Revoke again. A grain calls [grains.Revoke].
//
// It also ends the principal's observers, iterators, signed file URLs and grants for friends. It takes a few round trips, and
// rules then see all that was committed. If a silo does not answer, Revoke waits until that silo counts as dead. A member of
// [Staff] must sign in to the dashboard again.
//
// A silo that counts as dead, but is only cut off, keeps its sessions until it reaches the majority again. Meanwhile they see the
// changes that are made on its side of the partition, and those that it gets from silos which do not know of its removal yet.
//
// Linked regions do the same when their links deliver the revocation, which follows this region's earlier global writes.
// Revoke does not wait for them, but requires a majority of this region's silos. A user in another region may still see
// writes that were made after the revocation, in two cases:
//
//   - The write and the revocation reach that region together. A replica there may then send the write to the user before
//     the user's own silo has processed the revocation.
//   - This region cannot send revocations yet, because it is new or restored and still waits for the other regions, or
//     because no other region has ever answered. It stores the revocation and sends it later, so later writes can arrive first.
//
// Call it for a lost device. Refusing the login is not enough, because at the start of a session the silo does not know whose
// login it refuses.
func (s *Silo) Revoke(ctx context.Context, principal string) error {
	srv := serverOf(s)
	srv.warnOfPrefix(principal)

	return srv.withRun(ctx, fmt.Sprintf("revoke %q", principal), func(ctx context.Context, r *run) error {
		// Sessions end first, because a session that continued would get the new ticket. That step has only half of the time, so
		// that a silo which does not answer cannot keep the old tickets valid.
		deadline, _ := ctx.Deadline()
		halfCtx, cancel := context.WithTimeout(ctx, time.Until(deadline)/2)
		defer cancel()

		id := wire.NewID("", principal)
		regionsResult := notifyRegions(ctx, r, edges.OrderEndSessions, id)

		// OrderAll makes each live silo execute a command, and waits for that.
		return errors.Join(r.edges.OrderAll(halfCtx, edges.OrderEndSessions, id), r.edges.EndTickets(ctx, principal), <-regionsResult)
	})
}

// warnOfPrefix logs a warning if a principal has none of the prefixes that this silo's handlers add. That is not an error:
// another silo may have different handlers.
func (s *server) warnOfPrefix(principal string) {
	var prefixes []string
	for prefix := range s.prefixes.Range {
		if strings.HasPrefix(principal, prefix.(string)) {
			return
		}
		prefixes = append(prefixes, prefix.(string))
	}

	if prefixes != nil {
		s.log.Warn("Revoke was called with a name that no session of this silo has. Put EdgeConfig.Prefix before it",
			"principal", principal, "prefixes", prefixes)
	}
}

// Recheck makes all silos evaluate rules and hooks again for each session that holds or watches a variable. A session gets no
// later change until they allow it, and a device deletes its copy if they refuse. Call it when a user has lost the right to read
// the variable, with the ID of its handle. The ID may also be that of a view, or of one dataflow.Group of a view. It waits, fails
// and reaches linked regions as [Silo.Revoke] does.
//
// With Config.Friends it also ends all grants for the variable, which requires a majority. Devices get new grants at their next
// contact.
//
// Recheck also applies to the views that are derived from the variable. It does not interrupt a read of one page of a view's rows
// that is in progress, and does not affect clients that connect directly to the silos' port. If a device holds the variable as
// part of an edge.Range, only that variable is checked again. To check the whole range again, call Revoke.
func (s *Silo) Recheck(ctx context.Context, variable grains.ID) error {
	srv := serverOf(s)
	return srv.withRun(ctx, fmt.Sprintf("recheck %v", variable), func(ctx context.Context, r *run) error {
		name, _ := wire.SplitGroup(variable.Kind())
		if k := srv.kinds[name]; k.Variable() == nil && k.Node() == nil {
			return fmt.Errorf("%w: pass the ID of a variable or a view", wire.ErrNoSuchKind)
		}

		regionsResult := notifyRegions(ctx, r, edges.OrderRecheck, variable)

		// Grants for friends are revoked last, so that the hooks that decide on new grants see the change that caused the
		// recheck.
		return errors.Join(r.edges.OrderAll(ctx, edges.OrderRecheck, variable), r.edges.EndGrants(ctx, variable), <-regionsResult)
	})
}

// notifyRegions forwards a command to linked regions, and returns a channel that yields the outcome. It runs in parallel with the
// command in this region: a silo that does not answer must not delay the other regions, and a ledger without a majority must not
// delay this region.
func notifyRegions(ctx context.Context, r *run, command byte, subject wire.ID) <-chan error {
	result := make(chan error, 1)
	go func() { result <- r.edges.TellRegions(ctx, command, subject) }()
	return result
}

// withRun calls fn with the current incarnation, and with a context that has a deadline. It prefixes each error with operation.
func (s *server) withRun(ctx context.Context, operation string, fn func(context.Context, *run) error) error {
	r := s.serving.Load()
	if r == nil {
		return fmt.Errorf("%s: silo %s does not serve. Try another silo, or later: %w", operation, s.Addr(), wire.ErrNotExecuted)
	}

	ctx, cancel := link.Bounded(ctx)
	defer cancel()

	if err := fn(ctx, r); err != nil {
		return fmt.Errorf("%s: %w", operation, err)
	}

	return nil
}
