package dashboard

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/internal/records"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// This file searches the values of a kind. A search is one request, and ends with it. So nothing is left when the viewer leaves.

const (
	// searchesAtOnce is how many searches a silo runs. Others wait for their turn.
	searchesAtOnce = 2
	// A search pauses after sliceTime or sliceValues, for twice as long as it has worked, within shortestPause and longestPause.
	sliceTime, sliceValues = 10 * time.Millisecond, 1000
	shortestPause          = time.Millisecond
	longestPause           = time.Second

	longestSearch             = 1000 // bytes
	defaultLimit, mostMatches = 100, 1000
	hitsPerKey                = 5
	longestShown              = 2048 // bytes of a value that is sent with its hit

	// loadTimeout is for one load. It may wait for the turn of a grain that hangs.
	loadTimeout = 5 * time.Second
	// mostFailures is how many keys in a row may fail to load before a search gives up.
	mostFailures = 10
)

// Searches bounds the searches of a silo. The zero value is ready.
type Searches struct {
	making  sync.Once
	running chan struct{} // has an element for each search
}

func (s *Searches) slots() chan struct{} {
	s.making.Do(func() { s.running = make(chan struct{}, searchesAtOnce) })
	return s.running
}

// progress is one line of the answer to a search. The last line has End, unless the connection breaks.
type progress struct {
	Waiting  bool `json:"waiting,omitempty"` // for other searches
	Searched int  `json:"searched"`          // keys
	// Last is the last key that was searched. It is the parameter after of a request that continues the search.
	Last  *text  `json:"last,omitempty"`
	Match *match `json:"match,omitempty"`
	// Unread counts the keys with a value that could not be searched. Problem says why, for the first of them.
	Unread  int    `json:"unread,omitempty"`
	Problem string `json:"problem,omitempty"`
	End     string `json:"end,omitempty"` // "done", "limit" or "error"
	Error   string `json:"error,omitempty"`
}

// match is a key with the first values that match. More counts the others.
type match struct {
	Key  text  `json:"key"`
	Hits []hit `json:"hits"`
	More int   `json:"more,omitempty"`
}

// hit is a record, or an entry of a map or a set.
type hit struct {
	State    string            `json:"state,omitempty"`
	Event    uint64            `json:"event,omitempty"`
	Excerpts []records.Excerpt `json:"excerpts,omitempty"`
	Value    json.RawMessage   `json:"value,omitempty"` // unless it is long
}

// searcher is the state of one search.
type searcher struct {
	ctx     context.Context
	w       http.ResponseWriter
	matcher *records.Matcher
	// hasEntries says that each element of a value is matched by itself.
	hasEntries bool

	status   progress
	failures int // keys in a row that could not be loaded

	sliceBegan time.Time
	sliceSize  int
}

// search serves GET /search?kind=KIND&text=TEXT&after=KEY&limit=KEYS. The answer has a line of JSON for each progress.
func (q *request) search() (any, error) {
	reader, k, err := q.kind(q.query.Get("kind"))
	if err != nil {
		return nil, err
	}

	limit := defaultLimit
	if q.query.Has("limit") {
		limit, err = strconv.Atoi(q.query.Get("limit"))
	}
	if err != nil || limit < 1 || limit > mostMatches {
		return nil, wrongf("the limit must be a number from 1 to %d", mostMatches)
	}

	if len(q.query.Get("text")) > longestSearch {
		return nil, wrongf("a search may have %d bytes", longestSearch)
	}

	matcher := records.NewMatcher(k, q.query.Get("text"))
	if matcher == nil {
		return nil, wrongf("a search needs a letter, a digit or a symbol")
	}

	from := ""
	if q.query.Has("after") {
		from = records.KeyAfter(q.query.Get("after"))
	}

	q.w.Header().Set("Content-Type", "application/x-ndjson")
	q.w.Header().Set("X-Accel-Buffering", "no") // Otherwise nginx holds the progress back.

	s := &searcher{ctx: q.r.Context(), w: q.w, matcher: matcher, hasEntries: hasEntries(k)}
	running := q.Searches.slots()
	if err := s.awaitTurn(running); err != nil {
		return written{}, nil // The viewer has left.
	}
	defer func() { <-running }()

	reader.Ask = withTimeouts(reader.Ask)
	s.status.End, err = s.run(reader, k, from, limit)
	if err != nil {
		s.status.End = "error"
		s.status.Error = err.Error()
	}
	_ = s.send(nil) // It fails only if the viewer has left.

	return written{}, nil
}

