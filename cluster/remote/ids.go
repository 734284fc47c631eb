package remote

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/cluster/remote/protocol"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// The id of a call or a block is a number from the ledger and a count. calling.Series keeps both, and this file makes its
// requests to the silo.

// Register implements calling.Registrar.
func (n *siloSession) Register(ctx context.Context) (wire.BlockID, error) {
	reply, err := n.ask(ctx, session.ServiceLedger, session.Calls, &protocol.Request{Op: protocol.Register})
	if err != nil {
		return wire.BlockID{}, err
	}
	return wire.BlockID{Client: reply.Number, Seq: reply.Trail}, reply.Error
}

// endIDs lets the ledger forget the number, if all its ids are answered.
func (e *engine) endIDs(n *siloSession) {
	number := e.ids.End(n.Identity())
	if number == 0 {
		return
	}

	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()

	// If the ledger does not hear this, it forgets the number later.
	_, _ = n.ask(ctx, session.ServiceLedger, session.Calls, &protocol.Request{Op: protocol.End, ID: wire.BlockID{Client: number}})
}

// Outcome implements wire.Engine.
func (e *engine) Outcome(ctx context.Context, id wire.BlockID) (wire.Outcome, error) {
	if id.IsZero() {
		return 0, errors.New("txn: the zero ID names no atomic block")
	}

	reply, err := e.ask(ctx, session.ServiceLedger, session.Calls, &protocol.Request{Op: protocol.Outcome, ID: id}, true)
	if err != nil {
		return 0, fmt.Errorf("asking for the outcome of atomic block %v: %w", id, err)
	}

	return wire.Outcome(reply.Number), reply.Error
}
