//go:build martinelli_vendored

package main

// Only the generated main package of "wasmc -worker" imports these packages. No build sets this file's tag, but go mod vendor
// reads the file, and so copies them.
import (
	_ "github.com/martinelli-go/martinelli/cluster/edge/friends"
	_ "github.com/martinelli-go/martinelli/cluster/edge/worker"
)
