package natsserver

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/stream"
)

// This file makes the options of the embedded NATS server from the silo's configuration: single for a server that is alone,
// clustered for one of several. It also checks Config, and passes the server's log on to the silo's.

// portsAfter is how far the port at which servers reach each other is from the silo's.
const portsAfter = 2

// maxPayload is the most bytes of a message, with its headers.
const maxPayload = 8 << 20

// The users of a server. This silo is siloUser for streams, and systemUser to manage the servers. anyone is a client at
// Config.Listen without credentials. Other servers are routeUser.
const siloUser, systemUser, anyone, routeUser = "$silo", "$system", "$anyone", "$server"

// single returns the options of a server that is alone, and which only this process reaches.
func (s *node) single(dir string) *server.Options {
	return &server.Options{
		ServerName: s.at.Store, StoreDir: dir, JetStream: true, SyncAlways: true, DontListen: true, NoSigs: true, NoLog: true, MaxPayload: maxPayload,
		Users: []*server.User{{Username: siloUser, Password: s.password}},
	}
}

// clustered returns the options of a server that is one of several.
func (s *node) clustered(dir string, g serverSet) (*server.Options, error) {
	o := s.single(dir)
	o.JetStream, o.Tags = slices.Contains(g.Servers, s.at.Store), []string{tagOf(s.at.Store)}
	host, port, err := routeAt(s.at.Listen)
	if err != nil {
		return nil, err
	}

	system := server.NewAccount(server.DEFAULT_SYSTEM_ACCOUNT)
	o.Accounts, o.Users = []*server.Account{system}, append(o.Users, &server.User{Username: systemUser, Password: s.password, Account: system})

	// Without this block a server whose only account is the system's lets in every client that shows nothing.
	if err := o.ProcessConfigString("authorization {}"); err != nil {
		return nil, err
	}

	o.DontListen, o.Host, o.Port = false, "127.0.0.1", server.RANDOM_PORT     // a server that does not listen for clients does not for others either
	o.LameDuckDuration, o.LameDuckGracePeriod = time.Second, time.Millisecond // only this process has connections
	o.ReconnectErrorReports = server.DEFAULT_CONNECT_ERROR_REPORTS            // one error for a silo that is away, and not one a second
	o.Cluster = server.ClusterOpts{Name: "martinelli", Host: host, Port: port, PoolSize: -1, NoAdvertise: true}
	host, port, err = routeAt(s.at.Addr)
	if err != nil {
		return nil, err
	}

	o.Cluster.Advertise = join(host, port)
	if s.at.Secret != "" {
		o.Cluster.Username, o.Cluster.Password = routeUser, routePassword(s.at.Secret)
	}

	o.Cluster.TLSConfig, err = s.routeTLS()
	if err != nil {
		return nil, err
	}

	o.Cluster.TLSTimeout = 5
	o.Routes = s.routes(g.Servers)
	return o, nil
}

// check says what is wrong with Config.
func (s *node) check() error {
	if err := (stream.Retention{MaxAge: s.MaxAge, MaxBytes: s.MaxBytes}).Check(); err != nil {
		return err
	}
	if s.Listen == "" {
		return nil
	}

	invalid := func(reason string) error {
		return &grains.Invalid{What: "the Listen of natsserver", Value: strconv.Quote(s.Listen), Reason: reason, Example: `"127.0.0.1:4222"`}
	}
	_, text, err := net.SplitHostPort(s.Listen)
	if err != nil {
		return invalid(err.Error())
	}
	if !actor.Loopback(s.Listen) {
		return invalid("it is not a loopback address. For programs on other machines run a server of NATS, and use natsstream")
	}
	if port, err := strconv.Atoi(text); err != nil || port < 1 || port > 65535 {
		return invalid("its port is not a number from 1 to 65535")
	}
	if err := free(s.Listen); err != nil { // the server would only log that it cannot
		return invalid(err.Error())
	}

	return nil
}

