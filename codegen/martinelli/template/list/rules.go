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
		rules.Read(Items, rules.SignedIn), rules.Put(Items, rules.SignedIn, ownItem),
		rules.Read(Done, rules.SignedIn), rules.Add(Done, rules.SignedIn, validID), rules.Remove(Done, rules.SignedIn),
		rules.Read(Photos, rules.SignedIn), rules.Write(Photos, ownPhoto),
		rules.Call(GetJanitor, Janitor.Sweep, rules.SignedIn),
	}
}

// The id of an item ends with the principal of its author: the id that the login has given that user.
func ownItem(_ context.Context, r rules.Request[rules.Single], item flow.Entry[string, Item]) (bool, error) {
	return strings.HasSuffix(item.Key, "-"+r.Principal) && item.Value.Author == r.Claims().Name, nil
}

func ownPhoto(_ context.Context, r rules.Request[string]) (bool, error) {
	return strings.HasSuffix(r.Key, "-"+r.Principal), nil
}

func validID(_ context.Context, _ rules.Request[rules.Single], id string) (bool, error) {
	return id != "" && len(id) <= 200, nil
}
