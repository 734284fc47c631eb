package builds

import (
	"sync"

	"github.com/martinelli-go/martinelli/cluster/internal/schema"
)

// maxCachedSchemas bounds the cache of schemas. A cluster's record has one schema for each version of each kind.
const maxCachedSchemas = 4096

// schemaCache caches schemas by their stored form. A silo reads the whole record after each change, but a schema never changes.
var schemaCache = struct {
	sync.Mutex
	kinds map[string]schema.Kind
}{kinds: map[string]schema.Kind{}}

// decodeSchema is schema.Decode with a cache. Callers share the result's slices and maps, and must not change them.
func decodeSchema(stored []byte) (schema.Kind, error) {
	schemaCache.Lock()
	defer schemaCache.Unlock()

	kind, found := schemaCache.kinds[string(stored)]
	if found {
		return kind, nil
	}

	kind, err := schema.Decode(stored)
	if err != nil {
		return schema.Kind{}, err
	}

	if len(schemaCache.kinds) >= maxCachedSchemas {
		clear(schemaCache.kinds)
	}
	schemaCache.kinds[string(stored)] = kind

	return kind, nil
}
