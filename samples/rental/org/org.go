// Package org has the tenants of the rental: organisations, their members and invitations, and the accounts of users.
//
// A page calls its user's [Account], or an [Org] as its admin. An Account calls an Org, and an Org calls a [Name], but never the
// other way round, so no two grains wait for each other. Only transactions change the variables, and rules read them.
//
// Names and e-mail addresses are stored only in [Profiles]. All other data refers to a user by the principal.
package org

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

// Role is what a member may do in one organisation.
type Role string

// Staff book and inspect equipment. An admin also adds equipment, and manages the members.
const (
	Admin Role = "admin"
	Staff Role = "staff"
)

func (r Role) isValid() bool { return r == Admin || r == Staff }

// Members has the roles in each organisation, by principal.
var Members = variable.By[string](variable.Map[string, Role]("members", variable.Everywhere))

// departures has the time at which each former member has left an organisation.
var departures = variable.By[string](variable.Map[string, time.Time]("departures"))

// The page shows these errors.
var (
	ErrInvalid   = errors.New("a value is missing or invalid")
	ErrNameTaken = errors.New("that name is taken: choose another")
	ErrLastAdmin = errors.New("an organisation needs an admin: make another member one first")
)

// IsID reports whether a page has chosen a valid id, such as a UUID. An id has no slash, because that separates the parts of keys.
var IsID = regexp.MustCompile(`^[a-z0-9-]{1,64}$`).MatchString

// CleanName removes extra spaces from a name. It returns ErrInvalid if the name is empty or too long.
func CleanName(name string) (string, error) {
	name = strings.Join(strings.Fields(name), " ")
	if name == "" || len(name) > 200 {
		return "", ErrInvalid
	}
	return name, nil
}

// Org is an organisation. Its key is a random id.
type Org interface {
	grains.Keyed[string]
	// Found creates the organisation, with its first admin. Only an Account calls it.
	Found(ctx context.Context, founder, name string) error
	// Invite mails an invitation, and returns the path of its link.
	Invite(ctx context.Context, address string, role Role) (path string, err error)
	// Withdraw deletes an invitation.
	Withdraw(ctx context.Context, id string) error
	// Admit redeems an invitation. Only an Account calls it, with the verified address of its user.
	Admit(ctx context.Context, principal, address, secret string) error
	// SetRole changes the role of a member.
	SetRole(ctx context.Context, principal string, role Role) error
	// Remove removes a member. The organisation closes when its last member is removed.
	Remove(ctx context.Context, principal string) error
	// EndSessions makes a user's devices drop what they may no longer read.
	//
	//grain:durable
	EndSessions(ctx context.Context, principal string) error
}

type organisation struct {
	grains.Implements[Org]
	// name stays after the last member has left, so that nobody creates an organisation with this id again and reads the old
	// data.
	name txn.State[string]
	mail Mail
}

func newOrganisation(mail Mail) *organisation { return &organisation{mail: mail} }

func (o *organisation) Found(ctx context.Context, founder, name string) error {
	name, err := CleanName(name)
	if err != nil || !IsID(o.Key()) {
		return ErrInvalid
	}

	return txn.Atomic(ctx, o, func(ctx context.Context) error {
		if old, err := o.name.Read(ctx); err != nil || old != "" {
			return cmp.Or(err, ErrInvalid)
		}
		if err := GetName(o, strings.ToLower(name)).Claim(ctx, o.Key()); err != nil {
			return err
		}

		if err := o.name.Update(ctx, func(stored *string) error {
			*stored = name
			return nil
		}); err != nil {
			return err
		}

		return o.add(ctx, founder, Admin)
	})
}

func (o *organisation) add(ctx context.Context, principal string, role Role) error {
	name, err := o.name.Read(ctx)
	if err != nil {
		return err
	}
	return errors.Join(Members.At(o, o.Key()).Set(ctx, principal, role), Memberships.At(o, principal).Set(ctx, o.Key(), name))
}

// members returns the roles. The transaction commits only if they are still the same.
func (o *organisation) members(ctx context.Context) (map[string]Role, error) {
	all, err := Members.At(o, o.Key()).All(txn.Validate(ctx))
	if err != nil {
		return nil, err
	}
	return maps.Collect(all), nil
}

func hasAdmin(members map[string]Role) bool {
	return slices.Contains(slices.Collect(maps.Values(members)), Admin)
}

func (o *organisation) SetRole(ctx context.Context, principal string, role Role) error {
	return txn.Atomic(ctx, o, func(ctx context.Context) error {
		members, err := o.members(ctx)
		if err != nil || members[principal] == "" || !role.isValid() {
			return cmp.Or(err, ErrInvalid)
		}

		members[principal] = role
		if !hasAdmin(members) {
			return ErrLastAdmin
		}

		return errors.Join(Members.At(o, o.Key()).Set(ctx, principal, role), GetOrg(o, o.Key()).EndSessions(ctx, principal))
	})
}

func (o *organisation) Remove(ctx context.Context, principal string) error {
	return txn.Atomic(ctx, o, func(ctx context.Context) error {
		members, err := o.members(ctx)
		if err != nil || members[principal] == "" {
			return err // An admin must not end the sessions of a non-member.
		}

		delete(members, principal)
		if len(members) == 0 {
			if err := o.releaseName(ctx); err != nil {
				return err
			}
		} else if !hasAdmin(members) {
			return ErrLastAdmin
		}

		return errors.Join(
			Members.At(o, o.Key()).Remove(ctx, principal),
			Memberships.At(o, principal).Remove(ctx, o.Key()),
			departures.At(o, o.Key()).Set(ctx, principal, time.Now()),
			GetOrg(o, o.Key()).EndSessions(ctx, principal),
		)
	})
}

func (o *organisation) releaseName(ctx context.Context) error {
	name, err := o.name.Read(ctx)
	if err != nil {
		return err
	}
	return GetName(o, strings.ToLower(name)).Release(ctx)
}

func (o *organisation) EndSessions(ctx context.Context, principal string) error {
	return grains.Revoke(ctx, o, principal)
}
