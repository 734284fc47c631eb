package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/life/internal/shop"
)

// This file has the row "untrusted". The intruder is a principal who tries to read and write the customer's data, and is
// then revoked. The glutton opens more sessions than its quota allows. The rules are in shop.Rules.

// Besides shop.Customer, these principals have sessions. The glutton may have one at each silo.
const intruder, glutton = "eve", "gus"

func quotaOf(principal string) silo.Quota {
	if principal == glutton {
		return silo.Quota{Sessions: 1}
	}
	return silo.Quota{}
}

// untrusted lets other principals try what they may not. They change nothing, so it reads all data and makes no round.
func (t *trial) untrusted(ctx context.Context) error {
	return errors.Join(
		t.expect(ctx, "rules must deny", t.asIntruder(denied)),
		t.expect(ctx, "a grain must see who calls", t.asIntruder(recognised)),
		t.expect(ctx, "Revoke must end sessions", t.revoked),
		t.expect(ctx, "a quota must refuse", t.bounded),
		t.check(ctx, "data that others have tried to change", nil))
}

// asIntruder returns a check that has a new device.
func (t *trial) asIntruder(check func(context.Context, *edge.Node) error) func(context.Context, grains.Caller) error {
	return func(ctx context.Context, _ grains.Caller) error {
		c := edge.Config{Grains: shop.Shared(), Logger: quiet}
		t.signIn(intruder, &c)
		n, err := edge.Open(ctx, c)
		if err != nil {
			return err
		}
		defer n.Close()

		return check(ctx, n)
	}
}

func denied(ctx context.Context, n *edge.Node) error {
	if err := n.Hold(ctx, shop.Visits.At(n, shop.Customer)); err == nil {
		return final{errors.New("the intruder reads the customer's visits")}
	} else if !errors.Is(err, grains.ErrDenied) {
		return err
	}

	err := errors.Join(
		shop.Reviews.At(n, shop.Customer).Add(ctx, -1), // not its own
		shop.Visits.At(n, intruder).Add(ctx, 1),
		shop.Reviews.At(n, intruder).Add(ctx, 1),
		shop.Reviews.At(n, intruder).Add(ctx, 2), // without a visit
		n.Flush(ctx))
	if err != nil {
		return err
	}
	if r := n.Refused(); len(r) != 2 || !errors.Is(r[0], grains.ErrDenied) || !errors.Is(r[1], grains.ErrDenied) {
		return final{fmt.Errorf("two of four changes must be denied, and the refusals are %v", r)}
	}

	return nil
}

func recognised(ctx context.Context, n *edge.Node) error {
	online, err := n.Online(ctx)
	if err != nil {
		return err
	}

	caller, err := shop.GetUsher(online, "gate").Caller(ctx)
	if err == nil && caller != intruder {
		return final{fmt.Errorf("it sees %q", caller)}
	}

	return err
}

func (t *trial) revoked(ctx context.Context, _ grains.Caller) error {
	other, err := t.greet(ctx, shop.Customer)
	if err != nil {
		return err
	}
	defer other.Close(nil)

	var sessions []context.Context
	for range 2 * len(t.silos.members) {
		s, err := t.greet(ctx, intruder)
		if err != nil {
			return err
		}
		defer s.Close(nil)

		sessions = append(sessions, s.Context())
	}

	if err := t.Revoke(ctx, intruder); err != nil {
		return err
	}

	for _, s := range sessions {
		select {
		case <-s.Done():
		case <-ctx.Done():
			return final{errors.New("a session goes on")}
		}
	}

	return context.Cause(other.Context())
}

func (t *trial) bounded(ctx context.Context, _ grains.Caller) error {
	for range len(t.silos.members) + 1 {
		s, err := t.greet(ctx, glutton)
		if over, ok := errors.AsType[*grains.OverQuota](err); ok && over.Quota == "Sessions" {
			_, err = t.Ticket(ctx, shop.Customer) // others get a session
			return err
		}

		if err != nil {
			return err
		}
		defer s.Close(nil)
	}

	return final{errors.New("the glutton has more sessions than there are silos")}
}
