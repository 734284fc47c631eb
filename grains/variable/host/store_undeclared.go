package host

import (
	"encoding/binary"
	"errors"

	"github.com/cockroachdb/pebble/v2"
	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A variable of a kind that this build does not declare cannot be joined, so it is kept as chunks: the states and deltas
// that replicas had stored. A chunk from elsewhere becomes a record of the variable's log, numbered by its hash. A build
// that declares the kind joins all of them when it loads the variable.

// declares reports whether this build has the type of a kind's variables.
func (c *Config) declares(kind string) bool {
	k := c.Kinds[kind].Variable()
	return k != nil && k.Lattice != nil
}

// PieceHash identifies a chunk of an undeclared variable, and is its sequence number in the variable's log. It has 62 bits, so
// that later deltas can get higher numbers.
func PieceHash(chunk []byte) uint64 { return xxh3.Hash(chunk) >> 2 }

// storeChunk stores a chunk of an undeclared variable. It is durable after the next syncChunks.
func (s *store) storeChunk(id wire.ID, chunk []byte) error {
	if err := CheckID(id); err != nil || len(chunk) == 0 {
		return err
	}

	return s.whileOpen(func() error {
		b := s.db.NewBatch()
		_ = b.Set(logKey(id, PieceHash(chunk)), chunk, nil) // a batch in memory cannot fail
		return s.commit(b, pebble.NoSync)
	})
}

// syncChunks makes the chunks that storeChunk has stored durable.
func (s *store) syncChunks() error {
	return s.whileOpen(func() error {
		b := s.db.NewBatch()
		_ = b.LogData(nil, nil) // pebble does not sync an empty batch
		return s.commit(b, pebble.Sync)
	})
}

// Pieces returns the PieceHash of each chunk that is stored for an undeclared variable. It is empty for a declared one.
func (h *Host) Pieces(id wire.ID) (map[uint64]bool, error) {
	hashes := map[uint64]bool{}
	if h.cfg.declares(id.Kind()) {
		return hashes, nil
	}

	return hashes, storeOf(h.store).chunks(prefix(id), func(_ wire.ID, chunk []byte) error {
		hashes[PieceHash(chunk)] = true
		return nil
	})
}

// Undeclared calls each with every chunk of every variable whose kind this build does not declare, variable by variable. A chunk
// is valid during the call. Close waits for the call to end.
func (h *Host) Undeclared(each func(id wire.ID, chunk []byte) error) error {
	kinds, err := h.UndeclaredKinds()
	for _, kind := range kinds {
		if err == nil {
			err = storeOf(h.store).chunks(kindPrefix(kind), each)
		}
	}

	return err
}

func (s *store) chunks(prefix []byte, each func(id wire.ID, chunk []byte) error) error {
	return s.whileOpen(func() error {
		return s.eachWithPrefix(s.db, prefix, func(id wire.ID, recordType byte, _ uint64, value []byte) error {
			if recordType == recordTypeWriterState || len(value) == 0 {
				return nil
			}
			return each(id, value)
		})
	})
}

// UndeclaredKinds returns the kinds of the stored variables that this build does not declare. It costs a seek for each
// stored kind.
func (h *Host) UndeclaredKinds() (kinds []string, err error) {
	err = storeOf(h.store).whileOpen(func() error {
		it, err := storeOf(h.store).db.NewIter(&pebble.IterOptions{LowerBound: variablesFrom, UpperBound: variablesTo})
		if err != nil {
			return err
		}

		for ok := it.First(); ok; {
			id, _, _, err := parseKey(it.Key())
			if err != nil {
				return errors.Join(err, it.Close())
			}

			if !h.cfg.declares(id.Kind()) {
				kinds = append(kinds, id.Kind())
			}

			ok = it.SeekGE(kindEnd(id.Kind()))
		}

		if err := it.Close(); err != nil {
			return &StoreError{Dir: storeOf(h.store).dir, What: "cannot read", Err: err}
		}

		return nil
	})

	return kinds, err
}

// kindPrefix returns the common key prefix of the records of all variables of a kind.
func kindPrefix(kind string) []byte {
	return append(binary.AppendUvarint(append([]byte(nil), variablesFrom...), uint64(len(kind))), kind...)
}

// kindEnd returns a key above all records of a kind. The prefix is followed by the length of a key, and no encoded length begins
// with these two bytes.
func kindEnd(kind string) []byte { return append(kindPrefix(kind), 0xff, 0xff) }
