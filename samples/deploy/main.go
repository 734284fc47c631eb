// Command deploy is a small server that is ready for Kubernetes: it counts how often pages are visited.
//
//	curl -X POST localhost:8080/visits/home
//
// Without settings it is one silo in memory. kubernetes.yaml runs three of them, which keep the counts on disk, and
// grafana.json and alerts.yaml watch them. The settings are environment variables:
//
//	HTTP     host:port where the visits are served (default :8080)
//	MONITOR  host:port of /healthz, /readyz and /metrics (default :9090)
//	LISTEN   host:port at which the other silos reach this one
//	JOIN     where the other silos are found
//	EXPECT   how many silos bootstrap the cluster, if JOIN is not a list
//	ZONE     the zone that the silo runs in
//	DATA     the data directory
//	CERTS    a directory with tls.crt, tls.key and ca.crt
//	STOP     how long the silo has for a graceful shutdown after SIGTERM, such as 5m (default 15s)
//
// With the argument guard it runs no silo. It then tells Kubernetes at MONITOR whether a silo may be evicted: see guard.go.
package main

import (
	"cmp"
	"context"
	"fmt"
	"log"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"time"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/rules"
	"github.com/martinelli-go/martinelli/txn"
)

//go:generate go tool grainc .

// Page counts its visits. Its key is its name.
type Page interface {
	grains.Keyed[string]
	Visit(ctx context.Context) (visits int64, err error)
}

type page struct {
	grains.Implements[Page]
	visits txn.State[int64]
}

func (p *page) Visit(ctx context.Context) (visits int64, err error) {
	return txn.AtomicValue(ctx, p, func(ctx context.Context) (n int64, err error) {
		err = p.visits.Update(ctx, func(v *int64) error {
			*v++
			n = *v
			return nil
		})

		return n, err
	})
}

func main() {
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func run() error {
	c, err := config(os.Getenv)
	if err != nil {
		return err
	}

	monitor := cmp.Or(os.Getenv("MONITOR"), ":9090")
	if len(os.Args) > 1 && os.Args[1] == "guard" {
		return runGuard(monitor, cluster.Config{Silos: c.Join, TLS: c.TLS})
	}

	return silo.Serve(context.Background(), c, silo.HTTP{Monitor: monitor, Addr: cmp.Or(os.Getenv("HTTP"), ":8080"), Routes: routes})
}

// config reads the silo's settings.
func config(getenv func(string) string) (c silo.Config, err error) {
	c = silo.Config{Grains: Grains(), Listen: getenv("LISTEN"), Join: getenv("JOIN"), Zone: getenv("ZONE"), DataDir: getenv("DATA"), Rejoin: true}
	if dir := getenv("CERTS"); dir != "" {
		c.TLS = silo.TLS{Cert: filepath.Join(dir, "tls.crt"), Key: filepath.Join(dir, "tls.key"), CA: filepath.Join(dir, "ca.crt")}
		c.Operators = []string{"ops", "silo"} // common names of certificates; siloctl in a pod uses the silo's certificate
		c.Rules = []rules.Rule{rules.Admin(ops)}
	}

	if expect := getenv("EXPECT"); expect != "" {
		c.Expect, err = strconv.Atoi(expect)
		if err != nil {
			return c, fmt.Errorf("EXPECT: %w", err)
		}
	}

	if stop := getenv("STOP"); stop != "" {
		c.StopTimeout, err = time.ParseDuration(stop)
		if err != nil {
			return c, fmt.Errorf("STOP: %w", err)
		}
	}

	return c, nil
}

// ops allows only the client "ops", which may do anything. Visitors need no permissions: they use HTTP, and the silo calls the
// pages itself.
func ops(_ context.Context, r rules.Request[rules.Single]) (bool, error) {
	return !r.Session && r.Principal == "ops", nil
}

// pageName restricts the keys that visitors can choose, because each key is stored permanently.
var pageName = regexp.MustCompile(`^[\w.-]{1,64}$`)

func routes(s *silo.Silo, mux *http.ServeMux) {
	mux.HandleFunc("POST /visits/{page}", func(w http.ResponseWriter, r *http.Request) {
		name := r.PathValue("page")
		if !pageName.MatchString(name) {
			http.Error(w, "the name of a page has 1 to 64 letters, digits, dots, hyphens and underscores", http.StatusBadRequest)
			return
		}

		n, err := GetPage(s, name).Visit(r.Context())
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}

		fmt.Fprintln(w, n)
	})
}
