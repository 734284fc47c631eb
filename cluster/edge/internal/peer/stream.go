//go:build !js

package peer

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"

	"github.com/martinelli-go/martinelli/cluster/session"
)

// stream is a session.Conn over TLS. Each frame is preceded by its size, in two bytes.
type stream struct {
	raw     net.Conn
	tlsConn io.ReadWriter
}

func (s *stream) Read(ctx context.Context) (frame []byte, err error) {
	err = s.runOrClose(ctx, func() error {
		var head [2]byte
		if _, err := io.ReadFull(s.tlsConn, head[:]); err != nil {
			return err
		}

		size := int(binary.BigEndian.Uint16(head[:]))
		if size > session.MaxFrame {
			return fmt.Errorf("%w: %w", session.ErrProtocol, tooLarge(size))
		}

		frame = make([]byte, size)
		_, err := io.ReadFull(s.tlsConn, frame)
		return err
	})
	if err != nil {
		return nil, err
	}

	return frame, nil
}

func (s *stream) Write(ctx context.Context, frame []byte) error {
	if len(frame) > session.MaxFrame {
		return tooLarge(len(frame))
	}

	return s.runOrClose(ctx, func() error {
		_, err := s.tlsConn.Write(append(binary.BigEndian.AppendUint16(make([]byte, 0, 2+len(frame)), uint16(len(frame))), frame...))
		return err
	})
}

// runOrClose runs f, and closes the connection if f fails or ctx ends first.
func (s *stream) runOrClose(ctx context.Context, f func() error) error {
	defer context.AfterFunc(ctx, func() { _ = s.Close() })()

	err := f()
	if err != nil {
		_ = s.Close()
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}

	return err
}

// Close sends no TLS alert, because that could block. Frames are length-prefixed, so a truncated frame is never mistaken for a
// complete one.
func (s *stream) Close() error {
	if err := s.raw.Close(); !errors.Is(err, net.ErrClosed) {
		return err
	}
	return nil
}
