//go:build !martinelli_page

package commit

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"

	mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file commits and validates transactions in a cluster with several ledgers. A silo's coordinator (txn/host) calls
// Router.Decide. A decision that concerns one ledger is sent there unchanged. Any other decision is split into one branch per
// ledger, and commits in two phases: the participants prepare (vote), and the coordinating ledger logs the commit (conclude) or
// an abort. The caller then sends Finish to the participants. If the router crashes, twophase_recovery.go completes its work.

// Request asks the leader of one ledger either to append Commands as one entry, or to validate Reads and Checks.
type Request struct {
	Ledger   int
	Commands []Command
	Reads    []Read
	Checks   []Check
	Cut      bool // asks the leader to retain the current values of Reads: see [Ledger.Cut]
}

// Reply answers a Request.
type Reply struct {
	Results []Result // one for each command
	Stale   []Read
	Since   Since
	Absence Absence // for the Reads
	Cut     Moment  // for a Request with Cut
	// Err is a wire.ErrUnknown if the entry may have been appended. After any other error, it was not appended.
	Err error
}

// Logs is the interface through which a [Router] reaches the ledgers. It is also the router's only source of time.
type Logs interface {
	// Ask sends requests concurrently, and returns their replies in order. It gives up after a few seconds.
	Ask(requests ...Request) []Reply
	// Pause backs off before a retry. The delay grows with the number of attempts so far, and twelve attempts take about a second
	// in total. It returns false if the caller's deadline has passed.
	Pause(attempts int) bool
}

// Router makes several ledgers behave like a single one. It keeps no state between calls, so it may crash at any step.
type Router struct {
	// Ledgers is the number of ledgers in addition to ledger 0. Of returns the number of the ledger that stores a grain's states.
	Ledgers int
	Of      func(grain wire.ID) int
	// Whole is set if the ledger that Of returns for a grain also stores its saved states (those written outside of
	// transactions), journals and reminders. Otherwise ledger 0 stores them.
	Whole bool
	// Zero is a replica of ledger 0. It may lag.
	Zero *Ledger
	// Counts is set if all silos support [TallyFormat].
	Counts bool
	// Hashes is set if all silos support [TallyHashFormat].
	Hashes bool

	faults routeFaults
}

// routeFaults turns off safety checks, for the tests that prove that the checkers detect the resulting bugs.
type routeFaults struct {
	validateOnce      mutations.Switch // reads in several ledgers are validated in one round
	cutOnce           mutations.Switch // a snapshot read (Cut) of several ledgers is taken in one round
	askLedgerZeroOnly mutations.Switch // an inquiry records its abort only in ledger 0
	presumeAbort      mutations.Switch // an overdue prepare is aborted without asking its coordinating ledger
	noRecovery        mutations.Switch
	noSums            mutations.Switch // a prepare is matched to its transaction by the attempt alone
}

// LedgerOf returns the ledger of a state that transactions read and write. System records are in ledger 0, except for slot claims,
// which record the silo that may save the grains of a slot ([ClaimOf]).
func (r Router) LedgerOf(k StateKey) int {
	switch {
	case r.Whole && k.State == SlotState:
		return r.ledgerOfClaim(k)
	case !OfApplication(k.State), !r.Whole && k.State >= wire.ReminderState:
		return 0
	}

	return r.Of(k.Grain)
}

// IsSave reports whether a decision reads the claim of a slot. Its other states are then states that grains save, which are in
// the ledger of the claim and are not protected by any lock.
func (d Decision) IsSave() bool {
	return slices.ContainsFunc(d.Reads, func(r Read) bool { return r.Key.State == SlotState })
}

// Spans reports whether a decision concerns more than one ledger.
func (r Router) Spans(d Decision) bool { return r.twoPhase(d, r.coordinatingLedger(d)) }

// twoPhase reports whether a decision requires two-phase commit, because it concerns a ledger other than the coordinating one.
func (r Router) twoPhase(d Decision, coordinating int) bool {
	// Without Whole, ledger 0 stores the claims and all states that grains save, regardless of what LedgerOf returns for those
	// states.
	if !r.Whole && d.IsSave() {
		return false
	}
	return slices.ContainsFunc(d.Reads, func(x Read) bool { return r.LedgerOf(x.Key) != coordinating }) ||
		slices.ContainsFunc(d.Writes, func(x Write) bool { return r.LedgerOf(x.Key) != coordinating })
}

