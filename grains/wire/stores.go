package wire

import "time"

// Silos use these descriptions to work on stored states without activating their grains, as cluster/internal/backfill does to
// migrate them and to create their missing expiry reminders. GrainKind.Stores finds the fields of a kind by creating one
// instance.

// Store, which is unrelated to a silo's data directory, describes one field in which the grains of a kind store values of one
// type. It can convert those values without their grain.
type Store struct {
	// Is is IsTxnState, IsState, IsJournal, IsData or IsSignal.
	Is Sort
	// Number is the field's number.
	Number uint32
	// For a field that expires, Name is its name, and Expires its time to live after a write. Both are zero for other fields.
	Name    string
	Expires time.Duration
	// Signal is the name of a saga's signal.
	Signal string
	// Older reports whether a record has a value that is older than the given version.
	Older func(record []byte, version uint32) bool
	// Convert returns such a record with its values converted to version, which is the current one. It runs the application's
	// migrations, which may panic.
	Convert func(record []byte, version uint32) ([]byte, error)

	keepsUnknown bool // set only for a field that expires; see expiry.keepsUnknown
}

// Durable reports whether a provider of states keeps the records. Otherwise they are transactional.
func (s Store) Durable() bool { return s.Is == IsState || s.Is == IsJournal }

// Has reports whether the record with that number holds values of this store. The events of a journal are in additional records,
// its segments, whose numbers differ only in the lowest segmentBits. A journal's snapshot does not count, because it is derived
// from the events.
func (s Store) Has(record uint32) bool {
	if s.Is == IsJournal {
		return record>>segmentBits == segmentNumber(s.Number, 0)>>segmentBits
	}
	return record == s.Number
}

// storeField is a field that can describe itself as a Store.
type storeField interface{ store() Store }

// Stores returns the places where grains of the kind store values. It creates an instance without activating it. A grain that
// nests the application's values in a state of its own lists them in a GrainStores method.
func (k *GrainKind) Stores() (all []Store) {
	g := new(Core).NewGrain()
	if lister, ok := k.New(g).(interface{ GrainStores() []Store }); ok {
		return lister.GrainStores()
	}

	add := func(s Store, name string) {
		if e := g.core.expiryOf(s.Number); e != nil {
			s.Name, s.Expires, s.keepsUnknown = name, e.ttl, e.keepsUnknown()
		}
		all = append(all, s)
	}

	cells, saved := g.Fields()
	for _, c := range cells {
		if s, ok := c.(storeField); ok {
			add(s.store(), c.Name())
		}
	}

	for _, f := range saved {
		if s, ok := f.(storeField); ok {
			add(s.store(), f.Name())
		}
	}

	return all
}

func (c cell[T]) store() Store { return storeOf(IsTxnState, c.number, c.codec) }

func (s saved[T]) store() Store { return storeOf(IsState, s.number, s.codec) }

// storeOf returns a Store whose records are one value each.
func storeOf[T any](sort Sort, number uint32, codec Codec[T]) Store {
	return Store{
		Is: sort, Number: number,
		Older: func(record []byte, version uint32) bool { return VersionOf(record) < version },
		Convert: func(record []byte, _ uint32) ([]byte, error) {
			record, expiresAt := CutExpiry(record)
			v, err := codec.Decode(record)
			if err != nil {
				return nil, err
			}

			return AppendExpiry(codec.Append(nil, v), expiresAt), nil
		},
	}
}

// store returns a Store whose records are the journal's segments. Each event in a segment has its own version. A segment that
// cannot be decoded counts as older, so that Convert reports the error.
func (l *journal[S, E]) store() Store {
	event := storeOf(IsJournal, l.number, l.events)
	s := event
	s.Older = func(record []byte, version uint32) (older bool) {
		var raw segment[[]byte]
		raw.codec.Decode = func(b []byte) ([]byte, error) {
			older = older || event.Older(b, version)
			return nil, nil
		}

		return raw.decode(record) != nil || older
	}

	s.Convert = func(record []byte, version uint32) ([]byte, error) {
		var raw segment[[]byte]
		raw.codec.Append = func(b, e []byte) []byte { return append(b, e...) }

		raw.codec.Decode = func(b []byte) ([]byte, error) {
			if !event.Older(b, version) {
				return b, nil
			}
			return event.Convert(b, version)
		}

		if err := raw.decode(record); err != nil {
			return nil, err
		}

		full := raw.isFull()
		converted := raw.encode(nil)

		// Loading stops at the first segment that is not full. So a full segment that has shrunk is padded, with a field that
		// decoders skip.
		if full && !raw.isFull() {
			converted = AppendBytes(converted, 3, make([]byte, segmentBytes-len(converted)))
		}

		return converted, nil
	}

	return s
}
