package experiment

import (
	"cmp"
	"context"
	"errors"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/samples/adcounter"
)

// user is a simulated user with a phone. The phone's radio is on only while it synchronises.
type user struct {
	*adcounter.Phone
	node     *edge.Node
	radio    *radio
	unsent   map[*campaign]int // impressions since the last push
	phase    int               // the offset into the cycle of online and offline intervals
	nextSync int               // the tick at which it is due to synchronise
}

// newUser opens a node whose store is in memory. The caller closes it.
func newUser(ctx context.Context, name string, host *silo.Silo, allowance int) (*user, error) {
	r := &radio{silo: host, principal: name}
	n, err := edge.Open(ctx, edge.Config{Grains: adcounter.Shared(), Sync: "wss://silo/edge", Dial: r.dial})
	if err != nil {
		return nil, err
	}

	return &user{Phone: adcounter.NewPhone(n, uint64(allowance)), node: n, radio: r, unsent: map[*campaign]int{}}, nil
}

// callOnline connects, and makes a call. l is a planned loss, or nil. If the loss occurs, the error is errLostReply, and the
// phone is offline.
func (u *user) callOnline(ctx context.Context, l *loss, call func(context.Context) error) error {
	attemptCtx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	if l != nil {
		l.notify = cancel
	}

	u.radio.turnOn(l)
	_, err := u.node.Online(attemptCtx)
	if err == nil {
		err = call(attemptCtx)
	}

	if errors.Is(context.Cause(attemptCtx), errLostReply) {
		return cmp.Or(u.goOffline(ctx), errLostReply)
	}

	return err
}

// goOffline cuts the connection, and waits until the node has noticed.
func (u *user) goOffline(ctx context.Context) error {
	u.radio.turnOff()
	for s := range u.node.Watch(ctx) {
		if !s.Online() {
			return nil
		}
	}

	return ctx.Err()
}

// await waits until the phone's own view has an offer, or lacks it.
func (u *user) await(ctx context.Context, o adcounter.Offer, offered bool) error {
	view := dataflow.On(u.node, adcounter.Offers)
	for _, err := range view.Watch(ctx) {
		if err != nil {
			return err
		}
		if contains, err := view.Contains(ctx, o); err != nil || contains == offered {
			return err
		}
	}

	return ctx.Err()
}
