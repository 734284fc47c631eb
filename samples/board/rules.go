package board

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/rules"
)

type request = rules.Request[string]

// Rules returns the permissions of users. The silos deny everything else.
func Rules() []rules.Rule {
	member := has(Viewer, Editor, Owner)
	editor := has(Editor, Owner)
	owner := has(Owner)
	return append(attachmentRules(member, editor, owner),
		rules.Read(Layout, member), rules.Write(Layout, editor),
		rules.Read(Titles, member), rules.Put(Titles, editor, validTitle), rules.Delete(Titles, editor),
		rules.Read(Columns, member), rules.Write(Columns, editor),
		rules.Read(Assignees, member), rules.Put(Assignees, editor, toMember), rules.Delete(Assignees, editor),
		rules.Read(Due, member), rules.Put(Due, editor, validDate), rules.Delete(Due, editor),
		rules.Read(Done, member), rules.Write(Done, editor),
		rules.Read(Descriptions, under(member)), rules.Prefix(Descriptions, under(member)), rules.Write(Descriptions, under(editor)),
		rules.Read(Comments, member), rules.Insert(Comments, editor, ownComment),
		rules.Cut(Comments, member, ownComment), rules.Cut(Comments, owner),
		rules.Read(Visits, member), rules.Show(Visits, member),
		rules.Read(Carets, under(member)), rules.Show(Carets, under(member)),

		rules.Read(Roles, member), rules.Read(Candidates, member),
		rules.Call(GetBoard, Board.Found, rules.SignedIn),
		rules.Call(GetBoard, Board.Offer, owner), rules.Call(GetBoard, Board.Accept, rules.SignedIn),
		rules.Call(GetBoard, Board.Withdraw, owner), rules.CallWith(GetBoard, Board.Withdraw, rules.SignedIn, oneself),
		rules.Call(GetBoard, Board.SetRole, owner),
		rules.Call(GetBoard, Board.Remove, owner), rules.CallWith(GetBoard, Board.Remove, member, oneself),
		rules.Read(Plans, member), rules.Start(Purchase, under(owner), sameBoard), rules.Read(Purchase, under(owner)),

		rules.Call(GetAccount, Account.Check, rules.Owner),
		rules.Call(GetAccount, Account.Export, rules.Owner),
		rules.Call(GetAccount, Account.Erase, rules.Owner),
		rules.Read(Boards, rules.Owner), rules.Read(Offers, rules.Owner),
		rules.Read(Inbox, rules.Owner), rules.Remove(Inbox, rules.Owner),
		rules.Group(OpenCards, rules.Owner),
	)
}

// MayEdit reports whether a user may change the variable with this key. It returns ErrNoBoard if the user is not a member. Use it
// in silo.Friends.Grant.
func MayEdit(ctx context.Context, user, key string) (bool, error) {
	role, isMember, err := Roles.At(grains.HookOf(ctx), boardOf(key)).Get(ctx, user)
	if err == nil && !isMember {
		err = ErrNoBoard
	}
	return role == Editor || role == Owner, err
}

// has allows the members with one of the roles. The key of the request is the id of the board.
func has(roles ...Role) rules.Who[string] {
	return func(ctx context.Context, r request) (bool, error) {
		role, _, err := Roles.At(r, r.Key).Get(ctx, r.Principal)
		return slices.Contains(roles, role), err
	}
}

// under applies the condition who to keys of the form "board/…". It requires the slash, because otherwise the range "a" would
// include the cards of the board "ab".
func under(who rules.Who[string]) rules.Who[string] {
	return func(ctx context.Context, r request) (bool, error) {
		if !strings.Contains(r.Key, "/") {
			return false, nil
		}
		r.Key = boardOf(r.Key)
		return who(ctx, r)
	}
}

func validTitle(_ context.Context, _ request, e flow.Entry[string, string]) (bool, error) {
	return true, errors.Join(CheckName(e.Key), checkTitle(e.Value))
}

func validDate(_ context.Context, _ request, e flow.Entry[string, int64]) (bool, error) {
	const year2100 = 4102444800
	if e.Value <= 0 || e.Value >= year2100 {
		return false, errors.New("a due date lies between 1970 and 2099")
	}
	return true, nil
}

func toMember(ctx context.Context, r request, e flow.Entry[string, string]) (bool, error) {
	_, isMember, err := Roles.At(r, r.Key).Get(ctx, e.Value)
	return isMember, err
}

func ownComment(_ context.Context, r request, c Comment) (bool, error) {
	if !fits(c.Text, 2000) {
		return false, errors.New("a comment has 1 to 2,000 characters")
	}
	return c.Author == r.Principal, CheckName(c.Card)
}

func oneself(_ context.Context, r request, user string) (bool, error) {
	return user == r.Principal, nil
}

func sameBoard(_ context.Context, r request, o Order) (bool, error) {
	return o.Board == boardOf(r.Key), nil
}
