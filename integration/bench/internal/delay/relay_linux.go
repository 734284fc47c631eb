package delay

import (
	"bytes"
	"context"
	"io"
	"net"
	"os"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"
)

// This file delays messages. A relay is a TCP proxy on loopback: a server advertises the relay's port, and listens on
// another. Each piece that the relay reads is written on after the delay, by Injector.hold.

// Relay passes the connections to one port of loopback on to another, with the delay each way. Those that this process
// makes have no delay: it is the client.
func (d *Injector) Relay(from, to int) error {
	return d.relay(from, to, func(caller int) bool { return isOwn(caller, from) })
}

// relay is Relay. Near is given the port from which a connection comes, and says that it has no delay.
func (d *Injector) relay(from, to int, near func(caller int) bool) error {
	l, err := net.ListenTCP("tcp", loopback(from))
	if err != nil {
		return err
	}

	context.AfterFunc(d.life, func() { _ = l.Close() })
	d.tasks.Go(func() {
		for {
			in, err := l.Accept()
			if err != nil {
				return
			}

			out, err := net.DialTCP("tcp", nil, loopback(to))
			if err != nil {
				_ = in.Close()
				continue
			}

			atOnce := near(in.RemoteAddr().(*net.TCPAddr).Port)
			d.tasks.Go(func() { d.pass(out, in, atOnce) })
			d.tasks.Go(func() { d.pass(in, out, atOnce) })
		}
	})

	return nil
}

func loopback(port int) *net.TCPAddr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: port} }

// isOwn reports whether this process has a socket from one port to the other.
func isOwn(from, to int) bool {
	port := func(addr unix.Sockaddr, _ error) int {
		if in, ok := addr.(*unix.SockaddrInet4); ok {
			return in.Port
		}
		return 0
	}

	open, _ := os.ReadDir("/proc/self/fd") // without it, all are delayed
	return slices.ContainsFunc(open, func(e os.DirEntry) bool {
		fd, err := strconv.Atoi(e.Name())
		return err == nil && port(unix.Getsockname(fd)) == from && port(unix.Getpeername(fd)) == to
	})
}

// pass copies one direction. A failed write needs no handling: the other direction then fails to read, and closes from.
func (d *Injector) pass(to, from net.Conn, atOnce bool) {
	defer to.Close()
	defer context.AfterFunc(d.life, func() { _ = to.Close() })()

	if atOnce {
		_, _ = io.Copy(to, from)
		return
	}

	buffer := make([]byte, 64<<10)
	d.hold(&d.messages, func() func() {
		n, err := from.Read(buffer)
		if err != nil {
			return nil
		}

		message := bytes.Clone(buffer[:n])
		return func() { _, _ = to.Write(message) }
	})
}
