package list

import (
	"context"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
)

// Names has one variable for each user, under the principal: the random id that the login has given that user.
// Keep personal data under that key, because it cannot be erased from a shared variable.
var Names = variable.By[string](variable.Register[string]("names"))

// Account is a user. Its key is the principal.
type Account interface {
	grains.Keyed[string]
	// Refresh copies the user's name from the login.
	Refresh(ctx context.Context) error
	// Delete ends the login, and erases what main.go names. A durable call returns once it is stored, and then runs despite crashes.
	//
	//grain:durable
	Delete(ctx context.Context) error
}

type account struct{ grains.Implements[Account] }

func (a *account) Refresh(ctx context.Context) error {
	name := grains.ClaimsOf(ctx).Name
	if stored, _, err := Names.At(a, a.Key()).Value(ctx); err != nil || stored == name {
		return err
	}
	return Names.At(a, a.Key()).Set(ctx, name)
}

func (a *account) Delete(ctx context.Context) error { return grains.DeleteAccount(ctx, a, a.Key()) }
