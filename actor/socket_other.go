//go:build !linux

package actor

import "net"

// newSocket returns conn unchanged.
func newSocket(conn net.Conn) net.Conn { return conn }
