// Package grpc tests cluster/grpcapi with silos.
package grpc

import (
	"context"
	"encoding/base64"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor/porttest"
	"github.com/martinelli-go/martinelli/cluster/grpcapi"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/integration/internal/web"
	"github.com/martinelli-go/martinelli/integration/internal/web/site"
)

func webProto(t *testing.T) string {
	text, err := os.ReadFile("../../../internal/web/web.proto")
	require.NoError(t, err)
	return string(text)
}

// rpcSilo is a silo that serves gRPC and Connect.
type rpcSilo struct {
	*silo.Silo
	server *httptest.Server
}

func startRPC(t *testing.T, join string, serve ...string) rpcSilo {
	s, err := silo.Start(t.Context(), silo.Config{
		Grains: web.Grains(), Rules: web.Rules(), Streams: stream.NewMemory(), Logger: slog.New(slog.DiscardHandler),
		Listen: porttest.Addr(t), Join: join, Secret: "known to all who run these tests",
		QuotaOf: func(principal string) silo.Quota { return map[string]silo.Quota{"hasty": {Rate: 1}}[principal] },
	})
	require.NoError(t, err)

	api := s.API(site.Who, silo.APIConfig{Serve: serve, Origins: []string{"https://shop.example"}})
	handler, err := grpcapi.New(api, grpcapi.Config{Grains: web.Grains(), Protos: []string{webProto(t)}, Reflection: true, MaxMessage: 10_000})
	require.NoError(t, err)
	server := httptest.NewUnstartedServer(handler)
	server.Config.Protocols = new(http.Protocols)
	server.Config.Protocols.SetHTTP1(true)
	server.Config.Protocols.SetUnencryptedHTTP2(true)
	server.Start()
	t.Cleanup(server.Close)
	t.Cleanup(func() { require.NoError(t, s.Stop(context.Background())) })

	return rpcSilo{s, server}
}

// squeezed removes white space, which protobuf's JSON varies on purpose.
func squeezed(text []byte) string { return strings.Join(strings.Fields(string(text)), "") }

func (s rpcSilo) grpcurl(t *testing.T, method, key, request string, flags ...string) string {
	flags = append(flags, "-plaintext", "-rpc-header", "grain-key: "+key, "-d", request, s.server.Listener.Addr().String(), method)
	out, err := exec.CommandContext(t.Context(), "grpcurl", flags...).CombinedOutput()
	require.NotEmpty(t, out, err)
	return squeezed(out)
}

// send makes a request of Connect or gRPC-Web.
func (s rpcSilo) send(t *testing.T, verb, method, body string, headers ...string) *http.Response {
	r, err := http.NewRequestWithContext(t.Context(), verb, s.server.URL+"/"+method, strings.NewReader(body))
	require.NoError(t, err)

	for _, header := range append([]string{"Content-Type: application/json"}, headers...) {
		name, value, _ := strings.Cut(header, ": ")
		r.Header.Set(name, value)
	}

	response, err := s.server.Client().Do(r)
	require.NoError(t, err)
	t.Cleanup(func() { _ = response.Body.Close() })

	return response
}

func (s rpcSilo) post(t *testing.T, method, body string, headers ...string) string {
	answer, err := io.ReadAll(s.send(t, http.MethodPost, method, body, headers...).Body)
	require.NoError(t, err)
	return squeezed(answer)
}

