package grpc

import (
	"context"
	"encoding/base64"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/grpcapi"
	"github.com/martinelli-go/martinelli/cluster/login"
	"github.com/martinelli-go/martinelli/cluster/login/logintest"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/rules"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/integration/internal/vault"
)

func TestGRPCChecksTokensAndRoles(t *testing.T) {
	const issuer = "https://login.example"
	s := must(silo.Start(t.Context(), silo.Config{
		Network: silo.NewNetwork(), Advertise: "silo:7000", Join: "silo:7000", Memory: silo.NewMemory(), Streams: stream.NewMemory(),
		Grains: slices.Concat(vault.Grains(), login.Grains()), Logger: slog.New(slog.DiscardHandler),
		Rules: []rules.Rule{rules.CallAll(vault.GetVault, rules.Role[string]("admin"))},
	}))
	defer s.Stop(context.Background())

	provider := must(logintest.New(logintest.Config{Issuer: issuer}))
	l := must(login.New(s, login.Config{Issuer: issuer, Audience: "shop", Client: provider.Client()}))
	proto := string(must(os.ReadFile("../../../internal/vault/vault.proto")))
	rpc := must(grpcapi.New(s.API(l.Who, silo.APIConfig{Serve: []string{"vault.*"}}), grpcapi.Config{Grains: vault.Grains(), Protos: []string{proto}}))
	store := func(token string) string {
		return (&house{T: t}).ask(rpc, token, "POST", "/vault.Vault/Store", []byte(`{"lines":[{}]}`), "Grain-Key", "a")
	}

	admin := logintest.User{Name: "Ada", Roles: []string{"admin"}}
	good := provider.Token("shop", admin)
	require.Empty(t, store(good))
	require.Contains(t, store(provider.Token("shop", logintest.User{Name: "Bob"})), `"permission_denied"`)

	for name, token := range map[string]string{
		"expired":          provider.Token("shop", logintest.User{Name: "Ada", Roles: admin.Roles, Expires: time.Now().Add(-time.Minute)}),
		"unsigned":         base64.RawURLEncoding.EncodeToString([]byte(`{"alg":"none"}`)) + "." + strings.Split(good, ".")[1] + ".",
		"another issuer":   must(logintest.New(logintest.Config{Issuer: "https://other.example"})).Token("shop", admin),
		"another audience": provider.Token("bank", admin),
	} {
		require.Contains(t, store(token), `"unauthenticated"`, name)
	}
}
