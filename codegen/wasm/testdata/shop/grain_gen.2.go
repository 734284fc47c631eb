package main

import "github.com/martinelli-go/martinelli/grains"

// Grains stands for what grainc writes for a package with build constraints. It names a process that the page does not run.
func Grains() []grains.Kind { return []grains.Kind{rank.Kind()} }
