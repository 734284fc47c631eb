package live

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"time"
)

// Values gives the dashboard access to the values that the cluster stores.
type Values interface {
	Kinds(ctx context.Context) ([]Kind, error)
	Keys(ctx context.Context, kind, prefix, from string) (KeyPage, error)
	// Records omits the first skip records.
	Records(ctx context.Context, kind, key string, skip int) (RecordPage, error)
}

// Kind is a grain, a variable or a saga.
type Kind struct {
	Name string `json:"name"`
	Is   string `json:"is"`
}

// KeyPage has some keys of a kind. They are escaped as in the query of a URL, because they need not be UTF-8.
type KeyPage struct {
	Keys []string `json:"keys"`
	Next string   `json:"next,omitempty"` // the first key of the next page
}

// RecordPage is a page of the records that are stored under a key.
type RecordPage struct {
	Records []json.RawMessage `json:"records"`
	More    bool              `json:"more,omitempty"`
}

// BadQuery is the error of [Values] for an invalid kind or key.
type BadQuery struct{ Cause error }

func (b BadQuery) Error() string { return b.Cause.Error() }

const valuesTimeout = 20 * time.Second

// serveValues answers with the records of a key, or else the keys of a kind, or else the kinds.
func serveValues(w http.ResponseWriter, r *http.Request, values Values) {
	if values == nil {
		http.Error(w, "Keys and values may be personal data. Set Config.Live.Values to see them here, or use siloctl get.", http.StatusForbidden)
		return
	}

	ctx, cancel := context.WithTimeout(r.Context(), valuesTimeout)
	defer cancel()

	var answer any
	var skip uint32
	q, err := url.ParseQuery(r.URL.RawQuery)
	switch {
	case err != nil:
		err = BadQuery{err}
	case q.Has("skip") && json.Unmarshal([]byte(q.Get("skip")), &skip) != nil:
		err = BadQuery{errors.New("skip must be a number of records")}
	case q.Has("key"):
		answer, err = values.Records(ctx, q.Get("kind"), q.Get("key"), int(skip))
	case q.Has("kind"):
		answer, err = values.Keys(ctx, q.Get("kind"), q.Get("prefix"), q.Get("from"))
	default:
		answer, err = values.Kinds(ctx)
	}

	switch {
	case errors.As(err, new(BadQuery)):
		http.Error(w, err.Error(), http.StatusBadRequest)
	case err != nil:
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
	default:
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(answer) // it fails only if the browser has disconnected
	}
}
