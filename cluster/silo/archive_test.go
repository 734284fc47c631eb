package silo

import (
	"context"
	"errors"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// failingLog fails to prepare a backup a given number of times.
type failingLog struct {
	slowLog
	fails int
}

func (l *failingLog) Open(wire.EventSite) (wire.EventLog, error) { return l, nil }

func (l *failingLog) Prepare(context.Context) (func(context.Context) (func(io.Writer) error, error), error) {
	l.fails--
	if l.fails >= 0 {
		return nil, errors.New("its server is down")
	}

	return func(context.Context) (func(io.Writer) error, error) {
		return func(w io.Writer) error {
			_, err := io.WriteString(w, "events")
			return err
		}, nil
	}, nil
}

func TestASiloThatCannotGetTheEventsBlocksNoBackup(t *testing.T) {
	onTestNetwork(t, func(c *testNetwork) {
		c.config.Streams = &failingLog{fails: 1000}
		c.start("a:1", "a:1", "")
		c.config.Streams = &failingLog{fails: 1}
		c.start("b:1", "a:1", "")
		time.Sleep(5 * time.Second)
		require.True(c, c.backUp("new").HasStreams())
	})
}
