// Package accounts has the grains of package login. A Subject maps a person at a provider to a principal. A User has what is
// stored about that principal, and refers back to the Subject. Both are in the ledger, regardless of Config.States, so backups
// have them.
//
// An erasure deletes a person's principal and claims. In linked regions, the directory (logins.Directory) is the global data that
// gives a person the same principal in all regions. An offer is the principal that the directory proposes for a person. An
// erasure is unshared if the other regions could not be notified of it.
package accounts

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/logins"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

//go:generate go tool grainc .

// The names of the kinds.
const (
	SubjectKind = logins.SubjectKind
	UserKind    = logins.UserKind
)

// IsPrincipal reports whether a name has the form of the principals that SignIn creates.
func IsPrincipal(name string) bool { return logins.IsPrincipal(name) }

func randomPrincipal() string { return logins.Prefix + strings.ToLower(rand.Text()[:logins.Length]) }

// renewInterval is the maximum age of Record.Verified while the user keeps logging in. A newer time costs a write to the ledger.
const renewInterval = time.Hour

// ErrErased refuses a token from a sign-in that happened before the erasure of the principal.
var ErrErased = errors.New("the user has been erased since this login. Sign in again at the provider")

// Token holds the contents of a verified token.
type Token struct {
	Name, Email string
	Roles       []string
	// Issued is the provider's time, in seconds since 1970. It orders the tokens of one person.
	Issued int64
	// SignedIn is when the person has signed in, by the same clock. It is Issued if the provider does not report it.
	SignedIn int64
}

// Record is what is stored about a principal. It is zero for a principal that is erased, or was never issued.
type Record struct {
	// Subject is the key of the Subject grain that maps to this principal.
	Subject string
	// Last is the newest token that has changed anything, and Verified when a silo saw it. If that token has no name, Last has
	// the name of an earlier one.
	Last     Token
	Verified time.Time
}

// Subject is a person at a provider. Its key is a hash of issuer and subject.
//
//grain:kind login.Subject
type Subject interface {
	grains.Keyed[string]
	// Find returns the principal, or "" if there is none or the token must be stored. Unlike SignIn, it costs no entry of the
	// ledger.
	//
	//grain:readonly
	Find(ctx context.Context, t Token) (string, error)
	// SignIn returns the principal, and creates one if there is none. It stores the token at the principal's User. Both methods
	// may return ErrErased.
	//
	//grain:idempotent
	SignIn(ctx context.Context, t Token) (string, error)
	// Forget deletes the principal, unless the person has another principal by now. It records the time of the erasure.
	//
	//grain:idempotent
	Forget(ctx context.Context, principal string) error
	// Adopt is like SignIn, with the principal of an offer. If there is no principal and the offer is zero, it returns "".
	//
	//grain:idempotent
	Adopt(ctx context.Context, t Token, o Offer) (string, error)
	// Drop is like Forget, with the time of the erasure, or 0 if that is not known yet. It deletes the record of the User too.
	//
	//grain:idempotent
	Drop(ctx context.Context, principal string, at int64, unshared bool) error
	// LastErasure returns when a principal of the person was last deleted, in seconds since 1970. It is 0 after 30 days, and
	// if the time is only an estimate.
	//
	//grain:readonly
	LastErasure(ctx context.Context) (int64, error)
	// Unshared returns the erasures of which linked regions could not be notified at first.
	//
	//grain:readonly
	Unshared(ctx context.Context) (UnsharedErasures, error)
}

type subject struct {
	grains.Implements[Subject]
	principal txn.State[string]
	// erased is when the last principal was deleted, in seconds since 1970. Without it, a client that still has a token would
	// store the person again at once.
	erased txn.State[int64] //grain:expire 720h
	// unshared is the time of the last erasure of which linked regions could not be notified. It stays, because the directory would
	// offer the erased principal again.
	unshared txn.State[int64]
	// estimated equals erased if another region's erasure became known before the time at which it happened was known. erased is
	// then only the time at which this region learned of it.
	estimated txn.State[int64] //grain:expire 720h
	// unsharedErasures lists the unshared erasures, to tell when the directory has learned of all of them. Release 0.5 does not
	// write it.
	unsharedErasures txn.State[UnsharedErasures]
}

// principalFor returns the stored principal. It returns "" if there is none, and the token may create one.
func (s *subject) principalFor(ctx context.Context, t Token) (string, error) {
	principal, err := s.principal.Read(ctx)
	if err != nil || principal != "" {
		return principal, err
	}

	erased, err := s.erased.Read(ctx)
	if err == nil && erased != 0 && t.SignedIn <= erased {
		err = ErrErased
	}

	return "", err
}

func (s *subject) Find(ctx context.Context, t Token) (string, error) {
	if err := onlySilos(ctx); err != nil {
		return "", err
	}

	return txn.AtomicValue(ctx, s, func(ctx context.Context) (string, error) {
		principal, err := s.principalFor(ctx, t)
		if err != nil || principal == "" {
			return "", err
		}
		if r, err := GetUser(s, principal).Record(ctx); err != nil || r.isOutdatedBy(t) {
			return "", err
		}

		return principal, nil
	})
}

