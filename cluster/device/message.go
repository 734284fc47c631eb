package device

import (
	"cmp"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Message is what a device, a silo or a peer says. Messages of one sender arrive in order while a session lives, but for
// a silo's answers to a Fetch, which are in order among themselves. Fields that a build does not know are ignored.
type Message struct {
	// Past has marks. From a silo or a peer, they stand for all that it has sent. A device has them judged.
	Past *Past

	// To a silo. One HandIn is under way at a time, and at most MaxFetches fetches.
	HandIn  *commit.HandIn
	Fetch   *Fetch    // to a peer too
	Release []wire.ID // likewise
	AskTime bool
	// AskTombstone asks for that of the Device of the HandIn.
	AskTombstone bool

	// From a silo.
	Handed    *commit.Handed    // a delta without bytes is one that the device may not see
	Tombstone *commit.Tombstone // as of Handed or later
	Failed    string            // why the HandIn has no answer
	Deltas    []commit.Delta
	Fetched   *Fetched
	Stale     []wire.ID // changes of these may have been missed
	Revoked   []Problem
	Confirmed bool  // all that is held may still be read
	Now       int64 // answers AskTime, in nanoseconds since 1970

	// Between peers. Greeted ends the fetches and counts with which a peer begins.
	Counts  []Count
	Greeted bool
	Share   *Share

	// Between peers whose builds know trees. Such a peer says its Opening with Greeted, and sends Counts later, too.
	Opening crdt.Actor
	Prunes  []crdt.Actor // openings whose changes the sender gets from another peer
	Graft   bool         // takes back all Prunes
}

// MaxFetches is how many fetches of one device a silo serves at a time.
const MaxFetches = 4

// Fetch asks for what the sender lacks of some variables, and for their changes from then on.
type Fetch struct {
	Number uint64
	After  uint64 // the position of the ledger that the states must show
	Wants  []Want
}

// Want is one variable of a Fetch. Both Hash and Digest are empty for an empty state.
type Want struct {
	Variable wire.ID
	Hash     uint64
	Digest   []byte
	// Summarise asks a silo for a Summary too.
	Summarise bool
}

// Fetched says that all deltas of a Fetch were sent.
type Fetched struct {
	Number    uint64
	Problems  []Problem
	Summaries []Summary
}

// Problem is why a variable was not sent.
type Problem struct {
	Variable wire.ID
	Denied   bool // otherwise it may pass
	Reason   string
}

// Count says that a peer has the changes of a sequence up to a number.
type Count struct {
	commit.Sequence
	Number uint64
}

// Share is news of one variable for a peer.
type Share struct {
	Variable wire.ID
	Deltas   [][]byte // of the base
	More     bool     // the next Share of the variable belongs to this one
	// Answers is the Fetch that this completes; 0 for later news. Confirmed is when a silo confirmed the base last.
	Answers   uint64
	Confirmed int64
	Receipts  []Receipt
	Changes   []commit.Change
}

// Receipt is the receipt of one opening for some variable.
type Receipt struct {
	Opening crdt.Actor
	commit.Receipt
}

// Append appends the encoding:
//
//	1 hand-in  2 fetch: 1 number  2 after  3 wants  3 release  4 handed  5 failed  6 deltas  7 fetched: 1 number  2 problems
//	  3 summaries
//	8 stale  9 revoked  10 confirmed  11 counts  12 greeted
//	13 share: 1 variable  2 deltas  3 more  4 answers  5 confirmed  6 receipts  7 changes
//	14 opening  15 prunes  16 graft  17 ask time  18 now  19 ask tombstone  20 tombstone  21 past
//
// Everything that names a variable is an item.
func (m *Message) Append(b []byte) []byte {
	if m.HandIn != nil {
		b = wire.AppendElement(b, 1, m.HandIn, func(b []byte, h *commit.HandIn) []byte { return h.Append(b) })
	}
	if m.Fetch != nil {
		b = wire.AppendElement(b, 2, m.Fetch, func(b []byte, f *Fetch) []byte {
			b = wire.AppendUint(wire.AppendUint(b, 1, f.Number), 2, f.After)
			return appendItems(b, 3, f.Wants, func(w Want) item {
				return item{id: w.Variable, number: w.Hash, bytes: w.Digest, checksum: protowire.EncodeBool(w.Summarise)}
			})
		})
	}
	b = appendItems(b, 3, m.Release, named)
	if m.Handed != nil {
		b = wire.AppendElement(b, 4, m.Handed, func(b []byte, h *commit.Handed) []byte { return h.Append(b) })
	}
	b = wire.AppendString(b, 5, m.Failed)
	b = appendItems(b, 6, m.Deltas, func(d commit.Delta) item { return item{id: d.Variable, bytes: d.Bytes} })
	if m.Fetched != nil {
		b = wire.AppendElement(b, 7, m.Fetched, func(b []byte, f *Fetched) []byte {
			b = appendItems(wire.AppendUint(b, 1, f.Number), 2, f.Problems, Problem.item)
			return appendItems(b, 3, f.Summaries, func(s Summary) item { return item{id: s.Variable, number: s.Hash, checksum: s.Checksum} })
		})
	}
	b = appendItems(appendItems(b, 8, m.Stale, named), 9, m.Revoked, Problem.item)
	b = wire.AppendBool(b, 10, m.Confirmed)
	b = appendItems(b, 11, m.Counts, func(c Count) item { return item{id: c.Variable, number: c.Number, opening: c.Opening} })
	b = wire.AppendBool(b, 12, m.Greeted)
	if m.Share != nil {
		b = wire.AppendElement(b, 13, m.Share, appendShare)
	}
	b = wire.AppendUint(b, 14, m.Opening)
	b = appendItems(b, 15, m.Prunes, func(root crdt.Actor) item { return item{opening: root} })
	b = wire.AppendInt(wire.AppendBool(wire.AppendBool(b, 16, m.Graft), 17, m.AskTime), 18, m.Now)
	if m.Past != nil {
		b = wire.AppendElement(b, 21, m.Past, func(b []byte, p *Past) []byte { return p.Append(b) })
	}
	if m.Tombstone != nil {
		b = wire.AppendElement(b, 20, m.Tombstone, func(b []byte, t *commit.Tombstone) []byte { return t.Append(b) })
	}
	return wire.AppendBool(b, 19, m.AskTombstone)
}

func appendShare(b []byte, s *Share) []byte {
	b = appendItems(b, 1, []wire.ID{s.Variable}, named)
	for _, d := range s.Deltas {
		b = wire.AppendBytes(b, 2, d)
	}
	b = wire.AppendInt(wire.AppendUint(wire.AppendBool(b, 3, s.More), 4, s.Answers), 5, s.Confirmed)
	return commit.AppendChanges(appendReceipts(b, 6, s.Receipts), 7, s.Changes)
}

// DecodeMessage is the inverse of [Message.Append]. What it returns shares b's memory. It trusts the lists that only a silo
// sends.
func DecodeMessage(b []byte) (Message, error) { return decodeMessage(b, 0) }

// DecodeOfDevice is DecodeMessage for what a device sends to a silo or a peer. It skips what only a silo sends, and takes
// memory in proportion to b.
func DecodeOfDevice(b []byte) (Message, error) { return decodeMessage(b, ofSilo) }

func decodeMessage(b []byte, skipped uint64) (m Message, err error) {
	if err = cmp.Or(roomFor(&m.Release, b, releases), roomFor(&m.Counts, b, peerCounts), roomFor(&m.Prunes, b, peerPrunes)); err != nil {
		return Message{}, &wire.DecodeFailure{Err: err}
	}
	var last item
	err = wire.EachField(b, func(f wire.Field) (err error) {
		if skipped>>uint(f.Number)&1 != 0 {
			return nil
		}
		switch f.Number {
		case 1:
			err = nested(f, &m.HandIn, decodeHandIn)
		case 2:
			err = nested(f, &m.Fetch, decodeFetch)
		case 3:
			err = last.decode(f)
			m.Release = append(m.Release, last.id)
		case 4:
			err = nested(f, &m.Handed, commit.DecodeHanded)
		case 5:
			m.Failed, err = f.String()
		case 6:
			err = last.decode(f)
			m.Deltas = append(m.Deltas, commit.Delta{Variable: last.id, Bytes: last.bytes})
		case 7:
			err = nested(f, &m.Fetched, decodeFetched)
		case 8:
			err = last.decode(f)
			m.Stale = append(m.Stale, last.id)
		case 9:
			err = last.decode(f)
			m.Revoked = append(m.Revoked, last.problem())
		case 10:
			m.Confirmed, err = f.Bool()
		case 11:
			err = last.decode(f)
			m.Counts = append(m.Counts, Count{commit.Sequence{Opening: last.opening, Variable: last.id}, last.number})
		case 12:
			m.Greeted, err = f.Bool()
		case 13:
			err = nested(f, &m.Share, decodeShare)
		case 14:
			m.Opening, err = wire.DecodeUint[crdt.Actor](f)
		case 15:
			err = last.decode(f)
			m.Prunes = append(m.Prunes, last.opening)
		case 16:
			m.Graft, err = f.Bool()
		case 17:
			m.AskTime, err = f.Bool()
		case 18:
			m.Now, err = f.Int()
		case 19:
			m.AskTombstone, err = f.Bool()
		case 20:
			err = nested(f, &m.Tombstone, commit.DecodeTombstone)
		case 21:
			err = nested(f, &m.Past, DecodePast)
		}
		return err
	})
	if err != nil {
		return Message{}, &wire.DecodeFailure{Err: err}
	}
	return m, nil
}

// nested decodes a part that a message has once.
func nested[T any](f wire.Field, to **T, decode func([]byte) (T, error)) error {
	if *to != nil {
		return f.Errorf("it comes twice")
	}
	v, err := wire.DecodeMessage(f, decode)
	*to = &v
	return err
}

func decodeFetch(b []byte) (r Fetch, err error) {
	if err = roomFor(&r.Wants, b, fetchWants); err != nil {
		return r, err
	}
	var last item
	err = wire.EachField(b, func(f wire.Field) (err error) {
		switch f.Number {
		case 1:
			r.Number, err = f.Uint()
		case 2:
			r.After, err = f.Uint()
		case 3:
			err = last.decode(f)
			r.Wants = append(r.Wants, Want{last.id, last.number, last.bytes, last.checksum != 0})
		}
		return err
	})
	return r, err
}

func decodeFetched(b []byte) (r Fetched, err error) {
	var last item
	err = wire.EachField(b, func(f wire.Field) (err error) {
		switch f.Number {
		case 1:
			r.Number, err = f.Uint()
		case 2:
			err = last.decode(f)
			r.Problems = append(r.Problems, last.problem())
		case 3:
			err = last.decode(f)
			r.Summaries = append(r.Summaries, Summary{last.id, last.number, last.checksum})
		}
		return err
	})
	return r, err
}

func decodeShare(b []byte) (s Share, err error) {
	err = cmp.Or(roomFor(&s.Deltas, b, shareDeltas), roomFor(&s.Receipts, b, shareReceipts), roomFor(&s.Changes, b, shareChanges))
	if err != nil {
		return s, err
	}
	err = wire.EachField(b, func(f wire.Field) (err error) {
		var part []byte
		switch f.Number {
		case 1:
			var i item
			err = i.decode(f)
			s.Variable = i.id
		case 2:
			part, err = f.Bytes()
			s.Deltas = append(s.Deltas, part)
		case 3:
			s.More, err = f.Bool()
		case 4:
			s.Answers, err = f.Uint()
		case 5:
			s.Confirmed, err = f.Int()
		case 6:
			s.Receipts, err = decodeReceipt(s.Receipts, f)
		case 7:
			if part, err = f.Bytes(); err == nil {
				s.Changes, err = commit.DecodeChange(s.Changes, part)
			}
		}
		return err
	})
	return s, err
}

// appendReceipts appends each as
//
//	1 opening  2 receipt
func appendReceipts(b []byte, n protowire.Number, all []Receipt) []byte {
	for _, r := range all {
		b = wire.AppendElement(b, n, r, func(b []byte, r Receipt) []byte {
			return wire.AppendBytes(wire.AppendUint(b, 1, r.Opening), 2, r.Append(nil))
		})
	}
	return b
}

func decodeReceipt(all []Receipt, f wire.Field) ([]Receipt, error) {
	b, err := f.Bytes()
	if err != nil {
		return all, err
	}
	var r Receipt
	err = wire.EachField(b, func(f wire.Field) (err error) {
		switch f.Number {
		case 1:
			r.Opening, err = wire.DecodeUint[crdt.Actor](f)
		case 2:
			if b, err = f.Bytes(); err == nil {
				r.Receipt, err = commit.DecodeReceipt(b)
			}
		}
		return err
	})
	return append(all, r), err
}

// appendMarks appends each as
//
//	1 era  2 position
func appendMarks(b []byte, n protowire.Number, all []Mark) []byte {
	for _, m := range all {
		b = wire.AppendElement(b, n, m, func(b []byte, m Mark) []byte {
			return wire.AppendUint(wire.AppendUint(wire.AppendUint(b, 1, m.Era), 2, m.Position), 3, m.Store)
		})
	}
	return b
}

// decodeMark ignores more marks than a device keeps.
func decodeMark(all []Mark, f wire.Field) ([]Mark, error) {
	b, err := f.Bytes()
	if err != nil || len(all) == MaxMarks+maxStoreMarks {
		return all, err
	}
	var m Mark
	err = wire.EachField(b, func(f wire.Field) (err error) {
		switch f.Number {
		case 1:
			m.Era, err = f.Uint()
		case 2:
			m.Position, err = f.Uint()
		case 3:
			m.Store, err = f.Uint()
		}
		return err
	})
	return append(all, m), err
}

// item is a variable with what a list says of it. The kind is left out if it is that of the item before it:
//
//	1 kind  2 key  3 number  4 bytes  5 opening  6 checksum
type item struct {
	id       wire.ID
	number   uint64
	bytes    []byte
	opening  crdt.Actor
	checksum uint64 // of a Want, 1 asks for one
}

func named(id wire.ID) item { return item{id: id} }

func (p Problem) item() item {
	return item{id: p.Variable, number: protowire.EncodeBool(p.Denied), bytes: []byte(p.Reason)}
}

func (i item) problem() Problem { return Problem{i.id, i.number != 0, string(i.bytes)} }

func appendItems[T any](b []byte, n protowire.Number, all []T, of func(T) item) []byte {
	kind := ""
	for _, one := range all {
		b = wire.AppendElement(b, n, of(one), func(b []byte, i item) []byte {
			if i.id.Kind() != kind {
				kind = i.id.Kind()
				b = wire.AppendString(b, 1, kind)
			}
			b = wire.AppendUint(wire.AppendString(b, 2, i.id.Key()), 3, i.number)
			return wire.AppendUint(wire.AppendUint(wire.AppendBytes(b, 4, i.bytes), 5, i.opening), 6, i.checksum)
		})
	}
	return b
}

// decode makes i the item that follows it.
func (i *item) decode(f wire.Field) error {
	b, err := f.Bytes()
	if err != nil {
		return err
	}
	kind, key := i.id.Kind(), ""
	*i = item{}
	err = wire.EachField(b, func(f wire.Field) (err error) {
		switch f.Number {
		case 1:
			kind, err = f.String()
		case 2:
			key, err = f.String()
		case 3:
			i.number, err = f.Uint()
		case 4:
			i.bytes, err = f.Bytes()
		case 5:
			i.opening, err = wire.DecodeUint[crdt.Actor](f)
		case 6:
			i.checksum, err = f.Uint()
		}
		return err
	})
	if i.id = wire.NewID(kind, key); err == nil && nameBytes(i.id) > maxName {
		return f.Errorf("the name of a variable has more than %d bytes", maxName)
	}
	return err
}
