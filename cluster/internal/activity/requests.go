// Package activity records what a silo has done recently, for the dashboard: its latest requests, and its rates and latencies
// over the last minutes. All of it is bounded, and in memory only.
//
// The entry point that serves a request (see [Request.Via]) adds it to the [Log] when it has ended. The authorization rules add
// each denial as a separate entry, because they may run on another silo, or for a request that no entry point logs. [Merge] joins
// the two.
package activity

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Request is a request that has ended. It has no arguments and no values, except those that its error quotes.
type Request struct {
	At   time.Time `json:"at"` // when it began
	Silo string    `json:"silo,omitempty"`
	// Via is the entry point: "HTTP", "WebSocket", "session" or "device". It is empty for a denial that only the rules have logged.
	Via string `json:"via,omitempty"`
	// Op is "call", "read", "write" or another operation of the API. With "error", Key is the id of an error that a caller has
	// seen only in part, and Error is its whole text.
	Op        string  `json:"op"`
	Kind      string  `json:"kind,omitempty"`
	Key       string  `json:"key,omitempty"`
	Method    string  `json:"method,omitempty"`
	Principal string  `json:"principal,omitempty"`
	Seconds   float64 `json:"seconds,omitempty"`
	// Result is OK, or the name of the error as the API has it.
	Result string `json:"result"`
	Error  string `json:"error,omitempty"`
	// Rules names the rules that have denied the request, or says that no rule covers it.
	Rules string `json:"rules,omitempty"`
}

// The results that this package distinguishes.
const OK, Denied = "OK", "Denied"

const (
	// ringSize is how many successes a silo keeps, and separately how many failures. So a flood of successes evicts no failure.
	ringSize = 1000
	// Shown is the maximum number of requests that [Merge] returns.
	Shown = 200
	// The maximum lengths of a name and of an error in an entry, in bytes.
	maxNameBytes, maxErrorBytes = 256, 2048
)

// Log is the activity of one silo. Its methods may be called from any goroutine. A nil Log does nothing.
type Log struct {
	keepsRequests bool
	history

	mu                  sync.Mutex
	successes, failures ring
}

// ring is a ring buffer of the latest requests. The slice is not sorted.
type ring struct {
	all  []Request
	next int
}

func (r *ring) add(request Request) {
	if len(r.all) < ringSize {
		r.all = append(r.all, request)
		return
	}
	r.all[r.next], r.next = request, (r.next+1)%ringSize
}

// New returns a Log. If keepsRequests is false, the Log only counts requests.
func New(keepsRequests bool) *Log { return &Log{keepsRequests: keepsRequests} }

// Keeps reports whether Add does anything.
func (l *Log) Keeps() bool { return l != nil && l.keepsRequests }

// Add stores a request, and evicts the oldest if the log is full. It copies the strings, which may be parts of a large message.
func (l *Log) Add(r Request) {
	if !l.Keeps() {
		return
	}

	for _, name := range []*string{&r.Op, &r.Kind, &r.Key, &r.Method, &r.Principal} {
		*name = strings.Clone(wire.Cut(*name, maxNameBytes))
	}

	r.Error = strings.Clone(wire.Cut(r.Error, maxErrorBytes))
	l.mu.Lock()
	defer l.mu.Unlock()

	if r.Result == OK {
		l.successes.add(r)
	} else {
		l.failures.add(r)
	}
}

// Clear forgets all requests.
func (l *Log) Clear() {
	if !l.Keeps() {
		return
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	l.successes = ring{}
	l.failures = ring{}
}

// Query selects requests.
type Query struct {
	// Search is a list of words. Each word must occur in some text field of the request, ignoring case.
	Search string `json:"search,omitempty"`
	Failed bool   `json:"failed,omitempty"`
}

// Report is the activity that one silo sends to another.
type Report struct {
	Keeps    bool      `json:"keeps,omitempty"`
	Requests []Request `json:"requests,omitempty"`
	History  []Period  `json:"history,omitempty"`
}

// Report returns the newest requests that a query selects, or the history if the query is nil.
func (l *Log) Report(q *Query) *Report {
	switch {
	case l == nil:
		return nil
	case q == nil:
		return &Report{History: l.periods()}
	}

	l.mu.Lock()
	all := slices.Clone(l.failures.all)
	if !q.Failed {
		all = append(all, l.successes.all...)
	}
	l.mu.Unlock()

	// A denial has two entries, so twice as many entries are needed. They are joined first, because a word may be in only one of
	// them.
	all = slices.DeleteFunc(joinDenials(all), func(r Request) bool { return !r.matches(q.Search) })
	return &Report{Keeps: l.keepsRequests, Requests: all[:min(len(all), 2*Shown)]}
}

func (r Request) matches(search string) bool {
	text := strings.ToLower(strings.Join([]string{r.Via, r.Op, r.Kind, r.Key, r.Method, r.Principal, r.Result, r.Error, r.Rules}, " "))
	return !slices.ContainsFunc(strings.Fields(strings.ToLower(search)), func(word string) bool { return !strings.Contains(text, word) })
}

// Merge returns the newest of the requests of several silos, newest first.
func Merge(all []Request) []Request {
	all = joinDenials(all)
	return all[:min(len(all), Shown)]
}

// maxClockSkew is how far the clocks of healthy silos may differ.
const maxClockSkew = time.Second

// joinDenials sorts requests, newest first. It moves each denial that the rules have logged into the requests that failed because
// of that denial.
func joinDenials(all []Request) []Request {
	type target struct{ principal, kind, key string }
	denials := map[target][]int{}
	for i, r := range all {
		if r.Via == "" && r.Rules != "" {
			t := target{r.Principal, r.Kind, r.Key}
			denials[t] = append(denials[t], i)
		}
	}

	joined := map[int]bool{}
	for i := range all {
		r := &all[i]
		if r.Via == "" || r.Result != Denied {
			continue
		}

		for _, j := range denials[target{r.Principal, r.Kind, r.Key}] {
			if r.wasEndedBy(&all[j]) {
				r.Rules = cmp.Or(r.Rules, all[j].Rules)
				joined[j] = true
			}
		}
	}

	remaining := []Request{}
	for i, r := range all {
		if !joined[i] {
			remaining = append(remaining, r)
		}
	}

	slices.SortStableFunc(remaining, func(a, b Request) int { return b.At.Compare(a.At) })
	return remaining
}

// wasEndedBy reports whether a denial for the same principal and key was about this request. Another silo's clock may differ.
func (r *Request) wasEndedBy(denial *Request) bool {
	slack := time.Duration(0)
	if denial.Silo != r.Silo {
		slack = maxClockSkew
	}

	after := denial.At.Sub(r.At)
	isDuring := after >= -slack && after.Seconds() <= r.Seconds+slack.Seconds()
	return isDuring && (r.Op != "call" || strings.EqualFold(r.Method, denial.Method))
}
