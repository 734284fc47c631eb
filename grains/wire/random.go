//go:build !js

package wire

import "crypto/rand"

// ReadRandom fills b from the system's source of randomness.
func ReadRandom(b []byte) { _, _ = rand.Read(b) } // it never fails
