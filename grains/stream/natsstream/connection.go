package natsstream

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/martinelli-go/martinelli/actor/backoff"
)

// reconnectWait is the delay before reconnecting.
const reconnectWait = 250 * time.Millisecond

// connection is a connection to the NATS servers. It reconnects by itself, until it closes permanently.
type connection struct {
	conn *nats.Conn
	js   jetstream.JetStream
}

func (l *log) conn() *nats.Conn        { return l.connection.Load().conn }
func (l *log) js() jetstream.JetStream { return l.connection.Load().js }

// connect gives the log a new connection.
func (l *log) connect(options []nats.Option) error {
	conn, err := nats.Connect(l.URL, options...)
	if err != nil {
		return fmt.Errorf("connect to NATS: %w", err)
	}

	js, err := jetstream.New(conn, jetstream.WithPublishAsyncMaxPending(2*maxPending), jetstream.WithPublishAsyncTimeout(ackTimeout))
	if err != nil {
		conn.Close()
		return err
	}

	l.connection.Store(&connection{conn, js})
	return nil
}

// keepConnected replaces each connection that closes permanently, and closes the last one when ctx ends. The NATS client gives up
// after any server error that it does not recognize.
func (l *log) keepConnected(ctx context.Context, options []nats.Option) {
	defer func() { l.conn().Close() }()

	for ctx.Err() == nil {
		conn := l.conn()
		if closed := conn.StatusChanged(nats.CLOSED); !conn.IsClosed() {
			select {
			case <-closed:
			case <-ctx.Done():
			}
		}

		if ctx.Err() != nil {
			return
		}

		l.logger.Warn("the connection to the server of streams has closed, and is opened again", slog.Any("error", conn.LastError()))
		for backoff.Sleep(ctx, reconnectWait) {
			err := l.connect(options)
			if err == nil {
				break
			}
			l.connErrors.NoteFor(err, 2*ackTimeout)
		}
	}
}
