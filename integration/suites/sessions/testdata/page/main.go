// Command page is a client in WebAssembly. Its argument is the URL of a silo.
package main

import (
	"bytes"
	"context"
	"fmt"
	"os"

	"github.com/martinelli-go/martinelli/cluster/remote"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/suites/sessions"
	"github.com/martinelli-go/martinelli/txn"
)

func main() {
	ctx, token := context.Background(), "expired"
	l, err := remote.Keep(remote.Config{URLs: os.Args[1], Token: func(context.Context) (string, error) { return token, nil }})
	if err != nil {
		panic(err)
	}
	defer l.Close()
	fmt.Println(l.Try(ctx))
	token = "alice"
	fmt.Println(l.Try(ctx))

	c := wire.NewCaller(l.Engine())
	large := bytes.Repeat([]byte{1, 2, 3}, 300_000)
	back, err := sessions.GetDesk(c, 1).Echo(ctx, large)
	fmt.Println(bytes.Equal(large, back), err)
	fmt.Println(txn.AtomicValue(ctx, c, func(ctx context.Context) (int64, error) { return sessions.GetDesk(c, 1).Add(ctx, 5) }))
}
