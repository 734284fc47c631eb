package txn

import "github.com/martinelli-go/martinelli/grains/wire"

// This file lets migrations reach the application's values inside the record of a run: its data, and its signals. A backfill is
// the background pass that converts all stored values to the newest version of their type. It gets a wire.Store for each of these
// values, which reports whether a record has an older version, and converts it.

// GrainStores tells a backfill where the record of a run holds the application's values.
func (g *sagaGrain) GrainStores() []wire.Store {
	all := []wire.Store{sagaStore(wire.Store{Is: wire.IsData},
		func(r *sagaRecord) ([]byte, bool) { return r.Data, r.Phase != 0 },
		func(r *sagaRecord) (err error) {
			r.Data, err = g.program.recode(r.Data)
			return err
		})}

	for _, signal := range g.program.allSignals {
		name := signal.name
		all = append(all, sagaStore(wire.Store{Is: wire.IsSignal, Signal: name},
			func(r *sagaRecord) ([]byte, bool) {
				value, sent := r.Signals[name]
				return value, sent && r.isUnfinished() // a finished run keeps only the signal's name, not its value
			},
			func(r *sagaRecord) (err error) {
				r.Signals[name], err = signal.recode(r.Signals[name])
				return err
			}))
	}

	return all
}

// sagaStore completes s for one value in the record of a run. The function value returns that value, and whether the record has
// it. The function convert encodes it again in the record.
func sagaStore(s wire.Store, value func(*sagaRecord) ([]byte, bool), convert func(*sagaRecord) error) wire.Store {
	s.Number = recordStateNumber
	s.Older = func(record []byte, version uint32) bool {
		r, err := decodeStoredRun(record)
		stored, present := value(&r)
		return err != nil || present && wire.VersionOf(stored) < version
	}

	s.Convert = func(record []byte, _ uint32) ([]byte, error) {
		r, err := decodeStoredRun(record)
		if err == nil {
			err = convert(&r)
		}
		return appendStoredRun(nil, r), err
	}

	return s
}

// chooseEncoding chooses which encoding of a caller's value is stored: the bytes as sent, or recoded, which is the result of
// decoding and encoding them in this build. It returns the sent bytes unless they have an older version of the type than recoded,
// because a backfill may already have finished and would then never convert them.
func chooseEncoding(sent, recoded []byte) []byte {
	if wire.VersionOf(sent) < wire.VersionOf(recoded) {
		return recoded
	}
	return sent
}

// recodeRepairValue takes the value that was sent to repair a paused run, and returns it as this build encodes it. It returns the
// sent bytes if they are invalid, or have a newer version of the type than this build. siloctl knows only the schema, so the
// values that it sends lack the downgraded encodings for earlier versions of their type, which a rollback to an earlier build
// needs.
func recodeRepairValue(sent []byte, recode func([]byte) ([]byte, error)) []byte {
	if recoded, err := recode(sent); err == nil && wire.VersionOf(sent) <= wire.VersionOf(recoded) {
		return recoded
	}
	return sent
}
