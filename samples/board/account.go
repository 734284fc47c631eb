package board

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

// This file exports and erases a user's data. Erase closes the account and starts the saga Erasure, in one transaction. The saga
// first removes the user from all boards and ends the user's sessions. Then it deletes the user's data.

// ErrErased is the error for a user whose account is erased.
var ErrErased = errors.New("this account is erased: choose another name")

// Export is what the application knows about a user.
type Export struct {
	User    string
	Boards  []BoardExport
	Notices []Notice
	Offers  map[string]string // the names of the boards that offer a membership, by board id
}

// BoardExport is the data that one board holds about a user.
type BoardExport struct {
	ID, Name string
	Role     Role            // empty if the user has left
	Cards    map[string]Card // the cards that are assigned to the user
	Comments []Comment
	Files    []string // the keys of the user's uploads
}

// Account is a user. Its key is the user's name.
type Account interface {
	grains.Keyed[string]
	// Check returns ErrName or ErrErased if nobody can use this account.
	//
	//grain:readonly
	Check(ctx context.Context) error
	// Export returns the user's data, also from boards that the user has left.
	//
	//grain:readonly
	Export(ctx context.Context) (Export, error)
	// Erase closes the account permanently, and starts its erasure.
	//
	//grain:idempotent
	Erase(ctx context.Context) error
	// EndSessions is called when a board revokes a permission. The user's devices then drop the data that they may no longer
	// read.
	//
	//grain:durable
	EndSessions(ctx context.Context) error
}

type account struct {
	grains.Implements[Account]
	erased txn.State[bool]
}

func (a *account) Check(ctx context.Context) error {
	if err := CheckName(a.Key()); err != nil {
		return err
	}

	erased, err := txn.AtomicValue(ctx, a, a.erased.Read)
	if err == nil && erased {
		return ErrErased
	}

	return err
}

func (a *account) Export(ctx context.Context) (Export, error) {
	boards, errBoards := entries(ctx, Boards.At(a, a.Key()))
	notices, errNotices := Inbox.At(a, a.Key()).All(ctx)
	offers, errOffers := entries(ctx, Offers.At(a, a.Key()))
	if err := errors.Join(errBoards, errNotices, errOffers); err != nil {
		return Export{}, err
	}

	export := Export{User: a.Key(), Notices: slices.Collect(notices), Offers: offers}
	for _, id := range slices.Sorted(maps.Keys(boards)) {
		role, _, errRole := Roles.At(a, id).Get(ctx, a.Key())
		cards, errCards := readCards(ctx, a, id)
		comments, errComments := Comments.At(a, id).All(ctx)
		attached, errAttached := entries(ctx, Attachments.At(a, id))
		if err := errors.Join(errRole, errCards, errComments, errAttached); err != nil {
			return Export{}, err
		}

		maps.DeleteFunc(cards, func(_ string, c Card) bool { return c.Assignee != a.Key() })
		ownComments := slices.DeleteFunc(slices.Collect(comments), func(c Comment) bool { return c.Author != a.Key() })
		board := BoardExport{ID: id, Name: boards[id].Name, Role: role, Cards: cards, Comments: ownComments}
		for _, key := range slices.Sorted(maps.Keys(attached)) {
			if strings.HasPrefix(key, a.Key()+"/") && attached[key] != (Attachment{}) {
				board.Files = append(board.Files, id+"/"+key)
			}
		}

		export.Boards = append(export.Boards, board)
	}

	return export, nil
}

func (a *account) Erase(ctx context.Context) error {
	return txn.Atomic(ctx, a, func(ctx context.Context) error {
		if erased, err := a.erased.Read(ctx); erased || err != nil {
			return err
		}

		// If a board concurrently admits the user or makes an offer, it either appears in these lists or its call of Check fails.
		boards, errBoards := entries(txn.Validate(ctx), Boards.At(a, a.Key()))
		offers, errOffers := entries(txn.Validate(ctx), Offers.At(a, a.Key()))
		if err := errors.Join(errBoards, errOffers); err != nil {
			return err
		}

		for id := range offers {
			boards[id] = Membership{}
		}

		return errors.Join(
			a.erased.Update(ctx, func(erased *bool) error {
				*erased = true
				return nil
			}),
			Erasure.At(a, a.Key()).Start(ctx, Leaver{User: a.Key(), Boards: slices.Sorted(maps.Keys(boards))}),
		)
	})
}

func (a *account) EndSessions(ctx context.Context) error { return grains.Revoke(ctx, a, a.Key()) }

// Leaver is the data of an Erasure run: the user who is being erased, and the affected boards.
type Leaver struct {
	User   string
	Boards []string
	Closed []string // the boards that have no member left
}

// Erasure removes a user from all boards, even if silos crash in the meantime. The id of a run is the user's name.
var Erasure = txn.Saga("erasure", txn.Call(leave, nil).Pivot(), txn.Call(scrub, nil).Timeout(time.Hour)).Keep(time.Hour)

// leave revokes all of the user's permissions first, so that the user cannot add data after scrub has run.
func leave(ctx context.Context, c grains.Caller, l *Leaver) error {
	l.Closed = nil
	for _, id := range l.Boards {
		closed, err := GetBoard(c, id).Forget(ctx, l.User)
		if err != nil {
			return err
		}

		if closed {
			l.Closed = append(l.Closed, id)
		}
	}

	return grains.Revoke(ctx, c, l.User)
}

// scrub deletes the boards that were closed, and removes the user's data from all other boards.
func scrub(ctx context.Context, c grains.Caller, l *Leaver) error {
	for _, id := range l.Boards {
		var err error
		if slices.Contains(l.Closed, id) {
			err = deleteBoard(ctx, c, id)
		} else {
			err = removeUserData(ctx, c, id, l.User)
		}

		if err != nil && !errors.Is(err, variable.ErrDeleted) { // the erasure of the last member may already have deleted the board
			return err
		}
	}

	return errors.Join(Inbox.Delete(ctx, c, l.User), Boards.Delete(ctx, c, l.User), Offers.Delete(ctx, c, l.User))
}

func removeUserData(ctx context.Context, c grains.Caller, id, user string) error {
	ctx = variable.WithLevel(ctx, variable.All) // a comment may be on one replica only
	cards, err := entries(ctx, Assignees.At(c, id))
	if err != nil {
		return err
	}

	maps.DeleteFunc(cards, func(_, assignee string) bool { return assignee != user })
	if err := Assignees.At(c, id).Remove(ctx, slices.Collect(maps.Keys(cards))...); err != nil {
		return err
	}
	if err := eraseAttachments(ctx, c, id, user+"/"); err != nil {
		return err
	}

	return Comments.At(c, id).RemoveFunc(ctx, func(c Comment) bool { return c.Author == user })
}

func deleteBoard(ctx context.Context, c grains.Caller, id string) error {
	if err := eraseAttachments(ctx, c, id, ""); err != nil {
		return err
	}

	return errors.Join(
		Descriptions.DeletePrefix(ctx, c, id+"/"), Candidates.Delete(ctx, c, id), Attachments.Delete(ctx, c, id),
		Layout.Delete(ctx, c, id), Titles.Delete(ctx, c, id), Assignees.Delete(ctx, c, id), Due.Delete(ctx, c, id),
		Columns.Delete(ctx, c, id), Done.Delete(ctx, c, id), Comments.Delete(ctx, c, id), Roles.Delete(ctx, c, id), Plans.Delete(ctx, c, id),
		rearm(ctx, c, id), // makes the alarm forget which users it has notified
	)
}