// withTimeouts bounds each request to the silos, since a search as a whole has no time limit.
func withTimeouts(ask records.Ask) records.Ask {
	return func(ctx context.Context, order, about, first string, r records.Request) (records.Reply, error) {
		patience := timeout
		if r.Load != nil && !r.Load.Variable {
			patience = loadTimeout
		}

		ctx, cancel := context.WithTimeout(ctx, patience)
		defer cancel()

		return ask(ctx, order, about, first, r)
	}
}

// awaitTurn adds an element to running, unless it fails.
func (s *searcher) awaitTurn(running chan<- struct{}) error {
	for {
		select {
		case running <- struct{}{}:
			s.status.Waiting = false
			return nil
		case <-s.ctx.Done():
			return s.ctx.Err()
		case <-time.After(time.Second):
		}

		s.status.Waiting = true
		if err := s.send(nil); err != nil {
			return err
		}
	}
}

// run searches until it has found limit keys, and returns why it has ended.
func (s *searcher) run(reader records.Reader, k *records.Kind, from string, limit int) (end string, _ error) {
	s.sliceBegan = time.Now()

	for item, err := range reader.Scan(s.ctx, k, "", from) {
		if err != nil {
			return "", err
		}
		if limit == 0 {
			return "limit", nil
		}

		found, err := s.searchKey(item)
		if err != nil {
			return "", err
		}

		s.status.Searched++
		s.status.Last = new(text(item.Key))
		if len(found.Hits) > 0 {
			limit--
			if err := s.send(&found); err != nil {
				return "", err
			}
		}

		if err := s.pace(); err != nil {
			return "", err
		}
	}

	return "done", nil
}

// searchKey counts a key that cannot be read, and goes on. It fails if many keys in a row cannot be loaded.
func (s *searcher) searchKey(item records.Item) (found match, _ error) {
	found.Key = text(item.Key)

	var problem string
	var failure error
	for r, err := range item.Records {
		if err != nil {
			failure = err
			problem = err.Error()
			break
		}

		if r.Problem != "" {
			problem = r.Problem
		}
		if err := s.searchRecord(r, &found); err != nil {
			return found, err
		}
	}

	if err := s.ctx.Err(); err != nil {
		return found, err
	}

	s.failures++
	if failure == nil {
		s.failures = 0
	}
	if s.failures == mostFailures {
		return found, failure
	}

	if problem != "" {
		s.status.Unread++
		if s.status.Problem == "" {
			s.status.Problem = fmt.Sprintf("%.200q: %.500s", item.Key, problem)
		}
	}

	return found, nil
}

func (s *searcher) searchRecord(r records.Record, found *match) error {
	searchValue := func(value []byte) error {
		switch {
		case !s.matcher.Matches(r.Key, value):
		case len(found.Hits) == hitsPerKey:
			found.More++
		default:
			h := hit{State: r.State, Event: r.Event, Excerpts: s.matcher.Excerpts(value)}
			if len(value) <= longestShown {
				h.Value = value
			}
			found.Hits = append(found.Hits, h)
		}

		return s.pace()
	}

	switch {
	case r.Value == nil:
		return nil
	case s.hasEntries:
		return transcode.Elements(r.Value, searchValue)
	}

	return searchValue(r.Value)
}

// pace follows each key and each value. At the end of a slice of work, it reports the progress and pauses.
func (s *searcher) pace() error {
	s.sliceSize++
	worked := time.Since(s.sliceBegan)
	if s.sliceSize < sliceValues && worked < sliceTime {
		return nil
	}

	if err := s.send(nil); err != nil {
		return err
	}
	if !backoff.Sleep(s.ctx, min(max(2*worked, shortestPause), longestPause)) {
		return s.ctx.Err()
	}

	s.sliceBegan = time.Now()
	s.sliceSize = 0

	return nil
}

// send writes a line. A viewer that reads nothing for long has left.
func (s *searcher) send(found *match) error {
	if err := s.ctx.Err(); err != nil {
		return err
	}

	line := s.status
	line.Match = found

	// A writer without deadlines has its server's limits. HTTP/2 ends a stream at its deadline even while nothing is written.
	control := http.NewResponseController(s.w)
	_ = control.SetWriteDeadline(time.Now().Add(timeout))
	defer func() { _ = control.SetWriteDeadline(time.Time{}) }()

	if err := json.NewEncoder(s.w).Encode(line); err != nil {
		return err
	}

	if err := control.Flush(); !errors.Is(err, http.ErrNotSupported) {
		return err
	}

	return nil
}
