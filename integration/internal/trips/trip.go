package trips

import (
	"context"
	"crypto/rand"
	"errors"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

// ErrTaken is the error of creating a trip twice.
var ErrTaken = errors.New("this trip exists")

// Trip decides who is a member, and books payments.
type Trip interface {
	grains.Keyed[string]
	// Create makes the caller and the others members.
	Create(ctx context.Context, others []string) error
	// Pay books a payment of the caller.
	Pay(ctx context.Context, to string, cents int64) error
}

type trip struct {
	grains.Implements[Trip]
	exists txn.State[bool]
}

func (t *trip) Create(ctx context.Context, others []string) error {
	members := append(others, grains.OriginOf(ctx).Principal)
	return txn.Atomic(ctx, t, func(ctx context.Context) error {
		return t.exists.Update(ctx, func(exists *bool) error {
			if *exists {
				return ErrTaken
			}
			*exists = true
			return Members.At(t, t.Key()).Add(ctx, members...)
		})
	})
}

func (t *trip) Pay(ctx context.Context, to string, cents int64) error {
	return Payments.At(t, t.Key()).Set(ctx, rand.Text(), Payment{grains.OriginOf(ctx).Principal, to, cents})
}
