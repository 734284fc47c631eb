//go:build !martinelli_page

package commit

import "cmp"

// This file asks for a block's outcome in a cluster with several ledgers. The answer Aborted must mean that no ledger can
// commit the block any more:
//
//  1. Peek at all ledgers, which records nothing. A commit anywhere, or a ledger that has forgotten the id, is the answer.
//     Otherwise each answers Done, with the client's highest sequence there as After.
//  2. Choose the last attempt to abort (through): q.N, or all attempts if that is 0. With q.Past a new coordinator takes the
//     block over, and ledger 0 chooses, so that no two coordinators get the same numbers.
//  3. Have all ledgers record that abort. One may answer Committed instead, for a decision that has arrived since step 1.
//  4. If a ledger had all attempts aborted already, record that in all ledgers too.
//
// With parts, a call counts as committed if a block that is a part of it has. That is for questions about all attempts.

// Inquire returns what one ledger would answer. The asker does not know the home of a block, and each attempt and each
// part of a call may have another. So every ledger records the abort before the answer is Aborted.
func (r Router) Inquire(logs Logs, q Inquire) (Result, error) {
	parts := q.N == 0

	// A question about what has committed aborts nothing: the call may have more parts to run.
	first := logs.Ask(r.toAll(Peek{ID: q.ID, Parts: parts})...)
	live, _ := r.Zero.Knows(q.ID.Client)
	var highest uint64
	for n := range first {
		// A commit is the answer without waiting for ledgers that have not answered, once the client is known to be live. A
		// coordinator that takes over needs the reply, which another ledger may have.
		if known, ok := committedOf(first); ok && live && (known.HasReply || q.Past == 0) {
			return known, nil
		}

		if isRetryable(first[n].Err) {
			first[n] = askUntilAnswered(logs, request(n, Peek{ID: q.ID, Parts: parts}))[0]
		}

		if first[n].Err != nil {
			return Result{}, unknown(first[n].Err)
		}

		a := first[n].Results[0]
		if n == 0 && a.Code == Forgotten { // other ledgers may learn that later, and the number's owner is unknown now
			return a, nil
		}

		live = true
		highest = max(highest, a.After)
	}

	if a := combine(first); a.Code != Done {
		return a, nil
	}
	if q.ID.Seq > highest+uint64(r.Zero.config.Window) {
		return invalid("the sequence is too far ahead of its client's"), nil // its record would push out live ones
	}

	through := Attempt{ID: q.ID, N: cmp.Or(q.N, AllAttempts)}
	if q.Past > 0 { // ledger 0 gives out the names of attempts; the Abort lets it take a sequence that is far ahead there
		reply := askUntilAnswered(logs, request(0, Abort{Attempt: Attempt{ID: q.ID, N: 1}, Parts: parts}, q))[0]
		if reply.Err != nil {
			return Result{}, unknown(reply.Err)
		}
		if reply.Results[1].Code != Aborted {
			return reply.Results[1], nil
		}

		through = reply.Results[1].Attempt
	}

	a, err := r.abortAll(logs, Abort{Attempt: through, Parts: parts || through.N == AllAttempts && q.Past > 0})
	switch {
	case err != nil || a.Code != Aborted || a.Attempt == through: // that is the answer
	case a.Attempt.N == AllAttempts: // another asker has got as far as some ledgers, and may have been told Committed
		a, err = r.abortAll(logs, Abort{Attempt: a.Attempt, Parts: parts || q.Past > 0})
	case q.Past > 0: // the attempts after a later one belong to the coordinator that has taken the block over since
		a.Attempt = through
	}

	return a, err
}

func (r Router) toAll(c Command) []Request {
	requests := make([]Request, 1+r.Ledgers)
	for n := range requests {
		requests[n] = request(n, c)
	}
	return requests
}

// abortAll has every ledger record an abort.
func (r Router) abortAll(logs Logs, c Abort) (Result, error) {
	requests := r.toAll(c)
	if r.faults.askHomeOnly.On() {
		requests = requests[:1]
	}

	replies := askUntilAnswered(logs, requests...)
	for _, reply := range replies {
		if reply.Err != nil {
			return Result{}, unknown(reply.Err)
		}
	}

	return combine(replies), nil
}

// committedOf finds a ledger that has answered Committed, and prefers one with the reply.
func committedOf(replies []Reply) (found Result, ok bool) {
	for _, reply := range replies {
		if reply.Err == nil && reply.Results[0].Code == Committed && !found.HasReply {
			found = reply.Results[0]
			ok = true
		}
	}

	return found, ok
}

// combine makes one answer of those of all ledgers. If one has forgotten, the block may have committed there.
func combine(replies []Reply) Result {
	if found, ok := committedOf(replies); ok {
		return found
	}

	all := replies[0].Results[0]
	for _, reply := range replies {
		a := reply.Results[0]
		if a.Code != Aborted && a.Code != Done {
			return a
		}
		all.Attempt.N = max(all.Attempt.N, a.Attempt.N)
	}

	return all
}
