package edge

import (
	"context"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/cluster/edge/internal/peer"
	"github.com/martinelli-go/martinelli/cluster/edge/store"
	"github.com/martinelli-go/martinelli/cluster/remote"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow/record"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Config specifies where a node keeps its data, and what it synchronises with.
type Config struct {
	// Grains are the variables and views that the node uses: pass the results of your packages' Shared functions. Add the Kind of
	// each process that should run on the device too.
	Grains []grains.Kind
	// Dir is the directory of the node's store; in a browser, the name of an IndexedDB database. Use one for each user. Without
	// Dir and Store, the data is in memory only, and is lost when the node closes.
	Dir string
	// Store is an alternative to Dir. The node closes it.
	Store store.Store

	// Sync is the address at which silos serve Silo.Edges: wss:// URLs separated by commas, which are tried in turn. In a browser
	// it may be a path, such as "/edge". Without it the node stays offline.
	Sync string
	// Token returns the credential that identifies this node. The silo's application gets it as a bearer token. It is called for
	// each session, and whenever the silo checks the login. It is not needed for logins by cookie or client certificate.
	Token func(ctx context.Context) (string, error)
	// Dial opens connections to silos. Outside a browser, session.DialWith takes an HTTP client with your CA or certificate.
	Dial session.DialFunc
	// TrustNetwork allows ws:// to other machines. Everybody on the network can then read and change everything.
	TrustNetwork bool

	// Listen is the host:port at which other devices of the same principal may connect, and Peers are their addresses. One of
	// two devices must have the address of the other. Neither works in a browser.
	Listen string
	Peers  []string
	// WebRTC connects a browser to the other browsers of its principal. ICEServers are needed if they are behind different
	// routers. Neither works outside a browser.
	WebRTC     bool
	ICEServers []ICEServer
	// Friends lets the node connect to devices of other principals too, and exchange the variables passed to Node.Share. Set it to
	// the result of friends.Enable. Opening a store without it deletes the grants (the silos' signed permissions to share), and the
	// pending changes of friends.
	Friends *Friends

	// Keep is how long the node shows a copy after a silo last confirmed it. It limits how long a device that stays offline can
	// show data that it is no longer allowed to read. Default 30 days.
	Keep time.Duration
	// MaxPending limits the total size of the pending changes, in bytes. Each change takes about 130 bytes in addition to its
	// elements. Writes also fail while refused changes take twice this limit. Default 64 MiB.
	MaxPending int
	// MaxAcknowledged limits the total size, in bytes, of the changes that the node keeps after the silos have applied them, so
	// that HandBack can resubmit them. Each change takes up to about 130 bytes in addition to its elements. The oldest are
	// dropped first. Default 1 MiB, which is 6,000 small changes or more; a negative value keeps none.
	MaxAcknowledged int
	// Outgoing interceptors run around every call of a grain. The first is the outermost.
	Outgoing []grains.Interceptor
	// Logger receives reports of failed processes, failed connections to peers, and storage failures. Default: nothing is logged.
	Logger Logger
	// Now is the device's clock, for tests. Default time.Now.
	Now func() time.Time
}

// Logger has the methods Debug, Info, Warn and Error of a *slog.Logger.
type Logger = remote.Logger

// ICEServer is a STUN or TURN server, as RTCPeerConnection takes it.
//
//	URLs                 []string // such as "stun:stun.example:3478" or "turns:turn.example"
//	Username, Credential string   // the login at a TURN server. Default: none
type ICEServer = peer.ICEServer

func (c Config) withDefaults() Config {
	if c.Keep <= 0 {
		c.Keep = 30 * 24 * time.Hour
	}
	if c.MaxPending <= 0 {
		c.MaxPending = 64 << 20
	}
	if c.MaxAcknowledged == 0 {
		c.MaxAcknowledged = 1 << 20
	}

	c.Logger = remote.OrDiscard(c.Logger)
	if c.Now == nil {
		c.Now = time.Now
	}

	return c
}

func (c Config) hasPeers() bool {
	return c.Listen != "" || len(c.Peers) > 0 || c.WebRTC || c.Friends != nil
}

// kinds validates the Config, and returns its kinds by name.
func (c Config) kinds() (map[string]wire.Kind, error) {
	if c.Dir != "" && c.Store != nil {
		return nil, &ConfigError{"Store", "is set, and so is Dir. Remove one"}
	}

	kinds := map[string]wire.Kind{record.Name: record.Kind()}
	for _, k := range c.Grains {
		if other, duplicate := kinds[k.Name()]; duplicate {
			return nil, &ConfigError{"Grains", other.Clash(k)} // Clash explains that two kinds have the same name
		}
		if v := k.Variable(); v != nil && v.Problem != nil {
			return nil, &ConfigError{"Grains", fmt.Sprintf("variable %q: %v", k.Name(), v.Problem)}
		}

		kinds[k.Name()] = k
	}

	return kinds, nil
}
