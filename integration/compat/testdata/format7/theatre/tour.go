package theatre

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/variable"
)

// Applause is counted in two linked regions.
var Applause = variable.Counter("applause", variable.Global)

// proxy passes requests on to a region, if it has a silo.
type proxy struct{ silo atomic.Pointer[silo.Silo] }

func (p *proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if s := p.silo.Load(); s != nil {
		s.RegionHandler().ServeHTTP(w, r)
	} else {
		w.WriteHeader(http.StatusBadGateway)
	}
}

// onTour runs both regions. Unless they are linked, they cannot reach each other.
func onTour(ctx context.Context, dir string, linked bool, do func(eu, us *silo.Silo) error) error {
	proxies, addresses := map[string]*proxy{"eu": {}, "us": {}}, map[string]string{}
	for name, p := range proxies {
		server := httptest.NewServer(p)
		defer server.Close()
		addresses[name] = server.URL
	}
	config := func(name string) silo.Config {
		region := &silo.Region{Name: name, Addresses: addresses, Secrets: []string{"the secret that both stages of the tour share"}}
		return silo.Config{DataDir: filepath.Join(dir, name), Region: region}
	}
	return withSilo(ctx, config("eu"), func(eu *silo.Silo) error {
		return withSilo(ctx, config("us"), func(us *silo.Silo) error {
			if linked {
				proxies["eu"].silo.Store(eu)
				proxies["us"].silo.Store(us)
			}
			return do(eu, us)
		})
	})
}

func awaitApplause(ctx context.Context, want int64, regions ...*silo.Silo) error {
	return await(ctx, func() error {
		for _, s := range regions {
			if got, err := Applause.On(s).Value(ctx); err != nil || got != want {
				return fmt.Errorf("the applause is %d, not %d: %v", got, want, err)
			}
		}
		return nil
	})
}

// storeTour leaves each region with one write that the other has received, and one that it has not.
func storeTour(ctx context.Context, dir string) error {
	return errors.Join(onTour(ctx, dir, true, func(eu, us *silo.Silo) error {
		return errors.Join(Applause.On(eu).Add(ctx, 1), Applause.On(us).Add(ctx, 10), awaitApplause(ctx, 11, eu, us))
	}), onTour(ctx, dir, false, func(eu, us *silo.Silo) error {
		return errors.Join(Applause.On(eu).Add(ctx, 100), Applause.On(us).Add(ctx, 1000))
	}))
}

func checkTour(ctx context.Context, dir string) error {
	return onTour(ctx, dir, true, func(eu, us *silo.Silo) error {
		return errors.Join(awaitApplause(ctx, 1111, eu, us),
			Applause.On(eu).Add(ctx, 1), awaitApplause(ctx, 1112, eu, us), Applause.On(us).Add(ctx, -1))
	})
}
