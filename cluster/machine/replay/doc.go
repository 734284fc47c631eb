// Package replay, which is internal, makes a test under testing/synctest deterministic: the same seed gives the same
// order of goroutines, of map iterations, of select cases and of timers, and the same random numbers. It is an engine
// for the simulator and for "martinelli test". Applications use graintest.Explore.
//
// A driver builds the test binary with [Build], and starts one process per seed with [Command]. In that process, the test
// calls [Test] in place of synctest.Test.
//
// Build links the binary with a patched copy of Go's runtime, which internal/patch explains. It changes neither the Go
// installation nor any other build. The patched runtime runs one goroutine at a time and collects no garbage.
// Its simulated clock also advances while a goroutine waits for a mutex, so that code may sleep with a lock held,
// as it does on a slow disk.
//
// A seed's run is reproducible with the same code, build flags and kind of machine. It does not depend on the machine's load and
// time zone, nor on the size of the environment and the arguments. The test may use files below os.TempDir. If it resolves
// symbolic links there, as an incremental backup does, a replay needs the same TMPDIR. It must not use sockets, other processes,
// or goroutines that run outside the synctest bubble. Any additional allocation changes the scheduling of the rest of the run, so
// a test with optional output must format that output in either case.
package replay
