package device

import (
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// These are the messages between a device and a silo, and between two peers. The pb tags generate their codecs (format_gen.go).
// All lists of variables share one element type, item. The generated code calls the appendList methods to write such lists, and
// inMessage, inFetch and inFetched to read them. message_limits.go bounds what a device may send.
//
// See doc.go for the terms that this file uses.

// Message is what a device, a silo or a peer sends. Within a session, the messages of one sender arrive in order, except for a
// silo's answers to a Fetch, which are ordered only among themselves. Fields that a build does not know are ignored.
//
//pb:options append=*Append order=1-18,21,20 given=*decoder before=.preallocate unknown=skip
type Message struct {
	// Past contains marks (see Mark). From a silo or a peer, they identify the states of the cluster that the message's data
	// comes from. A device sends its own marks to have the silo check them.
	Past *Past `pb:"21,once"`

	// To a silo. HandIn is a push. At most one push and MaxFetches fetches are in flight at a time.
	HandIn  *commit.HandIn `pb:"1,once,enc=.Append,dec=decodeHandIn,type=commit.HandIn"`
	Fetch   *Fetch         `pb:"2,once,pass=new(item)"`                          // also sent to peers
	Release []wire.ID      `pb:"3,write=.appendList,read=c.inMessage,type=Item"` // also sent to peers
	AskTime bool           `pb:"17"`
	// AskTombstone asks for the tombstone of HandIn.Device, which is what the ledger keeps of a device whose openings it has
	// forgotten; see push_reissue.go.
	AskTombstone bool `pb:"19"`

	// From a silo. Handed is the answer to a push. A delta without bytes is one that the device may not see.
	Handed    *commit.Handed    `pb:"4,known=c.ofSilo,once,enc=appendHanded,dec=commit.DecodeHanded,type=commit.Handed"`
	Tombstone *commit.Tombstone `pb:"20,known=c.ofSilo,once,enc=appendTombstone,dec=commit.DecodeTombstone,type=commit.Tombstone"` // as of Handed or later
	// Failed is the reason why the push has no answer.
	Failed    string         `pb:"5,known=c.ofSilo"`
	Deltas    []commit.Delta `pb:"6,known=c.ofSilo,write=.appendList,read=c.inMessage,type=Item"`
	Fetched   *Fetched       `pb:"7,known=c.ofSilo,once,pass=new(item)"`
	Stale     []wire.ID      `pb:"8,known=c.ofSilo,write=.appendList,read=c.inMessage,type=Item"` // changes of these variables may have been missed
	Revoked   []Problem      `pb:"9,known=c.ofSilo,write=.appendList,read=c.inMessage,type=Item"`
	Confirmed bool           `pb:"10"`        // all held variables may still be read
	Now       int64          `pb:"18,zigzag"` // answers AskTime, in nanoseconds since 1970

	// Between peers. Greeted marks the end of the fetches and counts with which a peer begins a connection.
	Counts  []Count `pb:"11,write=.appendList,read=c.inMessage,type=Item"`
	Greeted bool    `pb:"12"`
	Share   *Share  `pb:"13,once"`

	// Between peers whose builds support broadcast trees (peers_trees.go). Such a peer sends its Opening with Greeted, and
	// continues to send Counts afterwards.
	Opening crdt.Actor   `pb:"14"`
	Prunes  []crdt.Actor `pb:"15,write=.appendList,read=c.inMessage,type=Item"` // openings whose changes the sender gets from another peer
	Graft   bool         `pb:"16"`                                              // cancels all Prunes

	Can   Abilities `pb:"22"`      // a peer's capabilities, sent with Greeted
	Group *Grouped  `pb:"23,once"` // sent only to a peer with CanGroup

	// To a silo or a peer, and back.
	Follows []Follow `pb:"24,write=.appendList,read=c.inMessage,type=Item"`
	Listed  *Listed  `pb:"25,once"`

	// From a silo or a peer that supports groups. InBatch means that a peer's message takes effect only with its next Cut.
	Cut     *Cut `pb:"26,once"`
	InBatch bool `pb:"27"`
}

// Abilities is a set of capabilities: the features that the build of a silo or a peer supports. The bit values are part of the
// protocol.
type Abilities uint32

const (
	// CanGroup means that the build accepts changes that belong to a group.
	CanGroup Abilities = 1 << iota
	// CanFollow means that the build answers a Follow.
	CanFollow
	// canWait means that the build does not push a peer's change before its Date. Release 0.4 waits too, but does not announce
	// it.
	canWait

	// Can is the set of capabilities of this build. It is sent in the field Can of a Message or a Past.
	Can = CanGroup | CanFollow | canWait
)

// Grouped contains the changes of one group, except those whose receipts the sender has.
//
//pb:options before=.preallocate
type Grouped struct {
	Changes []commit.Change `pb:"1,put=commit.AppendChanges,add=addChange,type=commit.Change"`
	Refused bool            `pb:"2"` // one of the omitted changes was refused
	Dates   []Date          `pb:"3"`
}

// Date is the time before which no peer may push one of the changes in a message.
type Date struct {
	Index uint64 `pb:"1"` // the index of the change in the message
	At    int64  `pb:"2,zigzag"`
}

// Follow subscribes to the keys with a prefix: first the existing keys, and then new ones as they appear. Number 0 unsubscribes.
type Follow struct {
	Prefix wire.ID
	Number uint64
}

// Listed answers a Follow with keys that the receiver may read and has not asked for.
type Listed struct {
	Prefix wire.ID  `pb:"1,enc=appendName,get=decodeName,type=Item"`
	Number uint64   `pb:"2"`
	Keys   []string `pb:"3,limit=MaxListed"`
	// Ends means that a silo has listed all non-empty keys, unless Reason is set. The failure in Reason may be temporary, unless
	// Denied or TooMany is set.
	Ends    bool   `pb:"4"`
	Reason  string `pb:"5"`
	Denied  bool   `pb:"6"`
	TooMany bool   `pb:"7"`
	// Again means that the silo may have missed keys, and asks for another Follow.
	Again bool `pb:"8"`
}

// MaxFetches is how many fetches of one device a silo serves at a time.
const MaxFetches = 4

// Fetch asks for the data of some variables that the sender lacks, and subscribes to their future changes.
//
//pb:options given=*item before=.preallocate
type Fetch struct {
	Number uint64 `pb:"1"`
	After  uint64 `pb:"2"` // the ledger position that the states must include
	Wants  []Want `pb:"3,write=.appendList,read=c.inFetch,type=Item"`
}

// Want is one variable of a Fetch. Both Hash and Digest are empty for an empty state.
type Want struct {
	Variable wire.ID
	Hash     uint64
	Digest   []byte
	// Summarise asks a silo to send a Summary, with the checksum of its state, too.
	Summarise bool
}

// Fetched reports that all deltas of a Fetch were sent.
//
//pb:options given=*item
type Fetched struct {
	Number    uint64    `pb:"1"`
	Problems  []Problem `pb:"2,write=.appendList,read=c.inFetched,type=Item"`
	Summaries []Summary `pb:"3,write=.appendList,read=c.inFetched,type=Item"`
}

// Problem describes why a variable was not sent.
type Problem struct {
	Variable wire.ID
	Denied   bool // otherwise the problem may be temporary
	Reason   string
}

// Count announces that a peer has the changes of a sequence up to a number.
type Count struct {
	commit.Sequence
	Number uint64
}

// Share is a message to a peer about one variable. It carries deltas of the base, receipts, or pending changes.
//
//pb:options decode=decodeShare before=.preallocate
type Share struct {
	Variable wire.ID  `pb:"1,enc=appendName,get=decodeName,type=Item"`
	Deltas   [][]byte `pb:"2,omitempty"` // deltas of the base
	More     bool     `pb:"3"`           // the next Share of the variable continues this one
	// Answers is the number of the Fetch that this Share completes, or 0 for a later update. Confirmed is when a silo last
	// authorized the sender to read the base.
	Answers   uint64          `pb:"4"`
	Confirmed int64           `pb:"5,zigzag"`
	Receipts  []Receipt       `pb:"6"`
	Changes   []commit.Change `pb:"7,put=commit.AppendChanges,add=addChange,type=commit.Change"`
	Dates     []Date          `pb:"8"`
}

// Receipt is the receipt of one opening for some variable.
type Receipt struct {
	Opening        crdt.Actor `pb:"1"`
	commit.Receipt `pb:"2,omitempty,enc=.Append,dec=commit.DecodeReceipt,type=commit.Receipt"`
	// Untold is the number of the last change whose refusal this receipt may lack. An answer from the ledger lists refusals only
	// from the first pushed change onwards.
	Untold uint64 `pb:"3"`
}

// DecodeMessage is the inverse of [Message.Append]. The result shares b's memory. It trusts the lists that only a silo sends.
func DecodeMessage(b []byte) (Message, error) { return decodeMessage(b, true) }

// DecodeOfDevice is like DecodeMessage, for a message that a device sends to a silo or a peer. It skips the fields that only a
// silo sends, and its memory use is proportional to the size of b.
func DecodeOfDevice(b []byte) (Message, error) { return decodeMessage(b, false) }

func decodeMessage(b []byte, ofSilo bool) (m Message, _ error) {
	if err := consumeMessage(b, &m, &decoder{ofSilo: ofSilo}); err != nil {
		return Message{}, &wire.DecodeFailure{Err: err}
	}
	return m, nil
}

// decoder is the state that is kept while a Message is decoded.
type decoder struct {
	item        // the last item that was decoded
	ofSilo bool // the sender is a silo, so the fields that only a silo sends are decoded too
}

func skip(wire.Field) error { return nil }

func addChange(changes []commit.Change, f wire.Field) ([]commit.Change, error) {
	b, err := f.Bytes()
	if err != nil {
		return changes, err
	}
	return commit.DecodeChange(changes, b)
}

// decodeMark appends the mark in f to marks. It ignores marks beyond the number that a device keeps.
func decodeMark(marks []Mark, f wire.Field) ([]Mark, error) {
	b, err := f.Bytes()
	if err != nil || len(marks) == MaxMarks+maxStoreMarks {
		return marks, err
	}

	var m Mark
	err = consumeMark(b, &m)
	return append(marks, m), err
}

// item is one element of a list: a variable, with the data that the list has for it. The kind is omitted if it equals the kind of
// the previous item.
type item struct {
	id       wire.ID    `pb:"1=Kind 2=Key"`
	number   uint64     `pb:"3"` // a hash, a count, or 1 for a denial
	bytes    []byte     `pb:"4"` // a digest, a delta or a reason
	opening  crdt.Actor `pb:"5"`
	checksum uint64     `pb:"6"` // in a Want, 1 asks for a checksum
}

func named(id wire.ID) item { return item{id: id} }

func (p Problem) item() item {
	return item{id: p.Variable, number: protowire.EncodeBool(p.Denied), bytes: []byte(p.Reason)}
}

func (i item) problem() Problem { return Problem{i.id, i.number != 0, string(i.bytes)} }

func appendItems[T any](b []byte, n protowire.Number, list []T, toItem func(T) item) []byte {
	kind := ""
	for _, element := range list {
		b = wire.AppendElement(b, n, toItem(element), func(b []byte, i item) []byte {
			if i.id.Kind() == kind {
				i.id = wire.NewID("", i.id.Key())
			} else {
				kind = i.id.Kind()
			}

			return putItem(b, &i)
		})
	}

	return b
}

// decode replaces i with the next item of the list, which is encoded in f.
func (i *item) decode(f wire.Field) error {
	b, err := f.Bytes()
	if err != nil {
		return err
	}

	*i = item{id: wire.NewID(i.id.Kind(), "")}
	err = consumeItem(b, i)
	if err == nil && nameBytes(i.id) > maxName {
		return f.Errorf("the name of a variable has more than %d bytes", maxName)
	}

	return err
}

func appendName(b []byte, id wire.ID) []byte { return putItem(b, &item{id: id}) }

func decodeName(f wire.Field) (wire.ID, error) {
	var i item
	err := i.decode(f)
	return i.id, err
}

func (m *Message) appendList(b []byte, n protowire.Number) []byte {
	switch n {
	case 3:
		b = appendItems(b, n, m.Release, named)
	case 6, 8, 9:
		if siloLinked {
			b = m.appendSiloList(b, n)
		}
	case 11:
		b = appendItems(b, n, m.Counts, func(c Count) item { return item{id: c.Variable, number: c.Number, opening: c.Opening} })
	case 15:
		b = appendItems(b, n, m.Prunes, func(root crdt.Actor) item { return item{opening: root} })
	case 24:
		for _, f := range m.Follows { // they are few, and another instantiation of appendItems would enlarge the WebAssembly binary
			b = protowire.AppendBytes(protowire.AppendTag(b, n, protowire.BytesType), putItem(nil, &item{id: f.Prefix, number: f.Number}))
		}
	}

	return b
}

func (m *Message) appendSiloList(b []byte, n protowire.Number) []byte {
	switch n {
	case 6:
		return appendItems(b, n, m.Deltas, func(d commit.Delta) item { return item{id: d.Variable, bytes: d.Bytes} })
	case 8:
		return appendItems(b, n, m.Stale, named)
	}

	return appendItems(b, n, m.Revoked, Problem.item)
}

func appendHanded(b []byte, h commit.Handed) []byte {
	if !siloLinked {
		return b
	}
	return h.Append(b)
}

func appendTombstone(b []byte, t commit.Tombstone) []byte {
	if !siloLinked {
		return b
	}
	return t.Append(b)
}

func (i *item) inMessage(m *Message, f wire.Field) error {
	err := i.decode(f)
	switch f.Number {
	case 3:
		m.Release = append(m.Release, i.id)
	case 6:
		m.Deltas = append(m.Deltas, commit.Delta{Variable: i.id, Bytes: i.bytes})
	case 8:
		m.Stale = append(m.Stale, i.id)
	case 9:
		m.Revoked = append(m.Revoked, i.problem())
	case 11:
		m.Counts = append(m.Counts, Count{commit.Sequence{Opening: i.opening, Variable: i.id}, i.number})
	case 15:
		m.Prunes = append(m.Prunes, i.opening)
	case 24:
		m.Follows = append(m.Follows, Follow{i.id, i.number})
	}

	return err
}

func (r *Fetch) appendList(b []byte, n protowire.Number) []byte {
	return appendItems(b, n, r.Wants, func(w Want) item {
		return item{id: w.Variable, number: w.Hash, bytes: w.Digest, checksum: protowire.EncodeBool(w.Summarise)}
	})
}

func (i *item) inFetch(r *Fetch, f wire.Field) error {
	err := i.decode(f)
	r.Wants = append(r.Wants, Want{i.id, i.number, i.bytes, i.checksum != 0})
	return err
}

func (r *Fetched) appendList(b []byte, n protowire.Number) []byte {
	if !siloLinked {
		return b
	}
	if n == 2 {
		return appendItems(b, n, r.Problems, Problem.item)
	}

	return appendItems(b, n, r.Summaries, func(s Summary) item { return item{id: s.Variable, number: s.Hash, checksum: s.Checksum} })
}

func (i *item) inFetched(r *Fetched, f wire.Field) error {
	err := i.decode(f)
	if f.Number == 2 {
		r.Problems = append(r.Problems, i.problem())
	} else {
		r.Summaries = append(r.Summaries, Summary{i.id, i.number, i.checksum})
	}

	return err
}
