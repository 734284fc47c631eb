package overlay

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Membership determines which nodes become neighbours. All nodes of an overlay must have the same membership.
type Membership uint8

// The memberships.
const (
	// HyParView links each node to a few random others, and keeps replacements (Leitão, Pereira and Rodrigues, 2007). The
	// cost per node does not grow with the overlay.
	HyParView Membership = iota
	// FullMesh links each node to all others. Heartbeats and announcements grow with the square of the number of nodes.
	FullMesh
	// ClientServer links each server to all nodes. Clients do not link to each other.
	ClientServer
	// Static links a node to those that it joins and those that join it.
	Static
)

var memberships = []string{"hyparview", "full-mesh", "client-server", "static"}

func (m Membership) String() string {
	if int(m) < len(memberships) {
		return memberships[m]
	}
	return fmt.Sprintf("membership %d", uint8(m))
}

// MarshalText returns the name of the membership.
func (m Membership) MarshalText() ([]byte, error) { return []byte(m.String()), nil }

// UnmarshalText reads a name, for flags and JSON. An unknown name returns a [*ConfigError].
func (m *Membership) UnmarshalText(text []byte) error {
	i := slices.Index(memberships, string(text))
	if i < 0 {
		return &ConfigError{"Membership", fmt.Sprintf("is %q: use one of %s", text, strings.Join(memberships, ", "))}
	}

	*m = Membership(i)
	return nil
}

// Config configures a node. The zero value is HyParView for a local network.
type Config struct {
	Membership Membership
	// Client makes this node a client of ClientServer.
	Client bool

	// Active is the number of neighbours in HyParView and in groups. A broadcast takes about
	// log(nodes)/log(Active-1) + 3 hops, and each neighbour costs heartbeats and announcements. Default 6, at least 2.
	Active int
	// Passive is the number of backup nodes that can replace neighbours. Default 30.
	Passive int

	// Heartbeat is the interval between heartbeats on a link. Joins, shuffles and reports are paced by it too. It must be longer
	// than a round trip. Default 1 s.
	Heartbeat time.Duration
	// Timeout is the silence after which a link is dropped. Default 4 heartbeats, at least 2.
	Timeout time.Duration

	// Announce is how long the ids of broadcasts are batched before they are announced. Default a tenth of Heartbeat.
	Announce time.Duration
	// Graft is how long a node waits for an announced payload before it asks for it. If it is shorter
	// than the slowest path of a tree, payloads are sent twice. Default a quarter of Heartbeat.
	Graft time.Duration
	// Retain is how long a broadcast is kept for nodes that lack it. All nodes should have the same value. Default 60 heartbeats.
	Retain time.Duration
	// RetainBytes limits the bytes of the broadcasts that are kept for each group. The oldest are dropped first. Default 16 MiB.
	RetainBytes int

	// Monitor makes this node a monitor of the nodes that report to it, and of itself.
	Monitor *MonitorConfig
}

// MonitorConfig configures a monitor.
type MonitorConfig struct {
	// AlertOnly turns repairs off.
	AlertOnly bool
	// Snapshots is how many snapshots are kept. Older snapshots are also dropped when all snapshots together contain more than a
	// million nodes and links. Default 64.
	Snapshots int
}

// ConfigError reports which setting is invalid, and how to fix it.
type ConfigError struct{ Field, Problem string }

func (e *ConfigError) Error() string { return "overlay: " + e.Field + " " + e.Problem }

// WithDefaults returns the configuration with the default in place of each zero.
func (c Config) WithDefaults() Config {
	c.Active = cmp.Or(c.Active, 6)
	c.Passive = cmp.Or(c.Passive, 30)
	c.Heartbeat = cmp.Or(c.Heartbeat, time.Second)
	c.Timeout = cmp.Or(c.Timeout, 4*c.Heartbeat)
	c.Announce = cmp.Or(c.Announce, c.Heartbeat/10)
	c.Graft = cmp.Or(c.Graft, c.Heartbeat/4)
	c.Retain = cmp.Or(c.Retain, 60*c.Heartbeat)
	c.RetainBytes = cmp.Or(c.RetainBytes, 16<<20)

	return c
}

// Check returns a [*ConfigError] if a setting is wrong.
func (c Config) Check() error {
	c = c.WithDefaults()
	for _, rule := range []struct {
		broken         bool
		field, problem string
	}{
		{c.Membership > Static, "Membership", "is unknown: use HyParView, FullMesh, ClientServer or Static"},
		{c.Client && c.Membership != ClientServer, "Client", "is set, but only ClientServer has clients: set Membership too"},
		{c.Active < 2 || c.Active > 64, "Active", "must be from 2 to 64: for more neighbours use FullMesh"},
		{c.Passive < 1 || c.Passive > 1024, "Passive", "must be from 1 to 1,024"},
		{c.Heartbeat < time.Millisecond, "Heartbeat", "must be at least 1 ms: write it with a unit, such as time.Second"},
		{c.Timeout < 2*c.Heartbeat, "Timeout", "must be at least two heartbeats, or one late heartbeat drops a link"},
		{c.Announce < 0, "Announce", "must not be negative"},
		{c.Graft < 0, "Graft", "must not be negative"},
		{c.Retain < 2*c.Timeout, "Retain", "must be at least twice Timeout, or broadcasts are gone before a link is replaced"},
		{c.RetainBytes < 1024, "RetainBytes", "must be at least 1,024"},
		{c.Monitor != nil && c.Monitor.Snapshots < 0, "Monitor.Snapshots", "must not be negative"},
	} {
		if rule.broken {
			return &ConfigError{rule.field, rule.problem}
		}
	}

	return nil
}

// Bounds that are the same for all nodes.
const (
	// MaxPayload bounds a broadcast or a message, in bytes.
	MaxPayload = 1 << 20
	// MaxPacket bounds the packets that a transport has to carry, in bytes.
	MaxPacket = MaxPayload + 128<<10
	// MaxAddr bounds the length of an address.
	MaxAddr = 255
	// MaxGroups bounds the groups that a node takes part in.
	MaxGroups = 256
	// MaxLinks bounds the neighbours of a node in one group, and its contacts.
	MaxLinks = 4096

	maxSenders       = 1 << 15 // senders of a group that a node remembers
	maxMissingRanges = 1 << 15 // spans of a group that a node waits for
)
