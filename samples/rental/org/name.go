package org

import (
	"context"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

// Name makes the name of an organisation unique among all tenants. Its key is the name in lower case. Call it in a transaction.
type Name interface {
	grains.Keyed[string]
	// Claim returns ErrNameTaken if an organisation has the name.
	Claim(ctx context.Context, org string) error
	// Release makes the name available again.
	Release(ctx context.Context) error
}

type uniqueName struct {
	grains.Implements[Name]
	owner txn.State[string]
}

func (n *uniqueName) Claim(ctx context.Context, org string) error {
	return n.owner.Update(ctx, func(owner *string) error {
		if *owner != "" {
			return ErrNameTaken
		}
		*owner = org
		return nil
	})
}

func (n *uniqueName) Release(ctx context.Context) error { return n.owner.Delete(ctx) }