// coordinatingLedger returns the ledger that decides the transaction. That is ledger 0 if it takes part at all, because an
// operation on a variable may be refused when it is applied, and because silos read ledger 0 without regard to prepares.
func (r Router) coordinatingLedger(d Decision) int {
	switch {
	case len(d.Ops)+len(d.Checks) > 0 || slices.ContainsFunc(d.Reads, func(x Read) bool { return r.LedgerOf(x.Key) == 0 }):
		return 0
	case len(d.Writes) > 0:
		return r.LedgerOf(d.Writes[0].Key)
	case len(d.Reads) > 0:
		return r.LedgerOf(d.Reads[0].Key)
	}

	// A transaction without reads and writes only needs its outcome recorded. Such transactions are spread over ledgers 1 and up.
	return 1 + int((d.Attempt.ID.Client+d.Attempt.ID.Seq)%uint64(r.Ledgers))
}

// split returns the command for the coordinating ledger, and the prepare requests for the other ledgers.
func (r Router) split(d Decision, coordinating int, sum Sum, extra []Command) (Command, []Request) {
	if !r.twoPhase(d, coordinating) {
		return d, nil
	}

	coordinatingBranch := d
	coordinatingBranch.Reads = nil
	coordinatingBranch.Writes = nil

	branches := map[int]*Decision{coordinating: &coordinatingBranch}
	branchOf := func(k StateKey) *Decision {
		n := r.LedgerOf(k)
		if branches[n] == nil {
			branches[n] = &Decision{Attempt: d.Attempt}
		}
		return branches[n]
	}

	for _, x := range d.Reads {
		s := branchOf(x.Key)
		s.Reads = append(s.Reads, x)
	}

	for _, x := range d.Writes {
		s := branchOf(x.Key)
		s.Writes = append(s.Writes, x)
	}

	delete(branches, coordinating)
	c := Conclude{Share: coordinatingBranch, Sum: sum, Participants: slices.Sorted(maps.Keys(branches)), Counted: r.Counts, Hashed: r.Hashes}
	prepares := make([]Request, len(c.Participants))
	for i, n := range c.Participants {
		prepares[i] = request(n, append([]Command{Prepare{Share: *branches[n], Home: coordinating, Sum: sum}}, extra...)...)
	}

	return c, prepares
}

func request(ledger int, cmds ...Command) Request { return Request{Ledger: ledger, Commands: cmds} }

// Decide submits a decision to its ledgers, and returns the result that a single ledger would return. The commands in extra are
// added to its entries. Afterwards, the caller sends the requests in finish once. Recovery makes up for any that are lost. The
// errors are those of a [Reply].
func (r Router) Decide(logs Logs, d Decision, extra ...Command) (_ Result, finish []Request, err error) {
	switch live, err := r.isLive(logs, d.Attempt.ID.Client); {
	case err != nil:
		return Result{}, nil, err
	case !live:
		return Result{Code: Forgotten, Attempt: d.Attempt}, nil, nil
	}

	x := decideCall{logs: logs, attempt: d.Attempt, coordinating: r.coordinatingLedger(d)}
	if r.twoPhase(d, x.coordinating) && !r.faults.noSums.On() {
		x.sum = sha256.Sum256(d.body(nil))
	}

	// If the call's client has ended, no outcome of the call is kept, and the transaction commits independently of the call.
	if !d.Call.IsZero() {
		switch live, err := r.isLive(logs, d.Call.ID.Client); {
		case err != nil:
			return Result{}, nil, err
		case !live:
			d.Call = Attempt{}
		}
	}

	decision, prepares := r.split(d, x.coordinating, x.sum, extra)
	var result Result
	if abortVote, err := x.vote(prepares); abortVote != nil || err != nil {
		result, err = x.abort(abortVote, err)
		return r.completeDecision(&x, prepares, result, err)
	}

	result, err = x.conclude(append([]Command{decision}, extra...))
	return r.completeDecision(&x, prepares, result, err)
}

