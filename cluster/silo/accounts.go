package silo

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/cluster/silo/internal/deletions"
	"github.com/martinelli-go/martinelli/grains/files/seam"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Accounts configures what grains.DeleteAccount erases. It must be the same on all silos.
type Accounts struct {
	// Kinds names families of variables and kinds of grains whose key is the principal, such as "names" and "shop.Profile", and
	// file stores, such as "photos". Files are found by their owner. What package login stores for the account is always erased.
	//
	// The list in the running build applies, even to accounts that were deleted earlier and are still waiting to be erased.
	Kinds []string
	// Every is the minimum time between two batches of erasures. Each batch makes all silos rewrite files, and drops the stored
	// transaction replies of all principals. Default: an hour.
	Every time.Duration
}

// resolve validates the settings against the kinds of a silo, and returns the settings with the full names of their kinds.
func (a Accounts) resolve(kinds map[string]wire.Kind) (p deletions.Plan, _ error) {
	switch {
	case a.Every < 0:
		return p, &ConfigError{"Accounts.Every", "is negative. Leave it out for the default"}
	case len(a.Kinds) == 0 && a.Every != 0:
		return p, &ConfigError{"Accounts.Every", "is set without Accounts.Kinds. Name what an account consists of"}
	case len(a.Kinds) == 0:
		return p, nil
	}

	for _, name := range a.Kinds {
		store := seam.Prefix + strings.TrimPrefix(name, seam.Prefix)
		k, isHosted := kinds[name]
		isStore := kinds[store].Files() != nil
		if isStore {
			p.Stores = append(p.Stores, store)
		}

		switch {
		case hasStringKey(k): // A file store may have the same name.
			p.Keyed = append(p.Keyed, name)
		case !isStore && !isHosted:
			return p, &ConfigError{
				"Accounts.Kinds",
				fmt.Sprintf("has %q, which is not in Config.Grains. The lines \"kind\" in grain_gen.lock have the names", name),
			}
		case !isStore:
			return p, &ConfigError{
				"Accounts.Kinds",
				fmt.Sprintf("has %q, whose key cannot be a principal. Name only grains and families of variables with a string key, "+
					"and stores of files. If it is one of those, run go generate", name),
			}
		}
	}

	slices.Sort(p.Keyed)
	slices.Sort(p.Stores)
	return deletions.Plan{Keyed: slices.Compact(p.Keyed), Stores: slices.Compact(p.Stores), Every: cmp.Or(a.Every, time.Hour)}, nil
}

func hasStringKey(k wire.Kind) bool {
	schema, _ := k.Schema()
	return schema != nil && k.Files() == nil && schema.Key == "string" && (schema.Is == wire.IsGrain || schema.Is == wire.IsVariable)
}

// accountDeleter is the wire.AccountDeleter of a silo.
type accountDeleter struct{ *server }

func (s accountDeleter) DeleteAccount(ctx context.Context, principal string) error {
	return s.withRun(ctx, "delete an account", func(ctx context.Context, r *run) error {
		return r.admin.Load().Deleter.Delete(ctx, principal, false)
	})
}
