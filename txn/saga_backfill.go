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
				return value, sent && r.isUnfinished() // a finished run keeps only the name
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
		stored, has := value(&r)
		return err != nil || has && wire.VersionOf(stored) < version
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

// chooseEncoding chooses which encoding of a caller's value is stored: the bytes as sent, or as this build has recoded them. It
// returns the sent bytes unless their version is older, because a backfill may already have finished and would then never convert
// them.
func chooseEncoding(sent, recoded []byte) []byte {
	if wire.VersionOf(sent) < wire.VersionOf(recoded) {
		return recoded
	}
	return sent
}

// recodeRepairValue returns the value that was sent for a repair as this build encodes it, unless it has a newer version or is
// invalid. siloctl knows only the schema, so its values lack the copies for earlier versions of their type, which a rollback
// needs.
func recodeRepairValue(sent []byte, recode func([]byte) ([]byte, error)) []byte {
	if recoded, err := recode(sent); err == nil && wire.VersionOf(sent) <= wire.VersionOf(recoded) {
		return recoded
	}
	return sent
}
