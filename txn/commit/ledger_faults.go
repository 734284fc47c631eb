package commit

import mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"

// faults turns off safety checks of transactions, for the tests that prove that the checkers detect the resulting bugs.
type faults struct {
	skipVersions       mutations.Switch
	skipChecks         mutations.Switch
	sameVersion        func(key StateKey, current, read Attempt) bool // replaces the comparison of versions
	skipAbortRecord    mutations.Switch                               // Inquire answers without recording the abort
	waitForOneSilo     mutations.Switch                               // the outbox waits for one silo instead of all
	ignoreRecentDeltas mutations.Switch                               // operations observe only what their replica had

	commitTwice             mutations.Switch // an attempt may commit after another attempt of its transaction has
	ignoreReadLocks         mutations.Switch // a single-ledger transaction overwrites what a prepared transaction has only read
	validateIgnoresPrepares mutations.Switch // Validate ignores prepares
	cutIgnoresPrepares      mutations.Switch // Cut ignores prepares
	ignoreDeletions         mutations.Switch // Router.Validate ignores deletions between its two rounds: see deletionWatermarks
	forgetDecisions         mutations.Switch // a coordinating ledger keeps a commit no longer than other outcomes
}
