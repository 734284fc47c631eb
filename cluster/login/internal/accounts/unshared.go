package accounts

import (
	"context"
	"errors"

	"github.com/martinelli-go/martinelli/cluster/internal/logins"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// The directory (logins.Directory) is the global data that gives a person the same principal in all linked regions. The principal
// that it proposes is an offer. After an unshared erasure, of which the other regions could not be notified, the directory may
// still offer the erased principal. The region therefore refuses offers for that person. Once the administrator has repeated the
// erasure, the region must accept offers again. Otherwise the person would get a random principal here, and the offered one in the
// other regions.

// UnsharedErasures lists the principals of a person that this region has erased without the directory. Times are in seconds since 1970.
type UnsharedErasures struct {
	// Tags identify the principals by hashes of the names of their variables in the directory. The names themselves must not be
	// kept after an erasure.
	Tags [][]byte
	// Last is the time of the last of these erasures.
	Last int64
	// Unlisted is the time of the last earlier erasure whose principal is not in Tags, or 0.
	Unlisted int64
}

// knownUpTo returns the time up to which the directory, when it made the offer o, knew the person's erasures.
func (u UnsharedErasures) knownUpTo(o Offer) int64 {
	if o.CaughtUp != u.Last || u.Unlisted > o.Erased {
		return o.Erased
	}

	return max(o.Erased, u.Last)
}

func (s *subject) Unshared(ctx context.Context) (UnsharedErasures, error) {
	if err := onlySilos(ctx); err != nil {
		return UnsharedErasures{}, err
	}

	return txn.AtomicValue(ctx, s, s.unsharedErasures.Read)
}

// listUnshared adds an erasure to the list. Call it in the transaction of that erasure, before the other states are changed.
func (s *subject) listUnshared(ctx context.Context, principal string, at int64) error {
	previous, err := s.previousErasure(ctx)
	if err != nil {
		return err
	}

	tag := commit.TagOf(logins.VariableOf(principal))

	return s.unsharedErasures.Update(ctx, func(u *UnsharedErasures) error {
		if previous != u.Last {
			u.Unlisted = max(u.Unlisted, previous)
		}

		u.Tags = append(u.Tags, tag[:])
		u.Last = at
		return nil
	})
}

// previousErasure returns the time of the last erasure that the directory may have missed, or 0.
func (s *subject) previousErasure(ctx context.Context) (int64, error) {
	erased, err := s.erased.Read(ctx)
	if err != nil {
		return 0, err
	}

	estimated, err := s.estimated.Read(ctx)
	if err != nil {
		return 0, err
	}
	if erased == estimated { // The directory has reported that erasure.
		erased = 0
	}

	unshared, err := s.unshared.Read(ctx)
	return max(erased, unshared), err
}

// caughtUpTo returns the value of Offer.CaughtUp for a subject.
func caughtUpTo(ctx context.Context, s Subject, d *logins.Directory) (int64, error) {
	list, err := s.Unshared(ctx)
	if errors.Is(err, grains.ErrNoSuchMethod) { // The grain is on a silo of release 0.5.
		return 0, nil
	}
	if err != nil {
		return 0, err
	}

	for _, tag := range list.Tags {
		if !d.IsTagErased(commit.Tag(tag)) {
			return 0, nil
		}
	}

	return list.Last, nil
}
