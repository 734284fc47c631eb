package link

import "github.com/martinelli-go/martinelli/txn/commit"

// Notice is a message about an attempt, between a transaction's coordinator and the silos that took part in it.
//
//pb:options append=Append decode=DecodeNotice grow=32
type Notice struct {
	Kind    NoticeKind     `pb:"1,cast"`
	Attempt commit.Attempt `pb:"2"`
	Stale   []commit.Read  `pb:"3,bounded"` // for NoticeAborted: the reads that had changed
}

// NoticeKind identifies what a Notice is about.
type NoticeKind uint8

// The kinds of notices.
const (
	NoticeSubmitted NoticeKind = iota + 1 // from the coordinator: the commit record is on its way to the ledger
	NoticeCommitted                       // from the coordinator
	NoticeAborted                         // from the coordinator; also for an attempt that was never submitted
	NoticeWound                           // to the coordinator: an older transaction needs a lock that the attempt holds
	NoticeRunning                         // the answer to a status request: neither submitted nor over
	NoticeLost                            // the outcome, or what was stale, is not known: load again
	NoticeUnplanned                       // from the coordinator: the attempt runs without its positions in the queues of grains; see commit.Lines
)
