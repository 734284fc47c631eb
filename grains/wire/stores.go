package wire

import "time"

// Silos use these descriptions to work on stored states without activating their grains, as cluster/internal/backfill does
// to migrate them and to give them their expiry. GrainKind.Stores finds the fields of a kind by making one instance.

// Store describes one field in which the grains of a kind store values of one type. It can convert those values without
// their grain.
type Store struct {
	// Is is IsTxnState, IsState, IsJournal, IsData or IsSignal.
	Is Sort
	// Number is that of the field.
	Number uint32
	// Name is that of a field that expires, and Expires how long after a write. Both are zero for others.
	Name    string
	Expires time.Duration
	// Signal is the name of a saga's signal.
	Signal string
	// Older says whether a record has a value in a version before that one.
	Older func(record []byte, version uint32) bool
	// Convert returns such a record with its values in that version, which is the present one. It runs the application's
	// migrations, which may panic.
	Convert func(record []byte, version uint32) ([]byte, error)

	keepsUnknown bool // of a field that expires: see expiry.keepsUnknown
}

// Durable says whether a provider of states keeps the records. Otherwise they are transactional.
func (s Store) Durable() bool { return s.Is == IsState || s.Is == IsJournal }

// Has says whether the record of that number has values. The events of a journal are in further records, its segments, whose
// numbers differ only in the lowest segmentBits. Its snapshot has no values: it is made of the events.
func (s Store) Has(record uint32) bool {
	if s.Is == IsJournal {
		return record>>segmentBits == segmentNumber(s.Number, 0)>>segmentBits
	}
	return record == s.Number
}

// stored is a field that is a Store.
type stored interface{ store() Store }

// Stores returns the places where grains of the kind store values. It makes an instance, and does not activate it. A grain
// that nests the application's values in a state of its own lists them by a method GrainStores.
func (k *GrainKind) Stores() (all []Store) {
	g := new(Core).NewGrain()
	if own, ok := k.New(g).(interface{ GrainStores() []Store }); ok {
		return own.GrainStores()
	}

	add := func(s Store, name string) {
		if e := g.core.expiryOf(s.Number); e != nil {
			s.Name, s.Expires, s.keepsUnknown = name, e.after, e.keepsUnknown()
		}
		all = append(all, s)
	}

	cells, saved := g.Fields()
	for _, c := range cells {
		if s, ok := c.(stored); ok {
			add(s.store(), c.Name())
		}
	}

	for _, f := range saved {
		if s, ok := f.(stored); ok {
			add(s.store(), f.Name())
		}
	}

	return all
}

func (c cell[T]) store() Store { return storeOf(IsTxnState, c.number, c.codec) }

func (s saved[T]) store() Store { return storeOf(IsState, s.number, s.codec) }

// storeOf returns a Store whose records are one value each.
func storeOf[T any](is Sort, number uint32, codec Codec[T]) Store {
	return Store{
		Is: is, Number: number,
		Older: func(record []byte, version uint32) bool { return VersionOf(record) < version },
		Convert: func(record []byte, _ uint32) ([]byte, error) {
			record, end := CutExpiry(record)
			v, err := codec.Decode(record)
			if err != nil {
				return nil, err
			}

			return AppendExpiry(codec.Append(nil, v), end), nil
		},
	}
}

// store returns a Store whose records are the journal's segments. Each event in one has a version of its own. A segment that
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

		// Loading stops at the first segment that is not full. So one that has shrunk is padded, with a field that decoders
		// skip.
		if full && !raw.isFull() {
			converted = AppendBytes(converted, 3, make([]byte, segmentBytes-len(converted)))
		}

		return converted, nil
	}

	return s
}
