package login_test

import (
	"context"
	"fmt"
	"log"
	"log/slog"
	"net/http"
	"net/http/httptest"

	"github.com/martinelli-go/martinelli/cluster/login"
	"github.com/martinelli-go/martinelli/cluster/login/logintest"
	"github.com/martinelli-go/martinelli/cluster/silo"
)

func Example() {
	const issuer = "https://login.shop.example"
	provider, err := logintest.New(logintest.Config{Issuer: issuer}) // in place of a real one
	if err != nil {
		log.Fatal(err)
	}
	s, err := silo.Start(context.Background(), silo.Config{Grains: login.Grains(), Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		log.Fatal(err)
	}
	defer s.Stop(context.Background())

	l, err := login.New(s, login.Config{Issuer: issuer, Audience: "shop", Client: provider.Client()})
	if err != nil {
		log.Fatal(err)
	}
	mux := http.NewServeMux()
	mux.Handle("/login/", l)
	mux.Handle("/edge", s.Edges(l.Who))

	for _, audience := range []string{"shop", "bank"} {
		request := httptest.NewRequest("GET", "/login/user", nil)
		answer := httptest.NewRecorder()
		request.Header.Set("Authorization", "Bearer "+provider.Token(audience, logintest.User{Name: "Ada"}))
		mux.ServeHTTP(answer, request)
		fmt.Println(audience, answer.Code)
	}
	// Output:
	// shop 200
	// bank 401
}
