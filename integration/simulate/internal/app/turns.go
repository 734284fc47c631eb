package app

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/grains"
)

// Overlapped has the transactions after which Account.RunEdited has run beside another turn of its activation.
var Overlapped Effect

// activity has an *atomic.Int64 for each *account. As a field, it would keep the account from giving up its turn.
var activity sync.Map

// WithStaleHint declares that Account.RunEdited is one transaction, as grainc would have done before the method was edited. It
// returns the kinds.
func WithStaleHint(kinds []grains.Kind) []grains.Kind {
	for _, kind := range kinds {
		if kind.Name() == "app.Account" {
			kind.Grain().OneTransaction += " RunEdited"
		}
	}

	return kinds
}

// noteTurn counts that code of an activation runs, and returns the count.
func noteTurn(a *account) int64 {
	count, _ := activity.LoadOrStore(a, new(atomic.Int64))
	return count.(*atomic.Int64).Add(1)
}

// checkTurn takes a moment after every second transaction, during which no other turn may run.
func checkTurn(a *account, id int64) {
	before := noteTurn(a)
	time.Sleep(time.Duration(id%2) * time.Millisecond)

	if noteTurn(a) != before+1 {
		Overlapped.record(id, "")
	}
}
