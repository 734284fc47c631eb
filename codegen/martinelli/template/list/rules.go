package list

import (
	"context"
	"strings"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/rules"
	"github.com/martinelli-go/martinelli/grains/variable"
)

// Rules says what members may do, and everybody who signs in is one. The server denies all else.
func Rules() []rules.Rule {
	return []rules.Rule{
		rules.Read(Items, member), rules.Put(Items, member, ownItem),
		rules.Update(Items, member, []string{"Text", "Done", "HasPhoto"}, validEdit), // Nobody can change Author.
		rules.Read(Photos, member), rules.Write(Photos, ownPhoto),
		rules.Call(GetJanitor, Janitor.Sweep, member),
		rules.Read(Names, member), rules.List(Names, member),
		rules.Call(GetAccount, Account.Refresh, rules.Owner), rules.Call(GetAccount, Account.Delete, rules.Owner),
	}
}

func member[K comparable](ctx context.Context, r rules.Request[K]) (bool, error) {
	return rules.SignedIn(ctx, r)
}

// The id of an item ends with the principal of its author, so nobody can replace another user's item.
func ownItem(_ context.Context, r rules.Request[rules.Single], item flow.Entry[string, Item]) (bool, error) {
	isOwn := strings.HasSuffix(item.Key, "-"+r.Principal) && item.Value.Author == r.Principal
	return isOwn && len(item.Key) <= 200 && len(item.Value.Text) <= 1000, nil
}

func ownPhoto(ctx context.Context, r rules.Request[string]) (bool, error) {
	isMember, err := member(ctx, r)
	return isMember && strings.HasSuffix(r.Key, "-"+r.Principal), err
}

func validEdit(_ context.Context, _ rules.Request[rules.Single], edit variable.Patch[string, Item]) (bool, error) {
	return len(edit.Value.Text) <= 1000, nil
}
