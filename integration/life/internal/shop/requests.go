package shop

import (
	"context"
	"fmt"
	"net/http"
	"strings"

	"github.com/martinelli-go/martinelli/integration/life/internal/probe"
)

// twice sends a request and repeats it. Both answers must be as wanted.
func twice(ctx context.Context, u probe.Use, path, key, body, want string) error {
	for range 2 {
		status, answer, err := u.Post(ctx, path, key, body)
		if err != nil {
			return err
		}
		if status >= http.StatusMultipleChoices || strings.TrimSpace(answer) != want {
			return fmt.Errorf("%s: status %d: %s", path, status, answer)
		}
	}

	return nil
}

func requests() []probe.Feature {
	const partner, call = "partner", "call by HTTP"
	keyOf := func(round int64) string { return fmt.Sprint("enter-", round) }
	return []probe.Feature{{
		// Enter would say false if it ran again.
		Name: call, Want: probe.Each, Single: true,
		Write: func(ctx context.Context, u probe.Use) error {
			return twice(ctx, u, "/grains/shop.Account/"+partner+"/Enter", keyOf(u.Round()), fmt.Sprintf(`{"round":%d}`, u.Round()), "true")
		},
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) { return GetAccount(u, partner).Rounds(ctx) },
	}, {
		// A write of Secrets never runs, and its refusal reports whether the key is taken.
		Name: "idempotency key", Of: call, Want: probe.Each, Single: true,
		Read: func(ctx context.Context, u probe.Use) (taken []int64, _ error) {
			for _, round := range u.Rounds {
				switch status, answer, err := u.Post(ctx, "/variables/secrets/"+partner, keyOf(round), `{"add":[1]}`); {
				case err != nil:
					return nil, err
				case status == http.StatusUnprocessableEntity:
					taken = append(taken, round)
				case status != http.StatusForbidden:
					return nil, fmt.Errorf("status %d: %s", status, answer)
				}
			}

			return taken, nil
		},
	}, {
		Name: "increment by HTTP", Want: probe.Sum, Lags: true, Single: true,
		Write: func(ctx context.Context, u probe.Use) error {
			return twice(ctx, u, "/variables/steps/"+partner, fmt.Sprint("step-", u.Round()), fmt.Sprintf(`{"increment":%d}`, u.Round()), "")
		},
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) {
			return probe.One(Steps.At(u, partner).Value(ctx))
		},
	}}
}
