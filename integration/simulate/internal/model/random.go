package model

import (
	"math/rand/v2"
	"time"
)

// The replay runtime seeds the global source of random numbers, so all draws are functions of the seed.

// Pick returns one of the values.
func Pick[T any](values ...T) T { return values[rand.IntN(len(values))] }

// OneIn returns true with a probability of 1/n.
func OneIn(n int) bool { return rand.IntN(n) == 0 }

// UpTo returns a duration from 0 to d.
func UpTo(d time.Duration) time.Duration { return rand.N(d + 1) }
