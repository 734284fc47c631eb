package logins

import (
	"context"
	"strconv"

	"github.com/martinelli-go/martinelli/cluster/internal/builtin"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A region may erase a random principal whose publication it has not seen. It takes that for a derived one, and so stores the time
// of the erasure where no login of the person looks. Only a region that has the login knows its subject. Before it drops the login,
// it therefore publishes that time as it does for an unshared erasure.

// PrepareDrop makes sure that the directory has the time of a principal's erasure for its subject, and returns how to drop the
// login. at is the result of Erase, or 0 if the caller has not erased the principal itself.
func (s Shared) PrepareDrop(ctx context.Context, subject, principal string, at int64) (_ wire.Dropping, err error) {
	ctx = variable.WithLevel(ctx, variable.Majority)

	if at == 0 {
		at, err = s.timeAfter(ctx, principal)
		if err != nil {
			return wire.Dropping{}, err
		}
	}

	// This read comes second, so that it includes the first if the principal is a derived one.
	_, known, err := s.Offer(ctx, subject)
	if err != nil || at <= known {
		return wire.Dropping{At: known}, err
	}

	how := wire.Dropping{At: at, Unshared: true}
	if s.Region.MayShare(builtin.Logins) != nil { // The leader of the ledger publishes it later.
		return how, nil
	}

	derived, _, err := s.current(ctx, subject)
	if err != nil {
		return how, err
	}

	err = s.add(ctx, derived, unsharedTag+strconv.FormatInt(at, 10), aliasTag+principal)
	if err != nil {
		return how, err
	}

	// A third region may have confirmed the erasure already. It must not count as complete until that region has the time too.
	return how, s.AskRegions(ctx)
}

// timeAfter returns the time that the erasure of a principal has stored under its successor. It is 0 for one that was erased as
// an alias. The deletion may have arrived before the time: see Offer.
func (s Shared) timeAfter(ctx context.Context, principal string) (int64, error) {
	next := s.next(principal)

	e, err := s.read(ctx, next)
	if err != nil || e.after() != 0 || s.IsErased(next) {
		return e.after(), err
	}

	if !s.Region.IsCaughtUp() || !s.IsCurrent(ctx, idOf(next)) {
		return 0, errErasureArriving
	}
	e, err = s.read(ctx, next)

	return e.after(), err
}
