//go:build !last_release

package main

import (
	"context"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/rules"
	"github.com/martinelli-go/martinelli/integration/sessions"
)

var guarded = true

// guard lets the owner call one method of its desks, and nothing else.
func guard(c *silo.Config) {
	c.Rules = []rules.Rule{rules.Call(sessions.GetDesk, sessions.Desk.Echo, func(_ context.Context, r rules.Request[int64]) (bool, error) {
		return r.Principal == owner && r.Key < callers, nil
	})}
}
