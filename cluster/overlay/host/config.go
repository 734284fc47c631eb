package host

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"log/slog"
	"net"
	"strconv"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/overlay"
)

// Config specifies where a node listens, which nodes it joins and how it behaves.
type Config struct {
	// Overlay chooses the membership protocol and the timing.
	Overlay overlay.Config
	// Name identifies the overlay. Nodes with different names refuse each other.
	Name string

	// Listen is the host:port where other nodes reach this one. Port 0 chooses a free port. Only a client in the
	// [overlay.ClientServer] topology may leave it empty.
	Listen string
	// Advertise is the host:port that others use to reach Listen, if it differs. The node's id is a hash of it.
	Advertise string
	// Join lists the host:port of contacts: the seed nodes through which this node joins. It may include this node. With
	// [overlay.Static] membership, they are its neighbours.
	Join []string
	// Monitors lists the host:port of the nodes that this one reports its links to.
	Monitors []string
	// Groups lists the groups that the node subscribes to from its start.
	Groups []overlay.Group

	// TLS secures all connections. An address that is not a loopback address requires it, or TrustNetwork.
	TLS TLS
	// TrustNetwork allows such addresses without TLS. Everybody on the network can then read and write everything.
	TrustNetwork bool
	// Connections bounds the connections in both directions together. Default 8,192.
	Connections int

	// OnEvent gets the events in order, on one goroutine. It may call the node, except for Stop. While 16 MiB of events wait for
	// it, the node reads nothing and refuses broadcasts. If that persists, the node loses its links.
	OnEvent func(overlay.Event)
	// Logger logs the problems that this node finds as a monitor (overlay.Alert), and contacts that cannot be reached. Default
	// slog.Default().
	Logger *slog.Logger
}

func (c Config) withDefaults() Config {
	c.Overlay = c.Overlay.WithDefaults()
	c.Connections = cmp.Or(c.Connections, 2*overlay.MaxLinks)
	c.Logger = cmp.Or(c.Logger, slog.Default())
	return c
}

func configError(field, format string, args ...any) error {
	return &overlay.ConfigError{Field: field, Problem: fmt.Sprintf(format, args...)}
}

func (c Config) check() error {
	if err := c.Overlay.Check(); err != nil {
		return err
	}

	switch {
	case len(c.Name) > overlay.MaxAddr:
		return configError("Name", "has %d bytes: use at most %d", len(c.Name), overlay.MaxAddr)
	case !c.TLS.isZero() && (c.TLS.Cert == "" || c.TLS.Key == "" || c.TLS.CA == ""):
		return configError("TLS", "lacks a file: set Cert, Key and CA")
	case c.Connections < 0:
		return configError("Connections", "must not be negative")
	case c.Listen == "" && (!c.Overlay.Client || c.Advertise != ""):
		return configError("Listen", "is empty: set it to a host:port, such as 127.0.0.1:7100")
	case c.Listen != "":
		if err := c.checkAddr("Listen", c.Listen); err != nil {
			return err
		}
		if c.Advertise == "" && isUnspecifiedHost(c.Listen) {
			return configError("Advertise", "is empty, and Listen %q stands for all addresses of this machine. Set it to the one that others reach", c.Listen)
		}
	}

	if c.Advertise != "" {
		if err := c.checkAddr("Advertise", c.Advertise); err != nil {
			return err
		}
	}

	for _, addr := range c.Join {
		if err := c.checkAddr("Join", addr); err != nil {
			return err
		}
	}

	for _, addr := range c.Monitors {
		if err := c.checkAddr("Monitors", addr); err != nil {
			return err
		}
	}

	return nil
}

func (c Config) checkAddr(field, addr string) error {
	_, text, err := net.SplitHostPort(addr)
	port, portErr := strconv.ParseUint(text, 10, 16)
	switch {
	case err != nil || portErr != nil || len(addr) > overlay.MaxAddr:
		return configError(field, "has %.80q: write one host:port, such as 10.0.0.1:7100", addr)
	case field != "Listen" && (port == 0 || isUnspecifiedHost(addr)):
		return configError(field, "has %q, which nobody can dial: name a host and a port", addr)
	case c.TLS.isZero() && !c.TrustNetwork && !isLoopback(addr):
		return configError("TLS", "is empty, and %q (%s) is not a loopback address: anybody on the network could read and write everything. "+
			"Set TLS, or use 127.0.0.1. If you trust everybody on the network, set TrustNetwork", addr, field)
	}

	return nil
}

func isUnspecifiedHost(addr string) bool {
	host, _, _ := net.SplitHostPort(addr)
	return host == "" || net.ParseIP(host).IsUnspecified()
}

// PeerAt returns the node that advertises an address.
func PeerAt(addr string) overlay.Peer {
	h := fnv.New64a()
	h.Write([]byte(addr))
	return overlay.Peer{ID: machine.NodeID(max(h.Sum64(), 1)), Addr: addr}
}
