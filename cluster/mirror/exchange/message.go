// Package exchange is what a copy of a view and its silo say to each other; see package mirror. It has no I/O.
// It is an engine, and not for applications: see docs/stability.md.
//
// A guest asks on session.ServiceViews:
//
//	Open      follow a view          the State of the silo's copy, its Seed, and how many cells it Wants at most
//	Compare   the next cells         a Batch and the names to Drop, or how many cells it Wants now; Behind if much differs
//	Piece     a piece of a snapshot  a Batch, and whether there is More
//	Since     what follows Version   a Batch
//	Listen    the same, from now on  nothing; the changes come as notifications
//	Leave     stop following         nothing
//	Page      a wire.Query           its answer
//
// After Behind from Compare the guest fetches a snapshot; after any other it opens the view again.
// The silo's notifications on session.ServiceViewChanges have no
// Type. One without a Batch confirms the copy.
package exchange

import (
	"encoding/binary"
	"fmt"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Type is what a guest asks for. The numbers travel.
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

// Carries says whether the answer to a request may have elements of the view.
func (t Type) Carries() bool { return t == Compare || t == Piece || t == Since || t == Page }

// State describes the silo's copy of a view at one moment.
type State struct {
	// Version numbers the changes of the silo's copy. It means nothing outside one subscription.
	Version  uint64
	Whole    Whole
	Frontier wire.Frontier
}

// Message is a request, an answer or a notification. Fields that one does not need are zero.
type Message struct {
	Type Type
	View string
	// Subscription is chosen by the guest. It grows with each Open.
	Subscription uint64
	// Fingerprint and Code are the guest's wire.Build.
	Fingerprint, Code uint64
	// Builds says that the guest takes notice of a wire.ErrIncompatible while it has a copy. Older releases do not.
	Builds bool
	Seed   Seed

	State          // after Batch
	Batch   []byte // a change or a piece, with weights of ±1; of Page, the Query's From
	Drop    []uint64
	Cells   []Cell
	Entries [][]byte // of a page
	Want    uint64   // how many cells in all; of Page, its size, and in the answer the total
	Part    uint64   // of a snapshot, from 0

	More    bool // of a request for a Page, the Query's After
	Reset   bool // the operator has started again
	Behind  bool
	Denied  string // why the guest may not follow the view any more
	Failure *wire.OperatorError
}

// cellSize is the size of an encoded Cell.
const cellSize = 12

// The numbers of the fields that are not among Message.numbers.
const (
	fieldView protowire.Number = iota + 12
	fieldBatch
	fieldDrop
	fieldCells
	fieldEntry
	fieldMore
	fieldReset
	fieldBehind
	fieldDenied
	fieldFailure
	fieldCode
	fieldBuilds
)

// numbers are the fields 1 to 11.
func (m *Message) numbers() [fieldView - 1]*uint64 {
	return [...]*uint64{
		(*uint64)(&m.Type), &m.Subscription, &m.Fingerprint, (*uint64)(&m.Seed), &m.Version, &m.Whole.Count, &m.Whole.Sum,
		&m.Frontier.Ingress, &m.Frontier.Number, &m.Want, &m.Part,
	}
}

// Encode returns the message's bytes.
func (m *Message) Encode() (b []byte) {
	for i, n := range m.numbers() {
		b = wire.AppendUint(b, protowire.Number(i+1), *n)
	}
	var drop, cells []byte
	for _, name := range m.Drop {
		drop = wire.Append64(drop, name)
	}
	for _, c := range m.Cells {
		cells = wire.Append32(wire.Append64(cells, c.names), c.checks)
	}
	b = wire.AppendBytes(wire.AppendString(b, fieldView, m.View), fieldBatch, m.Batch)
	b = wire.AppendBytes(wire.AppendBytes(b, fieldDrop, drop), fieldCells, cells)
	for _, entry := range m.Entries { // also empty ones
		b = protowire.AppendBytes(protowire.AppendTag(b, fieldEntry, protowire.BytesType), entry)
	}
	b = wire.AppendBool(wire.AppendBool(wire.AppendBool(b, fieldMore, m.More), fieldReset, m.Reset), fieldBehind, m.Behind)
	b = wire.AppendBool(wire.AppendUint(b, fieldCode, m.Code), fieldBuilds, m.Builds)
	return m.Failure.Append(wire.AppendString(b, fieldDenied, m.Denied), fieldFailure)
}

// maxEntries bounds the entries of a page. It is dataflow.MaxPage.
const maxEntries = 10_000

// maxView bounds the name of a view, in bytes.
const maxView = 8 << 10

// Decode reads a message, which aliases b. The error is a wire.ErrDecode.
func Decode(b []byte) (*Message, error) {
	m, entries := &Message{}, 0
	err := wire.EachField(b, func(f wire.Field) error {
		if f.Number == fieldEntry {
			entries++
		}
		if entries > maxEntries {
			return f.Errorf("more than %d entries", maxEntries)
		}
		return nil
	})
	if err == nil {
		m.Entries = slices.Grow(m.Entries, entries)
		err = wire.EachField(b, m.field)
	}
	if err != nil {
		return nil, fmt.Errorf("a message about a view: %w", &wire.DecodeFailure{Err: err})
	}
	return m, nil
}

func (m *Message) field(f wire.Field) (err error) {
	switch f.Number {
	case fieldView:
		if m.View, err = f.String(); len(m.View) > maxView {
			return f.Errorf("the name of the view has more than %d bytes", maxView)
		}
	case fieldBatch:
		m.Batch, err = f.Bytes()
	case fieldDrop:
		m.Drop, err = packed(f, 8, binary.LittleEndian.Uint64)
	case fieldCells:
		m.Cells, err = packed(f, cellSize, func(b []byte) Cell {
			return Cell{binary.LittleEndian.Uint64(b), binary.LittleEndian.Uint32(b[8:])}
		})
	case fieldEntry:
		var entry []byte
		entry, err = f.Bytes()
		m.Entries = append(m.Entries, entry)
	case fieldMore:
		m.More, err = f.Bool()
	case fieldReset:
		m.Reset, err = f.Bool()
	case fieldBehind:
		m.Behind, err = f.Bool()
	case fieldDenied:
		m.Denied, err = f.String()
	case fieldCode:
		m.Code, err = f.Uint()
	case fieldBuilds:
		m.Builds, err = f.Bool()
	case fieldFailure:
		if m.Failure != nil {
			return f.Errorf("two failures")
		}
		m.Failure, err = wire.DecodeOperatorError(f)
	default:
		if f.Number > 0 && f.Number < fieldView {
			*m.numbers()[f.Number-1], err = f.Uint()
		}
	}
	return err
}

// packed reads a field of values that have one size.
func packed[T any](f wire.Field, size int, read func([]byte) T) ([]T, error) {
	b, err := f.Bytes()
	if err != nil || len(b) == 0 {
		return nil, err
	}
	if len(b)%size != 0 {
		return nil, f.Errorf("%d bytes are no values of %d bytes each", len(b), size)
	}
	all := make([]T, len(b)/size)
	for i := range all {
		all[i] = read(b[i*size:])
	}
	return all, nil
}
