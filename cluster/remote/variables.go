package remote

import (
	"context"
	"errors"
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/remote/protocol"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This node keeps no replica: each read and write of a variable is a request that the silo passes to replicas. The request
// carries the options of the context (wire.Consistency). Session is the session token, whose entries (Stamps) record what the
// reader has seen. Tail is the cursor of a watcher (Trail and Number), which gets the changes (novelties) after that cursor. Once
// is the id of a write that must take effect only once.
//
// A write with an id takes two requests. The first writes nothing, and gets the list of replicas (protocol.Choose). The second names
// one of them in Request.Only. So this node knows which replica may have the write, even if no reply comes. It records that
// replica in Once.Silo, and a retry goes only to that replica.

func (e *engine) lattice(kind string) (wire.Lattice, error) {
	k := e.link.config.Kinds[kind].Variable()
	if k == nil || k.Lattice == nil {
		return nil, fmt.Errorf("variables of kind %s: %w: add the Shared() of its package to Config.Grains", kind, wire.ErrNoSuchKind)
	}
	return k.Lattice, nil
}

// requestVariable sends a request about a variable, with the level, the session token and the transaction of ctx. If the silo has
// answered with an error, it returns the reply too.
func (e *engine) requestVariable(ctx context.Context, class session.Class, r *protocol.Request) (reply *protocol.Reply, err error) {
	consistency := wire.ConsistencyOf(ctx)
	r.Level = consistency.Level
	r.Session = consistency.Session != nil
	if r.Session {
		r.Stamps, err = consistency.Session.Stamps(r.To)
		if err != nil {
			return nil, err
		}
	}

	att, err := e.attemptOf(ctx)
	if att != nil {
		reply, err = att.request(ctx, session.ServiceVariables, class, r)
	} else if err == nil {
		// Besides reads, the first request of a write with an id is repeatable, because it only asks for the list of replicas.
		repeatable := r.Op.Reads() || r.Once != "" && r.Silo == "" && r.Only == ""
		reply, err = e.request(ctx, session.ServiceVariables, class, r, repeatable)
	}

	if err != nil {
		return nil, fmt.Errorf("variable %v: %w", r.To, err)
	}

	if r.Session {
		for _, stamp := range reply.Stamps {
			consistency.Session.Saw(r.To, r.Stamps, stamp)
		}
	}

	return reply, reply.Error
}

// Mutate implements wire.Engine.
func (e *engine) Mutate(ctx context.Context, variable wire.ID, op []byte) error {
	if _, err := e.lattice(variable.Kind()); err != nil {
		return err
	}

	if wire.BlockOf(ctx) == nil {
		wire.RecordChange(ctx)
	}

	r := &protocol.Request{Op: protocol.Mutate, To: variable, Body: op}
	once := wire.ConsistencyOf(ctx).Once
	if once == nil || wire.BlockOf(ctx) != nil {
		_, err := e.requestVariable(ctx, session.Calls, r)
		return err
	}

	r.Once = once.ID
	r.Silo = once.Silo
	reply, err := e.requestVariable(ctx, session.Calls, r)
	if reply == nil || reply.Status != protocol.Choose {
		return err
	}

	// Only the replica that has made a write can recognize a retry. So this node names one replica at a time.
	for _, r.Only = range reply.Texts {
		var answer *protocol.Reply
		answer, err = e.requestVariable(ctx, session.Calls, r)
		if answer != nil {
			once.Silo = answer.Silo
		} else if !errors.Is(err, wire.ErrNotExecuted) {
			once.Silo = r.Only
		}

		// Try the next replica only if the silo has answered that this replica has definitely not made the write.
		if answer == nil || once.Silo != "" || !errors.Is(err, wire.ErrNotExecuted) {
			break
		}
	}

	return err
}

// MaxChange returns the silo's size limit for one change, or 0 while the link is offline. wire.MaxChangeOf calls it.
func (e *engine) MaxChange() int {
	e.link.mu.Lock()
	defer e.link.mu.Unlock()

	if e.link.siloSession == nil {
		return 0
	}

	return e.link.siloSession.MaxMessage
}

// Read implements wire.Engine.
func (e *engine) Read(ctx context.Context, variable wire.ID, use func(wire.Object)) error {
	lattice, err := e.lattice(variable.Kind())
	if err != nil {
		return err
	}

	r := &protocol.Request{Op: protocol.Read, To: variable}
	if wire.ConsistencyOf(ctx).Validated {
		r.Op = protocol.Validate
	}

	class := session.Changes // A state may be large, and must not keep calls waiting.

	// A replica may answer a partial read (wire.Question) without sending the whole state. A partial read whose encoding is
	// too large is not sent.
	partialRead := wire.QuestionOf(ctx)
	if partialRead != nil {
		if b := partialRead.Encode(); len(b) > 0 && e.link.checkSize(len(b)) == nil {
			r.Body = b
			class = session.Calls
		}
	}

	tail := wire.ConsistencyOf(ctx).Tail
	if tail != nil {
		r.Tail = true
		r.Trail = tail.Trail
		r.Number = tail.Number
	}

	reply, err := e.requestVariable(ctx, class, r)
	if err != nil {
		return err
	}

	switch {
	case reply.Status == protocol.Answer && partialRead != nil:
		err = partialRead.Answered(reply.Body)
	case reply.Status == protocol.State:
		object := lattice.New()
		if len(reply.Body) > 0 {
			_, err = object.Join(reply.Body)
		}
		if err == nil {
			use(object)
		}
		// Only a watcher may get neither a state nor an answer. It gets novelties.
	case tail == nil:
		err = errors.New("it has neither a state nor an answer")
	}

	if err != nil {
		return fmt.Errorf("variable %v: the reply of the silo: %w", variable, &wire.DecodeFailure{Err: err})
	}

	if tail != nil {
		*tail = wire.Tail{Trail: reply.Trail, Number: reply.Number, Novelties: reply.Novelties}
	}

	return nil
}

// Keys implements wire.Engine.
func (e *engine) Keys(ctx context.Context, family string) ([]string, error) {
	if _, err := e.lattice(family); err != nil {
		return nil, err
	}
	r := &protocol.Request{Op: protocol.Keys, To: wire.NewID(family, ""), Stamps: wire.ConsistencyOf(ctx).Session.RegionStamps()}
	r.Session = len(r.Stamps) > 0

	reply, err := e.requestKeys(ctx, r)
	if err != nil {
		return nil, fmt.Errorf("keys of %s: %w", family, err)
	}
	return reply.Texts, reply.Error
}

// requestKeys sends the request inside the attempt of ctx, if that attempt belongs to this node and is still running. Otherwise
// it sends it outside of any transaction.
func (e *engine) requestKeys(ctx context.Context, r *protocol.Request) (*protocol.Reply, error) {
	if att, _ := e.attemptOf(ctx); att != nil {
		reply, err := att.request(ctx, session.ServiceVariables, session.Changes, r)
		isOver := errors.Is(err, wire.ErrAborted) || att.siloCtx.Err() != nil
		if err == nil || !isOver {
			return reply, err
		}

		r.Block = 0
	}

	return e.request(ctx, session.ServiceVariables, session.Changes, r, true)
}
