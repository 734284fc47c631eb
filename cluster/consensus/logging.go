package consensus

import (
	"context"
	"fmt"
	"io"
	"log"
	"log/slog"
	"maps"
	"os"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

// This file is about logging, not the Raft log. It passes the warnings of raft and raft-wal to slog, drops those that are
// routine, and throttles those that repeat.

// The log's storage library depends on a package that reconfigures Go's standard logger during initialization, which would affect
// the output of every program that imports this package. This function restores the defaults.
func init() {
	log.SetOutput(os.Stderr)
	log.SetPrefix("")
	log.SetFlags(log.LstdFlags)
}

// routineWarnings are the warnings that raft logs during every normal start, election and shutdown.
var routineWarnings = map[string]bool{
	"heartbeat timeout reached, starting election": true,
	"failed to accept connection":                  true,
	"failed to decode incoming command":            true,
	"no known peers, aborting election":            true,
	// A vote that was asked for before the election was won may arrive after the leader's first entry.
	"rejecting vote request since our last term is greater": true,
}

// bridgeLogger returns a logger for raft that forwards warnings and errors to log. It drops lower levels, which are useful only
// for debugging raft itself.
func bridgeLogger(log *slog.Logger) hclog.Logger {
	l := hclog.NewInterceptLogger(&hclog.LoggerOptions{Name: "consensus", Level: hclog.Off, Output: io.Discard})
	l.RegisterSink(&slogSink{log: log})
	return l
}

// slogSink passes raft's warnings to slog. It throttles each message separately for each peer.
type slogSink struct {
	log      *slog.Logger
	throttle logThrottle
}

// Accept implements hclog.SinkAdapter. Raft logs as errors events that are only warnings for the silo, such as an unresponsive
// peer, so everything is forwarded at warning level.
func (s *slogSink) Accept(name string, level hclog.Level, msg string, args ...any) {
	if level < hclog.Warn || routineWarnings[msg] {
		return
	}

	message := msg
	if len(args) > 1 && (args[0] == "peer" || args[0] == "server-id" || args[0] == "target") {
		message += fmt.Sprint(args[1])
	}
	if s.throttle.shouldLog(message) {
		s.log.With("from", name).Log(context.Background(), slog.LevelWarn, msg, args...)
	}
}

// logThrottle suppresses log messages that repeat. A leader contacts a dead store many times per second, until the store is
// removed. The zero value is ready for use.
type logThrottle struct {
	mu       sync.Mutex
	messages map[string]throttledMessage
}

type throttledMessage struct {
	lastSeen, lastLogged time.Time // when it last occurred, and was last logged
	interval             time.Duration
}

const (
	// The interval before a message is logged again grows from minLogInterval to maxLogInterval.
	minLogInterval, maxLogInterval = 10 * time.Second, 10 * time.Minute
	// throttleResetAfter is how long a message must be absent to count as new again.
	throttleResetAfter = time.Minute
	// maxThrottled bounds the messages that are tracked separately. Unauthenticated connections can cause such messages.
	maxThrottled = 1 << 10
)

// shouldLog reports whether a message is to be logged now.
func (r *logThrottle) shouldLog(message string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()

	now := time.Now()
	expired := func(_ string, o throttledMessage) bool { return now.Sub(o.lastSeen) > throttleResetAfter }
	if r.messages == nil {
		r.messages = map[string]throttledMessage{}
	}

	if _, known := r.messages[message]; !known {
		maps.DeleteFunc(r.messages, expired)
		if len(r.messages) >= maxThrottled {
			message = "" // all further messages share one throttle
		}
	}

	entry := r.messages[message]
	if expired(message, entry) {
		entry = throttledMessage{}
	}

	due := now.Sub(entry.lastLogged) >= entry.interval
	entry.lastSeen = now
	if due {
		entry.lastLogged, entry.interval = now, min(max(4*entry.interval, minLogInterval), maxLogInterval)
	}

	r.messages[message] = entry
	return due
}
