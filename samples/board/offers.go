package board

import (
	"context"
	"errors"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

// Removing a member ends all of that user's sessions. So a membership begins as an offer, which only the user can accept.
// Only the transactions of a board's grain write these variables.
var (
	// Candidates holds the open offers of each board, as a map from user to offered role.
	Candidates = variable.By[string](variable.Map[string, Role]("candidates"))
	// Offers holds the open offers to each user, as a map from board id to board name.
	Offers = variable.By[string](variable.Map[string, string]("offers"))
)

func (b *board) Offer(ctx context.Context, user string, role Role) error {
	if err := checkRole(role); err != nil {
		return err
	}

	return b.change(ctx, func(ctx context.Context, t *Team) error {
		candidates, err := entries(txn.Validate(ctx), Candidates.At(b, b.Key()))
		switch {
		case err != nil:
			return err
		case !t.hasOwner():
			return ErrNoBoard
		case t.Roles[user] != "" || candidates[user] != "":
			return ErrOffered
		case t.Plan != Paid && len(t.Roles)+len(candidates) >= freeMembers:
			return ErrFull
		}

		if err := GetAccount(b, user).Check(ctx); err != nil {
			return err
		}

		return errors.Join(Candidates.At(b, b.Key()).Set(ctx, user, role), Offers.At(b, user).Set(ctx, b.Key(), t.Name))
	})
}

func (b *board) Accept(ctx context.Context) error {
	user := grains.OriginOf(ctx).Principal
	return b.change(ctx, func(ctx context.Context, t *Team) error {
		role, isOpen, err := Candidates.At(b, b.Key()).Get(txn.Validate(ctx), user)
		switch {
		case err != nil:
			return err
		case !isOpen:
			return ErrNoOffer
		}

		return errors.Join(b.endOffer(ctx, user), b.admit(ctx, t, user, role))
	})
}

func (b *board) Withdraw(ctx context.Context, user string) error {
	return txn.Atomic(ctx, b, func(ctx context.Context) error { return b.endOffer(ctx, user) })
}

func (b *board) endOffer(ctx context.Context, user string) error {
	return errors.Join(removeEntry(ctx, Candidates.At(b, b.Key()), user), removeEntry(ctx, Offers.At(b, user), b.Key()))
}

func (b *board) endAllOffers(ctx context.Context) error {
	candidates, err := entries(txn.Validate(ctx), Candidates.At(b, b.Key()))
	for user := range candidates {
		err = errors.Join(err, b.endOffer(ctx, user))
	}
	return err
}

// removeEntry does a validated read first, because a transaction otherwise removes only the entries that the nearest replica has.
func removeEntry[V comparable](ctx context.Context, m *variable.MapHandle[string, V], key string) error {
	if _, exists, err := m.Get(txn.Validate(ctx), key); !exists || err != nil {
		return err
	}
	return m.Remove(ctx, key)
}
