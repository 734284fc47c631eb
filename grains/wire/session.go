package wire

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"

	"google.golang.org/protobuf/encoding/protowire"
)

// This file implements session tokens, which ensure that a reader never sees older data than it has already seen. For each
// variable the token keeps stamps, each of which names a state that one replica had. An engine gets them with Stamps before a
// read or a write, requires the replica to have those states, and records the replica's new stamp with Saw. A view has one stamp.
// Append and Merge carry a token between processes. In this file, "session" means such a token, and not a connection.

// ErrBehind is variable.ErrBehind: no reachable replica is known to have the states that a session token requires.
var ErrBehind = errors.New("no replica within reach is known to hold what the session token has seen; try again, or start with a new token")

// ErrSessionLost is variable.ErrSessionLost: the session token is from before a restore of the cluster.
var ErrSessionLost error = &markedError{
	errors.New("the session token is of the cluster before a restore, and what it has seen may be lost; start with a new token"),
	errors.Join(ErrBehind, ErrNotExecuted),
}

// ErrOtherCluster is cluster.ErrOtherCluster.
var ErrOtherCluster error = &markedError{
	errors.New("another cluster has taken the place of this client's, as after a restore. Close the client and connect again"),
	ErrNotExecuted,
}

// ErrReset is dataflow.ErrReset: a view has restarted since it was read with the session token.
var ErrReset = errors.New("it has started again since it was read with this session token, and may lack changes that were seen then; read again to accept that")

// SessionLimit is how many variables a session token may record.
const SessionLimit = 10_000

// Stamp identifies one state of a variable at one replica. The entries of a session token are stamps.
type Stamp struct {
	Silo        uint64 // the hash of the silo's id
	Run, Number uint64 // the silo's incarnation, and how many stamps that incarnation had issued
	View        uint64 // the version of the membership
	Hash        uint64 // the hash of the state; 0 for a large state
}

// regionRun is the Stamp.Run of the stamps that RegionStamp creates. No silo has that incarnation.
const regionRun = 1 << 63

// RegionStamp returns a stamp that represents the writes of global variables that one origin has made, up to a number: see
// commit.Serial. An origin here is one region, since its bootstrap or its last restore, and is unrelated to the type Origin. If
// its ledger is rolled back to an earlier state, it assigns the same numbers again in another epoch. RegionStamp reuses the
// fields of a Stamp: Silo identifies the origin, and View holds its epoch. Run is 2⁶³, which no incarnation of a silo has, and so
// marks the stamp as a region stamp.
func RegionStamp(origin, number, epoch uint64) Stamp {
	return Stamp{Silo: origin, Run: regionRun, Number: number, View: epoch}
}

// OfRegion reports whether [RegionStamp] created the stamp. Such a stamp applies to all global variables, in all regions.
func (s Stamp) OfRegion() bool { return s.Run == regionRun }

// AppendStamps appends stamps as a repeated field. Each stamp is five varints.
func AppendStamps(b []byte, n protowire.Number, all []Stamp) []byte {
	for _, s := range all {
		b = AppendBytes(b, n, appendNumbers(s.Silo, s.Run, s.Number, s.View, s.Hash))
	}
	return b
}

// maxStamps limits the number of stamps per variable. Each of them belongs to a different silo.
const maxStamps = 256

// DecodeStamp decodes the stamp in f, and appends it to stamps.
func DecodeStamp(f Field, stamps []Stamp) ([]Stamp, error) {
	if len(stamps) == maxStamps {
		return nil, f.Errorf("more than %d stamps", maxStamps)
	}

	var s Stamp
	err := decodeNumbers(f, &s.Silo, &s.Run, &s.Number, &s.View, &s.Hash)
	return append(stamps, s), err
}

func appendNumbers(all ...uint64) (b []byte) {
	for _, n := range all {
		b = protowire.AppendVarint(b, n)
	}
	return b
}

func decodeNumbers(f Field, all ...*uint64) error {
	b, err := f.Bytes()
	if err != nil {
		return err
	}

	for _, dest := range all {
		var size int
		*dest, size = protowire.ConsumeVarint(b)
		if size < 0 {
			return f.Errorf("fewer than %d numbers", len(all))
		}

		b = b[size:]
	}

	return nil
}

