package postgres_test

import (
	"context"
	"io"
	"net"
	"os"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/state/postgres"
	"github.com/martinelli-go/martinelli/grains/statetest"
)

// delayed is a connection that breaks for its client while a statement is on its way.
type delayed struct {
	net.Conn
	t      *testing.T
	delay  *statetest.Delay
	broken atomic.Bool
}

func (c *delayed) Write(b []byte) (int, error) {
	const bind = 'B' // the message that begins the execution of a prepared statement
	late := slices.Clone(b)
	if c.broken.Load() || b[0] == bind && c.delay.Holds(func() { c.deliver(late) }) {
		c.broken.Store(true)
		return 1, os.ErrDeadlineExceeded
	}

	return c.Conn.Write(b)
}

func (c *delayed) Read(b []byte) (int, error) {
	if c.broken.Load() {
		return 0, io.EOF
	}
	return c.Conn.Read(b)
}

func (c *delayed) SetDeadline(time.Time) error { return nil }

func (c *delayed) Close() error {
	if c.broken.Load() {
		return nil
	}
	return c.Conn.Close()
}

func (c *delayed) deliver(b []byte) {
	defer c.Conn.Close()

	_, err := c.Conn.Write(b)
	require.NoError(c.t, err)
	require.NoError(c.t, c.Conn.(*net.UnixConn).CloseWrite())
	_, err = io.Copy(io.Discard, c.Conn)
	require.NoError(c.t, err)
}

func TestSavesThatArriveLate(t *testing.T) {
	t.Parallel()

	var delay statetest.Delay
	direct := start(t).pool("postgres")
	config := direct.Config()
	config.ConnConfig.DialFunc = func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, addr)
		return &delayed{Conn: conn, t: t, delay: &delay}, err
	}

	pool, err := pgxpool.NewWithConfig(t.Context(), config)
	require.NoError(t, err)
	defer pool.Close()

	p, err := postgres.New(t.Context(), pool)
	require.NoError(t, err)
	statetest.RunLate(t, p, &delay)
	t.Run("forgetting", func(t *testing.T) { statetest.RunLate(t, statetest.Forgetting(p.(state.Fencer)), &delay) })

	// All silos use the token 1 for stamps. One whose saves have failed does not lock the others out.
	other, err := postgres.New(t.Context(), direct)
	require.NoError(t, err)
	_, err = replace(t.Context(), p, "shared", 1, "a")
	require.NoError(t, err)
	_, err = replace(t.Context(), other, "shared", 1, "b")
	require.NoError(t, err)
}
