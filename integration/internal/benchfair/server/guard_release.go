//go:build last_release

package main

import "github.com/martinelli-go/martinelli/cluster/silo"

// The last release has no rules.
const guarded = false

func guard(*silo.Config) {}
