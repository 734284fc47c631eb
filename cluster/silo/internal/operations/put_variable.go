package operations

import (
	"context"
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/internal/front"
	"github.com/martinelli-go/martinelli/cluster/internal/records"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/sparse"
	"github.com/martinelli-go/martinelli/grains/dataflow/follow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file reads and edits variables and views with the code of this silo's build. A records.Hosted is one such variable
// or view, and converts between its values and JSON. A CRDT cannot be overwritten. So a put reads the variable at a majority
// of its replicas, computes the difference (Hosted.Judge), and writes it (Hosted.Correct) as a client would. What others write to
// other elements is not touched. A tag is a hash of a value, like an ETag, by which Judge detects a conflicting change.

// show answers with the rows of a view, a query of a variable, or the readable form of a variable's states.
func (s *Admin) show(ctx context.Context, r records.Show) (reply records.Reply, err error) {
	switch h := records.HostedAt(&s.Hosts.Engine, r.Kind); {
	case h == nil || h.Version() != r.Version:
		return reply, fmt.Errorf("its build lacks %.100s, or has another version", r.Kind)
	case h.Schema.Is == wire.IsView:
		reply.Shown, err = h.Rows(ctx, follow.BuildOf(s.Hosts.Kinds, r.Kind), string(r.Key), r.Query)
	case r.Query != nil:
		reply.Shown, err = h.Query(atMajority(ctx), string(r.Key), r.Query)
	default:
		reply.Shown, reply.Problem, err = h.Convert(r.States...)
	}

	if err != nil && !front.Explain(err).Retry {
		err = permanentError{err}
	}

	return reply, err
}

// putVariable writes the difference between a variable and a record. It logs the request before the write can take effect.
func (p putRequest) putVariable(ctx context.Context, h *records.Hosted, r records.Record) (done records.Done, err error) {
	id := wire.NewID(r.Kind, r.Key)
	if err := h.CheckKey(r.Key); err != nil {
		return done, permanentError{err}
	}

	before, err := p.stateOf(ctx, id)
	if err != nil {
		return done, err
	}

	c, err := h.Judge(p.Rule, r, before)
	if err != nil {
		return done, permanentError{err}
	}

	done.Outcome = c.Outcome
	done.Tag = c.Tag
	if !c.Writes() || p.checkOnly {
		return done, nil
	}

	p.Self.Log.InfoContext(sparse.Always(ctx), "an administrator puts a variable", "variable",
		id.String(), "was", c.Tag, "from", p.from.Addr, "principal", p.from.Principal)
	if written, _, err := h.Correct(atMajority(ctx), r.Key, c); written > 0 && err != nil {
		// The cause is not wrapped, because it may say that nothing was written.
		return done, fmt.Errorf("the variable has got only a part of the difference: %s", err.Error())
	} else if err != nil {
		return done, markIfPermanent(err)
	}

	after, err := p.stateOf(ctx, id)
	if err == nil {
		done.Tag, err = h.Tag(after)
	}
	if err != nil { // the write has happened, so no error may suggest otherwise
		done.Tag = ""
	}

	return done, nil
}

// putEntries puts the records of input at the given indexes, and stores their outcomes in results. The records are entries of one
// variable, which is read only once.
func (p putRequest) putEntries(ctx context.Context, h *records.Hosted, input []records.Record, indexes []int, results []records.Done) {
	entries := make([]records.Record, len(indexes))
	for entryIndex, i := range indexes {
		entries[entryIndex] = input[i]
	}

	done, err := p.writeEntries(ctx, h, entries)
	for entryIndex, i := range indexes {
		if err != nil {
			results[i] = failure(err)
		} else {
			results[i] = done[entryIndex]
		}
	}
}

// writeEntries returns an error only if it has written nothing.
func (p putRequest) writeEntries(ctx context.Context, h *records.Hosted, entries []records.Record) ([]records.Done, error) {
	id := wire.NewID(entries[0].Kind, entries[0].Key)
	if err := h.CheckKey(id.Key()); err != nil {
		return nil, permanentError{err}
	}

	before, err := p.stateOf(ctx, id)
	if err != nil {
		return nil, err
	}

	done, c, err := h.JudgeEntries(p.Rule, entries, before)
	if err != nil {
		return nil, permanentError{err}
	}
	if !c.Writes() || p.checkOnly {
		return done, nil
	}

	p.Self.Log.InfoContext(sparse.Always(ctx), "an administrator puts entries of a variable",
		"variable", id.String(), "from", p.from.Addr, "principal", p.from.Principal)
	written, tried, err := h.Correct(atMajority(ctx), id.Key(), c)
	for change, entry := range c.Entries() {
		if err != nil && change >= written {
			done[entry] = failedPut(markIfPermanent(err), change < tried)
		}
	}

	return done, nil
}

// markIfPermanent wraps err in a permanentError if a write has certainly not happened, and another attempt would not help.
// front.Explain reports the outcome in the field Fate.
func markIfPermanent(err error) error {
	if problem := front.Explain(err); problem.Fate == front.NotRun && !problem.Retry {
		return permanentError{err}
	}
	return err
}

func (s *Admin) stateOf(ctx context.Context, id wire.ID) ([]byte, error) {
	reply, err := s.loadVariable(ctx, id)
	if reply.Deleted {
		return nil, permanentError{fmt.Errorf("%.300v: %w", id, wire.ErrDeleted)}
	}
	if err != nil {
		return nil, err
	}

	return reply.Values[0], nil
}

func atMajority(ctx context.Context) context.Context {
	return wire.WithConsistency(ctx, func(c *wire.Consistency) { c.Level = wire.Majority })
}
