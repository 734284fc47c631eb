package org

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

// An invitation is a link with a random secret. Its id is a hash of that secret and the invited address, and neither of them is
// stored. So the link works only for a login with that address, and no address remains that an erasure would have to find.

const maxInvitations = 100

// Invitation offers a role until it expires.
type Invitation struct {
	Role    Role
	By      string // the principal of the admin
	Sent    time.Time
	Expires time.Time
}

// Invitations has the open invitations of each organisation, by id.
var Invitations = variable.By[string](variable.Map[string, Invitation]("invitations"))

// The page shows these errors.
var (
	ErrNotInvited         = errors.New("this invitation has ended, or is for another e-mail address: ask for a new one")
	ErrTooManyInvitations = errors.New("too many invitations are open: withdraw some first")
)

// Mail sends a message with a link to a path of the site.
type Mail func(ctx context.Context, address, subject, path string) error

func invitationID(secret, address string) string {
	return fmt.Sprintf("%x", sha256.Sum256([]byte(secret+"\n"+strings.ToLower(address))))
}

func (o *organisation) Invite(ctx context.Context, address string, role Role) (string, error) {
	address = strings.TrimSpace(address)
	if !isAddress(address) || !role.isValid() {
		return "", ErrInvalid
	}

	secret := rand.Text()
	now := time.Now()
	invitation := Invitation{Role: role, By: grains.OriginOf(ctx).Principal, Sent: now, Expires: now.AddDate(0, 0, 7)}
	name, err := txn.AtomicValue(ctx, o, func(ctx context.Context) (string, error) {
		if err := o.pruneInvitations(ctx); err != nil {
			return "", err
		}
		if err := Invitations.At(o, o.Key()).Set(ctx, invitationID(secret, address), invitation); err != nil {
			return "", err
		}

		return o.name.Read(ctx)
	})
	if err != nil {
		return "", err
	}

	// A durable call would store the address. If the mail fails, the admin sees the error and invites again.
	path := "/#org=" + o.Key() + "&secret=" + secret
	return path, o.mail(ctx, address, "Join "+name, path)
}

// isAddress checks the form of an e-mail address. Package net/mail would add package net to the page's edge node.
func isAddress(text string) bool {
	user, host, _ := strings.Cut(text, "@")
	isInvalid := func(r rune) bool { return r <= ' ' || strings.ContainsRune(`@<>,;"`, r) }
	return user != "" && host != "" && len(text) <= 254 && !strings.ContainsFunc(user+host, isInvalid)
}

// pruneInvitations deletes the invitations that have expired, and checks that one more is allowed.
func (o *organisation) pruneInvitations(ctx context.Context) error {
	all, err := Invitations.At(o, o.Key()).All(txn.Validate(ctx))
	if err != nil {
		return err
	}

	open := 0
	for id, invitation := range all {
		if time.Now().Before(invitation.Expires) {
			open++
		} else if err := o.Withdraw(ctx, id); err != nil {
			return err
		}
	}

	if open >= maxInvitations {
		return ErrTooManyInvitations
	}

	return nil
}

func (o *organisation) Withdraw(ctx context.Context, id string) error {
	return txn.Atomic(ctx, o, func(ctx context.Context) error { return Invitations.At(o, o.Key()).Remove(ctx, id) })
}

func (o *organisation) Admit(ctx context.Context, principal, address, secret string) error {
	id := invitationID(secret, address)
	return txn.Atomic(ctx, o, func(ctx context.Context) error {
		invitation, isOpen, errOpen := Invitations.At(o, o.Key()).Get(txn.Validate(ctx), id)
		departedAt, _, errDeparted := departures.At(o, o.Key()).Get(txn.Validate(ctx), principal)
		members, errMembers := o.members(ctx)
		if err := errors.Join(errOpen, errDeparted, errMembers); err != nil {
			return err
		}

		// A removed member must not return through an unused invitation, whether they received it or sent it.
		if !isOpen || time.Now().After(invitation.Expires) || invitation.Sent.Before(departedAt) || members[invitation.By] != Admin {
			return ErrNotInvited
		}
		if err := o.Withdraw(ctx, id); err != nil || members[principal] != "" {
			return err // An existing member keeps their role. Otherwise the last admin could become staff.
		}

		return o.add(ctx, principal, invitation.Role)
	})
}
