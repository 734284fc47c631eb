//go:build !wasm

// Package order sorts slices. Each element type gets its own copy of slices.SortFunc, which adds 25 kB to a program in
// WebAssembly. There, all types share one sort.
package order

import "slices"

// By is slices.SortFunc.
func By[E any](s []E, compare func(a, b E) int) { slices.SortFunc(s, compare) }

// StableBy is slices.SortStableFunc.
func StableBy[E any](s []E, compare func(a, b E) int) { slices.SortStableFunc(s, compare) }
