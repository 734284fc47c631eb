//go:build !linux

package actor

import "net"

// newSocket leaves connections as package net has made them.
func newSocket(conn net.Conn) net.Conn { return conn }
