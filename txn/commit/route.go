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

// This file commits and validates blocks in a cluster with several ledgers. A silo's coordinator (txn/host) calls
// Router.Decide. A decision within one ledger is sent there as it is. Any other is divided into shares, and commits in two
// phases: the participants prepare (vote), and the coordinating ledger, called the home, logs the commit (conclude) or an
// abort. The caller then sends Finish to the participants. If the router dies, recover.go completes its work.

// Request is what is asked of the leader of one ledger: to append Commands as one entry, or else to validate Reads and Checks.
type Request struct {
	Ledger   int
	Commands []Command
	Reads    []Read
	Checks   []Check
	Cut      bool // the leader shall keep the current values of Reads: see [Ledger.Cut]
}

// Reply answers a Request.
type Reply struct {
	Results []Result // one for each command
	Stale   []Read
	Since   Since
	Absence Absence // of the Reads
	Cut     Moment  // of a Request with Cut
	// Err is a wire.ErrUnknown if the entry may have been appended. After any other it was not.
	Err error
}

// Logs is how a [Router] reaches the ledgers, and all that it knows of time.
type Logs interface {
	// Ask sends requests at once, and returns their replies in order. It gives up after a few seconds.
	Ask(requests ...Request) []Reply
	// Pause waits before something is tried again, the longer the more tries there were: about a second for twelve. It
	// returns false if the caller's time is over.
	Pause(tries int) bool
}

// Router makes several ledgers answer as one would. It keeps nothing between calls, so it may die at any step.
type Router struct {
	// Ledgers is how many there are beside ledger 0, and Of the number of the one that has the states of a grain.
	Ledgers int
	Of      func(grain wire.ID) int
	// Whole says that this ledger has the grain's saved states, journals and reminders too. Otherwise ledger 0 has them.
	Whole bool
	// Zero is a replica of ledger 0. It may lag.
	Zero *Ledger
	// Counts says that all silos know [TallyFormat].
	Counts bool
	// Hashes says that all silos know [TallyHashFormat].
	Hashes bool

	faults routeFaults
}

// routeFaults switch safety checks off, for the tests that prove that the checkers notice.
type routeFaults struct {
	validateOnce mutations.Switch // reads in several ledgers are validated in one round
	cutOnce      mutations.Switch // a cut of several ledgers is taken in one round
	askHomeOnly  mutations.Switch // an inquiry records its abort in ledger 0 alone
	presumeAbort mutations.Switch // an overdue prepare is aborted without asking its home
	noRecovery   mutations.Switch
	noSums       mutations.Switch // an attempt's name alone says what a prepare belongs to
}

// LedgerOf is the ledger of a state that blocks read and write. The records of silos are in ledger 0, except for claims.
func (r Router) LedgerOf(k StateKey) int {
	switch {
	case r.Whole && k.State == SlotState:
		return r.ledgerOfClaim(k)
	case !OfApplication(k.State), !r.Whole && k.State >= wire.ReminderState:
		return 0
	}

	return r.Of(k.Grain)
}

// IsSave says whether a decision reads the claim of a slot. Its other states are then those that grains save, which are in
// the ledger of the claim, and which no lock protects.
func (d Decision) IsSave() bool {
	return slices.ContainsFunc(d.Reads, func(r Read) bool { return r.Key.State == SlotState })
}

// Spans says whether a decision concerns more than one ledger.
func (r Router) Spans(d Decision) bool { return r.spans(d, r.home(d)) }

func (r Router) spans(d Decision, home int) bool {
	// Without Whole, ledger 0 has the claims and all that grains save, whatever LedgerOf says of the other states.
	if !r.Whole && d.IsSave() {
		return false
	}
	return slices.ContainsFunc(d.Reads, func(x Read) bool { return r.LedgerOf(x.Key) != home }) ||
		slices.ContainsFunc(d.Writes, func(x Write) bool { return r.LedgerOf(x.Key) != home })
}

