package logintest_test

import (
	"context"
	"fmt"
	"log"

	"github.com/coreos/go-oidc/v3/oidc"

	"github.com/martinelli-go/martinelli/cluster/login/logintest"
)

func Example() {
	const issuer = "https://login.shop.example"
	provider, err := logintest.New(logintest.Config{Issuer: issuer})
	if err != nil {
		log.Fatal(err)
	}

	token := provider.Token("shop", logintest.User{Name: "Ada", Roles: []string{"admin"}})

	// Package login does this, if its Config has the provider's Client.
	ctx := oidc.ClientContext(context.Background(), provider.Client())
	found, err := oidc.NewProvider(ctx, issuer)
	if err != nil {
		log.Fatal(err)
	}

	verified, err := found.Verifier(&oidc.Config{ClientID: "shop"}).Verify(ctx, token)
	if err != nil {
		log.Fatal(err)
	}

	fmt.Println(verified.Subject)
	// Output: Ada
}
