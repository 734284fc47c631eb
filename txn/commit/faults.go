package commit

import mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"

// faults switch safety checks of blocks off, for the tests that prove that the checkers notice.
type faults struct {
	skipVersions   mutations.Switch
	skipChecks     mutations.Switch
	sameVersion    func(key StateKey, current, read Attempt) bool // in place of comparing names
	answerUnlogged mutations.Switch                               // Inquire answers without recording
	firstToLog     mutations.Switch                               // the outbox waits for one silo, not for all
	blindOps       mutations.Switch                               // operations observe what their replica had, and no more

	commitTwice     mutations.Switch // an attempt may commit after another of its block has
	freeReads       mutations.Switch // a block within the ledger overwrites what a prepare has only read
	seePastPrepares mutations.Switch // Validate does not look at prepares
	cutPastPrepares mutations.Switch // nor does Cut
	noFloors        mutations.Switch // a state that is absent twice counts as absent in between
	forgetDecisions mutations.Switch // a home keeps a commit no longer than other outcomes
}
