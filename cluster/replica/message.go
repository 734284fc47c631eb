package replica

import (
	"slices"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file declares the messages between two machines. The pb tags generate format_gen.go, and codec.go has the handwritten
// parts. A stream uses batch and ack, and trees add treeControl. A pass makes three requests, each with its answer: totals and
// totalsReply for kinds, sums and sumsReply for ranges of variables, and digests and answers for single variables.
//
// A novelty is the part of a delta that was new to a state, and a stream is the ordered sequence of them to one neighbour. A pass
// is one anti-entropy comparison of all variables that this node shares with a neighbour. A variable's id hash is the hash of its
// kind and key. The trees follow Plumtree: a broadcast is a delta that travels along the tree of its root, the node where it
// began, and an announcement is only its id. The replica peers of a variable are the neighbouring nodes that hold it too.

//pb:package with=*kinds loose cast

// batch carries novelties of a stream: frames with the numbers first, first+1, …. The sender no longer has the frames below base:
// they were acknowledged, or left to repair.
//
//pb:options check=.check
type batch struct {
	stream uint64  `pb:"1"`
	base   uint64  `pb:"2"`
	first  uint64  `pb:"3"`
	frames []frame `pb:"4,put=c.appendFrames,add=c.addFrame,type=Payload 5,write=-,add=c.addFrame,type=fixed64,name=lazy_frames"`
}

// frame is one item of a stream, usually a novelty. A frame without a key is an end marker: it is empty, and signals the end of the
// sender's pass or repair.
type frame struct {
	key       wire.ID
	delta     []byte
	broadcast *broadcast // nil if it does not travel along a tree
	lazy      bool       // only the id of its broadcast is sent
}

// payload is the encoded form of a frame that is not lazy. An end marker is encoded as no bytes.
//
//pb:options before=c.first
type payload struct {
	key            wire.ID `pb:"1=Kind,put=c.put,get=c.get,type=uint64 2=Key"`
	delta          []byte  `pb:"3"`
	root           uint64  `pb:"4,fixed"`
	replicaSetHash uint64  `pb:"5,fixed"`
}

// treeControl is a control message for the broadcast trees. It belongs to no stream, and is not acknowledged.
type treeControl struct {
	grafts       []uint64 `pb:"1,fixed"`                                            // ids of announced broadcasts that the sender lacks
	prunes       []uint64 `pb:"2,fixed"`                                            // roots whose broadcasts the sender gets from another neighbour
	stable       []uint64 `pb:"3,fixed"`                                            // ids of the sender's own broadcasts that all its replica peers have logged
	graftAnswers []frame  `pb:"4,enc=c.appendFrame,dec=c.decodeFrame,type=Payload"` // the answers to grafts
}

// sentSize returns the size of a frame in a message. The method size returns its size in a window.
func (f frame) sentSize() int {
	if f.lazy {
		return 9
	}
	return f.size()
}

func (f frame) isEndMarker() bool { return f.key.IsZero() && len(f.delta) == 0 && !f.lazy }

func (f frame) size() int {
	size := len(f.key.Kind()) + len(f.key.Key()) + len(f.delta) + 16
	if f.broadcast != nil {
		size += 18
	}
	return size
}

// ack reports that all frames below next are durable at the receiver of the stream. If missing is not zero, the receiver lacks
// the frames from missing to until-1, and has later ones.
type ack struct {
	stream      uint64                 `pb:"1"`
	next        uint64                 `pb:"2"`
	missing     uint64                 `pb:"3"`
	until       uint64                 `pb:"4"`
	logProgress `pb:"5=pos 6=omitted"` // older builds skip it
}

// totals asks which kinds differ. A listed kind differs if the receiver has a different sum. Unless only is set, so does each
// kind that is not listed and of which the receiver shares variables.
type totals struct {
	id    uint64    `pb:"1"`
	only  bool      `pb:"2"`
	kinds []kindSum `pb:"3"`
}

//pb:options before=c.first
type kindSum struct {
	kind string `pb:"1,put=c.put,get=c.get,type=uint64"`
	sum  uint64 `pb:"3,fixed"`
}

// totalsReply answers totals with the names of the kinds that may differ.
type totalsReply struct {
	id    uint64   `pb:"1"`
	kinds []string `pb:"2,enc=c.appendKind,dec=c.decodeKind,type=KindSum"`
}

// sums asks to compare ranges of id hashes, of one kind or, for "", of all. Range i holds the id hashes h with h>>shift == lo>>shift + i,
// the first one only from lo on.
//
//pb:options check=.check
type sums struct {
	id    uint64   `pb:"1"`
	kind  string   `pb:"5,put=c.putFromOne,get=c.getFromOne,type=uint64"` // encoded as an index that counts from 1
	lo    uint64   `pb:"2,fixed"`
	shift uint8    `pb:"3,max=64"`
	sums  []uint64 `pb:"4,put=appendSums,add=addSums,type=fixed64"` // packed
}

// last returns the last id hash that the request covers. The decoder has checked that there is one.
func (s *sums) last() uint64 { return s.rangeEnd(len(s.sums) - 1) }

func (s *sums) rangeEnd(i int) uint64 {
	return (s.lo>>s.shift+uint64(i))<<s.shift | (1<<s.shift - 1)
}

// sumsReply answers sums: all id hashes from the requested lo to last were compared, and differ at most within the listed segments.
//
//pb:options order=1-2,4
type sumsReply struct {
	id       uint64    `pb:"1"`
	last     uint64    `pb:"2,fixed"`
	segments []segment `pb:"3"`
	stalled  bool      `pb:"4"` // the sender's stream has timed out; older builds do not set it
}

// segment lists all variables that the sender holds with id hashes from lo to last.
type segment struct {
	lo      uint64    `pb:"1,fixed"`
	last    uint64    `pb:"2,fixed"`
	entries []keyHash `pb:"3"`
}

//pb:options before=c.first
type keyHash struct {
	key  wire.ID `pb:"1=Kind,put=c.put,get=c.get,type=uint64 2=Key"`
	hash uint64  `pb:"3,fixed"`
}

// digests asks for the delta that each digest's state lacks.
//
//pb:options order=1,3-6
type digests struct {
	id    uint64          `pb:"1"`
	at    streamPositions `pb:"3=inbound.stream 4=inbound.number 5=outbound.stream 6=outbound.number"`
	items []keyDigest     `pb:"2"`
}

//pb:options before=c.first
type keyDigest struct {
	key    wire.ID `pb:"1=Kind,put=c.put,get=c.get,type=uint64 2=Key"`
	digest []byte  `pb:"3"`
}

// answers is the reply to digests. It covers only some of the digests if not everything fits.
//
//pb:options order=1,3-7
type answers struct {
	id            uint64          `pb:"1"`
	at            streamPositions `pb:"3=inbound.stream 4=inbound.number 5=outbound.stream 6=outbound.number"`
	omitsInFlight bool            `pb:"7"` // the answers omit deltas that are in flight
	items         []answer        `pb:"2"`
}

// answer holds the delta that the requester lacks, and the responder's own digest. refused means that no delta will come.
// inTransit means that the responder's host sends the delta in chunks. A build that cannot do that sets tooLarge to the delta's
// size instead.
//
//pb:options before=c.first
type answer struct {
	key       wire.ID `pb:"1=Kind,put=c.put,get=c.get,type=uint64 2=Key"`
	digest    []byte  `pb:"3"`
	delta     []byte  `pb:"4"`
	refused   bool    `pb:"5"`
	tooLarge  uint64  `pb:"6"`
	inTransit bool    `pb:"7"`
}

// message holds the incarnation that it is meant for, and exactly one body. The body is preceded by the list of kinds, to which
// it refers by index.
//
//pb:options before=oneBody 2=kinds,write=-,read=c.add,type=[]string
type message struct {
	to          machine.Incarnation `pb:"1"`
	trees       bool                `pb:"11"` // the sender supports trees, and so accepts control messages and announcements; older builds skip it
	treeControl *treeControl        `pb:"12"`
	batch       *batch              `pb:"3"`
	ack         *ack                `pb:"4"`
	sums        *sums               `pb:"5"`
	sumsReply   *sumsReply          `pb:"6"`
	digests     *digests            `pb:"7"`
	answers     *answers            `pb:"8"`
	totals      *totals             `pb:"9"`
	totalsReply *totalsReply        `pb:"10"`
}

// hasDelta reports whether the receiver may join a part of the message into a variable.
func (m *message) hasDelta() bool {
	switch {
	case m.batch != nil:
		return slices.ContainsFunc(m.batch.frames, func(f frame) bool { return !f.lazy && !f.isEndMarker() })
	case m.treeControl != nil:
		return len(m.treeControl.graftAnswers) > 0
	default:
		return m.answers != nil
	}
}
