package gateway

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/remote/protocol"
	"github.com/martinelli-go/martinelli/cluster/view"
	variables "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file serves a client's reads and writes of variables. It asks the hooks, and then uses the same engine as a client
// with a listening port, which talks to the replicas. That engine's transport is the type replicas.
//
// The request has the client's wire.Consistency, field by field. With Session set, Stamps are what the client's session token
// has seen of the variable, and the reply has the new ones. With Tail set, the read waits for the novelties after the position
// Trail and Number. The Body of a read is a question, which a replica may answer in place of sending the whole state.

// variable serves an operation, a read or a list of keys. Replicas trust requests that come from a silo, so everything is
// authorized here.
func (c *client) variable(ctx context.Context, r *protocol.Request) (reply protocol.Reply) {
	how := wire.Consistency{Level: r.Level, Validated: r.Op == protocol.Validate}
	if r.Session {
		how.Session = new(wire.Session)
		for _, stamp := range r.Stamps {
			how.Session.Saw(r.To, nil, stamp)
		}
	}

	switch r.Op {
	case protocol.Mutate:
		reply = c.mutate(ctx, r, how)
	case protocol.Read, protocol.Validate:
		reply = c.read(ctx, r, how)
	case protocol.Keys:
		family := r.To.Kind()
		reply.Error = c.guest.MayRead(ctx, wire.Reading{Variable: wire.NewID(family, ""), Keys: true})
		if reply.Error == nil {
			reply.Texts, reply.Error = c.engine.Keys(requiring(ctx, how), family)
		}
	default:
		return unsupported(r)
	}

	if r.Session {
		stamps, _ := how.Session.Stamps(r.To) // It has one variable, so it is not full.
		reply.Stamps = slices.DeleteFunc(stamps, func(s wire.Stamp) bool { return slices.Contains(r.Stamps, s) })
	}

	return reply
}

func requiring(ctx context.Context, how wire.Consistency) context.Context {
	return wire.WithConsistency(ctx, func(c *wire.Consistency) { *c = how })
}

// mutate serves a write. A write with an id (r.Once) may be repeated only at the replica that got its first try, because no
// other can tell a repetition. The client must know that replica even if the reply is lost. So there are three sorts of
// request:
//
//   - Without r.Only and r.Silo, nothing is written. The reply (protocol.Choose) lists the replicas.
//   - With r.Only, the first try is made at that replica alone.
//   - With r.Silo, the write is repeated at that replica.
func (c *client) mutate(ctx context.Context, r *protocol.Request, how wire.Consistency) (reply protocol.Reply) {
	w := &weight{guest: c.guest, body: len(r.Body)}
	defer w.release()

	weighing := &lazyWeighing{weigh: func() error { return weighOperation(c.silo.Kinds[r.To.Kind()], r.Body, w.scale(c.silo.MaxMessage)) }}
	asked := &wire.Asked{Op: r.Body, Weigh: weighing.result}
	if in := link.BranchOf(wire.BlockOf(ctx)); in != nil {
		asked.Before = in.Changes
	}

	if err := c.guest.MayWrite(wire.Asking(ctx, asked), r.To); err != nil {
		return protocol.Reply{Error: cmp.Or(weighing.refused(), err)}
	}
	if err := weighing.result(); err != nil {
		return protocol.Reply{Error: err}
	}
	defer c.guest.written.add(r.To)

	if r.Once == "" || r.Block != 0 {
		return protocol.Reply{Error: c.engine.Mutate(requiring(ctx, how), r.To, r.Body)}
	}

	how.Once = &wire.Once{ID: r.Once, Silo: r.Silo}
	replicaChoice := &replicaChoice{only: view.SiloID(r.Only)}
	if r.Silo == "" {
		ctx = context.WithValue(ctx, choiceKey{}, replicaChoice)
	}

	reply.Error = c.engine.Mutate(requiring(ctx, how), r.To, r.Body)
	reply.Silo = how.Once.Silo
	if r.Only == "" && len(replicaChoice.others) > 0 {
		reply.Status = protocol.Choose
		reply.Texts = replicaChoice.others
	}

	return reply
}

func (c *client) read(ctx context.Context, r *protocol.Request, how wire.Consistency) (reply protocol.Reply) {
	if err := c.guest.MayRead(ctx, wire.Reading{Variable: r.To}); err != nil {
		return protocol.Reply{Error: err}
	}

	if r.Tail {
		how.Tail = &wire.Tail{Trail: r.Trail, Number: r.Number}
	}

	reading := requiring(ctx, how)
	if len(r.Body) > 0 {
		reading = wire.WithQuestion(reading, &wire.Question{
			Encode: func() []byte { return r.Body },
			Answered: func(answer []byte) error {
				reply.Status = protocol.Answer
				reply.Body = answer
				return nil
			},
		})
	}

	err := c.engine.Read(reading, r.To, func(o wire.Object) { reply.Status, reply.Body = c.answerOrState(r, o) })
	if err == nil && c.guest.wasRechecked(r.To) { // perhaps while the read waited
		err = c.guest.MayRead(ctx, wire.Reading{Variable: r.To})
	}

	if err != nil {
		return protocol.Reply{Error: err}
	}

	if r.Tail {
		reply.Trail = how.Tail.Trail
		reply.Number = how.Tail.Number
		reply.Novelties = how.Tail.Novelties
	}

	return reply
}

// answerOrState answers the question of a read from a state on this silo, as a remote replica would. Failing that, it encodes the
// whole state.
func (c *client) answerOrState(r *protocol.Request, state wire.Object) (protocol.Status, []byte) {
	if l, ok := c.silo.Kinds[r.To.Kind()].Variable().Lattice.(wire.AnsweringLattice); ok && len(r.Body) > 0 {
		if answer, ok := l.Answer(state, r.Body); ok {
			return protocol.Answer, answer
		}
	}

	return protocol.State, state.State()
}

// replicaChoice limits the first try of a write with an id to the replica that the guest has named; see protocol.Request.Only.
type replicaChoice struct {
	only   view.SiloID
	others []string // the other replicas that the engine has tried to ask, in order
}

type choiceKey struct{}

var errNotChosen = fmt.Errorf("the client has chosen another replica: %w", wire.ErrNotExecuted)

// replicas carries requests about variables to any silo, this one too.
type replicas struct {
	variables.Transport
	silo *Silo
}

func (t replicas) Request(ctx context.Context, to view.SiloID, payload []byte) ([]byte, error) {
	if c, _ := ctx.Value(choiceKey{}).(*replicaChoice); c != nil && to != c.only {
		c.others = append(c.others, string(to))
		return nil, errNotChosen
	}

	return withReservation(ctx, payload, t.silo.MaxMessage, func() ([]byte, error) {
		if to == t.silo.Self {
			return t.silo.ServeVariables(ctx, payload)
		}
		return t.Transport.Request(ctx, to, payload)
	})
}