// completeDecision is the last step of Decide. If the coordinating ledger has given a final answer, it creates a Finish for each
// participant. If an inquiry has aborted the transaction at its coordinating ledger, it asks all ledgers whether another attempt
// has committed.
func (r Router) completeDecision(x *decideCall, prepares []Request, result Result, err error) (_ Result, finish []Request, _ error) {
	if x.decided {
		outcome := Finish{Attempt: x.attempt, Sum: x.sum, Commit: result.Decided, Counted: result.Counted, Hashed: result.Hashed}
		for _, p := range prepares {
			finish = append(finish, request(p.Ledger, outcome))
		}
	}

	if err == nil && result.Code == Refused && result.Attempt == (Attempt{ID: x.attempt.ID, N: AllAttempts}) {
		// Somebody has asked for the outcome. A retry of the call may have committed in another ledger before that.
		switch combined, abortErr := r.abortAll(x.logs, Abort{Attempt: result.Attempt}); {
		case abortErr != nil:
			err = unknown(abortErr)
		case combined.Code == Committed:
			result = combined
			result.Code = AlreadyCommitted
		case combined.Code != Aborted: // some ledger has forgotten the transaction
			result = combined
		}
	}

	if err == nil && result.Code == Forgotten && x.answerLost {
		err = unknown(ErrClientGone)
	}

	result.Decided = false
	result.Counted = false
	result.Hashed = false

	return result, finish, err
}

// unknown and notExecuted keep the text of cause but do not wrap it, because cause may describe the outcome of a different entry.
func unknown(cause error) error     { return fmt.Errorf("%v: %w", cause, wire.ErrUnknown) }
func notExecuted(cause error) error { return fmt.Errorf("%v: %w", cause, wire.ErrNotExecuted) }

// isLive reports whether ledger 0 knows a client number. It sends a request only if the local replica has not seen the number
// yet.
func (r Router) isLive(logs Logs, number uint64) (bool, error) {
	if live, isCertain := r.Zero.Knows(number); isCertain {
		return live, nil
	}

	reply := askUntilAnswered(logs, request(0, Confirm{Client: number}))[0]
	if reply.Err != nil {
		return false, notExecuted(reply.Err)
	}

	return reply.Results[0].Code == Done, nil
}

// isRetryable reports whether a failed request may succeed when it is retried.
func isRetryable(err error) bool {
	return errors.Is(err, wire.ErrUnknown) || errors.Is(err, wire.ErrNotExecuted)
}

// askUntilAnswered retries requests until they are answered or the deadline has passed.
func askUntilAnswered(logs Logs, requests ...Request) []Reply {
	replies := logs.Ask(requests...)
	for i := range replies {
		for attempts := 1; isRetryable(replies[i].Err) && logs.Pause(attempts); attempts++ {
			replies[i] = logs.Ask(requests[i])[0]
		}
	}

	return replies
}

// decideCall is the state of one call of Decide.
type decideCall struct {
	logs         Logs
	attempt      Attempt
	coordinating int
	sum          Sum
	answerLost   bool // the coordinating ledger may have applied a decision whose answer was lost
	decided      bool // the coordinating ledger has given a final answer
}

// vote asks all participants to prepare, and retries the prepares that are unanswered or have the result [Held]. It returns nil,
// nil if all have voted to commit. Among several votes to abort, one that is not a Conflict takes precedence, and the stale reads
// of Conflicts are combined. A prepare that was not executed, or that stays Held or unanswered for too long, counts as a
// Conflict, so that the transaction may be retried.
func (x *decideCall) vote(prepares []Request) (abortVote *Result, err error) {
	for round := 1; len(prepares) > 0; round++ {
		var retries []Request
		for i, reply := range x.logs.Ask(prepares...) {
			switch {
			case errors.Is(reply.Err, wire.ErrUnknown) || reply.Err == nil && reply.Results[0].Code == Held:
				retries = append(retries, prepares[i])
			case reply.Err != nil:
				err = reply.Err
			case reply.Results[0].Code == Done: // a vote to commit
			case abortVote == nil || abortVote.Code == Conflict && reply.Results[0].Code != Conflict:
				abortVote = &reply.Results[0]
			case abortVote.Code == Conflict:
				abortVote.Stale = append(abortVote.Stale, reply.Results[0].Stale...)
			}
		}

		if abortVote != nil {
			slices.SortFunc(abortVote.Stale, func(a, b Read) int { return a.Key.Compare(b.Key) })
			return abortVote, nil
		}

		if err != nil && !isRetryable(err) {
			return nil, err
		}
		if err != nil || len(retries) > 0 && (round >= tuning.Get().MaxHeld || !x.logs.Pause(round)) {
			return &Result{Code: Conflict, Attempt: x.attempt}, nil
		}

		prepares = retries
	}

	return nil, nil
}

