package device

import (
	"encoding/binary"
	"errors"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file is the layout of the device's store: its keys, the records of the device and of changes and bases, and
// Machine.Load, which the host calls with each record before Start. The parts write records through the outbox. Earlier
// releases may open the same store, and several fields exist to notice or survive that.

// The keys of the store begin with one of these. Numbers in keys have 8 bytes, the most significant first.
//
//	a position     a hand-back: StoredChange
//	b name         a variable that is barred: empty
//	c position     a change: StoredChange
//	d position     a refused change that was made again: StoredChange with that and the new one, without their operations
//	f …            see friends.go
//	k number       changes that were acknowledged: StoredBatch
//	l number       a leftover: Share and LeftoverEnd
//	m              Meta
//	m id           a group that has changes in logs: a Meta of format 2
//	p name         a prefix that is held: Prefix
//	r position     a change that was refused: StoredChange
//	s name number  a piece of a fetch that the base of the variable lacks
//	v name         a variable that is asked for: Header
//	v name number  a delta of its base
//
// A name is the kind and the key, each after its length as a varint. The messages are in format_gen.proto.
const (
	handBackPrefix     = 'a'
	barredPrefix       = 'b'
	changePrefix       = 'c'
	remadePrefix       = 'd'
	friendsPrefix      = 'f'
	acknowledgedPrefix = 'k'
	leftoverPrefix     = 'l'
	metaPrefix         = 'm'
	rangePrefix        = 'p'
	refusedPrefix      = 'r'
	piecePrefix        = 's'
	variablePrefix     = 'v'
)

// Format is the form of the store that this build writes.
const Format = 1

// meta is what the store remembers of the device and its silos. Each field is changed by one part:
//
//	openings      open, device, born, openings
//	clock         offset, contact
//	history       cluster, principal, maxMessage, pos, marks, former, wentBack, ahead
//	cuts          cut, reach, grouped
//	leftoverList  spareFrom
//	ageing        away
//
//pb:options 1=format,write=-,read=checkFormat,type=uint64
type meta struct {
	// open is the birth of the last opening during which no change was waiting at some moment. The ledger must remember the
	// openings from then on, because the changes that wait may have observed theirs.
	open int64 `pb:"9,zigzag"`

	device     uint64 `pb:"2"`
	born       int64  `pb:"3,zigzag"` // of the last opening
	cluster    string `pb:"4"`
	principal  string `pb:"5"`
	offset     int64  `pb:"6,zigzag"` // the silo's clock less the device's
	maxMessage int    `pb:"7,zigzag,cast"`
	pos        uint64 `pb:"8"` // of the ledger, at the last hand-in

	// Earlier releases drop these when they open the store.
	openings  uint64 `pb:"11"`        // since open
	contact   int64  `pb:"12,zigzag"` // the silo's clock at the last contact
	marks     []Mark `pb:"13,add=decodeMark"`
	former    string `pb:"14"` // the cluster of the marks, from StartOver to the next contact
	wentBack  bool   `pb:"15"` // a cluster of this store has gone back in time under its id
	ahead     bool   `pb:"18"` // the store has seen more than its cluster has, and has not started over yet
	spareFrom uint64 `pb:"16"` // the first leftover of the last StartOver
	whole     bool   `pb:"17"` // as loaded: no earlier release has opened the store since the acknowledged changes were stored
	cut       uint64 `pb:"19"` // of the bases; see cut.go
	reach     uint64 `pb:"21"` // see Cut.Reach
	grouped   Kinds  `pb:"20"`
	away      uint64 `pb:"22"` // the last position when a long absence ended
}

// metaRecord loads and stores the meta.
type metaRecord struct {
	meta
	out *outbox
}

func (r *metaRecord) store() {
	stored := r.meta
	stored.whole = true
	r.out.store(string(metaPrefix), putMeta(wire.AppendUint(nil, 1, uint64(Format)), &stored))
}

func (r *metaRecord) load(value []byte) error { return takeMeta(value, &r.meta) }

// owner names the cluster and the principal. Hand-backs and the identity among friends are stored with it: an earlier release does not
// know those records, and may start over for another user.
func (r *metaRecord) owner() string { return r.cluster + " " + r.principal }

func checkFormat(_ *meta, f wire.Field) error {
	format, err := f.Uint()
	if format > Format {
		return &NewerStore{format}
	}
	return err
}

// storedBase describes the numbered records of a base, or of the pieces of a fetch: usually one whole state, and then
// deltas.
type storedBase struct {
	first, next uint64 // the records have the numbers from first to next-1
	whole, rest int    // bytes of the first, and of the others
	confirmed   int64  // variable.confirmed, as the stored header has it
	used        uint64 // likewise
}

// A base is written anew, as one record, when its deltas take leastRest more than its whole state did. Each delta counts
// recordCost beside its bytes.
const leastRest, recordCost = 4 << 10, 64

func numberedKey(prefix byte, position uint64) string {
	return string(binary.BigEndian.AppendUint64([]byte{prefix}, position))
}

func (e *entry) record() Record { return Record{numberedKey(changePrefix, e.position), e.encode("")} }

// storedChange is an entry or a refusal in the store.
type storedChange struct {
	changes    []commit.Change `pb:"1,put=commit.AppendChanges,add=addChange,type=commit.Change"`
	own        bool            `pb:"2"`
	done       bool            `pb:"3"`
	cluster    string          `pb:"4"` // of a hand-back, the owner
	became     uint64          `pb:"6"`
	answeredAt int64           `pb:"7,zigzag"`
	ahead      bool            `pb:"8"`
	// Earlier releases would call a store damaged that has the group inside the change.
	group  commit.Group `pb:"9=ID 10=Index 11=Size"`
	hidden bool         `pb:"12"`
	rank   uint64       `pb:"13"`

	notBefore int64 `pb:"14,zigzag"`
}

func (e *entry) encode(owner string) []byte {
	c := e.Change
	c.Group = commit.Group{}
	return putStoredChange(nil, &storedChange{
		[]commit.Change{c}, e.own, e.done, owner, e.became, e.answeredAt, e.ahead, e.Group, e.hidden, e.rank, e.notBefore,
	})
}

func headerKey(id wire.ID) string {
	return string(protowire.AppendString(protowire.AppendString([]byte{variablePrefix}, id.Kind()), id.Key()))
}

func deltaKey(id wire.ID, number uint64) string {
	return string(binary.BigEndian.AppendUint64([]byte(headerKey(id)), number))
}

//pb:message Header variable 1=complete 2=confirmed,zigzag 3=receipts 4=answered 5=reason 6=used
//pb:fields 7=resumes,write=.appendHasPieces,name=has_pieces 8=audit.differs 9=created 10=newKey
func (t *variableTable) storeHeader(v *variable) {
	v.stored.confirmed = v.confirmed
	v.stored.used = v.used
	t.out.store(headerKey(v.id), putHeader([]byte{}, v))
}

func (v *variable) appendHasPieces(b []byte, n protowire.Number) []byte {
	return wire.AppendBool(b, n, !v.pieces.none())
}

// storeBase stores a novelty of the base. That costs its size, averaged over many.
func (t *variableTable) storeBase(v *variable, novelty []byte) {
	s := &v.stored
	s.rest += len(novelty) + recordCost
	if s.rest > s.whole+leastRest {
		t.deleteBase(v)
		novelty = v.base.State()
		s.whole = len(novelty)
	}

	spacers := 0
	if len(novelty) > largeRecord {
		spacers = leafRecords
	}

	for i := range 2*spacers + 1 {
		value := novelty
		if i != spacers {
			value = append([]byte{}, v.empty().State()...)
		}

		t.out.store(deltaKey(v.id, s.next), value)
		s.next++
	}
}

// bbolt rewrites a whole leaf when one of its records changes, and never splits a leaf of leafRecords. So a large record lies
// between that many empty deltas on each side. Otherwise each write of a header would copy it.
const largeRecord, leafRecords = 64 << 10, 4

func (t *variableTable) deleteBase(v *variable) {
	s := &v.stored
	for ; s.first < s.next; s.first++ {
		t.out.store(deltaKey(v.id, s.first), nil)
	}

	s.whole = 0
	s.rest = 0
}

// NewerStore says that a later build has written the store.
type NewerStore struct{ Format uint64 }

func (e *NewerStore) Error() string {
	return fmt.Sprintf("the database has format %d, and this build knows formats up to %d: run the build that wrote it, or a later one", e.Format, Format)
}

// Load takes a stored record. Records come in the order of their keys; those of others are ignored. It keeps value.
func (m *Machine) Load(key string, value []byte) (err error) {
	if key == "" {
		return nil
	}

	switch key[0] {
	case barredPrefix:
		if id, _, ok := VariableOf(string(variablePrefix) + key[1:]); ok && m.vars.lattice(id) != nil {
			m.vars.get(id).barred = true
		}
	case handBackPrefix, changePrefix, refusedPrefix, remadePrefix:
		err = m.loadChange(key, value)
	case acknowledgedPrefix:
		err = m.kept.load(key, value)
	case friendsPrefix:
		err = m.loadOfFriends(key, value)
	case leftoverPrefix:
		err = m.leftovers.load(key, value)
	case metaPrefix:
		if len(key) == 1 {
			err = m.meta.load(value)
		}
	case rangePrefix:
		err = m.ranges.load(value)
	case piecePrefix:
		err = m.vars.loadPiece(key, value)
	case variablePrefix:
		err = m.loadVariable([]byte(key[1:]), value)
	}

	if err != nil && !errors.As(err, new(*NewerStore)) {
		return fmt.Errorf("record %q: %w", key, &wire.DecodeFailure{Err: err})
	}

	return err
}

var errKey = errors.New("its key has the wrong form")

func (m *Machine) loadChange(key string, value []byte) error {
	var s storedChange
	err := takeStoredChange(value, &s)
	one := s.changes
	switch {
	case err != nil:
		return err
	case len(key) != 9 || len(one) == 0:
		return errKey
	}

	one[0].Group = s.group
	position := binary.BigEndian.Uint64([]byte(key[1:]))
	m.logs.notePosition(position)

	switch key[0] {
	case handBackPrefix:
		m.handBack.load(&entry{
			Change:     one[0],
			position:   position,
			rank:       s.rank,
			own:        s.own,
			done:       s.done,
			ahead:      s.ahead,
			became:     s.became,
			answeredAt: s.answeredAt,
			notBefore:  s.notBefore,
		}, s.cluster)
	case refusedPrefix:
		m.refused.add(&refusal{Refused: Refused{position, one[0]}, cluster: s.cluster})
	case remadePrefix:
		m.refused.noteRemade(position, one[0], one[len(one)-1])
	default:
		m.logs.load(&entry{
			Change:    one[0],
			position:  position,
			rank:      s.rank,
			own:       s.own,
			exposed:   true,
			hidden:    s.hidden,
			done:      s.done,
			ahead:     s.ahead,
			notBefore: s.notBefore,
		})
	}

	return nil
}

// loadVariable takes the header of a variable, or a delta of its base. A base that is not of its type is deleted: silos have it.
func (m *Machine) loadVariable(name, value []byte) error {
	kind, n := protowire.ConsumeString(name)
	key, k := protowire.ConsumeString(name[max(n, 0):])
	if n < 0 || k < 0 || len(name) != n+k && len(name) != n+k+8 {
		return errKey
	}

	id := wire.NewID(kind, key)
	number := name[n+k:]
	v := m.vars.get(id)
	if v.lattice == nil {
		v.keep(number, value)
		return nil
	}

	if len(number) == 0 {
		err := v.loadHeader(value)
		m.holds.noteLoaded(v)
		return err
	}

	v.stored.loaded(binary.BigEndian.Uint64(number), value)
	if _, err := v.baseState().Join(value); err != nil {
		m.bases.drop(v)
		m.vars.storeHeader(v)
	}

	return nil
}

func (s *storedBase) none() bool { return s.first == s.next }

// loaded notes the next record.
func (s *storedBase) loaded(number uint64, value []byte) {
	switch {
	case s.none():
		s.first = number
		s.whole = len(value)
	case number == s.first+leafRecords && len(value) > max(s.whole, largeRecord): // the state, after its spacers
		s.whole = len(value)
	default:
		s.rest += len(value) + recordCost
	}

	s.next = number + 1
}

func (v *variable) loadHeader(value []byte) error {
	v.asked = true
	v.stale = true
	err := takeHeader(value, v)
	v.stored.confirmed = v.confirmed
	v.stored.used = v.used

	return err
}
