package board

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

// This file has the grain Board, which enforces an invariant that merging could not: a board always has an owner. The grain keeps
// the members in a txn.State, and copies each change into the variables Roles and Boards in the same transaction. Rules and
// offline pages read those copies. Its other methods are in offers.go, plan.go and attachments.go.

// Errors of boards. A call that returns one has changed nothing.
var (
	ErrName      = errors.New("a name has 1 to 40 small letters, digits and hyphens, such as ada")
	ErrTitle     = errors.New("a title has 1 to 200 characters")
	ErrRole      = errors.New("a role is owner, editor or viewer")
	ErrTaken     = errors.New("another board has this id: choose a random one")
	ErrNoBoard   = errors.New("there is no such board")
	ErrFull      = errors.New("a free board has up to three members and open offers in all: buy the team plan")
	ErrOffered   = errors.New("this user is a member already, or has an open offer")
	ErrNoOffer   = errors.New("you have no open offer from this board: ask an owner for one")
	ErrNoMember  = errors.New("this user is no member: offer a membership first")
	ErrLastOwner = errors.New("a board needs an owner: make somebody else an owner first")
)

// CheckName returns ErrName unless name is valid as a user name, a board id or a card id.
func CheckName(name string) error {
	if !fits(name, 40) || strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789-") != "" {
		return ErrName
	}
	return nil
}

func checkTitle(title string) error {
	if !fits(title, 200) {
		return ErrTitle
	}
	return nil
}

func fits(s string, maxRunes int) bool {
	return utf8.ValidString(s) && strings.TrimSpace(s) != "" && utf8.RuneCountInString(s) <= maxRunes
}

// Role says what a member may do.
type Role string

// Each role includes the permissions of the role before it.
const (
	Viewer Role = "viewer" // reads
	Editor Role = "editor" // changes cards, and comments
	Owner  Role = "owner"  // assigns roles, and pays
)

func checkRole(role Role) error {
	if role != Owner && role != Editor && role != Viewer {
		return ErrRole
	}
	return nil
}

// Membership is a board in a user's list.
type Membership struct {
	Name string
	Left bool // the user is no longer a member, but may still have comments on the board
}

// Only a board's grain writes these variables, in the transaction that changes its team. Rules and pages read them.
var (
	// Roles has the members of each board.
	Roles = variable.By[string](variable.Map[string, Role]("roles", variable.Everywhere))
	// Boards has the boards of each user.
	Boards = variable.By[string](variable.Map[string, Membership]("boards"))
)

// Team is what a board stores.
type Team struct {
	Name   string
	Roles  map[string]Role
	Plan   Plan
	Closed bool // the last member was erased
}

func (t *Team) hasOwner() bool { return slices.Contains(slices.Collect(maps.Values(t.Roles)), Owner) }

// Board keeps the members and the plan of a board. Its key is a random id.
type Board interface {
	grains.Keyed[string]
	// Found creates a board with three columns, and makes the caller its owner.
	Found(ctx context.Context, name string) error
	// Offer asks a user to become a member. An open offer counts towards the plan's limit, and grants no permissions.
	Offer(ctx context.Context, user string, role Role) error
	// Accept makes the caller a member, with the role that was offered.
	Accept(ctx context.Context) error
	// Withdraw ends the offer to a user, if there is one. The user can call it to decline the offer.
	Withdraw(ctx context.Context, user string) error
	// SetRole gives a member another role.
	SetRole(ctx context.Context, user string, role Role) error
	// Remove removes a member from the board.
	Remove(ctx context.Context, user string) error
	// Forget combines Remove and Withdraw for a user who is being erased. If that user was the last owner, the first member in
	// alphabetical order becomes the owner.
	Forget(ctx context.Context, user string) (closed bool, err error)
	// ChangePlan is called by the steps of a purchase. It fails with ErrBought unless the current plan equals from.
	ChangePlan(ctx context.Context, from, to Plan) error
	// Detach deletes the file of an entry of Attachments.
	Detach(ctx context.Context, key string) error
}