// admit lets other programs of this machine reach the server, if Config says so.
func (s *node) admit(o *server.Options) {
	if s.Listen == "" {
		return
	}

	host, port, _ := net.SplitHostPort(s.Listen) // checked
	o.DontListen = false
	o.Host = host
	o.Port, _ = strconv.Atoi(port)

	if s.User != "" {
		o.Users = append(o.Users, &server.User{Username: s.User, Password: s.Password})
	} else {
		o.Users = append(o.Users, &server.User{Username: anyone, Password: routePassword(s.password)})
		o.NoAuthUser = anyone
	}
}

// free returns an error if somebody listens there.
func free(addr string) error {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}
	return l.Close()
}

func join(host string, port int) string { return net.JoinHostPort(host, strconv.Itoa(port)) }

// routeAt is where the server of the silo at addr is reached by others.
func routeAt(addr string) (host string, port int, err error) {
	host, text, err := net.SplitHostPort(addr)
	if err != nil {
		return "", 0, err
	}

	port, err = strconv.Atoi(text)
	if err != nil || port < 1 || port > 65535-portsAfter {
		return "", 0, fmt.Errorf("the silo's address %s: the servers of several silos need a port from 1 to %d there, "+
			"and the one %d after it. Start the silo with another Listen", addr, 65535-portsAfter, portsAfter)
	}

	return host, port + portsAfter, nil
}

// routePassword is what servers show each other.
func routePassword(secret string) string {
	sum := sha256.Sum256([]byte("martinelli streams " + secret))
	return hex.EncodeToString(sum[:])
}

// routes returns the addresses of the given servers, including this silo's own. A new server takes the number of its routes
// for the size of its Raft group, and so does not elect itself.
func (s *node) routes(servers []string) (all []*url.URL) {
	where := s.at.Members()
	for _, id := range servers {
		host, port, err := routeAt(where[id])
		if err != nil {
			continue // it was removed meanwhile
		}

		u := &url.URL{Scheme: "nats-route", Host: join(host, port)}
		if s.at.Secret != "" {
			u.User = url.UserPassword(routeUser, routePassword(s.at.Secret))
		}

		all = append(all, u)
	}

	return all
}

// usual has parts of the server's warnings and errors that are expected, or that the silo reports itself. They are logged at
// debug level.
var usual = []string{
	"TLS certificate chain and hostname of solicited routes", // BetweenSilos verifies them
	"Plaintext passwords detected",                           // made for this process
	"Waiting for routing to be established",
	"our server was removed from the cluster",                                // it has become a spare
	"JetStream has not established contact with a meta leader",               // yet
	"Metalayer blocking snapshot", "Did not receive all stream info results", // tried again
	"Error trying to connect to route", "Error flushing: ", "TLS route handshake error: EOF", // a silo is away
}

// logger passes the log of a NATS server on to the silo's.
type logger struct {
	to    *slog.Logger
	fatal atomic.Value // the last text of Fatalf. The server goes on after that, so launch checks it
}

func (l *logger) say(level slog.Level, text string) {
	l.to.Log(context.Background(), level, "the server of streams: "+text)
}

func (l *logger) warn(level slog.Level, text string) {
	if slices.ContainsFunc(usual, func(part string) bool { return strings.Contains(text, part) }) {
		level = slog.LevelDebug
	}
	l.say(level, text)
}

func (l *logger) Noticef(format string, v ...any) { l.say(slog.LevelDebug, fmt.Sprintf(format, v...)) }
func (l *logger) Warnf(format string, v ...any)   { l.warn(slog.LevelWarn, fmt.Sprintf(format, v...)) }
func (l *logger) Errorf(format string, v ...any)  { l.warn(slog.LevelError, fmt.Sprintf(format, v...)) }
func (l *logger) Fatalf(format string, v ...any) {
	text := fmt.Sprintf(format, v...)
	l.fatal.Store(text)
	l.say(slog.LevelError, text)
}
func (l *logger) Debugf(format string, v ...any) {}
func (l *logger) Tracef(format string, v ...any) {}
