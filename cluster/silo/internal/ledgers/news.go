package ledgers

import (
	"context"
	"sort"
	"strings"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// With several ledgers, a silo learns of new reminders and durable calls by polling the leaders (link.OpRead with News).
// This file keeps the answers. The ledger calls note for each write of reminders, and the FSM calls applied after each
// entry. Only the last writes are kept, and a reader that has missed some is told so (Lost). The news names only the grains.
// A grain's reminders and durable calls are one state, which the reader then loads.

// newsBytes bounds the news of a replica: about ten thousand writes.
const newsBytes = 1 << 20

// news says whose reminders a replica has written lately. It goes by positions of the log, and every replica keeps it. So
// its readers go on at a new leader. The zero value is that of an empty ledger.
type news struct {
	mu       sync.Mutex // after that of the ledger
	log      []written
	open     int // how many at the end of log are of the entry that is being applied
	bytes    int
	restored bool          // a snapshot has replaced the ledger, so applied drops the log
	from, to uint64        // the log has all writes after from, and up to to
	changed  chan struct{} // closed by the next write; nil while nobody waits
}

type written struct {
	pos   uint64
	grain wire.ID
}

func (w written) state() link.Stored {
	return link.Stored{Key: commit.StateKey{Grain: w.grain, State: wire.ReminderState}}
}

// note is the function of commit.Ledger.Watch. The zero grain says that the ledger was restored from a snapshot.
func (n *news) note(grain wire.ID) {
	n.mu.Lock()
	defer n.mu.Unlock()

	if grain.IsZero() {
		n.restored = true
		return
	}

	w := written{grain: wire.NewID(grain.Kind(), strings.Clone(grain.Key()))}
	n.log, n.open, n.bytes = append(n.log, w), n.open+1, n.bytes+w.state().Size()
}

// applied gives what was noted its position.
func (n *news) applied(pos uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()

	if n.changed != nil && (n.open > 0 || n.restored) {
		close(n.changed)
		n.changed = nil
	}

	for n.to = pos; n.open > 0; n.open-- {
		n.log[len(n.log)-n.open].pos = pos
	}

	if n.restored {
		n.log = nil
		n.bytes = 0
		n.from = pos
		n.restored = false
	}

	for n.bytes > newsBytes {
		n.from, n.bytes = n.log[0].pos, n.bytes-n.log[0].state().Size()
		n.log = n.log[1:]
	}
}

// await returns the writes after a position, or none after followWait.
func (n *news) await(ctx context.Context, since uint64, room int) link.ReadReply {
	reply, changed := n.page(since, room)
	if changed != nil {
		select {
		case <-changed:
		case <-time.After(followWait):
		case <-ctx.Done():
		}

		reply, _ = n.page(since, room)
	}

	return reply
}

// page returns the writes of whole entries, about room bytes of them. If there are none, the channel is closed when that changes.
func (n *news) page(since uint64, room int) (link.ReadReply, <-chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()

	reply := link.ReadReply{Position: max(since, n.to), Lost: since < n.from}
	if reply.Lost {
		return reply, nil
	}

	log := n.log[:len(n.log)-n.open]
	log = log[sort.Search(len(log), func(i int) bool { return log[i].pos > since }):]
	for i, w := range log {
		// End only between two entries, because the reader goes on after Position.
		if room < 0 && w.pos > log[i-1].pos {
			reply.Position = log[i-1].pos
			break
		}

		reply.States = append(reply.States, w.state())
		room = room - w.state().Size()
	}

	if len(log) > 0 {
		return reply, nil
	}

	if n.changed == nil {
		n.changed = make(chan struct{})
	}

	return reply, n.changed
}
