package natsserver

import (
	"bufio"
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// CloseBucket closes the connection to the bucket, as the client of NATS does after an error that it does not know.
func (p *Server) CloseBucket() { p.newest.Load().bucket.close() }

// LeadsWholeBucket reports whether this silo's server leads the bucket, and so many servers have all of it.
func (p *Server) LeadsWholeBucket(copies int) bool {
	s := p.newest.Load()
	_, conn, err := s.bucket.connect(s)
	if err != nil {
		return false
	}

	js, _ := jetstream.New(conn) // only options can be wrong
	ctx, cancel := context.WithTimeout(s.ctx, time.Second)
	defer cancel()

	stream, err := js.Stream(ctx, "KV_"+bucketName)
	if err != nil {
		return false
	}

	group := stream.CachedInfo().Cluster
	return group != nil && group.Leader == s.site.Store && len(group.Replicas) == copies-1 &&
		!slices.ContainsFunc(group.Replicas, func(r *jetstream.PeerInfo) bool { return !r.Current || r.Offline })
}

// JetStream reaches the server of a silo that serves.
func (p *Server) JetStream() (jetstream.JetStream, error) {
	s := p.newest.Load()
	_, conn, err := s.bucket.connect(s)
	if err != nil {
		return nil, err
	}

	return jetstream.New(conn)
}

// Aged returns a backup as if it had been taken so much earlier.
func Aged(backup []byte, by time.Duration) []byte {
	from := bufio.NewReader(bytes.NewReader(backup[len(magic):]))
	to := bytes.NewBufferString(magic)
	for e, _ := readEntry(from); e != nil; e, _ = readEntry(from) {
		e.time -= int64(by)
		_ = e.write(to)
	}

	return to.Bytes()
}
