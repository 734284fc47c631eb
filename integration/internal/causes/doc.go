// Package causes is an application that tests whether background work sees the transaction that has caused it.
//
// A [Job] is one such transaction with its work. The transaction writes variables under the job's own key, once. The work then
// looks at them in one way, once, so that a stale result cannot heal. Tests and the simulator ask [Job.Outcome] what it has found.
package causes

//go:generate go tool grainc .