// home is the ledger that decides. That is ledger 0 if it takes part at all: an operation on a variable may be refused when
// it is applied, and silos read ledger 0 without regard to prepares.
func (r Router) home(d Decision) int {
	switch {
	case len(d.Ops)+len(d.Checks) > 0 || slices.ContainsFunc(d.Reads, func(x Read) bool { return r.LedgerOf(x.Key) == 0 }):
		return 0
	case len(d.Writes) > 0:
		return r.LedgerOf(d.Writes[0].Key)
	case len(d.Reads) > 0:
		return r.LedgerOf(d.Reads[0].Key)
	}

	// A block without reads and writes needs only its outcome recorded. Such blocks are spread over the ledgers after ledger
	// 0.
	return 1 + int((d.Attempt.ID.Client+d.Attempt.ID.Seq)%uint64(r.Ledgers))
}

// divide returns the command for the home, and the prepares of the other ledgers.
func (r Router) divide(d Decision, home int, sum Sum, beside []Command) (Command, []Request) {
	if !r.spans(d, home) {
		return d, nil
	}

	own := d
	own.Reads = nil
	own.Writes = nil

	shares := map[int]*Decision{home: &own}
	share := func(k StateKey) *Decision {
		n := r.LedgerOf(k)
		if shares[n] == nil {
			shares[n] = &Decision{Attempt: d.Attempt}
		}
		return shares[n]
	}

	for _, x := range d.Reads {
		s := share(x.Key)
		s.Reads = append(s.Reads, x)
	}

	for _, x := range d.Writes {
		s := share(x.Key)
		s.Writes = append(s.Writes, x)
	}

	delete(shares, home)
	c := Conclude{Share: own, Sum: sum, Participants: slices.Sorted(maps.Keys(shares)), Counted: r.Counts, Hashed: r.Hashes}
	prepares := make([]Request, len(c.Participants))
	for i, n := range c.Participants {
		prepares[i] = request(n, append([]Command{Prepare{Share: *shares[n], Home: home, Sum: sum}}, beside...)...)
	}

	return c, prepares
}

func request(ledger int, cmds ...Command) Request { return Request{Ledger: ledger, Commands: cmds} }

// Decide submits a decision to its ledgers, and returns what a single ledger would answer. The commands in beside are added
// to its entries. The caller sends the requests in finish afterwards, once. Recovery makes up for those that are lost. The
// errors are those of a [Reply].
func (r Router) Decide(logs Logs, d Decision, beside ...Command) (_ Result, finish []Request, err error) {
	switch live, err := r.isLive(logs, d.Attempt.ID.Client); {
	case err != nil:
		return Result{}, nil, err
	case !live:
		return Result{Code: Forgotten, Attempt: d.Attempt}, nil, nil
	}

	x := decideCall{logs: logs, attempt: d.Attempt, home: r.home(d)}
	if r.spans(d, x.home) && !r.faults.noSums.On() {
		x.sum = sha256.Sum256(d.body(nil))
	}

	// If the client of the call has ended, no outcome of the call is kept, and the block commits by itself.
	if !d.Call.IsZero() {
		switch live, err := r.isLive(logs, d.Call.ID.Client); {
		case err != nil:
			return Result{}, nil, err
		case !live:
			d.Call = Attempt{}
		}
	}

	decision, prepares := r.divide(d, x.home, x.sum, beside)
	var result Result
	if against, err := x.vote(prepares); against != nil || err != nil {
		result, err = x.abort(against, err)
		return r.ended(&x, prepares, result, err)
	}

	result, err = x.conclude(append([]Command{decision}, beside...))
	return r.ended(&x, prepares, result, err)
}

