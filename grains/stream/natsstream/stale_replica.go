package natsstream

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// This file prevents a reader (read.go) from yielding deleted events. NATS places a consumer on any replica of its stream, and a
// lagging replica may still have such events. So a reader whose consumer is not on the leader asks the leader whether an event
// still exists. A deletion removes the oldest events of a key. So once one event of a key is confirmed, its later events need no
// check.

// maxConfirmed limits the size of confirmation.confirmed.
const maxConfirmed = 4096

var errStaleReplica = errors.New("a server that is behind has sent a deleted event")

// confirmation describes which events of a consumer the leader must confirm. The zero value requires no confirmation.
type confirmation struct {
	upTo      uint64          // the last sequence when the consumer was created
	until     time.Time       // when confirmations are no longer needed; zero for never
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
		d.until = time.Now().Add(ackTimeout) // the replica has each deletion in its log, and only needs to apply it
	}

	return d
}

// confirm returns an error if the leader lacks an event. The reader then creates a new consumer, and finds out whether the event
// has expired.
func (r *reader) confirm(ctx context.Context, subject string, sequence uint64) error {
	d := &r.confirmation
	if sequence > d.upTo || d.confirmed[subject] || !d.until.IsZero() && time.Now().After(d.until) {
		return nil
	}

	m, err := r.getMessage(ctx, r.Stream, getRequest{Seq: sequence})
	if err != nil {
		return err
	}
	if m == nil {
		return errStaleReplica
	}

	if len(d.confirmed) == maxConfirmed {
		clear(d.confirmed)
	}

	d.confirmed[subject] = true
	return nil
}
