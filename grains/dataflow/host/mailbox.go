package host

import "sync/atomic"

// maxMailboxBytes limits the size of the messages that wait for one operator instance. Further messages are dropped, and the
// subscription detects the gap later.
const maxMailboxBytes = 64 << 20

// mailbox queues the messages for an instance, so that a slow operator does not delay other operators.
type mailbox struct {
	post  func(func())
	bytes atomic.Int64
}

// put queues handle, the handler of m, or drops it if the mailbox is full. If b is nil, it calls handle immediately.
func (b *mailbox) put(m *message, handle func()) {
	if b == nil {
		handle()
		return
	}

	size := int64(len(m.Batch) + 2*overhead)
	if b.bytes.Load() > maxMailboxBytes {
		return
	}

	b.bytes.Add(size)
	b.post(func() {
		b.bytes.Add(-size)
		handle()
	})
}