func TestGRPCAndConnect(t *testing.T) {
	t.Parallel()
	a := startRPC(t, "", "web.*")
	b := startRPC(t, a.Addr(), "web.Account.Deposit")
	const lobby = "Grain-Key: lobby"

	t.Run("grpcurl", func(t *testing.T) {
		if _, err := exec.LookPath("grpcurl"); err != nil {
			t.Skip("there is no grpcurl: make test-grpc installs it")
		}
		for _, s := range []rpcSilo{a, b} {
			require.Equal(t, `{"value":"70"}`, s.grpcurl(t, "web.Account/Deposit", "ada", `{"amount":70}`, "-H", "idempotency-key: first"))
		}
		require.Equal(t, `{"value":"70"}`, a.grpcurl(t, "web.Account/Balance", "ada", `{}`, "-import-path", "../../../internal/web", "-proto", "web.proto"))
		require.Regexp(t, `FailedPrecondition.*lacks30.*"data":"{\\"lacks\\":30}","fate":"run".*web.TooPoor`,
			a.grpcurl(t, "web.Account/Purchase", "ada", `{"item":"tea","price":100}`))
		const parcel = `{"name":"ä","big":"9007199254740993","sent":{"seconds":"1"},"cards":[{},{"open":true}],"counts":[{"key":{"value":"a"},"value":{}}],"note":{}}`
		require.Equal(t, parcel, a.grpcurl(t, "web.Room/Echo", "lobby", parcel))
		require.Equal(t, `{"value":"1"}{"value":"2"}{"value":"3"}`, a.grpcurl(t, "web.Room/Count", "lobby", `{"n":3}`))
		require.Contains(t, a.grpcurl(t, "web.Room/Count", "vault", `{"n":3}`), "PermissionDenied")
	})

	t.Run("calls", func(t *testing.T) {
		key := "Grain-Key-Bin: " + base64.StdEncoding.EncodeToString([]byte("../ä&?%"))
		require.Equal(t, `{"value":["ada","../ä&?%"]}`, a.post(t, "web.Room/Who", `{}`, key, "Authorization: Bearer ada"))
		require.Equal(t, `{}`, a.post(t, "web.Room/Poke", `{}`, lobby, "Content-Type: application/json; charset=utf-8"))
		require.Equal(t, "\x08\x02", a.post(t, "web.Room/Knock", "", "Grain-Key: door", "Content-Type: application/proto"))
		require.Regexp(t, "\x08\x04.*grpc-status:0",
			a.post(t, "web.Room/Knock", "\x00\x00\x00\x00\x00", "Grain-Key: door", "Content-Type: application/grpc-web"))
		require.Contains(t, a.post(t, "web.Room/Knock", `{"millis":2000}`, "Grain-Key: slow", "Connect-Timeout-Ms: 1"), "deadline_exceeded")
	})

	t.Run("refusals", func(t *testing.T) {
		require.Regexp(t, "invalid_argument.*grain-key", a.post(t, "web.Room/Who", `{}`))
		require.Regexp(t, "invalid_argument.*milis", a.post(t, "web.Room/Knock", `{"milis":1}`, lobby))
		require.Regexp(t, "invalid_argument.*millis", a.post(t, "web.Room/Knock", `{"millis":4294967296}`, lobby))
		require.Contains(t, a.post(t, "web.Room/Echo", "\x0a\x09", lobby, "Content-Type: application/proto"), "invalid_argument")
		require.Contains(t, a.post(t, "web.Room/Echo", `{"cards":[{}`+strings.Repeat(",{}", 1000)+`]}`, lobby), "resource_exhausted")
		require.Contains(t, a.post(t, "web.Room/Who", `not read`, lobby, "Authorization: Bearer bad"), "unauthenticated")
		require.Contains(t, a.post(t, "web.Room/Who", `{}`, "Grain-Key: vault"), "permission_denied")
		require.Contains(t, b.post(t, "web.Account/Balance", `{}`, lobby), "unimplemented")
		require.Contains(t, a.post(t, "web.Room/Fail", `{"how":"panic"}`, "Grain-Key: shaky"), `"internal"`)
		var answers string
		for range 50 {
			answers += a.post(t, "web.Room/Who", `{}`, lobby, "Authorization: Bearer hasty")
		}
		require.Regexp(t, "resource_exhausted.*OverQuota.*RetryInfo", answers)
	})

	t.Run("origins", func(t *testing.T) {
		require.Contains(t, a.post(t, "web.Room/Who", `{}`, lobby, "Origin: https://other.example"), "WrongOrigin")
		for _, verb := range []string{http.MethodOptions, http.MethodPost} {
			header := a.send(t, verb, "web.Room/Who", `{}`, lobby, "Origin: https://shop.example").Header
			require.Equal(t, "https://shop.example", header.Get("Access-Control-Allow-Origin"))
		}
	})

	t.Run("a stream that is cut does not end well", func(t *testing.T) {
		const request = `{"n":100000,"millis":10}`
		body := a.send(t, http.MethodPost, "web.Room/Count", "\x00\x00\x00\x00"+string(rune(len(request)))+request,
			lobby, "Content-Type: application/connect+json").Body
		require.NoError(t, a.Stop(context.Background()))
		all, err := io.ReadAll(body)
		require.NoError(t, err)
		require.Regexp(t, `{"value":"1"}.*{"error":`, squeezed(all))
		require.NotContains(t, string(all), `"unavailable"`, "the method has run")
		require.Contains(t, a.post(t, "web.Room/Who", `{}`, lobby), `"unavailable"`)
	})
}

func TestGRPCRefusesAFileThatDoesNotFit(t *testing.T) {
	t.Parallel()
	for want, text := range map[string]string{
		"Run go generate":      strings.Replace(webProto(t), "fingerprint 0x", "fingerprint 0x1, was 0x", 1),
		"Add the Grains()":     strings.ReplaceAll(webProto(t), `kind "web.`, `kind "other.`),
		"the text of its file": "web.proto",
	} {
		_, err := grpcapi.New(http.NotFoundHandler(), grpcapi.Config{Grains: web.Grains(), Protos: []string{text}})
		require.ErrorContains(t, err, want)
	}
}
