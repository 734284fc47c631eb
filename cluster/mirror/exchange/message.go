package exchange

import (
	"encoding/binary"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Type is the type of a request from a subscriber (the client or device that has the copy). The numbers are part of the wire
// protocol.
type Type uint64

// The requests.
const (
	Open Type = iota + 1
	Compare
	Piece
	Since
	Listen
	Leave
	Page
)

// Carries reports whether the answer to a request may have elements of the view.
func (t Type) Carries() bool { return t == Compare || t == Piece || t == Since || t == Page }

// State describes the silo's copy of a view at one moment.
type State struct {
	// Version numbers the changes of the silo's copy. It means nothing outside one subscription.
	Version  uint64
	Whole    Whole         // a hash of all elements
	Frontier wire.Frontier // which updates of its source the copy contains
}

// Message is a request, an answer or a notification. Fields that a message does not need are zero.
//
//pb:options order=1-19,22-23
type Message struct {
	Type Type   `pb:"1"`
	View string `pb:"12,max=maxView"`
	// Subscription is chosen by the subscriber. It grows with each Open.
	Subscription uint64 `pb:"2"`
	// Fingerprint and Code are the subscriber's wire.Build: hashes of the code that computes the view.
	Fingerprint uint64 `pb:"3"`
	Code        uint64 `pb:"22"`
	// Builds is set if the subscriber respects a wire.ErrIncompatible even while it has a copy. The error means that the silo's
	// build differs. Subscribers of older releases ignore it.
	Builds bool `pb:"23"`
	Seed   Seed `pb:"4"`

	State `pb:"5=Version 6=Whole.Count 7=Whole.Sum 8=Frontier.Ingress 9=Frontier.Number"` // the state after Batch is applied
	// Batch is a change or a chunk of a snapshot, with weights of ±1. In a Page request, it is the Query's From.
	Batch []byte   `pb:"13"`
	Drop  []uint64 `pb:"14,put=appendNames,add=decodeNames,type=fixed64"` // packed
	// Cells are entries of the invertible Bloom lookup table (table.go). They are encoded in one field, with 8 bytes of ids and 4
	// bytes of checksums per cell.
	Cells   []Cell   `pb:"15,put=appendCells,add=decodeCells,type=bytes"`
	Entries [][]byte `pb:"16,counted,limit=maxEntries"` // the entries of a page
	// Want is the total number of cells. In a Page request it is the page size, and in the answer the total number of entries.
	Want uint64 `pb:"10"`
	// Part is the index of a chunk of a snapshot, from 0.
	Part uint64 `pb:"11"`

	More    bool                `pb:"17"` // in a Page request, the Query's After
	Reset   bool                `pb:"18"` // the dataflow operator has restarted
	Behind  bool                `pb:"19"` // the silo cannot continue from the subscriber's copy
	Denied  string              `pb:"20"` // why the subscriber may not follow the view any more
	Failure *wire.OperatorError `pb:"21,once,put=.Append,get=wire.DecodeOperatorError,type=wire.OperatorError"`
}

// cellSize is the size of an encoded Cell.
const cellSize = 12

// Encode returns the message's bytes.
func (m *Message) Encode() []byte { return putMessage(nil, m) }

// maxEntries bounds the entries of a page. It is dataflow.MaxPage.
const maxEntries = 10_000

// maxView bounds the name of a view, in bytes.
const maxView = 8 << 10

// Decode reads a message, which aliases b. The error is a wire.ErrDecode.
func Decode(b []byte) (*Message, error) {
	m := new(Message)
	if err := consumeMessage(b, m); err != nil {
		return nil, fmt.Errorf("a message about a view: %w", &wire.DecodeFailure{Err: err})
	}
	return m, nil
}

// appendNames and decodeNames encode and decode the element ids in Message.Drop.
func appendNames(b []byte, n protowire.Number, ids []uint64) []byte {
	var all []byte
	for _, id := range ids {
		all = wire.Append64(all, id)
	}
	return wire.AppendBytes(b, n, all)
}

func decodeNames(_ []uint64, f wire.Field) ([]uint64, error) {
	return decodePacked(f, 8, binary.LittleEndian.Uint64)
}

func appendCells(b []byte, n protowire.Number, cells []Cell) []byte {
	var all []byte
	for _, c := range cells {
		all = wire.Append32(wire.Append64(all, c.ids), c.checksums)
	}
	return wire.AppendBytes(b, n, all)
}

func decodeCells(_ []Cell, f wire.Field) ([]Cell, error) {
	return decodePacked(f, cellSize, func(b []byte) Cell { return Cell{binary.LittleEndian.Uint64(b), binary.LittleEndian.Uint32(b[8:])} })
}

// decodePacked reads a field of packed values that all have the same size.
func decodePacked[T any](f wire.Field, size int, read func([]byte) T) ([]T, error) {
	b, err := f.Bytes()
	if err != nil || len(b) == 0 {
		return nil, err
	}
	if len(b)%size != 0 {
		return nil, f.Errorf("%d bytes cannot be split into values of %d bytes each", len(b), size)
	}

	all := make([]T, len(b)/size)
	for i := range all {
		all[i] = read(b[i*size:])
	}

	return all, nil
}