type board struct {
	grains.Implements[Board]
	team txn.State[Team]
}

// change runs f on the team in a transaction.
func (b *board) change(ctx context.Context, f func(context.Context, *Team) error) error {
	return txn.Atomic(ctx, b, func(ctx context.Context) error {
		return b.team.Update(ctx, func(t *Team) error { return f(ctx, t) })
	})
}

func (b *board) Found(ctx context.Context, name string) error {
	if err := errors.Join(CheckName(b.Key()), checkTitle(name)); err != nil {
		return err
	}

	return b.change(ctx, func(ctx context.Context, t *Team) error {
		if t.hasOwner() || t.Closed {
			return ErrTaken
		}

		*t = Team{Name: name, Roles: map[string]Role{}, Plan: Free}
		titles := Titles.At(b, b.Key())
		return errors.Join(
			b.admit(ctx, t, grains.OriginOf(ctx).Principal, Owner),
			Layout.At(b, b.Key()).Append(ctx, Item{"ideas", true}, Item{"next", true}, Item{"doing", true}),
			Columns.At(b, b.Key()).Append(ctx, "ideas", "next", "doing"),
			titles.Set(ctx, "ideas", "Ideas"), titles.Set(ctx, "next", "Up next"), titles.Set(ctx, "doing", "In progress"),
		)
	})
}

func (b *board) SetRole(ctx context.Context, user string, role Role) error {
	if err := checkRole(role); err != nil {
		return err
	}

	return b.change(ctx, func(ctx context.Context, t *Team) error {
		oldRole := t.Roles[user]
		if oldRole == "" {
			return ErrNoMember
		}
		if err := b.admit(ctx, t, user, role); err != nil {
			return err
		}
		if !t.hasOwner() {
			return ErrLastOwner
		}
		if role == Viewer && (oldRole == Editor || oldRole == Owner) { // otherwise, friends' devices would keep showing this user's changes
			return GetAccount(b, user).EndSessions(ctx)
		}

		return nil
	})
}

func (b *board) Remove(ctx context.Context, user string) error {
	return b.change(ctx, func(ctx context.Context, t *Team) error {
		if t.Roles[user] == "" {
			return nil
		}
		if err := b.removeMember(ctx, t, user); err != nil {
			return err
		}
		if !t.hasOwner() {
			return ErrLastOwner
		}

		return GetAccount(b, user).EndSessions(ctx)
	})
}

func (b *board) Forget(ctx context.Context, user string) (closed bool, err error) {
	err = b.change(ctx, func(ctx context.Context, t *Team) error {
		if err := b.endOffer(ctx, user); err != nil {
			return err
		}

		if t.Roles[user] != "" {
			if err := b.removeMember(ctx, t, user); err != nil {
				return err
			}
		}

		closed = len(t.Roles) == 0
		switch {
		case closed:
			*t = Team{Closed: true}
			return b.endAllOffers(ctx)
		case !t.hasOwner():
			successor := slices.Min(slices.Collect(maps.Keys(t.Roles)))
			t.Roles[successor] = Owner
			return Roles.At(b, b.Key()).Set(ctx, successor, Owner)
		}

		return nil
	})

	return closed, err
}

func (b *board) admit(ctx context.Context, t *Team, user string, role Role) error {
	if err := GetAccount(b, user).Check(ctx); err != nil {
		return err
	}
	t.Roles[user] = role
	return errors.Join(Roles.At(b, b.Key()).Set(ctx, user, role), Boards.At(b, user).Set(ctx, b.Key(), Membership{Name: t.Name}))
}

func (b *board) removeMember(ctx context.Context, t *Team, user string) error {
	delete(t.Roles, user)
	return errors.Join(Roles.At(b, b.Key()).Remove(ctx, user), Boards.At(b, user).Set(ctx, b.Key(), Membership{Name: t.Name, Left: true}))
}