// conclude sends the decision to the coordinating ledger until it is answered. A duplicate gets the same result as the original.
func (x *decideCall) conclude(cmds []Command) (Result, error) {
	for round := 1; ; round++ {
		reply := x.logs.Ask(request(x.coordinating, cmds...))[0]
		x.answerLost = x.answerLost || errors.Is(reply.Err, wire.ErrUnknown)

		switch {
		case reply.Err == nil && reply.Results[0].Code != Held:
			x.decided = true
			return reply.Results[0], nil
		case reply.Err == nil && (round >= tuning.Get().MaxHeld || !x.logs.Pause(round)):
			return x.abort(&Result{Code: Conflict, Attempt: x.attempt}, nil)
		case reply.Err == nil: // Held, and the backoff is over, so send it again
		case !isRetryable(reply.Err):
			return x.abort(nil, reply.Err)
		case !x.logs.Pause(round):
			return Result{}, x.failure(reply.Err)
		}
	}
}

// abort asks the coordinating ledger to log an abort, because of abortVote or the error cause. Participants are told only of an
// abort that the coordinating ledger has logged. The coordinating ledger may answer that the transaction has committed after all.
func (x *decideCall) abort(abortVote *Result, cause error) (Result, error) {
	reply := askUntilAnswered(x.logs, request(x.coordinating, Abort{Attempt: x.attempt, Sum: x.sum}))[0]
	if reply.Err != nil {
		return Result{}, x.failure(cmp.Or(cause, reply.Err))
	}

	x.decided = true
	r := reply.Results[0]
	switch {
	case r.Code == Committed:
		r.Code = AlreadyCommitted
	case r.Code != Aborted: // Forgotten or Invalid: return it unchanged
	case r.Attempt != x.attempt: // later attempts were already aborted, for example by an inquiry
		r.Code = Refused
	case abortVote == nil:
		return Result{}, cause
	default:
		// This attempt is definitely aborted, so the vote is the result. If the vote reports that the same attempt has committed
		// at a participant, the id was used for two transactions.
		x.answerLost = false
		r = *abortVote
		if r.Code == AlreadyCommitted && r.Attempt == x.attempt {
			r = invalid("another transaction has committed with the same id")
		}
	}

	return r, nil
}

// failure returns the error for a transaction whose coordinating ledger has not answered.
func (x *decideCall) failure(cause error) error {
	switch {
	case x.answerLost:
		return unknown(cause)
	case isRetryable(cause):
		return notExecuted(cause)
	}

	return cause
}

// Validate returns the stale reads, and reports whether checks hold. If nothing is stale or changed, there was one moment during
// the call at which all reads were committed and current. With several ledgers this takes two rounds, because a version may
// commit in one ledger after another ledger has answered. The first round shows that all versions have committed, and the second
// that none had been replaced by then. An absent state counts as stale if it may have been created and deleted between the two
// rounds.
func (r Router) Validate(logs Logs, reads []Read, checks []Check) (stale []Read, since Since, err error) {
	requests := r.validationRequests(reads, checks)
	rounds := min(len(requests), 2)
	if r.faults.validateOnce.On() {
		rounds = 1
	}

	var first []Reply
	for ; rounds > 0 && len(stale) == 0 && !since.Changed; rounds-- {
		replies := askUntilAnswered(logs, requests...)
		for i, reply := range replies {
			if reply.Err != nil {
				return nil, Since{}, reply.Err
			}

			if len(requests[i].Checks) > 0 {
				since = reply.Since
			}

			// Absence shows whether a state that was absent in both rounds may have been deleted in between. If so, all reads of
			// absent states in this ledger count as stale.
			if first != nil && len(reply.Stale) == 0 && !reply.Absence.holdsSince(first[i].Absence) {
				reply.Stale = slices.DeleteFunc(slices.Clone(requests[i].Reads), func(x Read) bool { return !x.Version.IsZero() })
			}

			stale = append(stale, reply.Stale...)
		}

		first = replies
	}

	slices.SortFunc(stale, func(a, b Read) int { return a.Key.Compare(b.Key) })
	return stale, since, nil
}

// validationRequests builds one request for each ledger that stores any of reads, ordered by ledger number. Checks go to ledger
// 0.
func (r Router) validationRequests(reads []Read, checks []Check) (requests []Request) {
	byLedger := map[int][]Read{}
	if len(checks) > 0 {
		byLedger[0] = nil
	}

	for _, x := range reads {
		n := r.LedgerOf(x.Key)
		byLedger[n] = append(byLedger[n], x)
	}

	for _, n := range slices.Sorted(maps.Keys(byLedger)) {
		requests = append(requests, Request{Ledger: n, Reads: byLedger[n]})
	}

	if len(checks) > 0 {
		requests[0].Checks = checks
	}

	return requests
}
