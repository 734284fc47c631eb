package rules_test

import (
	"context"
	"strings"

	"github.com/martinelli-go/martinelli/grains/rules"
	"github.com/martinelli-go/martinelli/grains/variable"
)

var (
	Bookmarks = variable.By[string](variable.Set[string]("bookmarks"))  // of each user
	Members   = variable.By[string](variable.Set[string]("members"))    // of each board
	Notes     = variable.By[string](variable.Register[string]("notes")) // by "board/card"
)

// Users read and change their own bookmarks, and may add only secure addresses.
func Example() {
	secure := func(_ context.Context, _ rules.Request[string], address string) (bool, error) {
		return strings.HasPrefix(address, "https://"), nil
	}
	all := []rules.Rule{
		rules.Read(Bookmarks, rules.Owner),
		rules.Add(Bookmarks, rules.Owner, secure),
		rules.Remove(Bookmarks, rules.Owner),
	}

	_ = all // give them to every silo, as silo.Config.Rules
}

// The members of a board hold and change all its notes. One function checks both the prefix and each key.
func ExamplePrefix() {
	member := func(ctx context.Context, r rules.Request[string]) (bool, error) {
		board, _, complete := strings.Cut(r.Key, "/")
		if !complete { // the prefix "board1" would have the notes of "board12" too
			return false, nil
		}
		return Members.At(r, board).Contains(ctx, r.Principal)
	}

	all := []rules.Rule{rules.Prefix(Notes, member), rules.Read(Notes, member), rules.Write(Notes, member)}
	_ = all // give them to every silo, as silo.Config.Rules
}
