package wire

import "context"

// Writer identifies the device that makes a change and will push it. A crdt.Pen, which generates the ids of the elements that are
// inserted into texts and lists, needs it for those ids. It is zero for a change that is sent directly to a replica, or is part
// of a transaction.
type Writer struct {
	// Principal is "" until the device has been online.
	Principal string
	// Opening is the id under which the device currently makes changes, and is new each time the device opens its database. When
	// it changes, the device must stop using the actor ids of its existing crdt.Pens.
	Opening uint64
}

// WriterOf returns the writer of the changes that e makes with ctx.
func WriterOf(ctx context.Context, e Engine) Writer {
	if device, ok := e.(interface{ Writer(context.Context) Writer }); ok {
		return device.Writer(ctx)
	}
	return Writer{}
}

// MaxChangeOf returns the maximum size in bytes of an operation that e makes, or 0 if e does not currently know it.
func MaxChangeOf(e Engine) int {
	if limited, ok := e.(interface{ MaxChange() int }); ok {
		return limited.MaxChange()
	}
	return 0
}