// ViewStamp names a state of a view.
type ViewStamp struct {
	Frontier
	Hash uint64 // the hash of the view's sources; 0 if unknown
}

// Session is a session token (variable.Session) as engines see it. Its methods may be called from any goroutine.
type Session struct {
	mu        sync.Mutex
	variables map[ID][]Stamp // each list is replaced, never changed; the zero ID has the stamps of regions
	views     map[string]ViewStamp
}

// Stamps returns the states that a replica must hold before it serves the session, and the stamps of regions. The zero ID has
// only the latter. The error is an ErrTooLarge.
func (s *Session) Stamps(id ID) ([]Stamp, error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	all, known := s.variables[id]
	if !known && len(s.variables) >= SessionLimit {
		return nil, fmt.Errorf("variable %v: %w: the session token has used %d variables; start a new one", id, ErrTooLarge, SessionLimit)
	}

	if regions := s.variables[ID{}]; len(regions) > 0 && id != (ID{}) {
		all = slices.Concat(all, regions)
	}

	return all, nil
}

// RegionStamps returns the stamps that apply to all global variables. A nil session has none.
func (s *Session) RegionStamps() []Stamp {
	if s == nil {
		return nil
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	return s.variables[ID{}]
}

// Saw records that the session has seen the state current, which includes the states in covered. It drops the covered stamps, and
// keeps only the newer of two stamps from the same silo. Stamps that other goroutines have added in the meantime are kept.
func (s *Session) Saw(id ID, covered []Stamp, current Stamp) {
	s.mu.Lock()
	defer s.mu.Unlock()

	// A region's stamp applies to all global variables, and replaces only the stamp of the same origin.
	if current.OfRegion() {
		id = ID{}
		covered = nil
	}

	var next []Stamp
	for _, old := range s.variables[id] {
		switch {
		case slices.Contains(covered, old): // current includes it
		case old.Silo != current.Silo:
			next = append(next, old)
		case cmp.Or(cmp.Compare(old.Run, current.Run), cmp.Compare(old.Number, current.Number)) > 0: // a later stamp of the same silo
			current = old
		}
	}

	if s.variables == nil {
		s.variables = map[ID][]Stamp{}
	}

	s.variables[id] = append(next, current)
}

// View returns the newest state that the session has read of a view, or zero.
func (s *Session) View(name string) ViewStamp {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.views[name]
}

// SawView records a state of a view, unless the session has read a later one. The numbers from different starts of the view's
// source (Ingress) cannot be compared, so in that case current wins.
func (s *Session) SawView(name string, current ViewStamp) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.views == nil {
		s.views = map[string]ViewStamp{}
	}
	if old := s.views[name]; old.Ingress != current.Ingress || old.Number <= current.Number {
		s.views[name] = current
	}
}

// Append appends the encoding of the session token.
func (s *Session) Append(b []byte) []byte {
	s.mu.Lock()
	defer s.mu.Unlock()

	for id, stamps := range s.variables {
		b = AppendBytes(b, 1, AppendStamps(AppendString(AppendString(nil, 1, id.Kind()), 2, id.Key()), 3, stamps))
	}

	for name, v := range s.views {
		b = AppendBytes(b, 1, AppendBytes(AppendString(nil, 1, name), 4, appendNumbers(v.Ingress, v.Number, v.Hash)))
	}

	return b
}

// Merge adds what Append has encoded.
func (s *Session) Merge(b []byte) error {
	return EachField(b, func(f Field) error {
		entry, err := f.Bytes()
		if err != nil {
			return err
		}

		var name, key string
		var stamps []Stamp
		err = EachField(entry, func(f Field) (err error) {
			switch f.Number {
			case 1:
				name, err = f.String()
			case 2:
				key, err = f.String()
			case 3:
				stamps, err = DecodeStamp(f, stamps)
			case 4:
				var v ViewStamp
				err = decodeNumbers(f, &v.Ingress, &v.Number, &v.Hash)
				if err == nil {
					s.SawView(name, v)
				}
			}

			return err
		})
		if err != nil {
			return err
		}

		for _, stamp := range stamps {
			s.Saw(NewID(name, key), nil, stamp)
		}

		if all, _ := s.Stamps(NewID(name, key)); len(all) > maxStamps { // entries may repeat a variable
			return f.Errorf("more than %d stamps", maxStamps)
		}

		return nil
	})
}
