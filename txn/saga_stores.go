package txn

import "github.com/martinelli-go/martinelli/grains/wire"

// GrainStores tells a backfill where the record of a run has the application's values.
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
				return value, sent && r.unfinished() // a finished run keeps only the name
			},
			func(r *sagaRecord) (err error) {
				r.Signals[name], err = signal.recode(r.Signals[name])
				return err
			}))
	}
	return all
}

// sagaStore completes s for a value that a record may have.
func sagaStore(s wire.Store, value func(*sagaRecord) ([]byte, bool), convert func(*sagaRecord) error) wire.Store {
	s.Number = sagaState
	s.Older = func(record []byte, version uint32) bool {
		r, err := decodeSagaRecord(record)
		stored, has := value(&r)
		return err != nil || has && wire.VersionOf(stored) < version
	}
	s.Convert = func(record []byte, _ uint32) ([]byte, error) {
		r, err := decodeSagaRecord(record)
		if err == nil {
			err = convert(&r)
		}
		return appendSagaRecord(nil, r), err
	}
	return s
}

// newer returns what a caller has sent, unless that is of an older version than this build's encoding of it. A backfill may
// have finished.
func newer(sent, recoded []byte) []byte {
	if wire.VersionOf(sent) < wire.VersionOf(recoded) {
		return recoded
	}
	return sent
}
