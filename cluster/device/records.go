package device

import (
	"encoding/binary"
	"errors"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// The keys of the store begin with one of these. Numbers in keys have 8 bytes, the most significant first.
//
//	a place        a change in a back: 1 change  2 own  3 acknowledged  4 owner  6 first dot  7 answered at  8 ahead
//	b name         a variable that is barred: empty
//	c place        a change: 1 change  2 own  3 answered  8 ahead
//	d place        a refused change that was made again: 1 that change and the new one, without their operations
//	k number       changes that were acknowledged: 1 changes  2 their first dots, as varints  3 when
//	               4 the indexes of those that were ahead, as varints
//	l number       a leftover: the fields of a Share  16 since  17 principal
//	m              1 format  2 device  3 born  4 cluster  5 principal  6 offset  7 max message  8 position  9 open
//	               11 openings  12 contact  13 marks  14 former  15 went back  16 spare from  17 whole  18 ahead
//	r place        a change that was refused: 1 change  2 own  4 cluster
//	s name number  a piece of a fetch that the base of the variable lacks
//	v name         a variable that is asked for: 1 complete  2 confirmed  3 receipts, repeated  4 receipts of answered changes,
//	               repeated  5 reason  6 used  7 it has pieces  8 its audit has found a difference
//	v name number  a delta of its base
//
// A name is the kind and the key, each after its length as a varint.
const (
	returningPrefix    = 'a'
	barredPrefix       = 'b'
	changePrefix       = 'c'
	remadePrefix       = 'd'
	acknowledgedPrefix = 'k'
	leftoverPrefix     = 'l'
	metaPrefix         = 'm'
	refusedPrefix      = 'r'
	piecePrefix        = 's'
	variablePrefix     = 'v'
)

// Format is the form of the store that this build writes.
const Format = 1

// meta is what the store remembers of the device and its silos.
type meta struct {
	// open is the birth of the last opening in which nothing has waited. Changes that wait may have observed those made since.
	open int64

	device             uint64
	born               int64 // of the last opening
	cluster, principal string
	offset             int64 // the silo's clock less the device's
	maxMessage         int
	pos                uint64 // of the ledger, at the last hand-in

	// Earlier releases drop these when they open the store.
	openings  uint64 // since open
	contact   int64  // the silo's clock at the last contact
	marks     []Mark
	former    string // the cluster of the marks, from StartOver to the next contact
	wentBack  bool   // a cluster of this store has gone back in time under its id
	ahead     bool   // the store has seen more than its cluster has, and has not started over yet
	spareFrom uint64 // the first leftover of the last StartOver
	whole     bool   // as loaded: no earlier release has opened the store since the acknowledged changes were stored
}

// storedBase is which records a base has.
type storedBase struct {
	first, next uint64
	whole, rest int // bytes of the first, and of the others
	confirmed   int64
	used        uint64
}

// A base is written anew when its deltas take more than it did. Each counts recordCost beside its bytes.
const leastRest, recordCost = 4 << 10, 64

func (m *Machine) store(key string, value []byte) {
	m.out.Records = append(m.out.Records, Record{key, value})
}

func (m *Machine) storeMeta() {
	b := wire.AppendInt(wire.AppendUint(wire.AppendUint(nil, 1, uint(Format)), 2, m.meta.device), 3, m.meta.born)
	b = wire.AppendInt(wire.AppendString(wire.AppendString(b, 4, m.meta.cluster), 5, m.meta.principal), 6, m.meta.offset)
	b = wire.AppendInt(wire.AppendUint(wire.AppendInt(b, 7, m.meta.maxMessage), 8, m.meta.pos), 9, m.meta.open)
	b = appendMarks(wire.AppendInt(wire.AppendUint(b, 11, m.meta.openings), 12, m.meta.contact), 13, m.meta.marks)
	b = wire.AppendUint(wire.AppendBool(wire.AppendString(b, 14, m.meta.former), 15, m.meta.wentBack), 16, m.meta.spareFrom)
	m.store(string(metaPrefix), wire.AppendBool(wire.AppendBool(b, 17, true), 18, m.meta.ahead))
}

func placeKey(prefix byte, place uint64) string {
	return string(binary.BigEndian.AppendUint64([]byte{prefix}, place))
}

func (e *entry) record() Record { return Record{placeKey(changePrefix, e.place), e.encode("")} }

func (e *entry) encode(owner string) []byte {
	b := wire.AppendBool(commit.AppendChanges(nil, 1, []commit.Change{e.Change}), 2, e.own)
	b = wire.AppendInt(wire.AppendUint(wire.AppendString(wire.AppendBool(b, 3, e.done), 4, owner), 6, e.became), 7, e.answeredAt)
	return wire.AppendBool(b, 8, e.ahead)
}

func (m *Machine) storeRefusal(r *refusal) {
	b := wire.AppendBool(commit.AppendChanges(nil, 1, []commit.Change{r.Change}), 2, true)
	m.store(placeKey(refusedPrefix, r.Place), wire.AppendString(b, 4, r.cluster))
}

func headerKey(id wire.ID) string {
	return string(protowire.AppendString(protowire.AppendString([]byte{variablePrefix}, id.Kind()), id.Key()))
}

func deltaKey(id wire.ID, number uint64) string {
	return string(binary.BigEndian.AppendUint64([]byte(headerKey(id)), number))
}

func (m *Machine) storeHeader(v *variable) {
	v.stored.confirmed, v.stored.used = v.confirmed, v.used
	b := appendReceipts(wire.AppendInt(wire.AppendBool([]byte{}, 1, v.complete), 2, v.confirmed), 3, v.receipts)
	b = wire.AppendUint(wire.AppendUint(appendReceipts(b, 4, v.answered), 5, v.reason), 6, v.used)
	m.store(headerKey(v.id), wire.AppendBool(wire.AppendBool(b, 7, !v.pieces.none()), 8, v.audit.differs))
}

// storeBase stores a novelty of the base. That costs its size, averaged over many.
func (m *Machine) storeBase(v *variable, novelty []byte) {
	s := &v.stored
	if s.rest += len(novelty) + recordCost; s.rest > s.whole+leastRest {
		m.deleteBase(v)
		novelty = v.base.State()
		s.whole = len(novelty)
	}
	m.store(deltaKey(v.id, s.next), novelty)
	s.next++
}

func (m *Machine) deleteBase(v *variable) {
	s := &v.stored
	for ; s.first < s.next; s.first++ {
		m.store(deltaKey(v.id, s.first), nil)
	}
	s.whole, s.rest = 0, 0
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
		if id, _, ok := VariableOf(string(variablePrefix) + key[1:]); ok && m.lattice(id) != nil {
			m.variable(id).barred = true
		}
	case returningPrefix, changePrefix, refusedPrefix, remadePrefix:
		err = m.loadChange(key, value)
	case acknowledgedPrefix:
		err = m.loadBatch(key, value)
	case leftoverPrefix:
		err = m.loadLeftover(key, value)
	case metaPrefix:
		err = m.loadMeta(value)
	case piecePrefix:
		err = m.loadPiece(key, value)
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
	var one []commit.Change
	var own, done, ahead bool
	var cluster string
	var became uint64
	var at int64
	err := wire.EachField(value, func(f wire.Field) (err error) {
		switch f.Number {
		case 1:
			var b []byte
			if b, err = f.Bytes(); err == nil {
				one, err = commit.DecodeChange(one, b)
			}
		case 2:
			own, err = f.Bool()
		case 3:
			done, err = f.Bool()
		case 4:
			cluster, err = f.String()
		case 6:
			became, err = f.Uint()
		case 7:
			at, err = f.Int()
		case 8:
			ahead, err = f.Bool()
		}
		return err
	})
	switch {
	case err != nil:
		return err
	case len(key) != 9 || len(one) == 0:
		return errKey
	}
	place := binary.BigEndian.Uint64([]byte(key[1:]))
	switch m.last = max(m.last, place); key[0] {
	case returningPrefix:
		m.returnsTo = cluster
		m.putBack(m.variable(one[0].Variable), &entry{Change: one[0], place: place, own: own, done: done, ahead: ahead, became: became, answeredAt: at})
	case refusedPrefix:
		m.refused.add(&refusal{Refused: Refused{place, one[0]}, cluster: cluster})
	case remadePrefix:
		m.refused.noteRemade(place, one[0], one[len(one)-1])
	default:
		e := &entry{Change: one[0], place: place, own: own, exposed: true, done: done, ahead: ahead}
		v := m.variable(e.Variable)
		flushed := v.after(v.flushed) == len(v.log)
		m.log(v, e)
		if m.countApplied(e); e.applied && flushed {
			v.flushed = e.turn
		}
		m.bytes += e.Size() - len(e.Reason)
	}
	return nil
}

func (m *Machine) loadMeta(value []byte) error {
	return wire.EachField(value, func(f wire.Field) (err error) {
		var n int64
		switch f.Number {
		case 1:
			var format uint64
			if format, err = f.Uint(); format > Format {
				return &NewerStore{format}
			}
		case 2:
			m.meta.device, err = f.Uint()
		case 3:
			m.meta.born, err = f.Int()
		case 4:
			m.meta.cluster, err = f.String()
		case 5:
			m.meta.principal, err = f.String()
		case 6:
			m.meta.offset, err = f.Int()
		case 7:
			n, err = f.Int()
			m.meta.maxMessage = int(n)
		case 8:
			m.meta.pos, err = f.Uint()
		case 9:
			m.meta.open, err = f.Int()
		case 11:
			m.meta.openings, err = f.Uint()
		case 12:
			m.meta.contact, err = f.Int()
		case 13:
			m.meta.marks, err = decodeMark(m.meta.marks, f)
		case 14:
			m.meta.former, err = f.String()
		case 15:
			m.meta.wentBack, err = f.Bool()
		case 16:
			m.meta.spareFrom, err = f.Uint()
		case 17:
			m.meta.whole, err = f.Bool()
		case 18:
			m.meta.ahead, err = f.Bool()
		}
		return err
	})
}

// loadVariable takes the header of a variable, or a delta of its base. A base that is not of its type is deleted: silos have it.
func (m *Machine) loadVariable(name, value []byte) error {
	kind, n := protowire.ConsumeString(name)
	key, k := protowire.ConsumeString(name[max(n, 0):])
	if n < 0 || k < 0 || len(name) != n+k && len(name) != n+k+8 {
		return errKey
	}
	id, number := wire.NewID(kind, key), name[n+k:]
	v := m.variable(id)
	if v.lattice == nil {
		v.keep(number, value)
		return nil
	}
	if len(number) == 0 {
		err := v.loadHeader(value)
		m.uses = max(m.uses, v.used)
		return err
	}
	v.stored.loaded(binary.BigEndian.Uint64(number), value)
	if _, err := v.baseState().Join(value); err != nil {
		m.dropBase(v)
		m.storeHeader(v)
	}
	return nil
}

func (s *storedBase) none() bool { return s.first == s.next }

// loaded notes the next record.
func (s *storedBase) loaded(number uint64, value []byte) {
	if s.none() {
		s.first, s.whole = number, len(value)
	} else {
		s.rest += len(value) + recordCost
	}
	s.next = number + 1
}

func (v *variable) loadHeader(value []byte) error {
	v.asked, v.stale = true, true
	return wire.EachField(value, func(f wire.Field) (err error) {
		switch f.Number {
		case 1:
			v.complete, err = f.Bool()
		case 2:
			v.confirmed, err = f.Int()
			v.stored.confirmed = v.confirmed
		case 3:
			v.receipts, err = decodeReceipt(v.receipts, f)
		case 4:
			v.answered, err = decodeReceipt(v.answered, f)
		case 5:
			v.reason, err = wire.DecodeUint[reason](f)
		case 6:
			v.used, err = f.Uint()
			v.stored.used = v.used
		case 7:
			v.resumes, err = f.Bool()
		case 8:
			v.audit.differs, err = f.Bool()
		}
		return err
	})
}
