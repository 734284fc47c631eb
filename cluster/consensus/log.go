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

// slogSink hands on what raft says, each sentence about a peer once in a while.
type slogSink struct {
	log  *slog.Logger
	said repeats
}

// Accept implements hclog.SinkAdapter. Raft calls an error what is a warning to
// its host (a peer that does not answer), so nothing is passed on above that.
func (s *slogSink) Accept(name string, level hclog.Level, msg string, args ...any) {
	if level < hclog.Warn || routine[msg] {
		return
	}
	sentence := msg
	if len(args) > 1 && (args[0] == "peer" || args[0] == "server-id" || args[0] == "target") {
		sentence += fmt.Sprint(args[1])
	}
	if s.said.due(sentence) {
		s.log.With("from", name).Log(context.Background(), slog.LevelWarn, msg, args...)
	}
}

// repeats keeps back what is said again and again. A leader calls a store that is gone many times a second, until that is
// removed. The zero value is ready for use.
type repeats struct {
	mu  sync.Mutex
	all map[string]repeat
}

type repeat struct {
	came, said time.Time
	pause      time.Duration
}

const (
	// The pause before a sentence is said again grows from sayAgain to sayAtLeast.
	sayAgain, sayAtLeast = 10 * time.Second, 10 * time.Minute
	// endedAfter is for how long a sentence must not have come to be news again.
	endedAfter = time.Minute
	// maxRepeats bounds the sentences that are told apart. Strangers cause some.
	maxRepeats = 1 << 10
)

// due says whether a sentence is to be said now.
func (r *repeats) due(sentence string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	ended := func(_ string, o repeat) bool { return now.Sub(o.came) > endedAfter }
	if r.all == nil {
		r.all = map[string]repeat{}
	}
	if _, known := r.all[sentence]; !known {
		if maps.DeleteFunc(r.all, ended); len(r.all) >= maxRepeats {
			sentence = ""
		}
	}
	this := r.all[sentence]
	if ended(sentence, this) {
		this = repeat{}
	}
	due := now.Sub(this.said) >= this.pause
	if this.came = now; due {
		this.said, this.pause = now, min(max(4*this.pause, sayAgain), sayAtLeast)
	}
	r.all[sentence] = this
	return due
}
