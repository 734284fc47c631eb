package logins

import (
	"context"
	"strconv"

	"github.com/martinelli-go/martinelli/cluster/internal/builtin"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A region may erase a login before it can tell the others. If that principal was random, nothing leads from it to the person
// any more, so a repetition of the erasure cannot reach the person's derived principal. The region therefore publishes the time
// of such an erasure for the subject. That ends no principal, because another region may have given one to a later sign-in.

// unsharedTag begins an element of the variable of a derived principal. That time follows, in seconds since 1970.
const unsharedTag = "unshared "

// lastErasure returns the time of the last erasure that an entry knows of, shared or not, or 0.
func (e entry) lastErasure() int64 {
	latest := e.after()
	for _, text := range e.all(unsharedTag) {
		at, _ := strconv.ParseInt(text, 10, 64) // only this file writes it
		latest = max(latest, at)
	}

	return latest
}

// PublishErasure makes the time of an erasure that only this region has made known to the others.
func (s Shared) PublishErasure(ctx context.Context, subject string, at int64) error {
	derived, e, err := s.current(ctx, subject)
	if err != nil || e.lastErasure() >= at {
		return err
	}

	return s.add(ctx, derived, unsharedTag+strconv.FormatInt(at, 10))
}

// LastErasure returns the time up to which sign-ins get no principal, or 0. Unlike the time of an Offer, it includes the
// erasures whose principals the directory still offers.
func (s Shared) LastErasure(ctx context.Context, subject string) (int64, error) {
	_, e, err := s.current(variable.WithLevel(ctx, variable.Majority), subject)

	return e.lastErasure(), err
}

// VariableOf returns the variable whose deletion erases a principal in all regions.
func VariableOf(principal string) wire.ID { return idOf(principal) }

// IsTagErased is IsErased for the commit.Tag of a principal's variable. That is all that may be stored of an erased principal.
func (d *Directory) IsTagErased(tag [16]byte) bool {
	return d.IsTagDeleted(builtin.Logins, tag) && d.Region.Has(builtin.Logins)
}
