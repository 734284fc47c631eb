package commit

// Recall returns what a ledger remembers about an attempt, and records nothing. The result is one of these codes:
//
//	Committed  the ledger has committed the attempt, either alone or as the coordinating ledger of a two-phase commit
//	Held       the ledger has voted to commit the attempt ([Prepare]), and awaits the outcome
//	Refused    the attempt has ended here in another way, which includes a commit that was finished as a participant
//	Forgotten  the ledger no longer knows
//	Done       the ledger has never seen the attempt
func Recall(l *Ledger, a Attempt) Code {
	l.mu.RLock()
	defer l.mu.RUnlock()

	_, isDecided := l.decider.twoPhase.decided[a]
	client, isLive := l.outcomes.clients.get(a.ID.Client)
	outcome, _ := l.outcomes.byID.get(a.ID)

	switch {
	case isDecided, outcome.committed && outcome.n == a.N:
		return Committed
	case l.decider.twoPhase.prepared[a] != nil:
		return Held
	case a.ID.Client >= l.outcomes.nextClient:
		return Done
	case !isLive, a.ID.Seq <= client.horizon:
		return Forgotten
	case outcome.committed, outcome.n >= a.N:
		return Refused
	}

	return Done
}
