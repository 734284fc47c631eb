package link

import (
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Notice is what a coordinator and the silos where its block was tell each other.
type Notice struct {
	Kind    NoticeKind
	Attempt commit.Attempt
	Stale   []commit.Read // of NoticeAborted: what had changed
}

// NoticeKind says what a Notice is about.
type NoticeKind uint8

// The kinds of notices.
const (
	NoticeSubmitted NoticeKind = iota + 1 // by the coordinator: the decision is on its way
	NoticeCommitted                       // by the coordinator
	NoticeAborted                         // by the coordinator; also of an attempt that was never submitted
	NoticeWound                           // to the coordinator: an older block needs what the attempt holds
	NoticeRunning                         // an answer to a question: neither submitted nor over
	NoticeLost                            // the outcome, or what was stale, is not known: load again
	NoticeUnplanned                       // by the coordinator: the attempt runs without its places
)

// Append appends the notice's encoding to b.
func (n Notice) Append(b []byte) []byte {
	b = appendUint(slices.Grow(b, 32), 1, uint64(n.Kind))
	b = appendAttempt(b, 2, n.Attempt)
	for _, r := range n.Stale {
		b = appendBytes(b, 3, appendRead(nil, r))
	}
	return b
}

// DecodeNotice decodes a notice.
func DecodeNotice(b []byte) (n Notice, err error) {
	return n, wire.EachField(b, func(f wire.Field) (err error) {
		switch f.Number {
		case 1:
			var k uint64
			k, err = f.Uint()
			n.Kind = NoticeKind(k)
		case 2:
			n.Attempt, err = decodeAttempt(f)
		case 3:
			if n.Stale, err = wire.Roomy(n.Stale, b, f); err != nil {
				return err
			}
			var r commit.Read
			r, err = decodeRead(f)
			n.Stale = append(n.Stale, r)
		}
		return err
	})
}
