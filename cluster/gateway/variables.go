package gateway

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/remote/protocol"
	"github.com/martinelli-go/martinelli/cluster/view"
	variablehost "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file serves a client's reads and writes of variables. It asks the authorization hooks, and then uses the same engine as a
// client with a listening port, which talks to the replicas. That engine's transport is replicaTransport.
//
// The request has the client's wire.Consistency, field by field. With Session set, Stamps are what the client's session token has
// seen of the variable, and the reply has the new stamps. With Tail set, the read waits for the novelties (the new parts of deltas)
// after the watcher's position in the variable's changes, which Trail and Number give (see wire.Tail). A read with a Body is a
// partial read (wire.Question): a replica may send only the requested part instead of the whole state.

// serveVariable serves an operation, a read or a list of keys. Replicas trust requests that come from a silo, so everything is
// authorized here.
func (c *client) serveVariable(ctx context.Context, r *protocol.Request) (reply protocol.Reply) {
	consistency := wire.Consistency{Level: r.Level, Validated: r.Op == protocol.Validate}
	if r.Session {
		consistency.Session = new(wire.Session)
		for _, stamp := range r.Stamps {
			consistency.Session.Saw(r.To, nil, stamp)
		}
	}

	switch r.Op {
	case protocol.Mutate:
		reply = c.mutate(ctx, r, consistency)
	case protocol.Read, protocol.Validate:
		reply = c.read(ctx, r, consistency)
	case protocol.Keys:
		family := r.To.Kind()
		reply.Error = c.node.MayRead(ctx, wire.Reading{Variable: wire.NewID(family, ""), Keys: true})
		if reply.Error == nil {
			reply.Texts, reply.Error = c.engine.Keys(withConsistency(ctx, consistency), family)
		}
	default:
		return unsupported(r)
	}

	if r.Session {
		stamps, _ := consistency.Session.Stamps(r.To) // The token has only one variable, so it is not full.
		reply.Stamps = slices.DeleteFunc(stamps, func(s wire.Stamp) bool { return slices.Contains(r.Stamps, s) })
	}

	return reply
}

func withConsistency(ctx context.Context, consistency wire.Consistency) context.Context {
	return wire.WithConsistency(ctx, func(c *wire.Consistency) { *c = consistency })
}

// mutate serves a write. A write with an id (r.Once, its idempotency key) may be retried only at the replica that got its first
// attempt, because no other replica can recognize a retry. The client must know that replica even if the reply is lost. So there
// are three sorts of request:
//
//   - Without r.Only and r.Silo, nothing is written. The reply (protocol.Choose) lists the replicas.
//   - With r.Only, the first attempt is made at that replica alone.
//   - With r.Silo, the write is retried at that replica.
func (c *client) mutate(ctx context.Context, r *protocol.Request, consistency wire.Consistency) (reply protocol.Reply) {
	w := &decodedMemory{node: c.node, body: len(r.Body)}
	defer w.release()

	sizeCheck := &lazySizeCheck{checkDecodedSize: func() error { return checkOperationSize(c.silo.Kinds[r.To.Kind()], r.Body, w.scale(c.silo.MaxMessage)) }}
	asked := &wire.Asked{Op: r.Body, Weigh: sizeCheck.result}
	if branch := link.BranchOf(wire.BlockOf(ctx)); branch != nil {
		asked.Before = branch.Changes
	}

	if err := c.node.MayWrite(wire.Asking(ctx, asked), r.To); err != nil {
		return protocol.Reply{Error: cmp.Or(sizeCheck.errIfChecked(), err)}
	}
	if err := sizeCheck.result(); err != nil {
		return protocol.Reply{Error: err}
	}
	defer c.node.written.add(r.To)

	if r.Once == "" || r.Block != 0 {
		return protocol.Reply{Error: c.engine.Mutate(withConsistency(ctx, consistency), r.To, r.Body)}
	}

	consistency.Once = &wire.Once{ID: r.Once, Silo: r.Silo}
	replicaChoice := &replicaChoice{only: view.SiloID(r.Only)}
	if r.Silo == "" {
		ctx = context.WithValue(ctx, choiceKey{}, replicaChoice)
	}

	reply.Error = c.engine.Mutate(withConsistency(ctx, consistency), r.To, r.Body)
	reply.Silo = consistency.Once.Silo
	if r.Only == "" && len(replicaChoice.others) > 0 {
		reply.Status = protocol.Choose
		reply.Texts = replicaChoice.others
	}

	return reply
}

func (c *client) read(ctx context.Context, r *protocol.Request, consistency wire.Consistency) (reply protocol.Reply) {
	if err := c.node.MayRead(ctx, wire.Reading{Variable: r.To}); err != nil {
		return protocol.Reply{Error: err}
	}

	if r.Tail {
		consistency.Tail = &wire.Tail{Trail: r.Trail, Number: r.Number}
	}

	readCtx := withConsistency(ctx, consistency)
	if len(r.Body) > 0 {
		readCtx = wire.WithQuestion(readCtx, &wire.Question{
			Encode: func() []byte { return r.Body },
			Answered: func(answer []byte) error {
				reply.Status = protocol.Answer
				reply.Body = answer
				return nil
			},
		})
	}

	err := c.engine.Read(readCtx, r.To, func(o wire.Object) { reply.Status, reply.Body = c.answerOrState(r, o) })
	if err == nil && c.node.wasRechecked(r.To) { // Silo.Recheck was called, perhaps while the read waited
		err = c.node.MayRead(ctx, wire.Reading{Variable: r.To})
	}

	if err != nil {
		return protocol.Reply{Error: err}
	}

	if r.Tail {
		reply.Trail = consistency.Tail.Trail
		reply.Number = consistency.Tail.Number
		reply.Novelties = consistency.Tail.Novelties
	}

	return reply
}

// answerOrState answers a partial read from a state on this silo, as a remote replica would. Failing that, it encodes the whole
// state.
func (c *client) answerOrState(r *protocol.Request, state wire.Object) (protocol.Status, []byte) {
	if l, ok := c.silo.Kinds[r.To.Kind()].Variable().Lattice.(wire.AnsweringLattice); ok && len(r.Body) > 0 {
		if answer, ok := l.Answer(state, r.Body); ok {
			return protocol.Answer, answer
		}
	}

	return protocol.State, state.State()
}

// replicaChoice limits the first attempt of a write with an id to the replica that the node has named; see
// protocol.Request.Only.
type replicaChoice struct {
	only   view.SiloID
	others []string // the other replicas that the engine has tried to ask, in order
}

type choiceKey struct{}

var errNotChosen = fmt.Errorf("the client has chosen another replica: %w", wire.ErrNotExecuted)

// replicaTransport carries requests about variables to any silo, including this one.
type replicaTransport struct {
	variablehost.Transport
	silo *Silo
}

func (t replicaTransport) Request(ctx context.Context, dest view.SiloID, payload []byte) ([]byte, error) {
	if c, _ := ctx.Value(choiceKey{}).(*replicaChoice); c != nil && dest != c.only {
		c.others = append(c.others, string(dest))
		return nil, errNotChosen
	}

	return withReservation(ctx, payload, t.silo.MaxMessage, func() ([]byte, error) {
		if dest == t.silo.Self {
			return t.silo.ServeVariables(ctx, payload)
		}
		return t.Transport.Request(ctx, dest, payload)
	})
}
