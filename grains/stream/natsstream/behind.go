package natsstream

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// This file keeps a reader (read.go) from yielding deleted events. NATS puts a consumer on any replica of its stream, and a
// replica that is behind may still have such events. So a reader whose consumer is not on the leader asks the leader whether
// an event still exists. A deletion takes the oldest events of a key. So once one event of a key is confirmed, its later
// ones need no check.

// mostConfirmed bounds confirmation.confirmed.
const mostConfirmed = 4096

var errBehind = errors.New("a server that is behind has sent a deleted event")

// confirmation says which events of a consumer the leader must confirm. The zero value trusts all.
type confirmation struct {
	upTo      uint64          // the last sequence when the consumer was made
	until     time.Time       // zero: for ever
	confirmed map[string]bool // by subject
}

// confirmationFor returns what must be confirmed for a new consumer: nothing if the consumer is on the leader, or if no
// event of the stream was ever deleted.
func (r *reader) confirmationFor(stream *jetstream.StreamInfo, consumer *jetstream.ClusterInfo) confirmation {
	atLeader := stream.Cluster == nil || consumer != nil && consumer.Leader != "" && consumer.Leader == stream.Cluster.Leader
	if neverDeleted := r.deleted.To == 0; neverDeleted || atLeader {
		return confirmation{}
	}

	d := confirmation{upTo: stream.State.LastSeq, confirmed: map[string]bool{}}
	isCurrent := func(p *jetstream.PeerInfo) bool { return p.Name == consumer.Leader && p.Current }
	if consumer != nil && slices.ContainsFunc(stream.Cluster.Replicas, isCurrent) {
		d.until = time.Now().Add(ackTimeout) // it has each deletion in its log, and only needs to apply it
	}

	return d
}

// confirm fails if the leader lacks an event. The next consumer finds out whether that has expired.
func (r *reader) confirm(ctx context.Context, subject string, sequence uint64) error {
	d := &r.confirmation
	if sequence > d.upTo || d.confirmed[subject] || !d.until.IsZero() && time.Now().After(d.until) {
		return nil
	}

	m, err := r.get(ctx, r.Stream, request{Seq: sequence})
	if err != nil {
		return err
	}
	if m == nil {
		return errBehind
	}

	if len(d.confirmed) == mostConfirmed {
		clear(d.confirmed)
	}

	d.confirmed[subject] = true
	return nil
}
