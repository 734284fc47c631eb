package spread

import (
	"github.com/martinelli-go/martinelli/cluster/internal/spanning"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file has the records that two neighbours exchange over a link. The pb tags and directives generate format_gen.go. compare.go
// explains the sums, hashes and digests, route.go the barriers and their markers, and deliver.go the deliveries, which transfer a
// variable to a node that wants it.

// The kinds of records. The body of each is a message, or a delivery. A node skips kinds that it does not know.
const (
	recordBuild     = spanning.RecordPosition + 1 + iota // Number: a hash of the sender's kinds and schemas
	recordKinds                                          // Items: each kind with its schema, if the hashes differ
	recordKindCount                                      // Number: how many kinds the sender holds with all their keys
	recordInterest                                       // Regions: the key ranges that the sender's side of the tree wants
	recordUnused                                         // the link has left the sender's tree
	recordSums                                           // Sums of the variables in Regions
	recordHashes                                         // Items with hashes
	recordDigests                                        // Items with digests
	recordDeltas                                         // Items with deltas
	recordMarker                                         // Number: a barrier; Left: how many more times its marker is to be returned
	recordChunk                                          // a delivery, on its way to a node that wants the variable
	recordReceipt                                        // a delivery, on its way back
	recordLoad                                           // Number: the number of the sender's children, if it holds fewer kinds than the root
)

//pb:options append=*append decode=decodeMessage
type message struct {
	Items   []item   `pb:"1"`
	Regions []Region `pb:"2"`
	Sums    []byte   `pb:"3"` // eight bytes for each bucket, little-endian
	Number  uint64   `pb:"4"`
	Left    uint64   `pb:"5"`
}

type item struct {
	ID     wire.ID `pb:"1=Kind 2=Key"`
	Data   []byte  `pb:"3"`
	Packed []byte  `pb:"4"` // in place of Data: the per-replica counts of a counter, encoded by the link's spanning.Packer
	Hash   uint64  `pb:"5,fixed"`
}

//pb:options append=*append decode=decodeDelivery
type delivery struct {
	ID     wire.ID  `pb:"1=Kind 2=Key"`
	Ticket uint64   `pb:"3,fixed"` // the chunk's id; random, so that an old receipt cannot confirm a later chunk
	Path   []uint64 `pb:"4"`       // the nodes that the chunk has passed, and the receipt has still to pass
	Piece  []byte   `pb:"5"`       // a chunk of the state; empty in the first message
	Hash   uint64   `pb:"6,fixed"` // in a receipt: the hash of the receiver's state
}

// chunkSize is the approximate maximum size of a record, and of a chunk of a state, in bytes.
const chunkSize = 256 << 10

func write(l *link, kind byte, m message) { l.Write(kind, m.append(nil), 0) }

// batch collects items for one link, and writes them in records of about chunkSize.
type batch struct {
	link    *link
	kind    byte
	items   []item
	size    int
	entries int
}

func (b *batch) add(i item) { b.addDelta(i, 0) }

func (b *batch) addDelta(i item, entries int) {
	const overhead = 16
	b.items = append(b.items, i)
	b.entries = b.entries + entries
	b.size += overhead + len(i.ID.Kind()) + len(i.ID.Key()) + len(i.Data) + len(i.Packed)
	if b.size >= chunkSize {
		b.flush()
	}
}

func (b *batch) flush() {
	if len(b.items) > 0 {
		b.link.Write(b.kind, (&message{Items: b.items}).append(nil), b.entries)
		b.items = b.items[:0]
		b.size = 0
		b.entries = 0
	}
}
