package mesh

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"time"

	"github.com/martinelli-go/martinelli/cluster/edge/store"
	"github.com/martinelli-go/martinelli/cluster/internal/derive"
	"github.com/martinelli-go/martinelli/cluster/internal/schema"
	"github.com/martinelli-go/martinelli/cluster/mesh/internal/spread"
	"github.com/martinelli-go/martinelli/cluster/overlay"
	"github.com/martinelli-go/martinelli/cluster/overlay/deltasync"
	overlayhost "github.com/martinelli-go/martinelli/cluster/overlay/host"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Config specifies which variables a node holds, where it stores them, and how it finds the other nodes.
type Config struct {
	// Name identifies the mesh, and is required. A node refuses nodes and stores with a different name.
	Name string
	// Grains is what the Grains functions of your packages return. The node uses the variables, views and processes among them.
	// Given the result of the generated function Shared instead, it runs no processes, and cannot compare its types with those of
	// other builds.
	Grains []grains.Kind
	// Interest lists the variables that the node holds. Default: all variables.
	Interest []Interest

	// Dir is the directory of the node's store. Without Dir and Store the node keeps everything in memory.
	Dir string
	// Store is an alternative to Dir. The node closes it.
	Store store.Store

	// Listen is the host:port where others reach this node. Only a client of overlay.ClientServer needs none.
	Listen string
	// Advertise is the host:port that others use to reach Listen, if it differs.
	Advertise string
	// Join names other nodes as silo.Config.Join does: comma-separated addresses, or a source of package discovery. The node
	// announces itself to a source that accepts announcements, such as a file or NATS. It joins six addresses of a source, or all
	// with overlay.Static. The first node needs none.
	Join string
	// TLS secures all connections. An address that is not a loopback address requires it, or TrustNetwork.
	TLS TLS
	// TrustNetwork allows such addresses without TLS. Everybody on the network can then read and write everything.
	TrustNetwork bool
	// Overlay chooses the membership. Default: HyParView.
	Overlay overlay.Config

	// Period is how long changes are batched before they are sent, at each hop. It must be longer than a round trip, and the same
	// on all nodes. Default 250 ms.
	Period time.Duration
	// Mode selects the links over which changes are sent. It must be the same on all nodes. Default deltasync.Tree. In the other
	// modes, nodes forward nearly everything, whatever their interest.
	Mode deltasync.Mode
	// Entries returns how much an encoded delta of a variable or family counts in Status.Entries. It is for measurements, and
	// must not use the node. Default: 1.
	Entries func(name string, delta []byte) int
	// Logger logs each health warning (Status.Troubles) when it first appears. Default slog.Default().
	Logger *slog.Logger
}

// TLS names the files Cert, Key and CA. Certificates need the DNS name host.CertificateName, or the one in the field Name.
type TLS = overlayhost.TLS

// The limits of a write, in bytes.
const (
	MaxKey    = 4 << 10 // the text of the key
	MaxChange = 1 << 20 // the encoded elements
)

const maxNameLength = 200

var (
	// ErrNoInterest is returned for the use of a variable outside the node's interest, or a view whose sources it holds only in
	// part.
	ErrNoInterest = errors.New("this node does not hold it: add it to Config.Interest, or call SetInterest")
	// ErrClosed is returned when a node is used after Close.
	ErrClosed = derive.ErrClosed
	// ErrUndelivered is returned by Drain and Close if the node may have the only copy of a write.
	ErrUndelivered = errors.New("mesh: writes may be lost with this node")
	// ErrUnsupported is returned by features that need silos, such as a consistency level or a bounded counter.
	ErrUnsupported = wire.ErrUnsupported
)

// ConfigError reports which setting is invalid or incompatible with the store, and how to fix it.
type ConfigError struct{ Field, Problem string }

func (e *ConfigError) Error() string { return "mesh: Config." + e.Field + " " + e.Problem }

func (c Config) withDefaults() Config {
	c.Period = cmp.Or(c.Period, 250*time.Millisecond)
	c.Logger = cmp.Or(c.Logger, slog.Default())
	return c
}

func (c Config) check() error {
	switch {
	case c.Name == "" || len(c.Name) > maxNameLength:
		return &ConfigError{"Name", fmt.Sprintf("must have 1 to %d bytes. Give all nodes of this mesh one name, which no other mesh has", maxNameLength)}
	case c.Dir != "" && c.Store != nil:
		return &ConfigError{"Store", "is set, and so is Dir. Remove one"}
	case c.Period < time.Millisecond:
		return &ConfigError{"Period", "must be at least 1 ms: write it with a unit, such as time.Second"}
	case c.Mode > deltasync.State:
		return &ConfigError{"Mode", "is unknown: use Tree, Flood or State of package deltasync"}
	}

	return nil
}

// build holds the kinds in Config.Grains, by name.
type build struct {
	kinds     map[string]wire.Kind
	variables map[string]spread.Kind
}

// counterLatticeType is the Go type of the lattice of a GCounter. The state machine sends such counters in a packed form.
var counterLatticeType = reflect.TypeOf(variable.GCounterKind(variable.GCounter("counter")).Variable().Lattice)

// newBuild indexes the kinds by name, and refuses the kinds that a mesh does not support.
func newBuild(kinds []grains.Kind) (build, error) {
	b := build{map[string]wire.Kind{}, map[string]spread.Kind{}}
	for _, k := range kinds {
		if other, duplicate := b.kinds[k.Name()]; duplicate {
			return b, &ConfigError{"Grains", "is wrong: " + other.Clash(k)}
		}
		if len(k.Name()) > maxNameLength {
			return b, &ConfigError{"Grains", fmt.Sprintf("has the name %.40q…: use at most %d bytes", k.Name(), maxNameLength)}
		}

		b.kinds[k.Name()] = k
		v := k.Variable()
		if v == nil {
			continue
		}

		if v.Global {
			return b, &ConfigError{
				"Grains",
				fmt.Sprintf("has the global variable %q, which only silos keep. Leave it out, or declare it without variable.Global", k.Name()),
			}
		}

		lattice, ok := v.Lattice.(wire.NamingLattice)
		if !ok || v.Problem != nil {
			return b, &ConfigError{"Grains", fmt.Sprintf("has variable %q: %v", k.Name(), cmp.Or(v.Problem, errors.New("declare it with package variable")))}
		}

		kind := spread.Kind{Lattice: lattice, Counter: reflect.TypeOf(lattice) == counterLatticeType}
		if s, described := schema.Of(k); described {
			kind.Schema = s.Encode()
		}

		b.variables[k.Name()] = kind
	}

	if len(b.variables) == 0 {
		return b, &ConfigError{"Grains", "has no variable: set it to what the Grains function of your package returns"}
	}

	return b, nil
}

// checkSchema returns an error if this build would misread a kind that was written with the schema other.
func (b build) checkSchema(kind string, other []byte) error {
	ours, described := schema.Of(b.kinds[kind])
	if !described || len(other) == 0 {
		return nil
	}

	theirs, err := schema.Decode(other)
	if err != nil {
		return err
	}

	for _, d := range schema.Compare(theirs, ours) {
		if d.Class == schema.Misreads {
			return fmt.Errorf("%s. Declare the new type under a new name", d.Text)
		}
	}

	return nil
}
