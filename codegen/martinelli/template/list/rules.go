package list

import (
	"context"
	"strings"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/rules"
)

// Rules says what users may do. The server denies all else.
func Rules() []rules.Rule {
	return []rules.Rule{
		rules.Read(Items, member), rules.Put(Items, member, ownItem),
		rules.Read(Done, member), rules.Add(Done, member, validID), rules.Remove(Done, member),
		rules.Read(Photos, member), rules.Write(Photos, ownPhoto),
		rules.Call(GetJanitor, Janitor.Sweep, member),
	}
}

// member says who shares the list: everybody who has signed in.
func member[K comparable](ctx context.Context, r rules.Request[K]) (bool, error) { return rules.SignedIn(ctx, r) }

// The id of an item ends with the principal of its author: the id that the login has given that user.
func owns(principal, id string) bool { return strings.HasSuffix(id, "-"+principal) && len(id) <= 200 }

func ownItem(_ context.Context, r rules.Request[rules.Single], item flow.Entry[string, Item]) (bool, error) {
	return owns(r.Principal, item.Key) && item.Value.Author == r.Claims().Name && len(item.Value.Text) <= 1000, nil
}

func ownPhoto(ctx context.Context, r rules.Request[string]) (bool, error) {
	isMember, err := member(ctx, r)
	return isMember && owns(r.Principal, r.Key), err
}

func validID(_ context.Context, _ rules.Request[rules.Single], id string) (bool, error) { return id != "" && len(id) <= 200, nil }
