//go:build !martinelli_page

package commit

import "cmp"

// This file asks for a transaction's outcome in a cluster with several ledgers. The answer Aborted must mean that no ledger can
// commit the transaction any more. The steps are:
//
//  1. Peek at all ledgers, which records nothing. If any ledger has a commit or has forgotten the id, that is the answer.
//     Otherwise each ledger answers Done, with its highest sequence number of the client as After.
//  2. Choose the last attempt to abort (lastAborted): q.N, or all attempts if q.N is 0. With q.Past, a new coordinator takes over
//     the transaction, and ledger 0 chooses, so that no two coordinators get the same attempt numbers.
//  3. Have all ledgers record that abort. A ledger may answer Committed instead, for a decision that has arrived since step 1.
//  4. If a ledger had already aborted all attempts, record that in all ledgers too.
//
// With Parts set, a call counts as committed if any transaction that it caused has committed. This applies to inquiries
// about all attempts.

// Inquire returns the result that a single ledger would return. The caller does not know which ledger coordinates a transaction,
// and each attempt and each transaction of a call may have a different one. So every ledger records the abort before the answer is
// Aborted.
func (r Router) Inquire(logs Logs, q Inquire) (Result, error) {
	includeCaused := q.N == 0

	// Peek first, so that an inquiry about a committed call aborts nothing: the call may have more transactions to run.
	peeks := logs.Ask(r.toAll(Peek{ID: q.ID, Parts: includeCaused})...)
	live, _ := r.Zero.Knows(q.ID.Client)
	var highest uint64
	for n := range peeks {
		// Once the client is known to be live, a commit is returned without waiting for ledgers that have not answered. A
		// coordinator that takes over needs the reply, which may be in another ledger.
		if known, ok := committedOf(peeks); ok && live && (known.HasReply || q.Past == 0) {
			return known, nil
		}

		if isRetryable(peeks[n].Err) {
			peeks[n] = askUntilAnswered(logs, request(n, Peek{ID: q.ID, Parts: includeCaused}))[0]
		}

		if peeks[n].Err != nil {
			return Result{}, unknown(peeks[n].Err)
		}

		a := peeks[n].Results[0]
		if n == 0 && a.Code == Forgotten { // other ledgers may forget it only later, and the number's owner is now unknown
			return a, nil
		}

		live = true
		highest = max(highest, a.After)
	}

	if a := combine(peeks); a.Code != Done {
		return a, nil
	}
	if q.ID.Seq > highest+uint64(r.Zero.config.Window) {
		return invalid("the sequence is too far ahead of its client's"), nil // its record would evict live records
	}

	lastAborted := Attempt{ID: q.ID, N: cmp.Or(q.N, AllAttempts)}
	if q.Past > 0 { // ledger 0 assigns the attempt numbers; the Abort makes it accept a sequence number that is far ahead of those it has seen
		reply := askUntilAnswered(logs, request(0, Abort{Attempt: Attempt{ID: q.ID, N: 1}, Parts: includeCaused}, q))[0]
		if reply.Err != nil {
			return Result{}, unknown(reply.Err)
		}
		if reply.Results[1].Code != Aborted {
			return reply.Results[1], nil
		}

		lastAborted = reply.Results[1].Attempt
	}

	a, err := r.abortAll(logs, Abort{Attempt: lastAborted, Parts: includeCaused || lastAborted.N == AllAttempts && q.Past > 0})
	switch {
	case err != nil || a.Code != Aborted || a.Attempt == lastAborted: // this result is final
	case a.Attempt.N == AllAttempts: // another inquiry has reached only some ledgers, and may have been told Committed
		a, err = r.abortAll(logs, Abort{Attempt: a.Attempt, Parts: includeCaused || q.Past > 0})
	case q.Past > 0: // the attempts after the later abort belong to a coordinator that has taken over the transaction since
		a.Attempt = lastAborted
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

// abortAll makes every ledger record an abort.
func (r Router) abortAll(logs Logs, c Abort) (Result, error) {
	requests := r.toAll(c)
	if r.faults.askLedgerZeroOnly.On() {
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

// committedOf finds a result with the code Committed, and prefers one that contains the transaction's reply.
func committedOf(replies []Reply) (found Result, ok bool) {
	for _, reply := range replies {
		if reply.Err == nil && reply.Results[0].Code == Committed && !found.HasReply {
			found = reply.Results[0]
			ok = true
		}
	}

	return found, ok
}

// combine merges the results of all ledgers into one. If any ledger has forgotten the transaction, it may have committed there.
func combine(replies []Reply) Result {
	if found, ok := committedOf(replies); ok {
		return found
	}

	combined := replies[0].Results[0]
	for _, reply := range replies {
		a := reply.Results[0]
		if a.Code != Aborted && a.Code != Done {
			return a
		}
		combined.Attempt.N = max(combined.Attempt.N, a.Attempt.N)
	}

	return combined
}