// ended completes Decide. If the home has answered for good, it makes a Finish for each participant. If an inquiry has
// aborted the block at its home, it asks all ledgers whether another attempt has committed.
func (r Router) ended(x *decideCall, prepares []Request, result Result, err error) (_ Result, finish []Request, _ error) {
	if x.decided {
		outcome := Finish{Attempt: x.attempt, Sum: x.sum, Commit: result.Decided, Counted: result.Counted, Hashed: result.Hashed}
		for _, p := range prepares {
			finish = append(finish, request(p.Ledger, outcome))
		}
	}

	if err == nil && result.Code == Refused && result.Attempt == (Attempt{ID: x.attempt.ID, N: AllAttempts}) {
		// Somebody has asked for the outcome. A retry of the call may have committed in another ledger before that.
		switch all, failed := r.abortAll(x.logs, Abort{Attempt: result.Attempt}); {
		case failed != nil:
			err = unknown(failed)
		case all.Code == Committed:
			result = all
			result.Code = AlreadyCommitted
		case all.Code != Aborted: // that ledger has forgotten it
			result = all
		}
	}

	if err == nil && result.Code == Forgotten && x.unsure {
		err = unknown(ErrClientGone)
	}

	result.Decided = false
	result.Counted = false
	result.Hashed = false

	return result, finish, err
}

// unknown and notExecuted keep the text of a cause, but not what it says of the fate of another entry.
func unknown(cause error) error     { return fmt.Errorf("%v: %w", cause, wire.ErrUnknown) }
func notExecuted(cause error) error { return fmt.Errorf("%v: %w", cause, wire.ErrNotExecuted) }

// isLive says whether ledger 0 knows a client number. It is asked only if the replica has not heard of the number yet.
func (r Router) isLive(logs Logs, number uint64) (bool, error) {
	if live, sure := r.Zero.Knows(number); sure {
		return live, nil
	}

	reply := askUntilAnswered(logs, request(0, Confirm{Client: number}))[0]
	if reply.Err != nil {
		return false, notExecuted(reply.Err)
	}

	return reply.Results[0].Code == Done, nil
}

// isRetryable says whether a request that failed may go better the next time.
func isRetryable(err error) bool {
	return errors.Is(err, wire.ErrUnknown) || errors.Is(err, wire.ErrNotExecuted)
}

// askUntilAnswered repeats requests until they are answered, or the time is over.
func askUntilAnswered(logs Logs, requests ...Request) []Reply {
	replies := logs.Ask(requests...)
	for i := range replies {
		for tries := 1; isRetryable(replies[i].Err) && logs.Pause(tries); tries++ {
			replies[i] = logs.Ask(requests[i])[0]
		}
	}

	return replies
}

// decideCall is one call of Decide.
type decideCall struct {
	logs    Logs
	attempt Attempt
	home    int
	sum     Sum
	unsure  bool // the home may have applied a decision whose answer was lost
	decided bool // the home has answered for good
}

// vote has all participants prepare, and repeats the prepares that are held or unanswered. It returns nil, nil if all have
// voted to commit. Of several votes against, one that is no Conflict wins, and Conflicts add up their stale reads. If a
// prepare was not executed, or stays held or unanswered for too long, that counts as a Conflict, so the block may run again.
func (x *decideCall) vote(prepares []Request) (against *Result, err error) {
	for tries := 1; len(prepares) > 0; tries++ {
		var again []Request
		for i, reply := range x.logs.Ask(prepares...) {
			switch {
			case errors.Is(reply.Err, wire.ErrUnknown) || reply.Err == nil && reply.Results[0].Code == Held:
				again = append(again, prepares[i])
			case reply.Err != nil:
				err = reply.Err
			case reply.Results[0].Code == Done: // a vote to commit
			case against == nil || against.Code == Conflict && reply.Results[0].Code != Conflict:
				against = &reply.Results[0]
			case against.Code == Conflict:
				against.Stale = append(against.Stale, reply.Results[0].Stale...)
			}
		}

		if against != nil {
			slices.SortFunc(against.Stale, func(a, b Read) int { return a.Key.Compare(b.Key) })
			return against, nil
		}

		if err != nil && !isRetryable(err) {
			return nil, err
		}
		if err != nil || len(again) > 0 && (tries >= tuning.Get().MaxHeld || !x.logs.Pause(tries)) {
			return &Result{Code: Conflict, Attempt: x.attempt}, nil
		}

		prepares = again
	}

	return nil, nil
}

