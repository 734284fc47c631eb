package logins

import (
	"context"
	"strconv"

	"github.com/martinelli-go/martinelli/cluster/internal/builtin"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file handles the erasure of an unpublished principal. A random principal consists of random characters instead of being
// derived from the subject (a person's id at an OpenID Connect provider), for example because it was created before the regions
// were linked. Other regions can connect it to the person only after its region has published it as an alias of the derived
// principal (Shared.Publish). Until then it is unpublished.
//
// A region may erase a random principal whose publication it has not seen. It mistakes that principal for a derived one, and so
// stores the time of the erasure where no login of the person will look. Only a region that has the login knows its subject. So
// before that region drops the login, it publishes the time for the subject.
//
// An unshared erasure (erasure_unshared.go) is a different case: there the other regions were not notified of the erasure, whereas
// here the erasing region did not know whose principal it erased. Both cases publish the time in the same way.

// PrepareDrop ensures that the directory has the time of a principal's erasure for its subject, and returns how to drop the
// login. at is the result of Erase, or 0 if the caller has not erased the principal itself.
func (s Shared) PrepareDrop(ctx context.Context, subject, principal string, at int64) (_ wire.Dropping, err error) {
	ctx = variable.WithLevel(ctx, variable.Majority)

	if at == 0 {
		at, err = s.erasureTime(ctx, principal)
		if err != nil {
			return wire.Dropping{}, err
		}
	}

	// This read comes second, so that it includes the result of the first read if the principal is a derived one.
	_, knownAt, err := s.Offer(ctx, subject)
	if err != nil || at <= knownAt {
		return wire.Dropping{At: knownAt}, err
	}

	dropping := wire.Dropping{At: at, Unshared: true}
	if s.Region.MayShare(builtin.Logins) != nil { // The directory cannot be written now. The leader of the ledger publishes the time later.
		return dropping, nil
	}

	derived, _, err := s.current(ctx, subject)
	if err != nil {
		return dropping, err
	}

	err = s.add(ctx, derived, unsharedPrefix+strconv.FormatInt(at, 10), aliasPrefix+principal)
	if err != nil {
		return dropping, err
	}

	// A third region may have confirmed the erasure already. The erasure must not count as complete until that region has the
	// time too.
	return dropping, s.AskRegions(ctx)
}

// erasureTime returns the time that the erasure of a principal has stored under the next derived principal (nextDerived). It is 0
// for a principal that was erased as an alias. The deletion may have arrived before the time: see Offer.
func (s Shared) erasureTime(ctx context.Context, principal string) (int64, error) {
	next := s.nextDerived(principal)

	e, err := s.read(ctx, next)
	if err != nil || e.previousErasure() != 0 || s.IsErased(next) {
		return e.previousErasure(), err
	}

	if !s.Region.IsCaughtUp() || !s.IsCurrent(ctx, idOf(next)) {
		return 0, errErasureNotReplicated
	}
	e, err = s.read(ctx, next)

	return e.previousErasure(), err
}