func (s *subject) SignIn(ctx context.Context, t Token) (string, error) {
	if err := onlySilos(ctx); err != nil {
		return "", err
	}

	return txn.AtomicValue(ctx, s, func(ctx context.Context) (string, error) {
		principal, err := s.principalFor(ctx, t)
		if err == nil && principal == "" {
			principal = randomPrincipal()
			err = s.principal.Update(ctx, func(p *string) error {
				*p = principal
				return nil
			})
		}

		if err != nil {
			return "", err
		}

		return principal, GetUser(s, principal).Note(ctx, s.Key(), t)
	})
}

func (s *subject) Forget(ctx context.Context, principal string) error {
	if err := onlySilos(ctx); err != nil {
		return err
	}

	return txn.Atomic(ctx, s, func(ctx context.Context) error {
		if present, err := s.principal.Read(ctx); err != nil || present != principal {
			return err
		}

		if err := s.erased.Update(ctx, func(at *int64) error {
			*at = time.Now().Unix()
			return nil
		}); err != nil {
			return err
		}

		return s.principal.Delete(ctx)
	})
}

func (s *subject) LastErasure(ctx context.Context) (int64, error) {
	if err := onlySilos(ctx); err != nil {
		return 0, err
	}

	return txn.AtomicValue(ctx, s, func(ctx context.Context) (int64, error) {
		erased, err := s.erased.Read(ctx)
		if err != nil {
			return 0, err
		}

		estimated, err := s.estimated.Read(ctx)
		if err != nil || erased == estimated {
			return 0, err
		}
		return erased, nil
	})
}

// User is a principal, which is its key.
//
//grain:kind login.User
type User interface {
	grains.Keyed[string]
	// Note stores a token if it is worth a write (see Record.isOutdatedBy). Call it in the atomic block of the Subject.
	Note(ctx context.Context, subject string, t Token) error
	// Record returns what is stored.
	//
	//grain:readonly
	Record(ctx context.Context) (Record, error)
	// Delete deletes what is stored. Call it in the atomic block of the Subject.
	Delete(ctx context.Context) error
}

type user struct {
	grains.Implements[User]
	record txn.State[Record]
}

func (u *user) Note(ctx context.Context, subject string, t Token) error {
	if err := onlySilos(ctx); err != nil {
		return err
	}
	if r, err := u.record.Read(ctx); err != nil || !r.isOutdatedBy(t) {
		return err
	}

	return u.record.Update(ctx, func(r *Record) error {
		t.Name = r.nameAfter(t)
		*r = Record{Subject: subject, Last: t, Verified: time.Now()}
		return nil
	})
}

// nameAfter returns the person's name once a token is stored. Google often omits the name from a renewed token. No other claim is
// kept in this way, because e-mail addresses and roles grant access.
func (r Record) nameAfter(t Token) string { return cmp.Or(t.Name, r.Last.Name) }

// isOutdatedBy reports whether a token is worth a write. An older token never is: it may have a role that was taken away, and two
// tokens that alternate would cost a write each.
func (r Record) isOutdatedBy(t Token) bool {
	if t.Issued < r.Last.Issued {
		return false
	}
	differs := r.nameAfter(t) != r.Last.Name || t.Email != r.Last.Email || !slices.Equal(t.Roles, r.Last.Roles)
	return differs && t.Issued > r.Last.Issued || time.Since(r.Verified) >= renewInterval
}

func (u *user) Record(ctx context.Context) (Record, error) {
	if err := onlySilos(ctx); err != nil {
		return Record{}, err
	}
	return txn.AtomicValue(ctx, u, u.record.Read)
}

// onlySilos refuses clients, whatever rules allow. A client that could call SignIn would choose its own claims.
func onlySilos(ctx context.Context) error {
	if grains.OriginOf(ctx).Client {
		return fmt.Errorf("only silos call the grains of package login: %w", grains.ErrDenied)
	}
	return nil
}

// Principal returns the principal of the Subject with the given key. It writes only if the principal is new, or the token must be
// stored.
func Principal(ctx context.Context, c grains.Caller, key string, t Token) (string, error) {
	s := GetSubject(c, key)
	if principal, err := s.Find(ctx, t); principal != "" || err != nil {
		return principal, err
	}
	return s.SignIn(ctx, t)
}

// Unlink removes the mapping from a person to a principal, in the ledger and in the memory of all silos. It is idempotent.
func Unlink(ctx context.Context, c grains.Caller, principal string) error {
	r, err := GetUser(c, principal).Record(ctx)
	if err == nil && r.Subject != "" {
		err = GetSubject(c, r.Subject).Forget(ctx, principal)
	}

	if err != nil {
		return err
	}

	return grains.Revoke(ctx, c, principal) // even without a record, because a silo may have missed an earlier erasure
}
