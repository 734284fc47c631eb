package dashboard

import (
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/cluster/internal/records"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file finds the kinds that store something under a key. So the page can turn an id, such as a user's, into a link to all
// records whose keys are that id or begin with it.

const (
	// keySeparators are the characters that may follow an id in a composite key, such as the path of a file or a key that is a
	// struct.
	keySeparators = "/,:"
	keysPerKind   = 10
	// maxCandidates limits the keys that are examined per kind. Many keys may begin with a short id.
	maxCandidates = 1000
)

// keysOfKind has the keys that are an id, or begin with it and a separator.
type keysOfKind struct {
	Kind  string      `json:"kind"`
	Keys  []rawString `json:"keys"`
	More  bool        `json:"more,omitempty"`
	Error string      `json:"error,omitempty"`
}

// key serves GET /key?key=ID. It leaves out the kinds that have nothing.
func (q *request) key() (any, error) {
	id := q.query.Get("key")
	if id == "" {
		return nil, badRequestf("the key is missing")
	}

	reader, err := q.admin.Reader()
	if err != nil {
		return nil, err
	}

	kinds := reader.Catalog.Kinds()
	found := make([]keysOfKind, len(kinds))

	var group errgroup.Group
	group.SetLimit(maxConcurrentLoads)
	for i, k := range kinds {
		group.Go(func() error {
			found[i] = q.keysOf(reader, k, id)
			return nil
		})
	}
	_ = group.Wait() // Each kind has its own error.

	all := []keysOfKind{}
	for _, f := range found {
		if len(f.Keys) > 0 || f.More || f.Error != "" {
			all = append(all, f)
		}
	}

	return all, nil
}

// keysOf returns the keys of one kind that match an id. It lists keys instead of loading the id. A load at a provider would leave
// a record of a grain that does not exist.
func (q *request) keysOf(reader records.Reader, k *records.Kind, id string) keysOfKind {
	found := keysOfKind{Kind: k.Schema.Name, Keys: []rawString{}}
	if k.Schema.Is == wire.IsVariable && k.Schema.Key == "" {
		return found
	}

	candidates := 0
	for item, err := range reader.Scan(q.ctx, k, id, "") {
		if err != nil {
			found.Error = err.Error()
			break
		}

		candidates++
		if candidates > maxCandidates {
			found.More = true // For example, "1:a" sorts after all of "10" to "19999".
			break
		}

		rest := item.Key[len(id):]
		if rest != "" && !strings.ContainsAny(rest[:1], keySeparators) || !hasRecords(item) {
			continue
		}

		if len(found.Keys) == keysPerKind {
			found.More = true
			break
		}
		found.Keys = append(found.Keys, rawString(item.Key))
	}

	return found
}

// hasRecords is false for a key whose values are all cleared. A key that cannot be loaded counts: its page shows the error.
func hasRecords(item records.Item) bool {
	for r := range item.Records {
		if r.Is != records.IsUnknown { // The key's page does not load unknown records.
			return true
		}
	}

	return false
}
