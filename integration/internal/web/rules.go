package web

import (
	"context"

	"github.com/martinelli-go/martinelli/grains/rules"
)

// Rules keep Notes and the groups of ByOwner to their owners, unless these are in Banned. Nobody adds the note "forbidden",
// and nobody calls the room "vault". The same words are kept out of Carets, and the banned write no Drafts. No update changes
// the Owner of a task, and nobody reads the Tasks of "vault". All else is allowed.
func Rules() []rules.Rule {
	owner := func(ctx context.Context, r rules.Request[string]) (bool, error) {
		banned, err := Banned.On(r).Contains(ctx, r.Principal)
		return r.Key == r.Principal && !banned, err
	}

	decent := func(_ context.Context, _ rules.Request[string], note string) (bool, error) {
		return note != "forbidden", nil
	}
	unlocked := func(_ context.Context, r rules.Request[string]) (bool, error) { return r.Key != "vault", nil }
	return []rules.Rule{
		rules.List(Texts, rules.Anybody), rules.List(Columns, rules.Anybody),
		rules.Read(Texts, unlocked), rules.Insert(Texts, unlocked, calm), rules.Cut(Texts, unlocked),
		rules.Read(Columns, unlocked), rules.Insert(Columns, unlocked, calm), rules.Cut(Columns, unlocked),
		rules.Read(Notes, owner),
		rules.Add(Notes, owner, decent),
		rules.Remove(Notes, owner),
		rules.List(Tasks, rules.Anybody), rules.Read(Tasks, unlocked), rules.Put(Tasks, rules.Anybody), rules.Delete(Tasks, rules.Anybody),
		rules.Update(Tasks, rules.Anybody, []string{"Title", "Done", "Points", "Due", "Labels", "Venue"}),
		rules.Group(ByOwner, owner),
		rules.CallAll(GetRoom, unlocked),
		rules.Read(Carets, unlocked),
		rules.Show(Carets, unlocked, func(ctx context.Context, r rules.Request[string], c Caret) (bool, error) {
			return decent(ctx, r, c.Name)
		}),
		rules.List(Drafts, rules.Anybody),
		rules.Read(Drafts, rules.Anybody),
		rules.Write(Drafts, func(ctx context.Context, r rules.Request[string]) (bool, error) {
			banned, err := Banned.On(r).Contains(ctx, r.Principal)
			return !banned, err
		}),
		rules.Others(rules.Anybody),
	}
}
