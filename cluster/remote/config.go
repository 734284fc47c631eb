package remote

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Config specifies where a link connects, and what runs over it. Only URLs is required.
type Config struct {
	// URLs are where silos serve Silo.Edges: ws:// or wss://, separated by commas. They are tried in turn. In a browser
	// one may be a path at the page's origin, such as "/edge".
	URLs string
	// Token returns the credential that identifies this node. It is called for each session, and again whenever the silo checks
	// the login. The token travels inside the connection, never in the URL.
	Token func(ctx context.Context) (string, error)
	// Dial opens connections. Default session.Dial.
	Dial session.DialFunc
	// TrustNetwork allows ws:// to hosts other than this machine. Everybody on that network can then read the token.
	TrustNetwork bool
	// Kinds are the variables and operators that the engine uses, by name.
	Kinds map[string]wire.Kind
	// Logger receives messages for administrators. Default: nothing is logged.
	Logger Logger
	// Outgoing interceptors run around every call. The first is the outermost.
	Outgoing []wire.Interceptor
	// Past returns what this node has seen of its cluster's history, for the field Seen of each session.Hello. From it, the silo
	// can tell whether the cluster has lost data that the node has seen. It may be nil.
	Past func() string
	// Attach is called for each new session, before it starts. An error ends that session, and becomes the link's state. The
	// returned detach may be nil. It is called when the session has ended, and before the next Attach.
	Attach func(s *session.Session, w session.Welcome) (detach func(), err error)
	// Changed is called when the link has gone online or offline, or has another reason to be offline. It must return promptly,
	// and must not wait for the link or close it.
	Changed func()
	// Patience is how long the engine waits for a session before it returns ErrOffline. A longer timeout hides more reconnects,
	// and a shorter one informs users sooner. Default 3 seconds.
	Patience time.Duration
	// ObserversLost is called, on a goroutine of its own, when this node's observers have ended because their silo no longer has
	// them: the new session is with another silo, or came more than 10 seconds late. Observe again in this callback.
	ObserversLost func()
	// Follow subscribes to a dataflow view, and returns this node's copy of it, which is kept up to date. node is the name of the
	// view's operator. The first call creates the copy, and ctx bounds the wait for its first snapshot. The link's engine calls
	// it to implement wire.Engine.Follow. If it is nil, views return wire.ErrUnsupported.
	Follow func(ctx context.Context, node string) (wire.Followed, error)
}

// ConfigError reports which field of a Config is invalid, and how to fix it.
type ConfigError struct{ Field, Reason string }

func (e *ConfigError) Error() string { return "remote: Config." + e.Field + ": " + e.Reason }

// urls returns the checked URLs.
func (c Config) urls() ([]string, error) {
	urls := strings.Split(c.URLs, ",")
	for i := range urls {
		urls[i] = strings.TrimSpace(urls[i])
		if reason := c.checkURL(urls[i]); reason != "" {
			return nil, &ConfigError{"URLs", reason}
		}
	}

	if i := slices.IndexFunc(c.Outgoing, func(f wire.Interceptor) bool { return f == nil }); i >= 0 {
		return nil, &ConfigError{"Outgoing", fmt.Sprintf("has a nil function at index %d. Remove it", i)}
	}

	return urls, nil
}

// checkURL returns the reason why a URL is invalid, or "" if it is valid. Package net/url would make the WebAssembly binary
// larger.
func (c Config) checkURL(url string) string {
	if inBrowser && strings.HasPrefix(url, "/") && !strings.HasPrefix(url, "//") {
		return ""
	}

	scheme, host, _ := strings.Cut(url, "://")
	if end := strings.IndexAny(host, `/?#\`); end >= 0 {
		host = host[:end]
	}

	switch {
	case strings.Contains(host, "@"):
		return "a URL contains a user name or a password. Set Token instead"
	case scheme != "ws" && scheme != "wss" || host == "":
		return fmt.Sprintf("%q is not a WebSocket URL. Write it like wss://shop.example/edge", url)
	case scheme == "ws" && !c.TrustNetwork && !isLoopback(host):
		return fmt.Sprintf("%q is not encrypted, and not on this machine: anybody on the network could read and change everything. "+
			"Use wss://. If you trust everybody on the network, set TrustNetwork", url)
	}

	return ""
}

// isLoopback reports whether a host, with or without a port, is this machine.
func isLoopback(host string) bool {
	if i := strings.LastIndexByte(host, ':'); i > strings.LastIndexByte(host, ']') {
		host = host[:i]
	}

	if strings.EqualFold(host, "localhost") || host == "[::1]" {
		return true
	}

	parts := strings.Split(host, ".")
	return len(parts) == 4 && parts[0] == "127" && !slices.ContainsFunc(parts, func(part string) bool {
		_, err := strconv.ParseUint(part, 10, 8)
		return err != nil
	})
}

// Logger takes messages, with their attributes as pairs of name and value. A *slog.Logger implements it. Package slog is not
// imported here, because it makes a program for browsers larger.
type Logger interface {
	Debug(message string, attributes ...any)
	Info(message string, attributes ...any)
	Warn(message string, attributes ...any)
	Error(message string, attributes ...any)
}

// OrDiscard returns l, or a logger that drops everything if l is nil or a nil pointer.
func OrDiscard(l Logger) Logger {
	if v := reflect.ValueOf(l); l == nil || v.Kind() == reflect.Pointer && v.IsNil() {
		return discard{}
	}
	return l
}

type discard struct{}

func (discard) Debug(string, ...any) {}
func (discard) Info(string, ...any)  {}
func (discard) Warn(string, ...any)  {}
func (discard) Error(string, ...any) {}
