package host

import (
	"context"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// orderTime is how long a decision waits for those whose versions it has read. They may never come.
const orderTime = 20 * time.Millisecond

// Order keeps decisions from overtaking each other on their way into the log. Locks are released before a decision has
// reached the leader, so the next block's decision may arrive first. It would be refused, and so would all that were built
// on it. Safety does not depend on Order. The zero value is ready.
type Order struct {
	mu      sync.Mutex
	queued  link.Ended[struct{}]
	awaited map[commit.Attempt]*arrival
}

type arrival struct {
	come    chan struct{}
	waiters int
}

// isOrdered says whether an entry that begins with a command goes through Order.
func isOrdered(c commit.Command) bool {
	_, finishes := c.(commit.Finish)
	d := commit.ShareOf(c)
	return finishes || len(d.Reads) > 0 && !d.IsSave()
}

// Submit calls submit, which queues the entry, after the decisions that the entry depends on.
func (o *Order) Submit(ctx context.Context, ledger *commit.Ledger, entry []byte, submit func()) {
	commands, _ := commit.DecodeEntry(entry) // the ledger says what is wrong with it
	var first commit.Command
	if len(commands) > 0 {
		first = commands[0]
	}
	d := commit.ShareOf(first)
	for _, r := range d.Reads {
		if current, _, _ := ledger.Get(r.Key); current != r.Version && !r.Version.IsZero() && !o.await(ctx, r.Version) {
			break
		}
	}
	submit()
	if finish, ok := first.(commit.Finish); ok { // it makes the versions of a prepare
		d.Attempt = finish.Attempt
	} else if _, prepares := first.(commit.Prepare); prepares || len(d.Writes) == 0 {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.queued.Put(d.Attempt, struct{}{})
	if a := o.awaited[d.Attempt]; a != nil {
		close(a.come)
		delete(o.awaited, d.Attempt)
	}
}

// await says whether the decision of an attempt is queued in time.
func (o *Order) await(ctx context.Context, attempt commit.Attempt) bool {
	o.mu.Lock()
	if _, queued := o.queued.Get(attempt); queued {
		o.mu.Unlock()
		return true
	}
	a := o.awaited[attempt]
	if a == nil {
		if o.awaited == nil {
			o.awaited = map[commit.Attempt]*arrival{}
		}
		a = &arrival{come: make(chan struct{})}
		o.awaited[attempt] = a
	}
	a.waiters++
	o.mu.Unlock()
	late := time.NewTimer(orderTime)
	defer late.Stop()
	select {
	case <-a.come:
		return true
	case <-late.C:
	case <-ctx.Done():
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if a.waiters--; a.waiters == 0 && o.awaited[attempt] == a {
		delete(o.awaited, attempt)
	}
	return false
}
