package accounts

import (
	"cmp"
	"context"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/logins"
	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
)

// This file has what the grains do in linked regions, where the directory (logins.Directory, global data that all regions share)
// chooses the principals. To adopt a principal is to store the one that the directory offers. Release 0.4 lacks these methods, so
// they are called only when all silos of the region have the directory.

// Offer is the principal that the directory proposes for a person, with what it knows of the person's erasures.
type Offer struct {
	Principal string
	// Erased is when any region has last erased the person, in seconds since 1970, or 0.
	Erased int64
	// CaughtUp is the Last of the subject's UnsharedErasures, if the directory has since erased all their principals. Otherwise it is 0.
	CaughtUp int64
}

func (s *subject) Adopt(ctx context.Context, t Token, o Offer) (string, error) {
	if err := onlySilos(ctx); err != nil {
		return "", err
	}

	return txn.AtomicValue(ctx, s, func(ctx context.Context) (string, error) {
		principal, err := s.principalFor(ctx, t)
		if err == nil && principal == "" && o.Principal != "" {
			principal, err = s.acceptOffer(ctx, t, o)
		}

		if err != nil || principal == "" {
			return "", err
		}

		return principal, GetUser(s, principal).Note(ctx, s.Key(), t)
	})
}

// acceptOffer stores the offered principal. If the directory has missed an erasure of this region, the offer may be the erased
// principal, so acceptOffer creates a random principal instead.
func (s *subject) acceptOffer(ctx context.Context, t Token, o Offer) (string, error) {
	if o.Erased != 0 && t.SignedIn <= o.Erased {
		return "", ErrErased
	}

	erased, err := s.erased.Read(ctx)
	if err != nil {
		return "", err
	}

	unshared, err := s.unshared.Read(ctx)
	if err != nil {
		return "", err
	}

	estimated, err := s.estimated.Read(ctx)
	if err != nil {
		return "", err
	}

	if erased == estimated && o.Erased != 0 { // The directory has reported that erasure, and now has its true time.
		erased = o.Erased
	}

	list, err := s.unsharedErasures.Read(ctx)
	if err != nil {
		return "", err
	}

	principal := o.Principal
	if max(erased, unshared) > list.knownUpTo(o) {
		principal = randomPrincipal()
	}

	return principal, s.principal.Update(ctx, func(p *string) error {
		*p = principal
		return nil
	})
}

func (s *subject) Drop(ctx context.Context, principal string, at int64, unshared bool) error {
	if err := onlySilos(ctx); err != nil {
		return err
	}

	return txn.Atomic(ctx, s, func(ctx context.Context) error {
		if present, err := s.principal.Read(ctx); err != nil || present != principal {
			return err
		}

		erasedAt := cmp.Or(at, time.Now().Unix())
		if unshared {
			err := s.listUnshared(ctx, principal, erasedAt)
			if err != nil {
				return err
			}
		}

		setTime := func(erased *int64) error {
			*erased = erasedAt
			return nil
		}

		err := s.erased.Update(ctx, setTime)
		if err == nil && at == 0 {
			err = s.estimated.Update(ctx, setTime)
		}
		if err == nil && unshared {
			err = s.unshared.Update(ctx, setTime)
		}
		if err == nil {
			err = s.principal.Delete(ctx)
		}

		if err != nil {
			return err
		}

		return GetUser(s, principal).Delete(ctx)
	})
}

func (u *user) Delete(ctx context.Context) error {
	if err := onlySilos(ctx); err != nil {
		return err
	}
	return u.record.Delete(ctx)
}

// LinkedPrincipal is like Principal, for a region whose directory is in use.
func LinkedPrincipal(ctx context.Context, c grains.Caller, d *logins.Directory, key string, t Token) (string, error) {
	s := GetSubject(c, key)
	principal, err := s.Find(ctx, t)
	if principal == "" && err == nil {
		principal, err = s.Adopt(ctx, t, Offer{})
	}
	if err != nil || principal != "" && !d.IsErased(principal) { // So a known person does not wait for global variables.
		return principal, err
	}
	if principal != "" {
		err = dropErased(ctx, s, d, key, principal)
		if err != nil {
			return "", err
		}
	}

	// This must come before the offer is read, so that the offer cannot be one of the principals that were erased here.
	caughtUp, err := caughtUpTo(ctx, s, d)
	if err != nil {
		return "", err
	}

	shared, offered, erased, err := d.AwaitOffer(ctx, key)
	if err != nil {
		return "", err
	}

	o := Offer{Principal: offered, Erased: erased, CaughtUp: caughtUp}
	if o.Principal == "" {
		return s.SignIn(ctx, t)
	}

	err = checkSignIn(ctx, shared, key, t)
	if err != nil {
		return "", err
	}

	end := d.BeginAdoption()
	defer end()

	if d.IsErased(o.Principal) {
		return LinkedPrincipal(ctx, c, d, key, t)
	}

	faults.Pause("logins/principal-offered")
	principal, err = s.Adopt(ctx, t, o)
	if err != nil {
		return "", err
	}

	if d.IsErased(principal) { // The erasure may have found nothing to drop.
		return LinkedPrincipal(ctx, c, d, key, t)
	}
	if principal != o.Principal {
		_, _ = shared.Publish(ctx, key, principal) // If this fails, the ledger's leader does it later.
	}

	return principal, nil
}

// dropErased deletes the principal of a subject that any region has erased.
func dropErased(ctx context.Context, s Subject, d *logins.Directory, key, principal string) error {
	shared, _, _, err := d.AwaitOffer(ctx, key)
	if err != nil {
		return err
	}

	dropping, err := shared.PrepareDrop(ctx, key, principal, 0)
	if err != nil {
		return err
	}

	return s.Drop(ctx, principal, dropping.At, dropping.Unshared)
}

// checkSignIn returns ErrErased if any region has erased the person since a token's sign-in.
func checkSignIn(ctx context.Context, shared logins.Shared, key string, t Token) error {
	erased, err := shared.LastErasure(ctx, key)
	if err == nil && erased != 0 && t.SignedIn <= erased {
		return ErrErased
	}

	return err
}

// LastErasure is like Subject.LastErasure, but includes the erasures of linked regions, so that all regions report the same time.
// d may be nil.
func LastErasure(ctx context.Context, c grains.Caller, d *logins.Directory, key string) (int64, error) {
	localErasure, err := GetSubject(c, key).LastErasure(ctx)
	if err != nil || !d.InUse() {
		return localErasure, err
	}

	_, _, globalErasure, err := d.AwaitOffer(ctx, key)
	return max(localErasure, globalErasure), err
}

// SubjectOf implements wire.Lookup.Find.
func SubjectOf(ctx context.Context, c grains.Caller, principal string) (string, error) {
	r, err := GetUser(c, principal).Record(ctx)

	return r.Subject, err
}

// Drop implements wire.Lookup.Drop. It also ends the principal's sessions.
func Drop(ctx context.Context, c grains.Caller, principal string, options wire.Dropping) error {
	r, err := GetUser(c, principal).Record(ctx)
	if err == nil && r.Subject != "" {
		err = GetSubject(c, r.Subject).Drop(ctx, principal, options.At, options.Unshared)
	}

	if err != nil {
		return err
	}

	return grains.Revoke(ctx, c, principal)
}
