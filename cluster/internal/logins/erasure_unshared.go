package logins

import (
	"context"
	"strconv"

	"github.com/martinelli-go/martinelli/cluster/internal/builtin"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A region may erase a login before it can notify the other regions. This is an unshared erasure. If the principal was random,
// nothing links it to the person any more, so repeating the erasure cannot reach the person's derived principal. The region
// therefore publishes the time of such an erasure for the subject. That invalidates no principal, because another region may have
// issued one for a later sign-in.
//
// A subject identifies one person at one OpenID Connect provider. A derived principal is computed from the subject, so all regions
// compute the same one. A random principal is not. An entry is the elements of the global variable that the Directory keeps for a
// principal.

// unsharedPrefix begins an element in the variable of a derived principal. It is followed by the time of an unshared erasure, in
// seconds since 1970.
const unsharedPrefix = "unshared "

// lastErasure returns the time of the last erasure that an entry knows of, shared or not, or 0.
func (e entry) lastErasure() int64 {
	latest := e.previousErasure()
	for _, text := range e.valuesOf(unsharedPrefix) {
		at, _ := strconv.ParseInt(text, 10, 64) // only this file writes it
		latest = max(latest, at)
	}

	return latest
}

// PublishErasure publishes to the other regions the time of an erasure that only this region has performed.
func (s Shared) PublishErasure(ctx context.Context, subject string, at int64) error {
	derived, e, err := s.current(ctx, subject)
	if err != nil || e.lastErasure() >= at {
		return err
	}

	return s.add(ctx, derived, unsharedPrefix+strconv.FormatInt(at, 10))
}

// LastErasure returns the time up to which sign-ins get no principal, or 0. Unlike the time of an Offer, it includes the
// erasures whose principals the directory still offers.
func (s Shared) LastErasure(ctx context.Context, subject string) (int64, error) {
	_, e, err := s.current(variable.WithLevel(ctx, variable.Majority), subject)

	return e.lastErasure(), err
}

// VariableOf returns the variable whose deletion erases a principal in all regions.
func VariableOf(principal string) wire.ID { return idOf(principal) }

// IsTagErased is like IsErased, for the commit.Tag of a principal's variable. The tag is all that may be stored about an erased
// principal.
func (d *Directory) IsTagErased(tag [16]byte) bool {
	return d.IsTagDeleted(builtin.Logins, tag) && d.Region.Has(builtin.Logins)
}
