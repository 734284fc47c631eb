// Package board is the first version of the task board. It has cards and members, and no plans or viewers. The lock file of the
// second version is derived from this version's lock file. A test upgrades a cluster from this version.
package board

import (
	"context"
	"errors"
	"slices"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

//go:generate go tool grainc .

// Role is "owner" or "editor".
type Role string

// Membership is a board in a user's list.
type Membership struct{ Name string }

// Item is an element of Layout: a card, or the marker that ends a column.
type Item struct {
	ID     string
	Column bool
}

// The second version has these variables too.
var (
	Roles  = variable.By[string](variable.Map[string, Role]("roles", variable.Everywhere))
	Boards = variable.By[string](variable.Map[string, Membership]("boards"))
	Layout = variable.By[string](variable.MovableList[Item]("layout"))
	Titles = variable.By[string](variable.Map[string, string]("titles"))
)

// Team is what a board stores.
type Team struct {
	Name    string
	Members []string // the first member is the owner
}

// Board keeps the members of a board.
type Board interface {
	grains.Keyed[string]
	// Found creates a board, and makes the caller its owner.
	Found(ctx context.Context, name string) error
	// Invite adds an editor.
	Invite(ctx context.Context, user string) error
}

type board struct {
	grains.Implements[Board]
	team txn.State[Team]
}

func (b *board) Found(ctx context.Context, name string) error {
	return txn.Atomic(ctx, b, func(ctx context.Context) error {
		return b.team.Update(ctx, func(t *Team) error {
			if len(t.Members) > 0 {
				return errors.New("the board has an owner")
			}
			t.Name = name
			return b.admit(ctx, t, grains.OriginOf(ctx).Principal, "owner")
		})
	})
}

func (b *board) Invite(ctx context.Context, user string) error {
	return txn.Atomic(ctx, b, func(ctx context.Context) error {
		return b.team.Update(ctx, func(t *Team) error { return b.admit(ctx, t, user, "editor") })
	})
}

func (b *board) admit(ctx context.Context, t *Team, user string, role Role) error {
	if slices.Contains(t.Members, user) {
		return nil
	}
	t.Members = append(t.Members, user)
	return errors.Join(Roles.At(b, b.Key()).Set(ctx, user, role), Boards.At(b, user).Set(ctx, b.Key(), Membership{Name: t.Name}))
}
