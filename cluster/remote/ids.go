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

// The id of a call or a transaction consists of a client number, which the ledger assigns, and a sequence number. calling.Series
// keeps both, and this file sends its requests to the silo.

// Register implements calling.Registrar.
func (n *siloSession) Register(ctx context.Context) (wire.BlockID, error) {
	reply, err := n.request(ctx, session.ServiceLedger, session.Calls, &protocol.Request{Op: protocol.Register})
	if err != nil {
		return wire.BlockID{}, err
	}

	// The sequence numbers begin after reply.Trail.
	return wire.BlockID{Client: reply.Number, Seq: reply.Trail}, reply.Error
}

// endIDs lets the ledger forget this node's client number, if nobody will query the outcome of any of its ids.
func (e *engine) endIDs(sess *siloSession) {
	number := e.ids.End(sess.Identity())
	if number == 0 {
		return
	}

	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()

	// If the ledger does not receive this request, it forgets the number later.
	_, _ = sess.request(ctx, session.ServiceLedger, session.Calls, &protocol.Request{Op: protocol.End, ID: wire.BlockID{Client: number}})
}

// Outcome implements wire.Engine.
func (e *engine) Outcome(ctx context.Context, id wire.BlockID) (wire.Outcome, error) {
	if id.IsZero() {
		return 0, errors.New("txn: the zero ID does not identify a transaction")
	}

	reply, err := e.request(ctx, session.ServiceLedger, session.Calls, &protocol.Request{Op: protocol.Outcome, ID: id}, true)
	if err != nil {
		return 0, fmt.Errorf("asking for the outcome of transaction %v: %w", id, err)
	}

	return wire.Outcome(reply.Number), reply.Error
}
