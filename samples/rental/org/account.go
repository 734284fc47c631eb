package org

import (
	"cmp"
	"context"
	"errors"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

// Profile holds a user's name and e-mail address, as reported by the login.
type Profile struct{ Name, Email string }

// Profiles has the profile of each principal.
var Profiles = variable.By[string](variable.Register[Profile]("profiles"))

// Memberships has the organisations of each principal: their names, by id.
var Memberships = variable.By[string](variable.Map[string, string]("memberships"))

// ErrClosed is the error for an account that is being deleted.
var ErrClosed = errors.New("this account is deleted: sign in again for a new one")

// Account is a user. Its key is the principal, and only that user may call it.
type Account interface {
	grains.Keyed[string]
	// Refresh copies the name and the address from the login into the profile.
	//
	//grain:idempotent
	Refresh(ctx context.Context) error
	// Found creates an organisation with a random id, and makes the user its admin.
	Found(ctx context.Context, org, name string) error
	// Accept redeems the link of an invitation.
	Accept(ctx context.Context, org, secret string) error
	// Delete leaves all organisations, and deletes the account. After ErrLastAdmin nothing has changed.
	Delete(ctx context.Context) error
	// Erase is the part of Delete that cannot run in a transaction. No rule allows it.
	//
	//grain:durable
	Erase(ctx context.Context) error
}

type account struct {
	grains.Implements[Account]
	closed txn.State[bool]
}

// whileOpen runs change in a transaction, unless the account is deleted. The check is needed because the user stays signed in for
// a moment after the deletion.
func (a *account) whileOpen(ctx context.Context, change func(context.Context) error) error {
	return txn.Atomic(ctx, a, func(ctx context.Context) error {
		if closed, err := a.closed.Read(ctx); err != nil || closed {
			return cmp.Or(err, ErrClosed)
		}
		return change(ctx)
	})
}

func (a *account) Refresh(ctx context.Context) error {
	claims := grains.ClaimsOf(ctx)
	profile := Profile{Name: claims.Name, Email: claims.Email}
	return a.whileOpen(ctx, func(ctx context.Context) error {
		if stored, _, err := Profiles.At(a, a.Key()).Value(ctx); err != nil || stored == profile {
			return err
		}
		return Profiles.At(a, a.Key()).Set(ctx, profile)
	})
}

func (a *account) Found(ctx context.Context, org, name string) error {
	return a.whileOpen(ctx, func(ctx context.Context) error { return GetOrg(a, org).Found(ctx, a.Key(), name) })
}

func (a *account) Accept(ctx context.Context, org, secret string) error {
	address := grains.ClaimsOf(ctx).Email // It is empty unless the provider has verified it.
	return a.whileOpen(ctx, func(ctx context.Context) error { return GetOrg(a, org).Admit(ctx, a.Key(), address, secret) })
}

func (a *account) Delete(ctx context.Context) error {
	return a.whileOpen(ctx, func(ctx context.Context) error {
		orgs, err := Memberships.At(a, a.Key()).All(txn.Validate(ctx))
		if err != nil {
			return err
		}

		for org := range orgs {
			if err := GetOrg(a, org).Remove(ctx, a.Key()); err != nil {
				return err
			}
		}

		if err := a.closed.Update(ctx, func(closed *bool) error {
			*closed = true
			return nil
		}); err != nil {
			return err
		}

		return GetAccount(a, a.Key()).Erase(ctx)
	})
}

func (a *account) Erase(ctx context.Context) error { return grains.DeleteAccount(ctx, a, a.Key()) }
