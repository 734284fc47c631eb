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

// The storage of the log comes with a package that takes over Go's standard logger when it is
// initialized, and with it the lines of every program that imports this one. That is undone here.
func init() {
	log.SetOutput(os.Stderr)
	log.SetPrefix("")
	log.SetFlags(log.LstdFlags)
}

// routine is what raft warns of in the course of every start, election and stop.
var routine = map[string]bool{
	"heartbeat timeout reached, starting election": true,
	"failed to accept connection":                  true,
	"failed to decode incoming command":            true,
	"no known peers, aborting election":            true,
	// A vote that was asked for before the election was won may arrive after the leader's first entry.
	"rejecting vote request since our last term is greater": true,
}

// bridgeLogger gives raft a logger that hands warnings and errors to log. Less
// than that is for those who debug raft itself.
func bridgeLogger(log *slog.Logger) hclog.Logger {
	l := hclog.NewInterceptLogger(&hclog.LoggerOptions{Name: "consensus", Level: hclog.Off, Output: io.Discard})
	l.RegisterSink(&slogSink{log: log})
	return l
}

// slogSink passes raft's warnings to slog. It throttles each message separately for each peer.
type slogSink struct {
	log  *slog.Logger
	said logThrottle
}

// Accept implements hclog.SinkAdapter. Raft calls an error what is a warning to
// its host (a peer that does not answer), so nothing is passed on above that.
func (s *slogSink) Accept(name string, level hclog.Level, msg string, args ...any) {
	if level < hclog.Warn || routine[msg] {
		return
	}

	message := msg
	if len(args) > 1 && (args[0] == "peer" || args[0] == "server-id" || args[0] == "target") {
		message += fmt.Sprint(args[1])
	}
	if s.said.due(message) {
		s.log.With("from", name).Log(context.Background(), slog.LevelWarn, msg, args...)
	}
}

// logThrottle suppresses log messages that repeat. A leader calls a dead store many times a second, until the store is
// removed. The zero value is ready for use.
type logThrottle struct {
	mu  sync.Mutex
	all map[string]throttledMessage
}

type throttledMessage struct {
	came, said time.Time // when it last occurred, and was last logged
	pause      time.Duration
}

const (
	// The pause before a message is logged again grows from sayAgain to sayAtLeast.
	sayAgain, sayAtLeast = 10 * time.Second, 10 * time.Minute
	// endedAfter is for how long a message must be absent to count as new again.
	endedAfter = time.Minute
	// maxThrottled bounds the messages that are tracked separately. Unauthenticated connections can cause some.
	maxThrottled = 1 << 10
)

// due says whether a message is to be logged now.
func (r *logThrottle) due(message string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()

	now := time.Now()
	ended := func(_ string, o throttledMessage) bool { return now.Sub(o.came) > endedAfter }
	if r.all == nil {
		r.all = map[string]throttledMessage{}
	}

	if _, known := r.all[message]; !known {
		maps.DeleteFunc(r.all, ended)
		if len(r.all) >= maxThrottled {
			message = "" // all further messages share one throttle
		}
	}

	this := r.all[message]
	if ended(message, this) {
		this = throttledMessage{}
	}

	due := now.Sub(this.said) >= this.pause
	this.came = now
	if due {
		this.said, this.pause = now, min(max(4*this.pause, sayAgain), sayAtLeast)
	}

	r.all[message] = this
	return due
}
