//go:build last_release

package main

import "github.com/martinelli-go/martinelli/cluster/silo"

// The last release has no rules.
var guarded = false

func guard(*silo.Config) {}
