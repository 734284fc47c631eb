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

// With several ledgers, a silo learns of new reminders and durable calls by polling the leaders (link.OpRead with News). This
// file keeps the log from which those polls are answered. The ledger calls record for each write of reminders, and the FSM calls
// applied after each entry. Only the most recent writes are kept, and a reader that has missed some is told so (Lost). The log
// names only the grains. A grain's reminders and durable calls are one state, which the reader then loads.

// maxReminderLogBytes bounds the reminder log of a replica to about ten thousand writes.
const maxReminderLogBytes = 1 << 20

// reminderLog lists the grains whose reminders a replica has recently written. It is indexed by ledger position, and every
// replica keeps one, so readers can continue at a new leader. The zero value corresponds to an empty ledger.
type reminderLog struct {
	mu               sync.Mutex // lock order: after the ledger's lock
	log              []reminderWrite
	pending          int // how many writes at the end of log belong to the entry that is being applied
	bytes            int
	restored         bool          // a snapshot has replaced the ledger, so applied drops the log
	startPos, endPos uint64        // the log has all writes after startPos, up to and including endPos
	changed          chan struct{} // closed by the next write; nil while nobody waits
}

type reminderWrite struct {
	pos   uint64
	grain wire.ID
}

func (w reminderWrite) state() link.Stored {
	return link.Stored{Key: commit.StateKey{Grain: w.grain, State: wire.ReminderState}}
}

// record is the callback for commit.Ledger.Watch. The zero grain means that the ledger was restored from a snapshot.
func (n *reminderLog) record(grain wire.ID) {
	n.mu.Lock()
	defer n.mu.Unlock()

	if grain.IsZero() {
		n.restored = true
		return
	}

	w := reminderWrite{grain: wire.NewID(grain.Kind(), strings.Clone(grain.Key()))}
	n.log, n.pending, n.bytes = append(n.log, w), n.pending+1, n.bytes+w.state().Size()
}

// applied assigns a position to the writes recorded for the current entry.
func (n *reminderLog) applied(pos uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()

	if n.changed != nil && (n.pending > 0 || n.restored) {
		close(n.changed)
		n.changed = nil
	}

	for n.endPos = pos; n.pending > 0; n.pending-- {
		n.log[len(n.log)-n.pending].pos = pos
	}

	if n.restored {
		n.log = nil
		n.bytes = 0
		n.startPos = pos
		n.restored = false
	}

	for n.bytes > maxReminderLogBytes {
		n.startPos, n.bytes = n.log[0].pos, n.bytes-n.log[0].state().Size()
		n.log = n.log[1:]
	}
}

// await returns the writes after a position, or nothing if there is no write within longPollTimeout.
func (n *reminderLog) await(ctx context.Context, since uint64, maxBytes int) link.ReadReply {
	reply, changed := n.page(since, maxBytes)
	if changed != nil {
		select {
		case <-changed:
		case <-time.After(longPollTimeout):
		case <-ctx.Done():
		}

		reply, _ = n.page(since, maxBytes)
	}

	return reply
}

// page returns the writes of whole entries, about maxBytes of them. If there are none, it also returns a channel that is closed
// at the next write.
func (n *reminderLog) page(since uint64, maxBytes int) (link.ReadReply, <-chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()

	reply := link.ReadReply{Position: max(since, n.endPos), Lost: since < n.startPos}
	if reply.Lost {
		return reply, nil
	}

	log := n.log[:len(n.log)-n.pending]
	log = log[sort.Search(len(log), func(i int) bool { return log[i].pos > since }):]
	for i, w := range log {
		// End only between two entries, because the reader continues after Position.
		if maxBytes < 0 && w.pos > log[i-1].pos {
			reply.Position = log[i-1].pos
			break
		}

		reply.States = append(reply.States, w.state())
		maxBytes = maxBytes - w.state().Size()
	}

	if len(log) > 0 {
		return reply, nil
	}

	if n.changed == nil {
		n.changed = make(chan struct{})
	}

	return reply, n.changed
}
