package grpc

import (
	"encoding/binary"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/grpcapi"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/internal/web"
	"github.com/martinelli-go/martinelli/integration/internal/web/site"
)

// handlers are the HTTP and gRPC handlers of a silo under simulated time.
type handlers struct{ api, rpc http.Handler }

func handlersOf(t *testing.T, s *silo.Silo, kinds []grains.Kind) handlers {
	api := s.API(site.Who, silo.APIConfig{Serve: []string{"web.*"}, Timeout: 10 * time.Second, KeepKeys: 10 * time.Minute})
	rpc, err := grpcapi.New(api, grpcapi.Config{Grains: kinds, Protos: []string{webProto(t)}})
	require.NoError(t, err)
	return handlers{api, rpc}
}

// call sends one number by gRPC, and further fields. It returns the number in the answer, or the code of the error.
func (d handlers) call(method, grain, once string, n int64, further ...byte) string {
	message := append(binary.AppendVarint([]byte{8}, n), further...)
	r := httptest.NewRequest(http.MethodPost, "/web."+method, strings.NewReader(fmt.Sprintf("\x00\x00\x00\x00%c%s", len(message), message)))
	r.ProtoMajor = 2
	r.Header = http.Header{"Content-Type": {"application/grpc"}, "Grain-Key": {grain}}
	if once != "" {
		r.Header.Set("Idempotency-Key", once)
	}

	answer := httptest.NewRecorder()
	d.rpc.ServeHTTP(answer, r)
	if answer.Code != http.StatusOK {
		return http.StatusText(answer.Code)
	}
	if code := answer.Result().Trailer.Get("Grpc-Status"); code != "0" {
		return "code " + code
	}

	const frameAndTag = 6
	result, _ := binary.Varint(answer.Body.Bytes()[frameAndTag:])
	return fmt.Sprint(result)
}

// The handler stores nothing. Its keys are those of the API, which integration/life takes through restores, moves and sick disks.
func TestGRPCInTheLifeOfACluster(t *testing.T) {
	t.Parallel()
	const deposit, unknown, exhausted, reused, unavailable = "Account/Deposit", "code 2", "code 8", "code 9", "code 14"
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 3, web.Grains())
		at := func(i int) handlers { return handlersOf(t, c.Silo(i), web.Grains()) }
		first, second := at(0), at(1)
		require.Equal(t, "5", first.call(deposit, "ada", "k1", 5))
		byJSON := httptest.NewRequest(http.MethodPost, "/grains/web.Account/ada/Deposit", strings.NewReader("[5]"))
		answer := httptest.NewRecorder()
		byJSON.Header.Set("Idempotency-Key", "k1")
		second.api.ServeHTTP(answer, byJSON)
		require.Equal(t, "5\n", answer.Body.String(), "the API has the same keys")

		t.Log("two builds, with older and newer clients")
		schema := web.GrainSchema()
		for _, i := range schema.Interfaces {
			if i.Name == "web.Account" {
				i.Methods[0].Was = []string{"PayIn"}
			}
		}
		renamed := wire.WithSchema(schema, web.Grains())
		c.Upgrade(0, renamed)
		require.Equal(t, unavailable, first.call(deposit, "ada", "k2", 1), "the silo has stopped")
		first = handlersOf(t, c.Silo(0), renamed)
		require.Equal(t, "6", first.call("Account/PayIn", "ada", "k2", 1))
		require.Equal(t, "6", second.call(deposit, "ada", "k2", 1, wire.AppendString(nil, 9, "of a later build")...))
		require.Equal(t, "Not Found", second.call("Account/Close", "ada", "", 1), "which clients report as UNIMPLEMENTED")

		t.Log("a method that hangs, and a key over the limit")
		hung := make(chan string)
		go func() { hung <- first.call("Room/Knock", "slow", "", 11_000) }()
		synctest.Wait()
		require.Equal(t, "1", first.call("Room/Knock", "quick", "", 0))
		require.Equal(t, unknown, <-hung)
		require.Equal(t, exhausted, first.call(deposit, strings.Repeat("k", 32<<10+1), "", 1))
		metrics := httptest.NewRecorder()
		c.Silo(0).Handler().ServeHTTP(metrics, httptest.NewRequest(http.MethodGet, "/metrics", nil))
		require.Contains(t, metrics.Body.String(), `martinelli_api_requests_total{op="call",status="504"} 1`)

		t.Log("a silo is cut off, and then each is killed")
		c.Partition(0)
		require.Equal(t, unknown, first.call(deposit, "ada", "k3", 1))
		require.Equal(t, "7", second.call(deposit, "ada", "k3", 1))
		c.Heal()
		for i := range 3 {
			c.Settle()
			c.Kill(i)
			c.Restart(i)
			require.Equal(t, "7", at(i).call(deposit, "ada", "k3", 1))
		}

		t.Log("keys expire")
		require.Equal(t, reused, at(2).call(deposit, "ada", "k1", 3))
		c.Advance(10 * time.Minute)
		require.Equal(t, "10", at(2).call(deposit, "ada", "k1", 3))
	})
}

func TestGRPCRefusesMethodsWithHiddenFields(t *testing.T) {
	t.Parallel()

	schema := web.GrainSchema()
	schema.Types["Tree"] = wire.TypeSchema{Class: "struct", Fields: []wire.FieldSchema{
		{Number: 1, Name: "Children", Type: "[]Tree"}, {Number: 2, Name: "Hash", Type: "string", JSON: "-"},
	}}
	schema.Types["[]Tree"] = wire.TypeSchema{Class: "slice", Of: []string{"Tree"}}

	for _, i := range schema.Interfaces {
		for at := range i.Methods {
			switch m := &i.Methods[at]; m.Name {
			case "Deposit":
				m.Args[0].Type = "[]Tree"
			case "Balance":
				m.Result = "Tree"
			}
		}
	}

	var called []string
	api := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		called = append(called, r.URL.Path)
		_, _ = w.Write([]byte("7"))
	})

	rpc, err := grpcapi.New(api, grpcapi.Config{Grains: wire.WithSchema(schema, web.Grains()), Protos: []string{webProto(t)}})
	require.NoError(t, err)
	const unimplemented = "code 12"
	for method, want := range map[string]string{"Account/Deposit": unimplemented, "Account/Balance": unimplemented, "Room/Knock": "7"} {
		require.Equal(t, want, handlers{api, rpc}.call(method, "ada", "", 1), method)
	}

	require.Equal(t, []string{"/grains/web.Room/-/Knock"}, called)
}
