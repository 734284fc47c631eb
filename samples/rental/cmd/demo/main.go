// Command demo runs the server of samples/rental, together with fakes of its login provider and its payment and mail provider.
// "make demo-rental" builds and runs both.
package main

import (
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/martinelli-go/martinelli/cluster/login/logintest"
)

type demo struct{ server, site, fakes, dir string }

func main() {
	var d demo
	flag.StringVar(&d.server, "server", "bin/rental", "the built `program`")
	flag.StringVar(&d.site, "http", "127.0.0.1:8080", "the `address` of the page. The login believes any name, so keep it on this machine")
	flag.StringVar(&d.fakes, "fakes", "127.0.0.1:8090", "the `address` of the login and the provider. With another, all users are new")
	flag.StringVar(&d.dir, "data", "bin/rental-data", "the `directory` that keeps the data")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := d.run(ctx)
	stop()

	if err != nil {
		fmt.Fprintln(os.Stderr, "demo:", err)
		os.Exit(1)
	}
}

// run returns when the server has ended. The server inherits the environment, which can have further settings.
func (d demo) run(ctx context.Context) error {
	if err := os.MkdirAll(d.dir, 0o700); err != nil {
		return err
	}

	issuer, secret := "http://"+d.fakes+"/login", rand.Text()
	login, err := logintest.New(logintest.Config{Issuer: issuer, KeyFile: filepath.Join(d.dir, "login-key.json")})
	if err != nil {
		return err
	}

	l, err := net.Listen("tcp", d.fakes)
	if err != nil {
		return fmt.Errorf("%w. Choose another address with --fakes", err)
	}

	mux := http.NewServeMux()
	mux.Handle("/login/", login)
	mux.Handle("/", provider{site: "http://" + d.site, secret: secret})
	fakes := &http.Server{Handler: mux, ReadHeaderTimeout: 10 * time.Second}
	defer fakes.Close()

	go func() { _ = fakes.Serve(l) }() // It ends with Close.

	server := exec.CommandContext(ctx, d.server)
	server.Env = append(os.Environ(), "HTTP="+d.site, "DATA="+filepath.Join(d.dir, "data"), "OIDC_ISSUER="+issuer, "OIDC_AUDIENCE=rental",
		"PROVIDER_URL=http://"+d.fakes, "PROVIDER_SECRET="+secret)
	server.Stdout = os.Stdout
	server.Stderr = os.Stderr
	server.Cancel = func() error { return server.Process.Signal(os.Interrupt) }
	server.WaitDelay = time.Minute
	fmt.Printf("open http://%s\n", d.site)

	if err := server.Run(); ctx.Err() == nil {
		return err
	}

	return nil
}
