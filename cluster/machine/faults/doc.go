// Package faults, which is internal, switches safety checks off, to prove that tests notice.
// It is an engine, and not for applications: see docs/stability.md.
//
// The switches work only in a build with the tag faults. The tests of a package set a [Switch] of one state machine, or of its
// host (the code that drives it). The fault injection program chaos calls [Set] for a whole process. The simulator also compares
// the replicas of ledgers, with [WatchSteps].
//
// [Probe] and [Pause] mark rare branches, which the simulator counts and delays. They too exist only in a build with the tag.
package faults
