package link

import (
	"context"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Transport carries messages for hosts that do not import package actor. It sends requests to one service, and notifications to
// the same service or another. It returns the errors of package wire: [Told] wraps the error of a request in wire.ErrNotExecuted,
// wire.ErrTooLarge or wire.ErrUnknown, unless the remote handler has returned it.
type Transport struct {
	Peers    Peers         // for the service that receives requests
	Notified actor.Service // the service that receives notifications; 0 means the same service
}

func (t Transport) notified() actor.Service {
	if t.Notified != 0 {
		return t.Notified
	}
	return t.Peers.Service
}

// Request sends a request to a silo.
func (t Transport) Request(ctx context.Context, to view.SiloID, payload []byte) ([]byte, error) {
	BranchOf(wire.BlockOf(ctx)).Waits() // signals that the transaction, if any, is about to wait for another node
	return Told(t.Peers.Request(ctx, to, payload))
}

// Notify sends a notification to a silo.
func (t Transport) Notify(to view.SiloID, payload []byte) error {
	return t.Peers.With(t.notified()).Notify(to, payload)
}

// RequestAt sends a request to an address, which may be a client's.
func (t Transport) RequestAt(ctx context.Context, addr string, payload []byte) ([]byte, error) {
	return Told(t.Peers.Node.Request(ctx, addr, t.Peers.Service, payload))
}

// NotifyAt sends a notification to an address.
func (t Transport) NotifyAt(addr string, payload []byte) error {
	return t.Peers.Node.Notify(addr, t.notified(), payload)
}
