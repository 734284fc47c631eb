package workflows

import (
	"context"
	"errors"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

// ErrDeclined is the error of a step that was told to fail.
var ErrDeclined = errors.New("declined on purpose")

// Service is a system outside of the cluster.
type Service interface {
	// Request takes some time, and may fail. It needs the context of a Call. limitKey is the result of the step's LimitBy.
	Request(ctx context.Context, limitKey string) error
}

func request(ctx context.Context, limitKey string) error {
	return txn.Dependency[Service](ctx).Request(ctx, limitKey)
}

// Entry is the effect of a Step.
type Entry struct {
	What   string
	Number int // of the round, or of the child
}

// The values of Entry.What.
const (
	Prepared, Billed, Unbilled          = "prepared", "billed", "unbilled"
	Opened, Finished, Closed            = "opened", "finished", "closed"
	Begun, Done, Undone                 = "begun", "done", "undone"
	YearOpened, MonthBilled, YearClosed = "year-opened", "month-billed", "year-closed"
)

// Log has the effects of one run and its children, in the order of their commits.
type Log interface {
	grains.Keyed[int64]
	Append(ctx context.Context, what string, number int) error
	//grain:readonly
	Entries(ctx context.Context) ([]Entry, error)
}

type log struct {
	grains.Implements[Log]
	entries txn.State[[]Entry]
}

func (l *log) Append(ctx context.Context, what string, number int) error {
	return txn.Atomic(ctx, l, func(ctx context.Context) error {
		return l.entries.Update(ctx, func(all *[]Entry) error {
			*all = append(*all, Entry{what, number})
			return nil
		})
	})
}

func (l *log) Entries(ctx context.Context) ([]Entry, error) {
	return txn.AtomicValue(ctx, l, l.entries.Read)
}
