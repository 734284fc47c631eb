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

// This file searches the values of a kind. A search is one request, and ends with it. So no work continues when the user
// leaves.

const (
	// maxConcurrentSearches is how many searches a silo runs at a time. Further searches wait.
	maxConcurrentSearches = 2
	// A search works in time slices. It pauses after sliceTime, or after sliceValues values, for twice as long as it has worked,
	// but for between minPause and maxPause.
	sliceTime, sliceValues = 10 * time.Millisecond, 1000
	minPause               = time.Millisecond
	maxPause               = time.Second

	maxSearchBytes           = 1000 // bytes
	defaultLimit, maxMatches = 100, 1000
	hitsPerKey               = 5
	maxShownBytes            = 2048 // bytes of a value that is sent with its hit

	// loadTimeout is for one load. A load may wait for the turn of a grain that hangs.
	loadTimeout = 5 * time.Second
	// maxFailures is how many keys in a row may fail to load before a search gives up.
	maxFailures = 10
)

// Searches limits the concurrent searches of a silo. The zero value is ready.
type Searches struct {
	once    sync.Once
	running chan struct{} // a semaphore, with one element for each running search
}

func (s *Searches) semaphore() chan struct{} {
	s.once.Do(func() { s.running = make(chan struct{}, maxConcurrentSearches) })
	return s.running
}

// progress is one line of the answer to a search. The last line has End, unless the connection breaks.
type progress struct {
	Waiting  bool `json:"waiting,omitempty"` // for other searches
	Searched int  `json:"searched"`          // keys
	// Last is the last key that was searched. It is the parameter after of a request that continues the search.
	Last  *rawString `json:"last,omitempty"`
	Match *match     `json:"match,omitempty"`
	// Unread counts the keys with a value that could not be searched. Problem gives the reason for the first of them.
	Unread  int    `json:"unread,omitempty"`
	Problem string `json:"problem,omitempty"`
	End     string `json:"end,omitempty"` // "done", "limit" or "error"
	Error   string `json:"error,omitempty"`
}

// match is a key with the first values that match. More counts the remaining matches.
type match struct {
	Key  rawString `json:"key"`
	Hits []hit     `json:"hits"`
	More int       `json:"more,omitempty"`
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
	// hasEntries reports whether each element of a value is matched separately.
	hasEntries bool

	status   progress
	failures int // keys in a row that could not be loaded

	sliceStart time.Time
	sliceSize  int
}

// search serves GET /search?kind=KIND&text=TEXT&after=KEY&limit=KEYS. The answer has a line of JSON for each progress report.
func (q *request) search() (any, error) {
	reader, k, err := q.kind(q.query.Get("kind"))
	if err != nil {
		return nil, err
	}

	limit := defaultLimit
	if q.query.Has("limit") {
		limit, err = strconv.Atoi(q.query.Get("limit"))
	}
	if err != nil || limit < 1 || limit > maxMatches {
		return nil, badRequestf("the limit must be a number from 1 to %d", maxMatches)
	}

	if len(q.query.Get("text")) > maxSearchBytes {
		return nil, badRequestf("a search may have %d bytes", maxSearchBytes)
	}

	matcher := records.NewMatcher(k, q.query.Get("text"))
	if matcher == nil {
		return nil, badRequestf("a search needs a letter, a digit or a symbol")
	}

	from := ""
	if q.query.Has("after") {
		from = records.KeyAfter(q.query.Get("after"))
	}

	q.w.Header().Set("Content-Type", "application/x-ndjson")
	q.w.Header().Set("X-Accel-Buffering", "no") // Otherwise nginx holds the progress back.

	s := &searcher{ctx: q.r.Context(), w: q.w, matcher: matcher, hasEntries: hasEntries(k)}
	running := q.Searches.semaphore()
	if err := s.acquire(running); err != nil {
		return alreadyWritten{}, nil // The user has left.
	}
	defer func() { <-running }()

	reader.Ask = withTimeouts(reader.Ask)
	s.status.End, err = s.run(reader, k, from, limit)
	if err != nil {
		s.status.End = "error"
		s.status.Error = err.Error()
	}
	_ = s.send(nil) // It fails only if the user has left.

	return alreadyWritten{}, nil
}

// withTimeouts adds a timeout to each request to the silos, since a search as a whole has no time limit.
func withTimeouts(ask records.Ask) records.Ask {
	return func(ctx context.Context, operation, subject, first string, r records.Request) (records.Reply, error) {
		limit := timeout
		if r.Load != nil && !r.Load.Variable {
			limit = loadTimeout
		}

		ctx, cancel := context.WithTimeout(ctx, limit)
		defer cancel()

		return ask(ctx, operation, subject, first, r)
	}
}

// acquire waits until it can add an element to the semaphore running. Meanwhile it tells the user, once per second, that the
// search is waiting.
func (s *searcher) acquire(running chan<- struct{}) error {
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
	s.sliceStart = time.Now()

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
		s.status.Last = new(rawString(item.Key))
		if len(found.Hits) > 0 {
			limit--
			if err := s.send(&found); err != nil {
				return "", err
			}
		}

		if err := s.throttle(); err != nil {
			return "", err
		}
	}

	return "done", nil
}

// searchKey searches the values of one key. If the key cannot be read, it counts the key and continues. It fails if many keys in
// a row cannot be loaded.
func (s *searcher) searchKey(item records.Item) (found match, _ error) {
	found.Key = rawString(item.Key)

	var problem string
	var loadErr error
	for r, err := range item.Records {
		if err != nil {
			loadErr = err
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
	if loadErr == nil {
		s.failures = 0
	}
	if s.failures == maxFailures {
		return found, loadErr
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
			if len(value) <= maxShownBytes {
				h.Value = value
			}
			found.Hits = append(found.Hits, h)
		}

		return s.throttle()
	}

	switch {
	case r.Value == nil:
		return nil
	case s.hasEntries:
		return transcode.Elements(r.Value, searchValue)
	}

	return searchValue(r.Value)
}

// throttle is called after each key and each value. At the end of a slice of work, it reports the progress and pauses.
func (s *searcher) throttle() error {
	s.sliceSize++
	worked := time.Since(s.sliceStart)
	if s.sliceSize < sliceValues && worked < sliceTime {
		return nil
	}

	if err := s.send(nil); err != nil {
		return err
	}
	if !backoff.Sleep(s.ctx, min(max(2*worked, minPause), maxPause)) {
		return s.ctx.Err()
	}

	s.sliceStart = time.Now()
	s.sliceSize = 0

	return nil
}

// send writes one line of progress. A user that reads nothing for a long time is considered to have left.
func (s *searcher) send(found *match) error {
	if err := s.ctx.Err(); err != nil {
		return err
	}

	line := s.status
	line.Match = found

	// If the writer does not support deadlines, its server's limits apply. HTTP/2 ends a stream at its deadline even while
	// nothing is written.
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
