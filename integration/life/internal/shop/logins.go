package shop

import (
	"context"
	"fmt"

	"github.com/martinelli-go/martinelli/integration/life/internal/probe"
)

func logins() []probe.Feature {
	person := func(round int64) string { return fmt.Sprint("customer of round ", round) }
	return []probe.Feature{{
		// Each round has a new person, who must keep its principal.
		Name: "principal of a login", Want: probe.Each, Single: true,
		Write: func(ctx context.Context, u probe.Use) error {
			principal, err := u.SignIn(ctx, person(u.Round()))
			if err != nil {
				return err
			}
			return book(u, "login", u.Key).Note(ctx, u.Round(), principal)
		},
		Read: func(ctx context.Context, u probe.Use) (rounds []int64, _ error) {
			lines, err := book(u, "login", u.Key).Lines(ctx)
			for _, l := range lines {
				if principal, err := u.SignIn(ctx, person(l.Round)); err != nil {
					return nil, err
				} else if principal == l.Key {
					rounds = append(rounds, l.Round)
				}
			}

			return rounds, err
		},
	}}
}
