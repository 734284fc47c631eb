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

// This file builds the options of the embedded NATS server from the silo's configuration: standaloneOptions for a single server,
// and clusterOptions for one of several. It also validates Config, and forwards the server's log to the silo's logger.

// routePortOffset is the offset from the silo's port to the port at which servers connect to each other.
const routePortOffset = 2

// maxPayload is the maximum size of a message in bytes, including its headers.
const maxPayload = 8 << 20

// The NATS users of a server. This silo connects as siloUser for streams, and as systemUser to manage the servers. anonymousUser
// is a client at Config.Listen without credentials. Other servers connect as routeUser.
const siloUser, systemUser, anonymousUser, routeUser = "$silo", "$system", "$anyone", "$server"

// standaloneOptions returns the options of a standalone server, which only this process can reach.
func (s *supervisor) standaloneOptions(dir string) *server.Options {
	return &server.Options{
		ServerName: s.site.Store, StoreDir: dir, JetStream: true, SyncAlways: true, DontListen: true, NoSigs: true, NoLog: true, MaxPayload: maxPayload,
		Users: []*server.User{{Username: siloUser, Password: s.password}},
	}
}

// clusterOptions returns the options of a server that is one of several.
func (s *supervisor) clusterOptions(dir string, set serverSet) (*server.Options, error) {
	o := s.standaloneOptions(dir)
	o.JetStream, o.Tags = slices.Contains(set.Servers, s.site.Store), []string{tagOf(s.site.Store)}
	host, port, err := routeAddress(s.site.Listen)
	if err != nil {
		return nil, err
	}

	system := server.NewAccount(server.DEFAULT_SYSTEM_ACCOUNT)
	o.Accounts, o.Users = []*server.Account{system}, append(o.Users, &server.User{Username: systemUser, Password: s.password, Account: system})

	// Without this configuration block, a server whose only account is the system account admits every client without
	// credentials.
	if err := o.ProcessConfigString("authorization {}"); err != nil {
		return nil, err
	}

	o.DontListen, o.Host, o.Port = false, "127.0.0.1", server.RANDOM_PORT     // a server that does not listen for clients does not listen for routes either
	o.LameDuckDuration, o.LameDuckGracePeriod = time.Second, time.Millisecond // only this process has connections
	o.ReconnectErrorReports = server.DEFAULT_CONNECT_ERROR_REPORTS            // log one error for a silo that is down, instead of one per second
	o.Cluster = server.ClusterOpts{Name: "martinelli", Host: host, Port: port, PoolSize: -1, NoAdvertise: true}
	host, port, err = routeAddress(s.site.Addr)
	if err != nil {
		return nil, err
	}

	o.Cluster.Advertise = joinHostPort(host, port)
	if s.site.Secret != "" {
		o.Cluster.Username, o.Cluster.Password = routeUser, routePassword(s.site.Secret)
	}

	o.Cluster.TLSConfig, err = s.routeTLS()
	if err != nil {
		return nil, err
	}

	o.Cluster.TLSTimeout = 5
	o.Routes = s.routes(set.Servers)
	return o, nil
}

// check validates Config.
func (s *supervisor) check() error {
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
	if err := checkPortFree(s.Listen); err != nil { // the server would only log that it cannot listen
		return invalid(err.Error())
	}

	return nil
}

// allowLocalClients lets other programs on this machine reach the server, if Config.Listen is set.
func (s *supervisor) allowLocalClients(o *server.Options) {
	if s.Listen == "" {
		return
	}

	host, port, _ := net.SplitHostPort(s.Listen) // check has validated it
	o.DontListen = false
	o.Host = host
	o.Port, _ = strconv.Atoi(port)

	if s.User != "" {
		o.Users = append(o.Users, &server.User{Username: s.User, Password: s.Password})
	} else {
		o.Users = append(o.Users, &server.User{Username: anonymousUser, Password: routePassword(s.password)})
		o.NoAuthUser = anonymousUser
	}
}

// checkPortFree returns an error if it cannot listen at addr, as when the port is in use.
func checkPortFree(addr string) error {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}
	return l.Close()
}

func joinHostPort(host string, port int) string { return net.JoinHostPort(host, strconv.Itoa(port)) }

// routeAddress returns the address at which other servers reach the server of the silo at addr.
func routeAddress(addr string) (host string, port int, err error) {
	host, text, err := net.SplitHostPort(addr)
	if err != nil {
		return "", 0, err
	}

	port, err = strconv.Atoi(text)
	if err != nil || port < 1 || port > 65535-routePortOffset {
		return "", 0, fmt.Errorf("the silo's address %s: the servers of several silos need a port from 1 to %d there, "+
			"and the one %d after it. Start the silo with another Listen", addr, 65535-routePortOffset, routePortOffset)
	}

	return host, port + routePortOffset, nil
}

// routePassword derives the password with which servers authenticate to each other.
func routePassword(secret string) string {
	sum := sha256.Sum256([]byte("martinelli streams " + secret))
	return hex.EncodeToString(sum[:])
}

// routes returns the addresses of the given servers, including this silo's own. A new server uses the number of its routes as the
// size of its Raft group, and so does not elect itself.
func (s *supervisor) routes(servers []string) (urls []*url.URL) {
	members := s.site.Members()
	for _, id := range servers {
		host, port, err := routeAddress(members[id])
		if err != nil {
			continue // it was removed meanwhile
		}

		u := &url.URL{Scheme: "nats-route", Host: joinHostPort(host, port)}
		if s.site.Secret != "" {
			u.User = url.UserPassword(routeUser, routePassword(s.site.Secret))
		}

		urls = append(urls, u)
	}

	return urls
}

// expectedMessages has substrings of the server's warnings and errors that are expected, or that the silo reports itself. They
// are logged at debug level.
var expectedMessages = []string{
	"TLS certificate chain and hostname of solicited routes", // actor.TLS.BetweenSilos verifies them
	"Plaintext passwords detected",                           // generated for this process
	"Waiting for routing to be established",
	"our server was removed from the cluster",                                // it has become a non-voting standby
	"JetStream has not established contact with a meta leader",               // temporary
	"Metalayer blocking snapshot", "Did not receive all stream info results", // retried
	"Error trying to connect to route", "Error flushing: ", "TLS route handshake error: EOF", // a silo is down
}

// logger forwards the log of a NATS server to the silo's logger.
type logger struct {
	dest  *slog.Logger
	fatal atomic.Value // the last text of Fatalf. The server keeps running after that, so launch checks it
}

func (l *logger) log(level slog.Level, text string) {
	l.dest.Log(context.Background(), level, "the server of streams: "+text)
}

func (l *logger) warn(level slog.Level, text string) {
	if slices.ContainsFunc(expectedMessages, func(part string) bool { return strings.Contains(text, part) }) {
		level = slog.LevelDebug
	}
	l.log(level, text)
}

func (l *logger) Noticef(format string, v ...any) { l.log(slog.LevelDebug, fmt.Sprintf(format, v...)) }
func (l *logger) Warnf(format string, v ...any)   { l.warn(slog.LevelWarn, fmt.Sprintf(format, v...)) }
func (l *logger) Errorf(format string, v ...any)  { l.warn(slog.LevelError, fmt.Sprintf(format, v...)) }
func (l *logger) Fatalf(format string, v ...any) {
	text := fmt.Sprintf(format, v...)
	l.fatal.Store(text)
	l.log(slog.LevelError, text)
}
func (l *logger) Debugf(format string, v ...any) {}
func (l *logger) Tracef(format string, v ...any) {}
