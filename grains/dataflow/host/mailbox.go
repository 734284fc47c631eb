package host

import "sync/atomic"

// maxMailBytes bounds the messages that wait for one instance. Further ones are dropped, and the link finds the gap later.
const maxMailBytes = 64 << 20

// mailbox is where the messages for an instance wait, so that a slow operator delays no other.
type mailbox struct {
	post  func(func())
	bytes atomic.Int64
}

// put queues take, the handler of m, or drops it if the mailbox is full. If b is nil, it calls take at once.
func (b *mailbox) put(m *message, take func()) {
	if b == nil {
		take()
		return
	}

	size := int64(len(m.Batch) + 2*overhead)
	if b.bytes.Load() > maxMailBytes {
		return
	}

	b.bytes.Add(size)
	b.post(func() {
		b.bytes.Add(-size)
		take()
	})
}
