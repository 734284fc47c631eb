package natsstream

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// NATS puts a consumer on any replica of its stream. One that is behind may still have deleted events, so the reader asks the
// leader about them. A deletion takes the oldest events of a key: if the first that is read is kept, the others are too.

// mostConfirmed bounds doubt.confirmed.
const mostConfirmed = 4096

var errBehind = errors.New("a server that is behind has sent a deleted event")

// doubt says which events of a consumer the leader must confirm. The zero value trusts all.
type doubt struct {
	upTo      uint64          // the last sequence when the consumer was made
	until     time.Time       // zero: for ever
	confirmed map[string]bool // by subject
}

// doubtAbout takes where a stream and a new consumer are.
func (r *reader) doubtAbout(stream *jetstream.StreamInfo, consumer *jetstream.ClusterInfo) doubt {
	atLeader := stream.Cluster == nil || consumer != nil && consumer.Leader != "" && consumer.Leader == stream.Cluster.Leader
	if neverDeleted := r.deleted.To == 0; neverDeleted || atLeader {
		return doubt{}
	}
	d := doubt{upTo: stream.State.LastSeq, confirmed: map[string]bool{}}
	isCurrent := func(p *jetstream.PeerInfo) bool { return p.Name == consumer.Leader && p.Current }
	if consumer != nil && slices.ContainsFunc(stream.Cluster.Replicas, isCurrent) {
		d.until = time.Now().Add(ackTimeout) // it has each deletion in its log, and only needs to apply it
	}
	return d
}

// confirm fails if the leader lacks an event. The next consumer finds out whether that has expired.
func (r *reader) confirm(ctx context.Context, subject string, sequence uint64) error {
	d := &r.doubt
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
