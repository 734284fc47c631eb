package experiment

import (
	"bytes"
	"context"
	"errors"
	"sync"

	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/silo"
)

// This file simulates a phone's connection. edge.Config.Dial gets radio.dial, which returns an in-memory pipe from
// Silo.EdgePipe. The experiment switches the radio on and off, and can have it drop the reply to a request.

var (
	errNoSignal  = errors.New("the radio is off")
	errLostReply = errors.New("the reply was lost")
)

// radio connects one phone to its silo. It is off at first.
type radio struct {
	silo      *silo.Silo
	principal string

	mu   sync.Mutex
	on   bool
	conn session.Conn // the most recent connection
	loss *loss        // nil if none is planned
}

// loss is the planned loss of a reply. The radio goes off instead of delivering the reply, because a silent loss would cost a
// timeout.
type loss struct {
	variable []byte // frames that contain this name are requests
	requests int    // how many requests the phone sends before the loss
	notify   context.CancelCauseFunc
}

func (r *radio) dial(context.Context, string) (session.Conn, error) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if !r.on {
		return nil, errNoSignal
	}

	r.conn = &radioConn{r.silo.EdgePipe(r.principal), r}
	return r.conn, nil
}

// turnOn lets the phone connect, and replaces the planned loss.
func (r *radio) turnOn(l *loss) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.on = true
	r.loss = l
}

// turnOff cuts the connection.
func (r *radio) turnOff() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cut()
}

func (r *radio) cut() {
	r.on = false
	r.loss = nil
	if r.conn != nil {
		_ = r.conn.Close() // closing a pipe cannot fail
	}

	r.conn = nil
}

// radioConn is the phone's end of a connection.
type radioConn struct {
	session.Conn
	radio *radio
}

func (c *radioConn) Write(ctx context.Context, frame []byte) error {
	r := c.radio
	r.mu.Lock()
	if r.loss != nil && bytes.Contains(frame, r.loss.variable) {
		r.loss.requests--
	}
	r.mu.Unlock()

	return c.Conn.Write(ctx, frame)
}

func (c *radioConn) Read(ctx context.Context) ([]byte, error) {
	frame, err := c.Conn.Read(ctx)
	r := c.radio
	r.mu.Lock()
	defer r.mu.Unlock()

	switch {
	case r.conn != c:
		return nil, errNoSignal
	case r.loss != nil && r.loss.requests <= 0:
		r.loss.notify(errLostReply)
		r.cut()
		return nil, errLostReply
	}

	return frame, err
}
