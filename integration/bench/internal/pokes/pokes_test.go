package pokes

import (
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
)

func startSilo(b *testing.B) *silo.Silo {
	s, err := silo.Start(b.Context(), silo.Config{Grains: Grains(), Logger: slog.New(slog.DiscardHandler)})
	require.NoError(b, err)

	return s
}

// BenchmarkOneWay has the loads of the benchmark "one-way", for profiles.
func BenchmarkOneWay(b *testing.B) {
	const burst = 128

	s := startSilo(b)
	defer s.Stop(b.Context())

	for _, load := range []struct{ senders, grains int }{{1, 1}, {Senders, 1}, {1, burst}} {
		b.Run(fmt.Sprintf("%dx%d", load.senders, load.grains), func(b *testing.B) {
			b.ReportAllocs()

			var senders sync.WaitGroup
			for sender := range load.senders {
				targets := make([]Target, load.grains)
				for i := range targets {
					targets[i] = GetTarget(s, fmt.Sprint(sender, "-", i))
				}

				senders.Go(func() {
					for range b.N / (burst * load.senders) {
						done := Expect(sender, burst)
						for i := range burst {
							if err := targets[i%len(targets)].Poke(b.Context(), sender); err != nil {
								b.Error(err)
								return
							}
						}
						<-done
					}
				})
			}
			senders.Wait()
		})
	}
}

// BenchmarkHTTP calls a local grain through Silo.API, without a network.
func BenchmarkHTTP(b *testing.B) {
	const body = `{"sender":1}`

	s := startSilo(b)
	defer s.Stop(b.Context())

	api := s.API(func(*http.Request) (string, error) { return "ada", nil }, silo.APIConfig{Serve: []string{"pokes.Target"}})
	request := httptest.NewRequestWithContext(b.Context(), http.MethodPost, "/grains/pokes.Target/a/Call", nil)
	request.Header.Set("Content-Type", "application/json")
	request.ContentLength = int64(len(body))

	b.ReportAllocs()
	for b.Loop() {
		request.Body = io.NopCloser(strings.NewReader(body))
		response := httptest.NewRecorder()

		api.ServeHTTP(response, request)
		if response.Code != http.StatusNoContent {
			b.Fatal(response.Code, response.Body)
		}
	}
}
