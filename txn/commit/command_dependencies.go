package commit

import "github.com/martinelli-go/martinelli/grains/wire"

// The leader of a ledger calls Dependencies before it appends an entry (see Order in txn/host). Locks are released before a
// decision reaches the leader, so the decision of the next transaction to take those locks may arrive first, and would be refused
// as stale. The leader delays it until the decisions whose versions it has read are in the log. Safety does not depend on this
// delay.
//
// An ordinary Decision is not decoded completely. Only its attempt and its reads are decoded, without copying their kinds and
// keys.

// Dependencies returns how an entry that is not yet in the log depends on other entries. writer is the attempt whose versions the
// entry installs, if any. The versions that the entry has read and that are not current are appended to missing. Only the first
// command is considered. A command that cannot be decoded has no dependencies, and Apply reports its error.
func (l *Ledger) Dependencies(entry []byte, missing []Attempt) (writer Attempt, _ []Attempt) {
	if len(entry) < 2 || Known(entry) != nil {
		return writer, missing
	}

	var first wire.Field
	if _, err := first.Read(entry, 1); vetField(&first, err) != nil {
		return writer, missing
	}

	l.mu.RLock()
	defer l.mu.RUnlock()

	if first.Number != tagDecision {
		return l.states.twoPhaseDependencies(entry, missing)
	}

	var attempt Attempt
	var hasWrites bool
	_, decision := first.Raw()
	_ = eachField(decision, func(f wire.Field) error {
		switch _, b := f.Raw(); f.Number {
		case 1: // Decision.Attempt
			attempt = Attempt{}
			_ = consumeAttempt(b, &attempt)
		case 2: // one of Decision.Reads
			var r Read
			if consumeRead(b, &r, decoding{borrow: true}) == nil {
				missing = l.states.appendMissing(missing, r)
			}
		case 3: // one of Decision.Writes
			hasWrites = true
		}

		return nil
	})

	if hasWrites {
		writer = attempt
	}

	return writer, missing
}

// twoPhaseDependencies is Dependencies for the commands of transactions that span ledgers.
func (s *states) twoPhaseDependencies(entry []byte, missing []Attempt) (writer Attempt, _ []Attempt) {
	commands, _ := DecodeEntry(entry)
	if len(commands) == 0 {
		return writer, missing
	}

	d := ShareOf(commands[0])
	for _, r := range d.Reads {
		missing = s.appendMissing(missing, r)
	}

	switch c := commands[0].(type) {
	case Finish: // installs the versions of a prepare
		writer = c.Attempt
	case Conclude:
		if len(d.Writes) > 0 {
			writer = d.Attempt
		}
	}

	return writer, missing
}

// appendMissing appends the version of a read if it is neither the zero version nor the current one.
func (s *states) appendMissing(missing []Attempt, r Read) []Attempt {
	if r.Version.IsZero() {
		return missing
	}

	if current, _ := s.get(r.Key); current.version != r.Version {
		missing = append(missing, r.Version)
	}

	return missing
}
