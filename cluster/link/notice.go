package link

import "github.com/martinelli-go/martinelli/txn/commit"

// Notice is what a coordinator and the silos where its block was tell each other.
//
//pb:options append=Append decode=DecodeNotice grow=32
type Notice struct {
	Kind    NoticeKind     `pb:"1,cast"`
	Attempt commit.Attempt `pb:"2"`
	Stale   []commit.Read  `pb:"3,roomy"` // of NoticeAborted: what had changed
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
	NoticeUnplanned                       // by the coordinator: the attempt runs without its places in the lines of grains; see commit.Lines
)
