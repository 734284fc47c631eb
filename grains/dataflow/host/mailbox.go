package host

import "sync/atomic"

// maxMailBytes of messages wait for one station. What is more is dropped, and found missing.
const maxMailBytes = 64 << 20

// mailbox is where the messages for a station wait, so that a slow operator delays no other.
type mailbox struct {
	post  func(func())
	bytes atomic.Int64
}

// put has take called for a message: at once if b is nil.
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
