package commit

// Recall reports what a ledger remembers of an attempt, and records nothing. The answer is one of these:
//
//	Committed  the ledger has committed the attempt, alone or as its home
//	Held       it has a prepare of the attempt
//	Refused    the attempt has ended here in another way. A participant that has finished a commit says so too
//	Forgotten  it no longer knows
//	Done       it has never heard of the attempt
func Recall(l *Ledger, a Attempt) Code {
	l.mu.RLock()
	defer l.mu.RUnlock()

	_, isDecided := l.decider.spans.decided[a]
	client, isLive := l.outcomes.clients.get(a.ID.Client)
	outcome, _ := l.outcomes.kept.get(a.ID)

	switch {
	case isDecided, outcome.committed && outcome.n == a.N:
		return Committed
	case l.decider.spans.prepared[a] != nil:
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
