package commit

// Dependencies says how an entry that is not in the log yet relates to others. Makes is the attempt whose versions it
// installs, if any. The versions that it has read and that are not current are appended to missing. Only the first command
// counts, and one that cannot be read has none: Apply says what is wrong with it.
func (l *Ledger) Dependencies(entry []byte, missing []Attempt) (makes Attempt, _ []Attempt) {
	if len(entry) == 0 || Known(entry) != nil {
		return makes, missing
	}
	n, first, _, ok := nextField(entry[1:])
	if !ok {
		return makes, missing
	}
	l.mu.RLock()
	defer l.mu.RUnlock()
	if n != tagDecision {
		return l.spanDependencies(entry, missing)
	}
	var attempt Attempt
	var writes bool
	for b := first.bytes; len(b) > 0; {
		var f field
		if n, f, b, ok = nextField(b); !ok {
			break
		}
		switch n {
		case 1:
			attempt, _ = decodeAttempt(f.bytes)
		case 2:
			var r Read
			if id, err := r.decode(f.bytes); err == nil {
				r.Key.Grain = id.peek()
				missing = l.missing(missing, r)
			}
		case 3:
			writes = true
		}
	}
	if writes {
		makes = attempt
	}
	return makes, missing
}

// spanDependencies is Dependencies for the commands of blocks that span ledgers.
func (l *Ledger) spanDependencies(entry []byte, missing []Attempt) (makes Attempt, _ []Attempt) {
	commands, _ := DecodeEntry(entry)
	if len(commands) == 0 {
		return makes, missing
	}
	d := ShareOf(commands[0])
	for _, r := range d.Reads {
		missing = l.missing(missing, r)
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

func (l *Ledger) missing(missing []Attempt, r Read) []Attempt {
	if r.Version.IsZero() {
		return missing
	}
	if current, _ := l.states.get(r.Key); current.version != r.Version {
		missing = append(missing, r.Version)
	}
	return missing
}
