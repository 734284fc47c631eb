package link

import (
	"context"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// letter is a one-way call in a tray, and the context that it is made under.
type letter struct {
	TimeLimit
	by     view.Grant
	to     wire.ID
	inv    wire.Invocation
	size   int
	values *wire.Values

	tray  *tray
	next  *letter
	since uint32 // the sweeps before it came
}

func (l *letter) deliver() {
	o := l.tray.outbox
	err := ErrTold // stays if the method ends the goroutine
	defer func() {
		l.Cancel()
		o.End(l.to, l.size, err)
	}()
	if err = o.Deliver(wire.WithValues(l, l.values), l.by, l.to, l.inv); err != nil {
		err = o.failed(l.to, l.inv.Method().Info().Name, err)
	}
}

// Done closes the tray, because its caller is about to wait: perhaps for a call that stands behind this one.
func (l *letter) Done() <-chan struct{} {
	if !l.over.Load() {
		l.tray.close()
	}
	return l.TimeLimit.Done()
}

// KeepTray returns a context that ends with ctx, for the wait for a grain's turn. That wait closes no tray: the calls
// behind would have to wait too.
func KeepTray(ctx context.Context) context.Context {
	if l, ok := wire.BeforeValues(ctx).(*letter); ok {
		return l.withTimer()
	}
	return ctx
}
