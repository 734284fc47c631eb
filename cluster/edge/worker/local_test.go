package worker

import (
	"cmp"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/samples/wine"
)

// startRanked adds a view with pages to the wine shop: the different numbers of likes, under the key "all".
func startRanked(t *testing.T, dir string) *service {
	counts := flow.Map("counts", wine.Likes, func(e flow.Entry[wine.WineID, int64]) int64 { return e.Value })
	ranked := flow.OrderBy("ranked", counts, func(int64) wine.WineID { return "all" }, cmp.Compare)
	number := wire.IntCodec[int64]()
	schema := *wine.GrainSchema()
	kind := schema.Kinds[slices.IndexFunc(schema.Kinds, func(k wire.KindSchema) bool { return k.Name == "likes" })]
	kind.Name = "ranked"
	kind.Paged = true
	schema.Kinds = append(slices.Clone(schema.Kinds), kind)
	kinds := append(wine.Shared(), wire.NewNode(counts, number, 1), wire.NewNode(ranked, flow.EntryCodec(wire.StringCodec[wine.WineID](), number), 1))
	s, err := open(t.Context(), Config{Grains: kinds, Schemas: []*Schema{&schema}, Types: []Type{Set()}}, edge.Config{Dir: dir}, "ann")
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.node.Close()) })

	return s
}

func TestLocalViewsAsJSON(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const read = `{"op":"read","local":true,%s}`
		dir := t.TempDir()
		writes := 0
		s := startRanked(t, dir)
		like := func(user, wine string) {
			writes++
			ask(t, s, `{"op":"write","once":"tab","id":%d,"body":[{"name":"favorites","key":%q,"body":{"add":[%q]}}]}`, writes, user, wine)
			synctest.Wait()
		}

		ask(t, s, `{"op":"create","body":[{"name":"offline:keys:favorites","key":""}]}`)
		var changes atomic.Int64
		go func(s *service) {
			_, _ = s.serve(t.Context(), []byte(`{"op":"follow","name":"likes","group":"7","local":true}`), func([]byte) { changes.Add(1) })
		}(s)
		synctest.Wait()
		like("ann", "7")
		like("bob", "7")
		like("bob", "8")
		require.EqualValues(t, 3, changes.Load(), "the start, and each change of the key")

		ask(t, s, `{"op":"close"}`)
		s = startRanked(t, dir)
		for request, value := range map[string]string{
			`"name":"likes"`:             `[{"key":"7","value":2},{"key":"8","value":1}]`,
			`"name":"likes","group":"7"`: `[2]`,
			`"name":"likes","group":"9"`: `[]`,
		} {
			require.JSONEq(t, `{"local":true,"value":`+value+`}`, ask(t, s, read, request))
		}

		var next string
		_, err := fmt.Sscanf(ask(t, s, read, `"name":"ranked","group":"all","size":1`), `{"local":true,"value":{"items":[1],"total":2,"next":%q}}`, &next)
		require.NoError(t, err)
		require.JSONEq(t, `{"local":true,"value":{"items":[2],"total":2,"next":""}}`,
			ask(t, s, read, `"name":"ranked","group":"all","size":1,"after":"`+next+`"`))

		for request, code := range map[string]string{
			`{"op":"read","name":"likes","local":false}`:           "NotHeld",
			`{"op":"read","name":"likes","local":"yes"}`:           "BadRequest",
			`{"op":"hold","body":[{"name":"likes","local":true}]}`: "BadRequest",
		} {
			_, err := s.serve(t.Context(), []byte(request), nil)
			require.Contains(t, string(errorJSON(err)), `"name":"`+code+`"`, request)
		}
	})
}
