package worker

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/edge/internal/embedded"
	"github.com/martinelli-go/martinelli/cluster/edge/store"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/samples/wine"
)

// These tests have no silo. Those in cluster/web/test/browser run the worker in a browser, against three.

func start(t *testing.T, dir string) *service {
	app := Config{Grains: wine.Shared(), Schemas: []*Schema{wine.GrainSchema()}, Types: []Type{Set(), Map()}}
	s, err := open(t.Context(), app, edge.Config{Dir: dir}, "ann")
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.node.Close()) })
	return s
}

func ask(t *testing.T, s *service, format string, args ...any) string {
	answer, err := s.serve(t.Context(), fmt.Appendf(nil, format, args...), nil)
	require.NoError(t, err)
	return string(answer)
}

func TestTheNextWorkerKnowsARepeatedWrite(t *testing.T) {
	t.Parallel()

	const write, edit = `{"op":"write","once":%q,"id":%d,"body":[%s]}`, `{"name":"favorites","key":"ann","body":{"add":["7"]}}`
	dir := t.TempDir()
	for range 2 {
		s := start(t, dir)
		ask(t, s, write, "single", 1, edit)
		ask(t, s, write, "group", 1, edit+","+edit)
		require.JSONEq(t, `[{"name":"favorites","key":"ann","count":3,"waits":""}]`, ask(t, s, `{"op":"read","name":%q}`, pendingName))
		ask(t, s, `{"op":"close"}`)
	}

	s := start(t, dir)
	ask(t, s, write, "single", 2, edit)
	require.Equal(t, 4, s.node.Status().Pending)

	ask(t, s, `{"op":"forget","once":"group"}`)
	ask(t, s, `{"op":"close"}`)
	require.Equal(t, `["single"]`, ask(t, start(t, dir), `{"op":"tabs"}`))
}

// The store goes back to an older build when the last tab of the newer one closes.
func TestABuildThatLacksAVariableKeepsItsChanges(t *testing.T) {
	t.Parallel()
	const read = `{"op":"read","name":"favorites","key":"ann"}`
	const write = `{"op":"write","once":"tab","id":1,"body":[{"name":"favorites","key":"ann","body":{"add":["7"]}}]}`
	dir := t.TempDir()
	s := start(t, dir)
	ask(t, s, `{"op":"create","body":[%s]}`, read)
	ask(t, s, write)
	before := ask(t, s, read)
	ask(t, s, `{"op":"close"}`)

	old, err := open(t.Context(), Config{}, edge.Config{Dir: dir}, "ann")
	require.NoError(t, err)
	_, err = old.serve(t.Context(), []byte(read), nil)
	require.Contains(t, string(errorJSON(err)), "Build it with the Go package")
	ask(t, old, write) // a repetition
	require.Contains(t, ask(t, old, `{"op":"read","name":%q}`, pendingName), `"count":1`)
	ask(t, old, `{"op":"close"}`)

	s = start(t, dir)
	require.Equal(t, before, ask(t, s, read))
	require.Equal(t, 1, s.node.Status().Pending)
}

func TestAWriteThatWentToASiloIsNotRepeated(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	sent := 0
	send := func(ctx context.Context) error {
		sent++
		return ctx.Value(embedded.ReceiptKey{}).(embedded.Receipt).BeforeSilo()
	}

	s := start(t, dir)
	require.NoError(t, s.receipts.once(t.Context(), "tab", 1, send))
	ask(t, s, `{"op":"close"}`)
	require.ErrorIs(t, start(t, dir).receipts.once(t.Context(), "tab", 1, send), grains.ErrUnknown)
	require.Equal(t, 1, sent)
}

func TestTheStatusSaysWhetherTheDatabaseIsNew(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for _, fresh := range []string{`"fresh":true`, `"fresh":false`} {
		s := start(t, dir)
		ask(t, s, `{"op":"create","body":[{"name":"favorites","key":"ann"}]}`)
		require.Contains(t, ask(t, s, `{"op":"read","name":%q}`, statusName), fresh)
		ask(t, s, `{"op":"close"}`)
	}
}

func TestAnotherUserMayOnlyLackThePrefix(t *testing.T) {
	require.Contains(t, string(offlineJSON(&edge.Mismatch{What: "principal", Stored: "ann", Found: "user:ann"})), "put the Prefix of EdgeConfig before user")
}

func TestReceiptsKeepTheirBytes(t *testing.T) {
	require.Equal(t, store.Record{Key: "xtab", Value: []byte("-17")}, receipt("tab", -17))
}

func TestErrorsHaveCodes(t *testing.T) {
	t.Parallel()

	s := start(t, t.TempDir())
	for request, code := range map[string]string{
		`{"op":"read","name":"favorites","key":"bob"}`:                         "NotHeld",
		`{"op":"follow","name":"nothing"}`:                                     "NotFound",
		`{"op":"follow","name":"offline:nothing"}`:                             "NotFound",
		`{"op":"overtake","name":"favorites","key":"bob"}`:                     "Offline",
		`{"op":"startOver"}`:                                                   "Offline",
		`{"op":"invite"}`:                                                      "Unsupported",
		`{"op":"of a later build"}`:                                            "Unsupported",
		`{"op":"write","id":1,"body":[{"name":"favorites","body":{"ad":[]}}]}`: "BadRequest",
	} {
		_, err := s.serve(t.Context(), []byte(request), nil)
		require.Contains(t, string(errorJSON(err)), `"name":"`+code+`"`, request)
	}

	for code, err := range map[string]error{
		"WentBack":     &edge.Mismatch{What: "cluster", Earlier: true},
		"OtherCluster": &edge.Mismatch{What: "cluster"},
		"Cleared":      fmt.Errorf("%w: %w", store.ErrCleared, wire.ErrUnknown),
		"Unknown":      fmt.Errorf("%w: %w", edge.ErrOffline, wire.ErrUnknown),
	} {
		require.Contains(t, string(offlineJSON(err)), `"name":"`+code+`"`)
	}
}