// conclude sends the decision to the home until it is answered. A second copy gets the answer of the first.
func (x *decideCall) conclude(cmds []Command) (Result, error) {
	for tries := 1; ; tries++ {
		reply := x.logs.Ask(request(x.home, cmds...))[0]
		x.unsure = x.unsure || errors.Is(reply.Err, wire.ErrUnknown)

		switch {
		case reply.Err == nil && reply.Results[0].Code != Held:
			x.decided = true
			return reply.Results[0], nil
		case reply.Err == nil && (tries >= tuning.Get().MaxHeld || !x.logs.Pause(tries)):
			return x.abort(&Result{Code: Conflict, Attempt: x.attempt}, nil)
		case reply.Err == nil: // Held, and the pause is over: send it again
		case !isRetryable(reply.Err):
			return x.abort(nil, reply.Err)
		case !x.logs.Pause(tries):
			return Result{}, x.failure(reply.Err)
		}
	}
}

// abort has the home log an abort, because of the vote against or the error cause. Participants only hear of an abort that
// the home has logged. The home may answer that the block has committed after all.
func (x *decideCall) abort(against *Result, cause error) (Result, error) {
	reply := askUntilAnswered(x.logs, request(x.home, Abort{Attempt: x.attempt, Sum: x.sum}))[0]
	if reply.Err != nil {
		return Result{}, x.failure(cmp.Or(cause, reply.Err))
	}

	x.decided = true
	r := reply.Results[0]
	switch {
	case r.Code == Committed:
		r.Code = AlreadyCommitted
	case r.Code != Aborted: // Forgotten or Invalid: pass it on
	case r.Attempt != x.attempt: // later attempts were aborted before, as by an inquiry
		r.Code = Refused
	case against == nil:
		return Result{}, cause
	default:
		// This attempt is surely aborted, so the vote is the answer. If that says the same attempt has committed at a
		// participant, the id was used for two blocks.
		x.unsure = false
		r = *against
		if r.Code == AlreadyCommitted && r.Attempt == x.attempt {
			r = invalid("another block has committed under the name of this one")
		}
	}

	return r, nil
}

// failure is the error of a block whose home has not answered.
func (x *decideCall) failure(cause error) error {
	switch {
	case x.unsure:
		return unknown(cause)
	case isRetryable(cause):
		return notExecuted(cause)
	}

	return cause
}

// Validate returns those of reads that are stale, and whether checks hold. If all is well, there was one moment during the call at which all were
// committed and current. In several ledgers that takes two rounds: a version may commit in one ledger after another
// ledger has answered. The first round shows that all have committed, and the second that none was replaced until then.
// An absent state counts as stale if it may have been made and deleted between the two.
func (r Router) Validate(logs Logs, reads []Read, checks []Check) (stale []Read, since Since, err error) {
	requests := r.questions(reads, checks)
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

			// Absence tells whether a state that was absent in both rounds may have been deleted in between. If so, all
			// reads of absent states in this ledger count as stale.
			if first != nil && len(reply.Stale) == 0 && !reply.Absence.lastsSince(first[i].Absence) {
				reply.Stale = slices.DeleteFunc(slices.Clone(requests[i].Reads), func(x Read) bool { return !x.Version.IsZero() })
			}

			stale = append(stale, reply.Stale...)
		}

		first = replies
	}

	slices.SortFunc(stale, func(a, b Read) int { return a.Key.Compare(b.Key) })
	return stale, since, nil
}

// questions makes one validation request for each ledger that has some of reads, by ledger number. Checks go to ledger 0.
func (r Router) questions(reads []Read, checks []Check) (requests []Request) {
	by := map[int][]Read{}
	if len(checks) > 0 {
		by[0] = nil
	}

	for _, x := range reads {
		n := r.LedgerOf(x.Key)
		by[n] = append(by[n], x)
	}

	for _, n := range slices.Sorted(maps.Keys(by)) {
		requests = append(requests, Request{Ledger: n, Reads: by[n]})
	}

	if len(checks) > 0 {
		requests[0].Checks = checks
	}

	return requests
}
