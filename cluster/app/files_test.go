package app

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/files"
	"github.com/martinelli-go/martinelli/grains/rules"
)

func TestPublicFilesAndTheirAddresses(t *testing.T) {
	t.Parallel()
	logos := files.Of("logos", files.Limits{})
	scans := files.Of("scans", files.Limits{})
	running := make(chan *silo.Silo, 1)

	m := newMachine(t)
	m.config.Packages = []Package{{
		Grains: []grains.Kind{logos.Kind(), scans.Kind()},
		Rules:  []rules.Rule{rules.Read(logos, rules.Anybody), rules.Read(scans, rules.Anybody)},
	}}
	m.config.Public = []string{"logos"}
	m.config.AddressTime = time.Hour
	m.config.Routes = func(s *silo.Silo, _ *http.ServeMux, _ authFunc) { running <- s }
	m.start()

	s := <-running
	_, err := logos.At(s, "a").Put(t.Context(), strings.NewReader("a logo"), files.Options{})
	require.NoError(t, err)
	_, err = scans.At(s, "a").Put(t.Context(), strings.NewReader("a scan"), files.Options{})
	require.NoError(t, err)

	for store, want := range map[string]int{"logos": http.StatusOK, "scans": http.StatusUnauthorized} {
		response, err := client.Get("http://" + m.env["HTTP"] + "/api/files/" + store + "/a")
		require.NoError(t, err)
		require.NoError(t, response.Body.Close())
		require.Equal(t, want, response.StatusCode, store)
	}
	require.Contains(t, m.ask("/api/addresses/scans/a", token, ""), `"expiresIn":3600`)
}
