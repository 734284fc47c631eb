package device

import (
	"encoding/binary"
	"errors"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file defines the layout of the device's store: its keys, the records of the device and of changes and bases, and
// Machine.Load, which the host calls with each record before Start. The components write records through the outbox. Earlier
// releases may open the same store, and several fields exist to detect or survive that.
//
// See doc.go for the terms that this file uses.

// Each key in the store begins with one of these prefixes. Numbers in keys are 8 bytes, big-endian.
//
//	a position     a resubmission: StoredChange
//	b name         a variable to which access is denied: empty
//	c position     a change: StoredChange
//	d position     a refused change that was redone: StoredChange with the old and the new change, without operations
//	f …            see friends.go
//	k number       acknowledged changes: StoredBatch
//	l number       a leftover: Share and LeftoverEnd
//	m              Meta
//	m id           a group that has changes in logs: a Meta of format 2
//	p name         a held prefix: Prefix
//	r position     a refused change: StoredChange
//	s name number  a chunk of a fetch that the base of the variable lacks
//	v name         the metadata record of a variable that the device is to hold: Header
//	v name number  a delta of its base
//
// A name consists of the kind and the key, each preceded by its length as a varint. The messages are in format_gen.proto.
const (
	resubmissionPrefix = 'a'
	deniedPrefix       = 'b'
	changePrefix       = 'c'
	redonePrefix       = 'd'
	friendsPrefix      = 'f'
	acknowledgedPrefix = 'k'
	leftoverPrefix     = 'l'
	metaPrefix         = 'm'
	rangePrefix        = 'p'
	refusedPrefix      = 'r'
	chunkPrefix        = 's'
	variablePrefix     = 'v'
)

// Format is the version of the store format that this build writes.
const Format = 1

// meta is what the store remembers of the device and its silos. Each field is changed by one component:
//
//	openings      open, device, createdAt, openings
//	clock         offset, contact
//	history       cluster, principal, maxMessage, pos, marks, formerCluster, wasRolledBack, ahead
//	cuts          cut, lastFriendGroup, grouped
//	leftoverList  firstLeftover
//	expiryState   absenceEnd
//
//pb:options 1=format,write=-,read=checkFormat,type=uint64
type meta struct {
	// open is the creation time of the last opening during which, at some moment, no change was pending. The ledger must remember
	// the openings from that time on, because the pending changes may have observed their dots.
	open int64 `pb:"9,zigzag"`

	device     uint64 `pb:"2"`
	createdAt  int64  `pb:"3,zigzag"` // the creation time of the last opening
	cluster    string `pb:"4"`
	principal  string `pb:"5"`
	offset     int64  `pb:"6,zigzag"` // the silo's clock minus the device's
	maxMessage int    `pb:"7,zigzag,cast"`
	pos        uint64 `pb:"8"` // the ledger position at the last push

	// Earlier releases drop the following fields when they open the store.
	openings        uint64 `pb:"11"`        // the number of openings since open
	contact         int64  `pb:"12,zigzag"` // the silo's clock at the last contact
	marks           []Mark `pb:"13,add=decodeMark"`
	formerCluster   string `pb:"14"` // the cluster of the marks, from StartOver to the next contact
	wasRolledBack   bool   `pb:"15"` // a cluster of this store has been rolled back under its id
	ahead           bool   `pb:"18"` // the store has seen more than its cluster has, and has not started over yet
	firstLeftover   uint64 `pb:"16"` // the number of the first leftover of the last StartOver
	ackedIntact     bool   `pb:"17"` // as loaded: no earlier release has opened the store since the acknowledged changes were stored
	cut             uint64 `pb:"19"` // the cut of the bases; see base_cut.go
	lastFriendGroup uint64 `pb:"21"` // see Cut.Reach
	grouped         Kinds  `pb:"20"`
	absenceEnd      uint64 `pb:"22"` // the last store position at the end of a long absence
}

// metaRecord loads and stores the meta.
type metaRecord struct {
	meta
	out *outbox
}

func (r *metaRecord) store() {
	stored := r.meta
	stored.ackedIntact = true
	r.out.store(string(metaPrefix), putMeta(wire.AppendUint(nil, 1, uint64(Format)), &stored))
}

func (r *metaRecord) load(value []byte) error { return consumeMeta(value, &r.meta) }

// owner identifies the cluster and the principal. Resubmissions and the identity among friends are stored together with it,
// because an earlier release does not know those records, and may start over for another user.
func (r *metaRecord) owner() string { return r.cluster + " " + r.principal }

func checkFormat(_ *meta, f wire.Field) error {
	format, err := f.Uint()
	if format > Format {
		return &NewerStore{format}
	}
	return err
}

// storedBase describes the numbered records of a base, or of the chunks of a fetch: usually one whole state, and then
// deltas.
type storedBase struct {
	first, next            uint64 // the records have the numbers from first to next-1
	stateBytes, deltaBytes int    // the size of the first record, and the total size of the others
	confirmed              int64  // variable.confirmed in the stored metadata record
	used                   uint64 // variable.used in the stored metadata record
}

// A base is compacted into one record when its deltas exceed the size of its whole state by compactionSlack. Each delta is
// charged recordCost in addition to its bytes.
const compactionSlack, recordCost = 4 << 10, 64

func numberedKey(prefix byte, position uint64) string {
	return string(binary.BigEndian.AppendUint64([]byte{prefix}, position))
}

func (e *entry) record() Record { return Record{numberedKey(changePrefix, e.position), e.encode("")} }

// storedChange is an entry or a refusal in the store.
type storedChange struct {
	changes    []commit.Change `pb:"1,put=commit.AppendChanges,add=addChange,type=commit.Change"`
	own        bool            `pb:"2"`
	done       bool            `pb:"3"`
	cluster    string          `pb:"4"` // for a resubmission, its owner
	ledgerDot  uint64          `pb:"6"`
	answeredAt int64           `pb:"7,zigzag"`
	ahead      bool            `pb:"8"`
	// The group is a separate field, because earlier releases would report a store as damaged if the change contained it.
	group         commit.Group `pb:"9=ID 10=Index 11=Size"`
	hidden        bool         `pb:"12"`
	originalOrder uint64       `pb:"13"`

	notBefore int64 `pb:"14,zigzag"`
}

func (e *entry) encode(owner string) []byte {
	c := e.Change
	c.Group = commit.Group{}
	return putStoredChange(nil, &storedChange{
		[]commit.Change{c}, e.own, e.done, owner, e.ledgerDot, e.answeredAt, e.ahead, e.Group, e.hidden, e.originalOrder, e.notBefore,
	})
}

func metadataKey(id wire.ID) string {
	return string(protowire.AppendString(protowire.AppendString([]byte{variablePrefix}, id.Kind()), id.Key()))
}

func deltaKey(id wire.ID, number uint64) string {
	return string(binary.BigEndian.AppendUint64([]byte(metadataKey(id)), number))
}

//pb:message Header variable 1=complete 2=confirmed,zigzag 3=receipts 4=answered 5=reason 6=used
//pb:fields 7=chunksValid,write=.appendHasPieces,name=has_pieces 8=audit.differs 9=created 10=newKey
func (t *variableTable) storeMetadata(v *variable) {
	v.stored.confirmed = v.confirmed
	v.stored.used = v.used
	t.out.store(metadataKey(v.id), putHeader([]byte{}, v))
}

// appendHasPieces encodes the metadata record's field has_pieces, which records whether v has stored chunks (fetch_chunks.go).
func (v *variable) appendHasPieces(b []byte, n protowire.Number) []byte {
	return wire.AppendBool(b, n, !v.chunks.none())
}

// storeBase stores a novelty of the base. The amortised cost is proportional to the size of the novelty.
func (t *variableTable) storeBase(v *variable, novelty []byte) {
	s := &v.stored
	s.deltaBytes += len(novelty) + recordCost
	if s.deltaBytes > s.stateBytes+compactionSlack {
		t.deleteBase(v)
		novelty = v.base.State()
		s.stateBytes = len(novelty)
	}

	padding := 0
	if len(novelty) > largeRecord {
		padding = leafRecords
	}

	for i := range 2*padding + 1 {
		value := novelty
		if i != padding {
			value = append([]byte{}, v.empty().State()...)
		}

		t.out.store(deltaKey(v.id, s.next), value)
		s.next++
	}
}

// bbolt, a B+tree database that may hold the store, rewrites a whole leaf page when one of its records changes, and never splits
// a leaf with only leafRecords records. So a large record is padded with that many empty deltas on each side. Otherwise
// each write of a metadata record would copy it.
const largeRecord, leafRecords = 64 << 10, 4

func (t *variableTable) deleteBase(v *variable) {
	s := &v.stored
	for ; s.first < s.next; s.first++ {
		t.out.store(deltaKey(v.id, s.first), nil)
	}

	s.stateBytes = 0
	s.deltaBytes = 0
}

// NewerStore is the error for a store that a later build has written.
type NewerStore struct{ Format uint64 }

func (e *NewerStore) Error() string {
	return fmt.Sprintf("the database has format %d, and this build knows formats up to %d: run the build that wrote it, or a later one", e.Format, Format)
}

// Load loads a stored record. Records must be passed in key order. Records with unknown prefixes are ignored. Load retains value.
func (m *Machine) Load(key string, value []byte) (err error) {
	if key == "" {
		return nil
	}

	switch key[0] {
	case deniedPrefix:
		if id, _, ok := VariableOf(string(variablePrefix) + key[1:]); ok && m.vars.lattice(id) != nil {
			m.vars.get(id).accessDenied = true
		}
	case resubmissionPrefix, changePrefix, refusedPrefix, redonePrefix:
		err = m.loadChange(key, value)
	case acknowledgedPrefix:
		err = m.acked.load(key, value)
	case friendsPrefix:
		err = m.loadFriendsRecord(key, value)
	case leftoverPrefix:
		err = m.leftovers.load(key, value)
	case metaPrefix:
		if len(key) == 1 {
			err = m.meta.load(value)
		}
	case rangePrefix:
		err = m.ranges.load(value)
	case chunkPrefix:
		err = m.vars.loadChunk(key, value)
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
	err := consumeStoredChange(value, &s)
	changes := s.changes
	switch {
	case err != nil:
		return err
	case len(key) != 9 || len(changes) == 0:
		return errKey
	}

	changes[0].Group = s.group
	position := binary.BigEndian.Uint64([]byte(key[1:]))
	m.logs.notePosition(position)

	switch key[0] {
	case resubmissionPrefix:
		m.resubmitter.load(&entry{
			Change:        changes[0],
			position:      position,
			originalOrder: s.originalOrder,
			own:           s.own,
			done:          s.done,
			ahead:         s.ahead,
			ledgerDot:     s.ledgerDot,
			answeredAt:    s.answeredAt,
			notBefore:     s.notBefore,
		}, s.cluster)
	case refusedPrefix:
		m.refused.add(&refusal{Refused: Refused{position, changes[0]}, cluster: s.cluster})
	case redonePrefix:
		m.refused.noteRedone(position, changes[0], changes[len(changes)-1])
	default:
		m.logs.load(&entry{
			Change:        changes[0],
			position:      position,
			originalOrder: s.originalOrder,
			own:           s.own,
			maybeApplied:  true,
			hidden:        s.hidden,
			done:          s.done,
			ahead:         s.ahead,
			notBefore:     s.notBefore,
		})
	}

	return nil
}

// loadVariable loads the metadata record of a variable, or a delta of its base. A base that does not match the variable's type is
// deleted, because the silos have it.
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
		v.keepUndecoded(number, value)
		return nil
	}

	if len(number) == 0 {
		err := v.loadMetadata(value)
		m.holds.noteLoaded(v)
		return err
	}

	v.stored.noteLoaded(binary.BigEndian.Uint64(number), value)
	if _, err := v.baseState().Join(value); err != nil {
		m.bases.drop(v)
		m.vars.storeMetadata(v)
	}

	return nil
}

func (s *storedBase) none() bool { return s.first == s.next }

// noteLoaded accounts for the next loaded record.
func (s *storedBase) noteLoaded(number uint64, value []byte) {
	switch {
	case s.none():
		s.first = number
		s.stateBytes = len(value)
	case number == s.first+leafRecords && len(value) > max(s.stateBytes, largeRecord): // the state, after its padding
		s.stateBytes = len(value)
	default:
		s.deltaBytes += len(value) + recordCost
	}

	s.next = number + 1
}

func (v *variable) loadMetadata(value []byte) error {
	v.requested = true
	v.stale = true
	err := consumeHeader(value, v)
	v.stored.confirmed = v.confirmed
	v.stored.used = v.used

	return err
}
