package commit

import "github.com/martinelli-go/martinelli/grains/wire"

// The leader of a ledger calls Dependencies before it appends an entry (see Order in txn/host). Locks are released before a
// decision reaches the leader, so a successor's decision may arrive first, and would be refused as stale. The leader holds
// it back until the decisions whose versions it has read are in the log. Safety does not depend on that.
//
// A plain decision is not decoded as a whole: only its attempt and its reads are, without copying their names.

// Dependencies says how an entry that is not in the log yet relates to others. Makes is the attempt whose versions it
// installs, if any. The versions that it has read and that are not current are appended to missing. Only the first command
// counts, and one that cannot be read has none: Apply says what is wrong with it.
func (l *Ledger) Dependencies(entry []byte, missing []Attempt) (makes Attempt, _ []Attempt) {
	if len(entry) < 2 || Known(entry) != nil {
		return makes, missing
	}

	var first wire.Field
	if _, err := first.Read(entry, 1); vetField(&first, err) != nil {
		return makes, missing
	}

	l.mu.RLock()
	defer l.mu.RUnlock()

	if first.Number != tagDecision {
		return l.states.spanDependencies(entry, missing)
	}

	var attempt Attempt
	var writes bool
	_, decision := first.Raw()
	_ = eachField(decision, func(f wire.Field) error {
		switch _, b := f.Raw(); f.Number {
		case 1: // Decision.Attempt
			attempt = Attempt{}
			_ = takeAttempt(b, &attempt)
		case 2: // one of Decision.Reads
			var r Read
			if takeRead(b, &r, decoding{borrow: true}) == nil {
				missing = l.states.appendMissing(missing, r)
			}
		case 3: // one of Decision.Writes
			writes = true
		}

		return nil
	})

	if writes {
		makes = attempt
	}

	return makes, missing
}

// spanDependencies is Dependencies for the commands of blocks that span ledgers.
func (s *states) spanDependencies(entry []byte, missing []Attempt) (makes Attempt, _ []Attempt) {
	commands, _ := DecodeEntry(entry)
	if len(commands) == 0 {
		return makes, missing
	}

	d := ShareOf(commands[0])
	for _, r := range d.Reads {
		missing = s.appendMissing(missing, r)
	}

	switch c := commands[0].(type) {
	case Finish: // it makes the versions of a prepare
		makes = c.Attempt
	case Conclude:
		if len(d.Writes) > 0 {
			makes = d.Attempt
		}
	}

	return makes, missing
}

// appendMissing appends the version of a read, if an attempt has made it and it is not current.
func (s *states) appendMissing(missing []Attempt, r Read) []Attempt {
	if r.Version.IsZero() {
		return missing
	}

	if current, _ := s.get(r.Key); current.version != r.Version {
		missing = append(missing, r.Version)
	}

	return missing
}
