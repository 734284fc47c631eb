package wire

import "runtime"

// This file has what a grain learns from the silo that runs it.

// SiloKey is the key under which the context of a turn has the address of its silo, as a string.
type SiloKey struct{}

// DefaultWorkers returns KindOptions.Workers, the number of activations per key and silo, for a stateless worker whose
// //grain:worker has no number. It does not go below 8 on small machines, because an activation is also occupied while it waits
// for a call.
func DefaultWorkers() int { return max(8, runtime.GOMAXPROCS(0)) }
