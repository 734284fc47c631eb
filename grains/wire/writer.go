package wire

import "context"

// Writer identifies the device that makes a change and will hand it in. A crdt.Pen needs it to name what is inserted into
// texts and lists. It is zero for a change that goes to a replica, or into an atomic block.
type Writer struct {
	// Principal is "" until the device has been online.
	Principal string
	// Opening is the name under which the device makes changes now. When it changes, the device has to stop using the names
	// of its pens.
	Opening uint64
}

// WriterOf returns the writer of the changes that e makes with ctx.
func WriterOf(ctx context.Context, e Engine) Writer {
	if device, ok := e.(interface{ Writer(context.Context) Writer }); ok {
		return device.Writer(ctx)
	}
	return Writer{}
}

// MaxChangeOf returns how many bytes an operation may have that e makes. It is 0 if e does not know that now.
func MaxChangeOf(e Engine) int {
	if limited, ok := e.(interface{ MaxChange() int }); ok {
		return limited.MaxChange()
	}
	return 0
}
